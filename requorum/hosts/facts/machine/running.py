"""Ask an etcd that runs and does not serve: where it answers, and which environment and limits it really has.

The configuration is no substitute. It may have changed since the start, and a supervisor adds variables and limits.
"""

import ipaddress
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from urllib.parse import urlsplit

from requorum.common.shell import sh, shell_script
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.network.peers import Outcome
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.process import Process

HTTP_GET = CTL + peers.ASK + shell_script("hosts/facts/network/http_get.sh")
"""Shell: `http_get URL PATH [SECONDS]` asks the etcd process `pid`. It includes `CTL` and `peers.ASK`."""

RESERVED_FILES = 150
"""etcd keeps this many of its open files for itself. Each client URL accepts connections up to the rest of the limit."""
_SLACK = 10
"""Files and connections come and go, so a count that is this close to a limit has reached it."""

_ANY_ADDRESS = re.compile(r"(?<=//)(0\.0\.0\.0|\[::\]|localhost)?(?=:\d)")
_CONNECTIONS = re.compile(r"(\d+) [0-9A-F]+:([0-9A-F]{4}) ([0-9A-F]{8}|[0-9A-F]{32})")


@dataclass(frozen=True, slots=True)
class FailedUrl:
    """An advertised client URL at which a linearizable read fails, with the outcome of a plain HTTP request."""

    url: str
    outcome: Outcome
    reason: str = ""


@dataclass(frozen=True, slots=True)
class RunningEtcd:
    """What a member's process has shown when it was asked. A number is 0 if it could not be read."""

    serving_urls: tuple[str, ...] = ()
    """The client URLs at which it serves a linearizable read."""
    failed_urls: tuple[FailedUrl, ...] = ()
    committing_urls: tuple[str, ...] = ()
    """The URLs whose metrics show that it has a leader, and that it commits entries or passes its health check."""
    open_files: int = 0
    file_limit: int = 0
    clients: Mapping[str, int] = field(default_factory=dict)
    """The number of connections to its client ports from each address."""
    limits: tuple[str, ...] = ()
    """Its limits on CPU time, memory and file size, as the kernel names them."""
    environment: Mapping[str, str] = field(default_factory=dict)
    """Its variables for proxies and for Go's runtime, without credentials."""

    @property
    def has_quorum(self) -> bool:
        return bool(self.serving_urls or self.committing_urls)

    @property
    def is_client_port_closed(self) -> bool:
        """Whether the process is there, but no connection to it is possible. Even without a leader, etcd listens."""
        outcomes = {failed.outcome for failed in self.failed_urls}
        return bool(self.file_limit and outcomes) and outcomes <= {Outcome.UNREACHABLE, Outcome.REFUSED}

    @property
    def is_at_file_limit(self) -> bool:
        """Whether its limit on open files keeps it from accepting another client."""
        if not self.file_limit:
            return False
        if self.open_files >= self.file_limit - _SLACK:
            return True
        return sum(self.clients.values()) >= max(1, self.file_limit - RESERVED_FILES - _SLACK)


def command(conf: EtcdConfig, process: Process, *, may_have_leader: bool) -> str:
    """Return the command that asks a process. Its URLs are tried only if it `may_have_leader`."""
    arguments = [str(process.pid)]
    if may_have_leader:
        advertised = list(filter(peers.can_probe, conf.local_client_urls))
        listening = _listen_urls(conf, process, "listen-client-urls")
        arguments += [f"advertised={url}" for url in advertised]
        arguments += [f"listen={url}" for url in listening if url not in advertised]
        arguments += [f"metrics={url}" for url in list_metrics_urls(conf, process)]
    script = shell_script("hosts/facts/machine/running.sh")
    return sh(t"#: ask the running etcd\npid={process.pid:raw}{HTTP_GET:raw}set -- {arguments:words}\n{script:raw}")


def parse(output: str, conf: EtcdConfig, process: Process, member_id: int | None) -> RunningEtcd:
    """Return what the output of `command` shows. A response from any member other than `member_id` does not count."""
    values: dict[str, list[str]] = defaultdict(list)
    for line in sorted(output.split("\n")):
        key, _, value = line.partition("=")
        values[key].append("".join(filter(str.isprintable, value)))

    serving = []
    for value in values["serves"]:
        url, _, responder = value.partition(" ")
        if member_id is None or responder == str(member_id):
            serving.append(url)

    failed = []
    for value in values["fails"]:
        url, _, result = value.partition(" ")
        outcome, _, reason = result.partition(" ")
        if outcome in Outcome.__members__:
            failed.append(FailedUrl(url, Outcome[outcome], reason))

    client_ports = {urlsplit(url).port for url in _listen_urls(conf, process, "listen-client-urls")}
    clients = Counter[str]()
    for match in filter(None, map(_CONNECTIONS.fullmatch, values["connections"])):
        count, port, address = match.groups()
        if int(port, 16) in client_ports:
            clients[_decode_address(address)] += int(count)

    return RunningEtcd(
        serving_urls=tuple(serving),
        failed_urls=tuple(failed),
        committing_urls=tuple(values["commits"]),
        open_files=_first_number(values["open_files"]),
        file_limit=_first_number(values["file_limit"]),
        clients=dict(clients),
        limits=tuple(values["limit"]),
        environment=dict(value.partition("=")[::2] for value in values["variable"]),
    )


def list_metrics_urls(conf: EtcdConfig, process: Process) -> list[str]:
    """Return the URLs at which a process serves its metrics, for `http_get`."""
    for setting in ("listen-metrics-urls", "listen-client-http-urls"):
        urls = _listen_urls(conf, process, setting)
        if urls:
            return urls
    return _listen_urls(conf, process, "listen-client-urls")


def _listen_urls(conf: EtcdConfig, process: Process, setting: str) -> list[str]:
    """Return the URLs at which a process listens, in a form that can be connected to."""
    listed = process.setting(setting) or conf.effective(setting)
    urls = [_ANY_ADDRESS.sub("127.0.0.1", url.strip()) for url in listed.split(",")]
    return list(dict.fromkeys(filter(peers.can_probe, urls)))


def _first_number(values: Iterable[str]) -> int:
    return next((int(value) for value in values if value.isdecimal()), 0)


def _decode_address(hexadecimal: str) -> str:
    """Return an address from /proc/net/tcp, which consists of little-endian words of four bytes."""
    packed = bytes.fromhex(hexadecimal)
    words = [packed[start : start + 4][::-1] for start in range(0, len(packed), 4)]
    address = ipaddress.ip_address(b"".join(words))
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped:
        return str(address.ipv4_mapped)
    return str(address)
