"""The settings of a member, each with its source."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from typing import Any
from urllib.parse import urlsplit

from requorum.etcd.config.values import is_off, is_true, parse_quota

Json = dict[str, Any]
"""A Kubernetes object, or a part of one."""

UNKNOWN = "$?"
"""Stands for a value, or a part of one, that no source shows."""
POD_NAME = "$HOSTNAME"
POD_IP = "$POD_IP"
BIN_DIR = "bin-dir"
"""Is kept among the settings, although etcd has no such flag."""
FORCE = "force-new-cluster"
LOCAL_PEER_URL = "http://localhost:2380"
BOOTSTRAP_FLAGS = ("initial-cluster", "initial-advertise-peer-urls")
_TLS_FLAGS = (
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "trusted-ca-file",
    "auto-tls",
    "client-cert-auth",
)
DEFAULTS = {
    "name": "default",
    "listen-client-urls": "http://localhost:2379",
    **dict.fromkeys(("data-dir", "wal-dir", "quota-backend-bytes", FORCE, *BOOTSTRAP_FLAGS), ""),
    **{f"{prefix}{flag}": "" for prefix in ("", "peer-") for flag in _TLS_FLAGS},
}
"""The settings that Requorum uses, as they are if nothing sets them."""
BITNAMI_VOLUME = "/bitnami/etcd"
_ANY_ADDRESS = ("0.0.0.0", "::")
_LOOPBACK = ("localhost", "127.0.0.1", "::1")
_LISTEN_URL = re.compile(r"(https?)://\[?(.*?)\]?:(\d+)/?")


class Source(Enum):
    """Where a setting was seen. Among sources of one kind, an earlier one is preferred."""

    INVENTORY = "the inventory"
    LOG = "etcd's log"
    PROCESS = "etcd's process"
    MARKER = "the marker"
    OTHER_MEMBERS = "the other members"
    TEMPORARY_POD = "a pod with the template's variables and mounts"
    CONTAINER = "the container's variables and files"
    TEMPLATE = "the pod template"
    DATA = "the member's data"
    SAVED = "what `init` has saved"


@dataclass(frozen=True)
class Settings:
    """The settings of one member."""

    values: Mapping[str, str] = field(repr=False)
    """By the name of their flag. A value that could not be resolved contains a dollar sign."""
    variables: frozenset[str] = frozenset()
    """The names in the container's environment."""
    sources: Mapping[str, Source] = field(default_factory=dict, repr=False)
    prefers_tls: bool = False
    """The login is a certificate, which a plain listener cannot carry."""

    def get(self, flag: str, default: str = "") -> str:
        """Return a setting, or `default` if it is not set. It is empty if it is unknown."""
        value = self.values.get(flag) or default
        return "" if "$" in value else value

    def is_known(self, flag: str) -> bool:
        """Return whether a source shows a setting's value, or that it is not set."""
        value = self.values.get(flag, UNKNOWN)
        if flag == "listen-client-urls":
            return any("$" not in address.replace(POD_IP, "") for _, address, _ in self._listeners)
        return "$" not in value

    def describe(self) -> list[str]:
        """Return a line for each setting that is set, with its source, and one for those that are unknown."""
        described = []
        for flag in DEFAULTS:
            if self.is_known(flag) and self.values[flag]:
                described.append(f"{flag}={self.values[flag]}, from {self.sources[flag].value}")
        if unknown := [flag for flag in DEFAULTS if not self.is_known(flag)]:
            described.append(f"unknown: {', '.join(unknown)}")
        return described

    @property
    def bin_dir(self) -> str:
        """The directory of etcd's programs; empty if they are in PATH."""
        return self.get(BIN_DIR)

    def is_on(self, flag: str) -> bool:
        return is_true(self.get(flag))

    @property
    def sets_force(self) -> bool:
        """`force-new-cluster` is true, or has a value with which etcd does not start."""
        return not is_off(self.get(FORCE))

    @property
    def verifies_peers(self) -> bool:
        """The member demands a certificate from its peers, or may do so."""
        return bool(self.values.get("peer-trusted-ca-file")) or self.is_on("peer-client-cert-auth")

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
        return "" if path == f"{self.data_dir}/member/wal" else path

    @property
    def initial_cluster(self) -> dict[str, list[str]]:
        """The peer URLs of each initial member."""
        members: dict[str, list[str]] = {}
        for entry in self.get("initial-cluster").split(","):
            name, _, url = entry.strip().partition("=")
            if url:
                members.setdefault(name, []).append(url)
        return members

    @property
    def peer_urls(self) -> tuple[str, ...]:
        """The member's URLs in the member list."""
        if listed := self.initial_cluster.get(self.name):
            return tuple(listed)
        advertised = self.get("initial-advertise-peer-urls", LOCAL_PEER_URL)
        return tuple(filter(None, advertised.split(",")))

    @property
    def peer_host(self) -> str:
        """The name under which other pods reach this one; empty if it has none."""
        for url in self.peer_urls:
            with suppress(ValueError):
                host = urlsplit(url).hostname
                if host and host not in (*_ANY_ADDRESS, *_LOOPBACK):
                    return host
        return ""

    @property
    def _listeners(self) -> list[tuple[str, ...]]:
        """The scheme, address and port of each client listener."""
        urls = self.values.get("listen-client-urls", "").split(",")
        return [parts.groups() for url in urls if (parts := _LISTEN_URL.fullmatch(url.strip()))]

    def client_url(self, host: str = "") -> str:
        """Return the URL of the client port on a host. Without a host, it is the one to use inside the pod.

        If no listener is known, this is etcd's default. An answer from there counts, but a failure means nothing.
        """

        def rank(listener: tuple[str, ...]) -> tuple[bool, bool]:
            scheme, address, _ = listener
            is_out_of_reach = address in _LOOPBACK if host else "$" in address
            return is_out_of_reach, self.prefers_tls and scheme != "https"

        scheme, address, port = min(self._listeners, key=rank, default=("http", "localhost", "2379"))
        if address in (*_ANY_ADDRESS, "localhost") or "$" in address:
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
