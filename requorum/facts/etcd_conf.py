"""etcd.conf as systemd reads it (EnvironmentFile), and as it is after an edit that keeps everything else.

The pod's shell sources it; where that would read anything else, the file is refused.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from requorum.facts.env_file import EnvFileError, assignments, refuse_unlike_shell

PATH = "/etc/etcd/etcd.conf"
_USUAL_DATA = "/var/lib/etcd/member"
COMMAND = f"cat {PATH} || {{ code=$?; [ ! -e {_USUAL_DATA} ] || echo '{_USUAL_DATA} is there' >&2; exit $code; }}"

CLIENT_PORT = 2379
PEER_PORT = 2380
"""Where etcd listens unless it is told otherwise."""

FORCE_MARK = "# Requorum forces a new cluster by the next line, and takes both away again."
FORCE_LINES = f"{FORCE_MARK}\nETCD_FORCE_NEW_CLUSTER=true\n"
"""What Requorum puts at the beginning of etcd.conf to force an etcd in a container.

There all that follows stays byte for byte. Bare, because ``docker --env-file`` takes quotes literally.
"""
UNFORCE = f"sed -i --follow-symlinks '/^# Requorum forces /,+1d' {PATH}"
"""What takes them away by hand; typed twice, it does no harm."""

_ASSIGNMENT = re.compile(r"^\s*([A-Za-z_][A-Za-z0-9_]*)=(.*)$")
_BARE = re.compile(r"[A-Za-z0-9_.,:=/@%+\[\]-]*")


_URLS = (
    "ETCD_LISTEN_PEER_URLS", "ETCD_LISTEN_CLIENT_URLS",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_ADVERTISE_CLIENT_URLS",
)  # fmt: skip
"""What etcd reads at each start; ETCD_INITIAL_CLUSTER it leaves alone once it has data."""


def is_gone(stderr: str) -> bool:
    """By the errors of COMMAND there is no such file, nor data where it usually is: the machine was made anew."""
    return "No such file" in stderr and f"{_USUAL_DATA} is there" not in stderr


class ConfError(ValueError):
    """etcd.conf holds something that Requorum cannot read or write safely."""


@dataclass(frozen=True, slots=True)
class EtcdConf:
    """The text of etcd.conf and the variables that systemd takes from it.

    In `text` a byte that is no UTF-8 (a comment in Latin-1) is what `surrogateescape` makes of it: an edit leaves it alone.
    `forced`: it begins with Requorum's own force, which `text` is without.
    """

    text: str
    values: Mapping[str, str]
    forced: bool = False

    def get(self, key: str, default: str = "") -> str:
        """The value of a variable, quotes removed; `default` where it is not set."""
        return self.values.get(key, default)

    @property
    def sha256(self) -> str:
        """Of the text."""
        return hashlib.sha256(self.text.encode("utf-8", "surrogateescape")).hexdigest()

    @property
    def name(self) -> str:
        """ETCD_NAME; etcd itself says `default` where it is not set."""
        return self.get("ETCD_NAME", "default")

    @property
    def data_dir(self) -> str:
        """ETCD_DATA_DIR without a trailing slash (but for ``/`` itself); empty where it is not set."""
        said = self.get("ETCD_DATA_DIR")
        return said.rstrip("/") or said[:1]

    @property
    def wal_dir(self) -> str:
        """The directory of the write-ahead log: ETCD_WAL_DIR, or where etcd puts it by itself."""
        return self.get("ETCD_WAL_DIR").rstrip("/") or f"{self.data_dir}/member/wal"

    @property
    def snap_dir(self) -> str:
        """The directory of the database and of Raft's snapshots."""
        return f"{self.data_dir}/member/snap"

    @property
    def own_wal_dir(self) -> str:
        """The directory of the write-ahead log, where it lies outside of the data directory; else empty."""
        return "" if self.wal_dir.startswith(f"{self.data_dir}/") else self.wal_dir

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """What the member tells its peers: ETCD_INITIAL_ADVERTISE_PEER_URLS, sorted, as etcd lists them."""
        return tuple(sorted(_urls(self.get("ETCD_INITIAL_ADVERTISE_PEER_URLS"))))

    @property
    def client_urls(self) -> tuple[str, ...]:
        """What the member tells its clients: ETCD_ADVERTISE_CLIENT_URLS."""
        return _urls(self.get("ETCD_ADVERTISE_CLIENT_URLS"))

    @property
    def client_ports(self) -> frozenset[int]:
        """Where it listens for clients: the ports in ETCD_LISTEN_CLIENT_URLS."""
        return _ports(self.get("ETCD_LISTEN_CLIENT_URLS"), CLIENT_PORT)

    def serves(self, url: str) -> bool:
        """A client's url has the scheme and the port of one that the member advertises or listens at, whatever its host."""
        own = (*self.client_urls, *_urls(self.get("ETCD_LISTEN_CLIENT_URLS")))
        return _scheme_and_port(url) in map(_scheme_and_port, own)

    @property
    def peer_ports(self) -> frozenset[int]:
        """Where it listens for its peers: the ports in ETCD_LISTEN_PEER_URLS."""
        return _ports(self.get("ETCD_LISTEN_PEER_URLS"), PEER_PORT)

    @property
    def initial_cluster(self) -> tuple[tuple[str, str], ...]:
        """Name and peer URL pairs of ETCD_INITIAL_CLUSTER, in the file's order."""
        pairs = (item.partition("=") for item in self.get("ETCD_INITIAL_CLUSTER").split(",") if item)
        return tuple((name.strip(), url.strip()) for name, _, url in pairs)

    def line_of(self, key: str) -> int:
        """The line (from 1) of the assignment of a variable that counts; 0 where it is not set."""
        lines = enumerate(self.text.splitlines(), start=1)
        return max((number for number, line in lines if (m := _ASSIGNMENT.match(line)) and m[1] == key), default=0)

    @property
    def itself(self) -> frozenset[tuple[str, str]]:
        """What ETCD_INITIAL_CLUSTER holds where it names this member alone: a pair for each of its peer URLs."""
        return frozenset((self.name, url) for url in self.peer_urls)

    @property
    def not_bare(self) -> tuple[tuple[int, str], ...]:
        """The assignments that count and have quotes, or blanks around their value: each with its line (from 1)."""
        lines = enumerate(self.text.splitlines(), start=1)
        last = {m[1]: (number, m[2]) for number, line in lines if (m := _ASSIGNMENT.match(line))}
        return tuple((at, f"{key}={value}") for key, (at, value) in last.items() if value != self.values[key])

    def edited(self, changes: Mapping[str, str]) -> str:
        """The text with these variables set to bare values.

        Only the line that counts (the last assignment of the variable) changes; a variable that is not there is added
        at the end. Bare, because systemd, the shell and ``docker --env-file`` read quotes differently.
        Raises ConfError for a value that would need quotes.
        """
        lines = self.text.splitlines(keepends=True)
        for key, value in changes.items():
            if not _BARE.fullmatch(value):
                raise ConfError(f"{key} cannot be written without quotes: {value!r}")
            at = [i for i, line in enumerate(lines) if (m := _ASSIGNMENT.match(line)) and m.group(1) == key]
            if at:
                ending = lines[at[-1]][len(lines[at[-1]].rstrip("\r\n")) :]
                lines[at[-1]] = f"{key}={value}{ending}"
            else:
                if lines and not lines[-1].endswith("\n"):
                    lines[-1] += "\n"
                lines.append(f"{key}={value}\n")
        return "".join(lines)


def _urls(value: str) -> tuple[str, ...]:
    return tuple(url.strip().rstrip("/") for url in value.split(",") if url.strip())


def is_url(text: str) -> bool:
    """Etcd takes it for a URL: a scheme, a host and a port, or a unix socket."""
    try:
        place = urlsplit(text)
        return place.scheme in ("unix", "unixs") or (
            place.scheme in ("http", "https") and bool(place.hostname and place.port)
        )
    except ValueError:
        return False


def _scheme_and_port(url: str) -> tuple[str, str]:
    place = urlsplit(url)
    return place.scheme, place.netloc.rpartition(":")[2]  # as text: `port` raises for what is no number


def _ports(value: str, usual: int) -> frozenset[int]:
    places = [urlsplit(url) for url in _urls(value)]  # a unix socket has no port
    return frozenset(place.port or usual for place in places if place.scheme.startswith("http")) or frozenset({usual})


def parse(text: str) -> EtcdConf:
    """The configuration in `text`. A later assignment of a variable replaces an earlier one, as with systemd.

    Raises ConfError, with the line, where it is neither a comment nor an assignment, or is continued by a backslash, and
    where etcd would not start for what is no URL.
    """
    forced = text.startswith(FORCE_LINES)
    text = text.removeprefix(FORCE_LINES)
    # Values go into commands and to readers: there such a byte is spelt out.
    spelt = text.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
    try:
        found = assignments(spelt, PATH)
    except EnvFileError as error:
        raise ConfError(str(error)) from None
    for one in {one.key: one for one in found if one.key in _URLS}.values():
        for url in _urls(one.value):
            if not is_url(url):
                raise ConfError(
                    f"{PATH}, line {one.line}: expected URLs such as https://192.0.2.1:2380 in {one.key}, with commas between "
                    f"them and nothing behind, found {url!r}"
                )
    return EtcdConf(text, {one.key: one.value for one in found}, forced)


def parse_sourced(text: str) -> EtcdConf:
    """The configuration of a static pod. Raises ConfError also where its shell reads another value than systemd would."""
    try:
        refuse_unlike_shell(text, PATH)
    except EnvFileError as error:
        raise ConfError(str(error)) from None
    return parse(text)
