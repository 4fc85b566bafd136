"""A member's settings, independent of where they are stored.

Settings are named like etcd's flags without the dashes: `initial-cluster`, `data-dir`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol
from urllib.parse import urlsplit

CLIENT_PORT = 2379
PEER_PORT = 2380


class ConfigError(ValueError):
    """The settings contain something that Requorum cannot read or write safely."""


class ConfigSource(Protocol):
    """The extension point for where a member's settings are stored."""

    @property
    def paths(self) -> tuple[str, ...]:
        """The files on the host that contain settings. The first is the one that Requorum edits."""

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the settings in these file contents, given by path. Raises ConfigError."""

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Return the file contents with these settings changed and every other byte kept. Raises ConfigError."""

    def spell(self, setting: str) -> str:
        """Return the name of a setting as it is written in this source, such as `ETCD_DATA_DIR`."""


@dataclass(frozen=True, slots=True)
class Setting:
    """The effective value of one setting, and where it is written."""

    value: str
    path: str
    line: int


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

    def get(self, setting: str, default: str = "") -> str:
        """Return the value of a setting, or `default` if it is not set."""
        found = self.settings.get(setting)
        return found.value if found else default

    def spell(self, setting: str) -> str:
        """Return the name of a setting as the operator would write it."""
        return self.source.spell(setting)

    def locate(self, setting: str) -> str:
        """Return the name and file of a setting for a message, such as `ETCD_NAME in /etc/etcd/etcd.conf`."""
        found = self.settings.get(setting)
        return f"{self.spell(setting)} in {found.path if found else self.path}"

    def line_of(self, setting: str) -> int:
        """Return the line (from 1) on which a setting is written; 0 if it is not set."""
        found = self.settings.get(setting)
        return found.line if found else 0

    def edited(self, settings: Mapping[str, str]) -> str:
        """Return the content of `path` with these settings changed. Raises ConfigError."""
        return self.source.edit(self.texts, settings)[self.path]

    @property
    def path(self) -> str:
        """The file that Requorum edits."""
        return self.source.paths[0]

    @property
    def text(self) -> str:
        """The content of `path`."""
        return self.texts[self.path]

    @property
    def sha256(self) -> str:
        """The checksum of `text`."""
        return hashlib.sha256(self.text.encode("utf-8", "surrogateescape")).hexdigest()

    @property
    def name(self) -> str:
        """The member's name; etcd uses `default` if it is not set."""
        return self.get("name", "default")

    @property
    def data_dir(self) -> str:
        """The data directory without a trailing slash; empty if it is not set."""
        value = self.get("data-dir")
        return value.rstrip("/") or value[:1]

    @property
    def wal_dir(self) -> str:
        """The WAL directory."""
        return self.get("wal-dir").rstrip("/") or f"{self.data_dir}/member/wal"

    @property
    def snap_dir(self) -> str:
        """The directory of the database and the Raft snapshots."""
        return f"{self.data_dir}/member/snap"

    @property
    def own_wal_dir(self) -> str:
        """The WAL directory if it is outside the data directory; otherwise empty."""
        return "" if self.wal_dir.startswith(f"{self.data_dir}/") else self.wal_dir

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """The advertised peer URLs, sorted as etcd lists them."""
        return tuple(sorted(split_urls(self.get("initial-advertise-peer-urls"))))

    @property
    def client_urls(self) -> tuple[str, ...]:
        """The advertised client URLs."""
        return split_urls(self.get("advertise-client-urls"))

    @property
    def client_ports(self) -> frozenset[int]:
        """The ports on which the member listens for clients."""
        return _ports(self.get("listen-client-urls"), CLIENT_PORT)

    @property
    def peer_ports(self) -> frozenset[int]:
        """The ports on which the member listens for peers."""
        return _ports(self.get("listen-peer-urls"), PEER_PORT)

    def serves(self, url: str) -> bool:
        """Return whether a client URL has a scheme and port that the member advertises or listens on."""
        own = (*self.client_urls, *split_urls(self.get("listen-client-urls")))
        return _scheme_and_port(url) in map(_scheme_and_port, own)

    @property
    def initial_cluster(self) -> tuple[tuple[str, str], ...]:
        """The pairs of name and peer URL in `initial-cluster`, in the order written."""
        pairs = (item.partition("=") for item in self.get("initial-cluster").split(",") if item)
        return tuple((name.strip(), url.strip()) for name, _, url in pairs)

    @property
    def single_member_cluster(self) -> frozenset[tuple[str, str]]:
        """The pairs of `initial_cluster` for a cluster of this member alone."""
        return frozenset((self.name, url) for url in self.peer_urls)


def split_urls(value: str) -> tuple[str, ...]:
    """Return the URLs of a comma-separated list, without trailing slashes."""
    return tuple(url.strip().rstrip("/") for url in value.split(",") if url.strip())


def is_url(text: str) -> bool:
    """Return whether etcd accepts a text as a URL: scheme, host and port, or a Unix socket."""
    try:
        parts = urlsplit(text)
        return parts.scheme in ("unix", "unixs") or (
            parts.scheme in ("http", "https") and bool(parts.hostname and parts.port)
        )
    except ValueError:
        return False


def _scheme_and_port(url: str) -> tuple[str, str]:
    parts = urlsplit(url)
    return parts.scheme, parts.netloc.rpartition(":")[2]  # as text: `port` raises if it is not a number


def _ports(value: str, default: int) -> frozenset[int]:
    urls = [urlsplit(url) for url in split_urls(value)]  # a Unix socket has no port
    return frozenset(url.port or default for url in urls if url.scheme.startswith("http")) or frozenset({default})
