"""The settings of a member in a pod."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.etcd.config import values
from requorum.etcd.config.model import FORCE_FLAG, Setting
from requorum.etcd.config.observation import Observation
from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import LOCAL_PEER_URL, PEER_URLS, parse_initial_cluster, parse_quota, split_urls

Json = dict[str, Any]
"""A Kubernetes object, or a part of one."""

POD_IP = "$POD_IP"
"""Stands for the address of whichever pod has the setting."""
BIN_DIR = "bin-dir"
"""Is kept among the settings, although etcd has no such flag."""
BOOTSTRAP_FLAGS = ("initial-cluster", PEER_URLS)
"""A member with data may be started without these."""
_TLS_FLAGS = (*values.TLS_FILES, "client-cert-file", "client-key-file", "auto-tls", "client-cert-auth")
DEFAULTS = {
    "name": values.DEFAULT_NAME,
    "listen-client-urls": values.LOCAL_CLIENT_URL,
    **dict.fromkeys(("data-dir", "wal-dir", "quota-backend-bytes", FORCE_FLAG, *BOOTSTRAP_FLAGS), ""),
    **{f"{prefix}{flag}": "" for prefix in ("", "peer-") for flag in _TLS_FLAGS},
}
"""The settings that Requorum uses, as they are if nothing sets them."""
BITNAMI_VOLUME = "/bitnami/etcd"
_ANY_ADDRESS = ("0.0.0.0", "::")
_LISTEN_URL = re.compile(r"(https?)://\[?(.*?)\]?:(\d+)")
_UNRESOLVED = re.compile(r"\$(?!POD_IP)\??")


def parse_settings(texts: Mapping[str, str]) -> dict[str, Setting]:
    """Return the settings for values in which a dollar sign marks an unresolved part, as in the marker."""
    return {flag: Setting(_UNRESOLVED.sub(UNKNOWN, text), "", 0) for flag, text in texts.items()}


@dataclass(frozen=True)
class Settings(Observation):
    """The settings of one member. The place of each is its source."""

    variables: frozenset[str] = frozenset()
    """The names in the container's environment."""
    prefers_tls: bool = False
    """The login is a certificate, which a plain listener cannot carry."""

    def is_known(self, name: str) -> bool:
        """One listener is enough to reach the member."""
        if name == "listen-client-urls":
            return any(UNKNOWN not in address for _, address, _ in self._listeners)
        return super().is_known(name)

    def render(self, flag: str) -> str:
        """Return a value as it is shown and stored, which `parse_settings` reads."""
        return self.written(flag).replace(UNKNOWN, "$?")

    def describe(self) -> list[str]:
        """Return a line for each setting that is set, with its source, and one for those that are unknown."""
        described = []
        for flag in DEFAULTS:
            if self.is_known(flag) and self.written(flag):
                described.append(f"{flag}={self.render(flag)}, from {self.settings[flag].path}")
        if unknown := [flag for flag in DEFAULTS if not self.is_known(flag)]:
            described.append(f"unknown: {', '.join(unknown)}")
        return described

    @property
    def bin_dir(self) -> str:
        """The directory of etcd's programs; empty if they are in PATH."""
        return self.get(BIN_DIR)

    @property
    def verifies_peers(self) -> bool:
        """The member demands a certificate from its peers, or may do so."""
        return bool(self.written("peer-trusted-ca-file")) or self.is_on("peer-client-cert-auth")

    @property
    def restores_snapshot(self) -> bool:
        """Bitnami's ETCD_DISASTER_RECOVERY is on. A start script reads it, so it has other spellings than etcd's."""
        return self.get("disaster-recovery").lower() in ("true", "yes", "1")

    @property
    def name(self) -> str:
        return self.get("name")

    @property
    def data_dir(self) -> str:
        return self.get("data-dir").rstrip("/")

    @property
    def wal_dir(self) -> str:
        """The WAL's directory, if it is not the usual one."""
        path = self.get("wal-dir").rstrip("/")
        return "" if path == values.default_wal_dir(self.data_dir) else path

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """The member's URLs in the member list."""
        members = parse_initial_cluster(self.get("initial-cluster"))
        listed = tuple(url for name, url in members if url and name == self.name)
        return listed or split_urls(self.get(PEER_URLS, LOCAL_PEER_URL))

    @property
    def peer_host(self) -> str:
        """The name under which other pods reach this one; empty if it has none."""
        for host in map(host_of, self.peer_urls):
            if host not in ("", *_ANY_ADDRESS, *THIS_MACHINE):
                return host
        return ""

    @property
    def _listeners(self) -> list[tuple[str, ...]]:
        """The scheme, address and port of each client listener."""
        urls = split_urls(self.written("listen-client-urls"))
        return [parts.groups() for url in urls if (parts := _LISTEN_URL.fullmatch(url))]

    def client_url(self, host: str = "") -> str:
        """Return the URL of the client port on a host. Without a host, it is the one to use inside the pod.

        If no listener is known, this is etcd's default. An answer from there counts, but a failure means nothing.
        """

        def rank(listener: tuple[str, ...]) -> tuple[bool, bool]:
            scheme, address, _ = listener
            is_out_of_reach = address in THIS_MACHINE if host else _is_unresolved(address)
            return is_out_of_reach, self.prefers_tls and scheme != "https"

        scheme, address, port = min(self._listeners, key=rank, default=("http", "localhost", "2379"))
        if address in (*_ANY_ADDRESS, "localhost") or _is_unresolved(address):
            address = "127.0.0.1"
        address = host or address
        if ":" in address:
            address = f"[{address}]"
        return f"{scheme}://{address}:{port}"

    @property
    def quota(self) -> int:
        return parse_quota(self.get("quota-backend-bytes"))

    @property
    def has_root_password(self) -> bool:
        """The pod has root's password, as in Bitnami's chart."""
        return not self.variables.isdisjoint(("ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"))


def _is_unresolved(address: str) -> bool:
    return UNKNOWN in address or POD_IP in address
