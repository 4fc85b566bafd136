"""A member's settings, independent of where they are stored.

Settings are named like etcd's flags without the dashes: `initial-cluster`, `data-dir`.
"""

import hashlib
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from ipaddress import ip_address
from typing import NamedTuple, Protocol
from urllib.parse import urlsplit

from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.secrets import redact_value
from requorum.common.parsing.urls import host_of
from requorum.common.parsing.words import PLAIN
from requorum.etcd.config import values
from requorum.etcd.config.values import LOCAL_CLIENT_URL, LOCAL_PEER_URL, split_urls

CLIENT_PORT = 2379
PEER_PORT = 2380
CREDENTIALS = "/run/credentials"
"""Where systemd puts read-only copies of a unit's credentials. They exist only while the unit runs."""
FORCE_FLAG = "force-new-cluster"
URL_SETTINGS = ("listen-peer-urls", "listen-client-urls", "initial-advertise-peer-urls", "advertise-client-urls")
"""etcd reads these at every start. It ignores `initial-cluster` once it has data."""


class ConfigError(FileContentError):
    """The settings contain something that Requorum cannot read or write safely."""


class MissingFileError(ConfigError):
    """A file without which etcd cannot start was not among the contents given to `ConfigSource.parse`."""

    def __init__(self, path: str, named_by: str) -> None:
        super().__init__(f"{named_by} refers to {path}, which does not exist or cannot be read.")
        self.path = path


class NotEtcdError(ConfigError):
    """The unit's command does not lead to an etcd member, as far as Requorum can follow it."""


class ConfigSource(Protocol):
    """The extension point for where a member's settings are stored."""

    @property
    def paths(self) -> tuple[str, ...]:
        """The files on the host that contain settings. The first is the main one."""

    @property
    def required(self) -> tuple[str, ...]:
        """The files that must exist, whatever the others contain."""

    @property
    def is_editable(self) -> bool:
        """Whether Requorum edits these settings. Otherwise it has only observed them."""
        return True

    def place_of(self, setting: Setting | None) -> str:
        """Return where the operator edits a setting, or adds one that is not set."""
        return setting.path if setting else self.paths[0]

    def as_read_by(self, version: str, dialect: Dialect) -> ConfigSource:
        """Return this source for a version of etcd and for its runtime's syntax, which discovery does not know yet."""

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the settings in these file contents, given by path. Raises ConfigError."""

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Return all file contents, with these settings changed and every other byte kept. Raises ConfigError."""

    def needs_reload(self, path: str) -> bool:
        """Return whether a change of this file takes effect only after `systemctl daemon-reload`."""
        return False

    def spell(self, setting: str) -> str:
        """Return the name of a setting as it is written in this source, such as `ETCD_DATA_DIR`."""


@dataclass(frozen=True, slots=True)
class Setting:
    """The effective value of one setting, and where it is written."""

    value: str
    path: str
    line: int
    spelling: str = ""
    """The name as it is written there, such as `--data-dir`; empty for the source's usual spelling."""


class Port(NamedTuple):
    """A TCP port of a container that is published on the host."""

    address: str
    """The host's address; empty for all of them."""
    published: int
    target: int
    """The port inside the container."""


class Volume(NamedTuple):
    """What a container engine reports about a named volume."""

    path: str
    """Its directory on the host; empty if it has none while no container runs."""
    exists: bool = True
    """If it does not, `path` is where the engine would create it."""


@dataclass(frozen=True, slots=True)
class Launch:
    """How a unit starts etcd, after variables, shells and wrapper scripts have been resolved."""

    executable: str
    """The program as written; it may be a bare name. For a container, the program inside it, or empty."""
    flags: frozenset[str] = frozenset()
    """The names of the flags that etcd gets, without dashes."""
    service_type: str = "simple"
    """The unit's Type=."""
    image: str = ""
    """The image, if the unit runs a container."""
    container: str = ""
    """The container's name."""
    volumes: tuple[tuple[str, str], ...] = ()
    """The container's mounts, as pairs of host path and container path."""
    env_files: tuple[str, ...] = ()
    """The container's environment files."""
    config_file: str = ""
    """The host path of the YAML file that makes etcd ignore flags and variables."""
    conflicts: tuple[str, ...] = ()
    """The settings given as both a flag and a variable, if this version of etcd refuses to start with that."""
    credentials: tuple[tuple[str, str], ...] = ()
    """What LoadCredential= loads, as pairs of the source and the copy that etcd reads."""
    ports: tuple[Port, ...] = ()
    """The container's published ports. A container in the host's network has none."""
    hosts: tuple[tuple[str, str], ...] = ()
    """What the engine adds to the container's /etc/hosts, as pairs of name and address."""
    is_isolated: bool = False
    """The container is known to have a network of its own."""


@dataclass(frozen=True, slots=True)
class EtcdConfig:
    """The effective settings of one member."""

    source: ConfigSource
    texts: Mapping[str, str] = field(repr=False)
    """The content of each file, without Requorum's own force. Bytes that are not UTF-8 are surrogate escapes."""
    settings: Mapping[str, Setting] = field(repr=False)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The environment variables that the source sets, including those that are not etcd's."""
    forced: bool = False
    """Requorum has added `force-new-cluster` to the source."""
    defaults: Mapping[str, str] = field(default_factory=dict, repr=False)
    """What etcd uses for the settings that are not set. Empty if the source cannot tell."""
    working_directory: str = ""
    """The directory that relative paths start from; empty if it is unknown."""
    launch: Launch | None = None
    """How etcd is started, if the source includes the command."""
    _edited: dict[tuple[tuple[str, str], ...], Mapping[str, str]] = field(
        default_factory=dict, init=False, repr=False, compare=False
    )
    """The results of `edits`. Several checks try the same edit, and each attempt resolves the unit several times."""

    @property
    def credentials(self) -> tuple[tuple[str, str], ...]:
        """The files that systemd copies for etcd, as pairs of source and copy."""
        return self.launch.credentials if self.launch else ()

    def get(self, setting: str, default: str = "") -> str:
        """Return the value of a setting, or `default` if it is not set."""
        written = self.settings.get(setting)
        return written.value if written else default

    def effective(self, setting: str) -> str:
        """Return the value that etcd uses for a setting, which may be its default."""
        return self.get(setting) or self.defaults.get(setting, "")

    def file(self, setting: str) -> str:
        """Return where the path in a setting such as `cert-file` is on the host; empty if it is not set."""
        path = self._on_host(self.file_for_etcd(setting))
        return next((source for source, copy in self.credentials if copy == path), path)

    def _on_host(self, path: str) -> str:
        """Follow a container's volumes, unless one is inside the path: no one directory of the host is equal to it then."""
        volumes = self.launch.volumes if self.launch and path else ()
        is_split = any(target.startswith(f"{path.rstrip('/')}/") for _, target in volumes)
        return path if is_split else host_path(path, volumes) or path

    def file_for_etcd(self, setting: str) -> str:
        """Return the path in a setting as etcd sees it, resolved against its working directory; empty if it is not set."""
        value = self.effective(setting)
        if not value or value.startswith("/") or not self.working_directory:
            return value
        return posixpath.normpath(posixpath.join(self.working_directory, value))

    def spell(self, setting: str) -> str:
        """Return the name of a setting as the operator would write it."""
        written = self.settings.get(setting)
        return (written.spelling if written else "") or self.source.spell(setting)

    def locate(self, setting: str) -> str:
        """Return the name and file of a setting for a message, such as `ETCD_NAME in /etc/etcd/etcd.conf`."""
        return f"{self.spell(setting)} in {self.source.place_of(self.settings.get(setting))}"

    @property
    def place(self) -> str:
        """Where the operator adds a setting, for a message. It need not be a file."""
        return self.source.place_of(None)

    def line_of(self, setting: str) -> int:
        """Return the line (from 1) on which a setting is written; 0 if it is not set."""
        written = self.settings.get(setting)
        return written.line if written else 0

    def edits(self, settings: Mapping[str, str]) -> dict[str, str]:
        """Return the new content, by path, of each file that must change for these settings. Raises ConfigError."""
        if (key := tuple(settings.items())) not in self._edited:
            self._edited[key] = self.source.edit(self.texts, settings)
        return {path: text for path, text in self._edited[key].items() if self.texts.get(path) != text}

    def assuming(self, edit: Mapping[str, str | None]) -> EtcdConfig:
        """Return the settings with these values, of which None removes one. The file contents stay as they are."""
        settings = dict(self.settings)
        for name, value in edit.items():
            written = settings.pop(name, Setting("", self.place, 0))
            if value is not None:
                settings[name] = replace(written, value=value)
        return replace(self, settings=settings)

    def edited(self, settings: Mapping[str, str]) -> str:
        """Return the content of `path` with these settings changed. Raises ConfigError."""
        return self.source.edit(self.texts, settings)[self.path]

    @property
    def path(self) -> str:
        """The main file: the one with most of the settings."""
        return self.source.paths[0]

    @property
    def text(self) -> str:
        return self.texts[self.path]

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.text.encode("utf-8", "surrogateescape")).hexdigest()

    @property
    def referenced_files(self) -> tuple[str, ...]:
        """The certificates, keys and revocation lists that the settings refer to."""
        paths = [self.file(name) for name in self.settings if name.endswith("-file") and name != "config-file"]
        options = (option.partition("=") for option in self.get("auth-token").split(","))
        keys = [self._on_host(posixpath.join(self.working_directory, v)) for k, _, v in options if k.endswith("-key")]
        return tuple(dict.fromkeys(path for path in (*paths, *keys) if path.startswith("/")))

    @property
    def name(self) -> str:
        """The member's name; etcd uses `default` if it is not set."""
        return self.get("name") or values.DEFAULT_NAME

    @property
    def data_dir(self) -> str:
        """The data directory without a trailing slash; empty if it is unknown."""
        value = self.file("data-dir")
        return value.rstrip("/") or value[:1]

    @property
    def wal_dir(self) -> str:
        return self.file("wal-dir").rstrip("/") or values.default_wal_dir(self.data_dir)

    @property
    def snap_dir(self) -> str:
        """The directory of the database and the Raft snapshots."""
        return f"{self.data_dir}/member/snap"

    @property
    def own_wal_dir(self) -> str:
        """The WAL directory if it is outside the data directory; otherwise empty."""
        return "" if self.wal_dir.startswith(f"{self.data_dir}/") else self.wal_dir

    @property
    def own_entries(self) -> tuple[str, ...]:
        """The names in the data directory that belong to etcd. `proxy` is the directory of its v2 proxy."""
        names = ["member", "proxy"]
        if not self.own_wal_dir:
            names.append(self.wal_dir.removeprefix(f"{self.data_dir}/").partition("/")[0])
        return tuple(dict.fromkeys(names))

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """The advertised peer URLs, sorted as etcd lists them."""
        return tuple(sorted(split_urls(self.effective("initial-advertise-peer-urls"))))

    @property
    def client_urls(self) -> tuple[str, ...]:
        return split_urls(self.effective("advertise-client-urls"))

    @property
    def is_unpublished(self) -> bool:
        """Whether the member has no client port on its host, and is queried inside its container's network."""
        return not self.client_ports

    @property
    def local_client_urls(self) -> tuple[str, ...]:
        """The URLs to try, in this order, to reach the member from its own host.

        A container may advertise a port or a name that is valid only in its own network. With TLS, the advertised name
        still comes first, because the server's certificate may have no other.
        """
        if self.is_unpublished:
            return (self._inner_client_url(),)
        ports = [port for port in self._published if port.target in self.listen_client_ports]
        advertised, bound = [], []
        for url in self.client_urls:
            parts = urlsplit(url)
            number = parts.port if url.startswith("http") and is_url(url) else None
            matching = [port for port in ports if port.published == number] or [
                port for port in ports if port.target == number
            ]
            advertised.append(f"{url.rpartition(':')[0]}:{matching[0].published}" if matching else url)
            if parts.scheme == "http":
                advertised[-1] = self.resolve_url(advertised[-1])
            for port in matching:
                address = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(port.address, port.address)
                bound.append(f"{parts.scheme}://{f'[{address}]' if ':' in address else address}:{port.published}")
        return (*advertised, *(url for url in bound if url not in advertised))

    def _inner_listen_url(self) -> str:
        """Return a URL at which etcd listens for clients inside its container, with loopback for a wildcard."""
        urls = [url for url in split_urls(self.effective("listen-client-urls")) if url.startswith("http")]
        url = urls[0] if urls else LOCAL_CLIENT_URL
        return re.sub(r"//(0\.0\.0\.0|\[::\]|localhost):", "//127.0.0.1:", url)

    def _inner_client_url(self) -> str:
        """Return the URL for queries inside the container. With TLS it has the advertised host, as the certificate does."""
        listening = self._inner_listen_url()
        advertised = [url for url in self.client_urls if url.startswith("https") and host_of(url) != "0.0.0.0"]
        if not listening.startswith("https") or not advertised:
            return listening
        return f"{advertised[0].rpartition(':')[0]}:{urlsplit(listening).port}"

    @property
    def query_hosts(self) -> tuple[tuple[str, str], ...]:
        """`hosts`, and the name by which an unpublished member is queried. Only Docker's DNS may know that name."""
        if not self.is_unpublished:
            return self.hosts
        name = host_of(self._inner_client_url())
        with suppress(ValueError):
            ip_address(name)
            return self.hosts
        others = (pair for pair in self.hosts if pair[0] != name)
        return (name, host_of(self._inner_listen_url())), *others

    def resolve_url(self, url: str) -> str:
        """Return a URL with the address in place of a name that this member's container defines."""
        address = next((address for name, address in self.hosts if name == host_of(url).removesuffix(".")), "")
        if not address or not url.startswith("http"):
            return url
        return re.sub(r"(?<=//)[^:/]+", f"[{address}]" if ":" in address else address, url, count=1)

    @property
    def hosts(self) -> tuple[tuple[str, str], ...]:
        """The names that etcd resolves without asking its host, as pairs of name and address."""
        return self.launch.hosts if self.launch else ()

    @property
    def _published(self) -> tuple[Port, ...]:
        return self.launch.ports if self.launch else ()

    def _host_ports(self, own: frozenset[int]) -> frozenset[int]:
        published = frozenset(port.published for port in self._published if port.target in own)
        if published or (self.launch and self.launch.is_isolated):
            return published
        return own

    @property
    def listen_client_ports(self) -> frozenset[int]:
        """The ports on which etcd itself listens for clients. A container may publish them under other numbers."""
        return _ports(self.effective("listen-client-urls"), CLIENT_PORT)

    @property
    def listen_peer_ports(self) -> frozenset[int]:
        return _ports(self.effective("listen-peer-urls"), PEER_PORT)

    @property
    def client_ports(self) -> frozenset[int]:
        """The host's ports on which the member listens for clients."""
        return self._host_ports(self.listen_client_ports)

    @property
    def peer_ports(self) -> frozenset[int]:
        """The host's ports on which the member listens for peers."""
        return self._host_ports(self.listen_peer_ports)

    def serves(self, url: str) -> bool:
        """Return whether a client URL has a scheme and port that the member advertises or listens on."""
        own = (*self.client_urls, *self.local_client_urls, *split_urls(self.effective("listen-client-urls")))
        return _scheme_and_port(url) in map(_scheme_and_port, own)

    @property
    def initial_cluster(self) -> tuple[tuple[str, str], ...]:
        """The pairs of name and peer URL in `initial-cluster`, in the order written."""
        return values.parse_initial_cluster(self.effective("initial-cluster"))

    @property
    def single_member_cluster(self) -> frozenset[tuple[str, str]]:
        """The pairs of `initial_cluster` for a cluster of this member alone."""
        return frozenset((self.name, url) for url in self.peer_urls)


def defaults_of(config: EtcdConfig) -> dict[str, str]:
    """Return etcd's defaults. The data directory is left out if it is unknown what it is relative to."""
    advertised = split_urls(config.get("initial-advertise-peer-urls") or LOCAL_PEER_URL)
    return {
        "name": config.name,
        **({"data-dir": values.default_data_dir(config.name)} if config.working_directory else {}),
        "listen-peer-urls": LOCAL_PEER_URL,
        "listen-client-urls": LOCAL_CLIENT_URL,
        "initial-advertise-peer-urls": LOCAL_PEER_URL,
        "advertise-client-urls": LOCAL_CLIENT_URL,
        "initial-cluster": ",".join(f"{config.name}={url}" for url in advertised),
        "initial-cluster-state": "new",
    }


def host_path(path: str, volumes: Sequence[tuple[str, str]]) -> str:
    """Return where a container's path is on the host; empty if no volume contains it."""
    for source, target in sorted(volumes, key=lambda pair: -len(pair[1])):
        if f"{path}/".startswith(f"{target.rstrip('/')}/"):
            return posixpath.normpath(f"{source}/{path.removeprefix(target)}")
    return ""


def directory_of(mount_point: str, driver: str, options: Mapping[str, str]) -> str:
    """Return a volume's directory on the host; empty if the engine mounts it only while a container runs."""
    if driver != "local":
        return ""
    if not options.get("device"):
        return mount_point
    return options["device"] if {"bind", "rbind"} & set(options.get("o", "").split(",")) else ""


def parse_hosts(entries: Iterable[str]) -> tuple[tuple[str, str], ...]:
    """Return the pairs of name and address in values of `--add-host`. A name whose address is unknown is left out."""
    pairs = []
    for entry in entries:
        with suppress(ValueError):
            names, written = re.split("[=:]", entry.lower(), maxsplit=1)
            address = "127.0.0.1" if written == "host-gateway" else str(ip_address(written.strip("[]")))
            pairs += [(name.removesuffix("."), address) for name in re.split("[; ]", names) if PLAIN.fullmatch(name)]
    return tuple(pair for pair in dict.fromkeys(pairs) if pair[0])


def variable_of(setting: str) -> str:
    return "ETCD_" + setting.upper().replace("-", "_")


def setting_of(variable: str) -> str:
    """Return the setting of an environment variable; empty if the variable is not etcd's."""
    is_etcds = variable.startswith("ETCD_") and variable.isupper()
    return variable.removeprefix("ETCD_").lower().replace("_", "-") if is_etcds else ""


def is_url(text: str) -> bool:
    """Return whether etcd accepts a text as a URL: scheme, host and port, or a Unix socket."""
    try:
        parts = urlsplit(text)
        return parts.scheme in ("unix", "unixs") or (
            parts.scheme in ("http", "https") and bool(parts.hostname and parts.port)
        )
    except ValueError:
        return False


def require_valid_urls(config: EtcdConfig) -> None:
    """Raise ConfigError for a URL with which etcd would not start."""
    for name in URL_SETTINGS:
        for url in split_urls(config.get(name)):
            if not is_url(url):
                raise ConfigError(
                    f"{config.settings[name].path}, line {config.line_of(name)}: expected URLs such as "
                    f"https://192.0.2.1:2380 in {config.spell(name)}, with commas between them and nothing behind, "
                    f"found {redact_value(url)!r}"
                )


def require_plain(name: str, value: str) -> None:
    """Raise ConfigError if a value would need quotes, which systemd, the shell and Docker read differently."""
    if not PLAIN.fullmatch(value):
        shown = redact_value(value) if " #" in value else value  # systemd reads a comment as part of the value
        raise ConfigError(f"{name} cannot be written without quotes: {shown!r}")


def printable(value: str) -> str:
    """Return a value for commands and messages, in which a byte that is not UTF-8 has to be spelled out."""
    return value.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")


def _scheme_and_port(url: str) -> tuple[str, str]:
    parts = urlsplit(url)
    return parts.scheme, parts.netloc.rpartition(":")[2]  # as text: `port` raises if it is not a number


def _ports(value: str, default: int) -> frozenset[int]:
    urls = [urlsplit(url) for url in split_urls(value)]  # a Unix socket has no port
    return frozenset(url.port or default for url in urls if url.scheme.startswith("http")) or frozenset({default})
