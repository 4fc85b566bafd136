"""Read etcd's settings from the command and the environment of its container."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from requorum.diagnosis.preflight.capacity import parse_quota

Json = dict[str, Any]
"""A Kubernetes object, or a part of one."""

UNKNOWN = "$?"
"""Stands for the value of a variable that only the running pod has, such as one from a Secret."""
_REFERENCE = re.compile(r"\$\((\w+)\)|\$\{(\w+)\}|\$(\w+)")
_WORD = r"""((?:"[^"]*"|'[^']*'|[^\s;&|\\"'])+)"""
_FLAG = re.compile(rf"""(?<![^\s"'])--?([a-z][a-z-]+)(?:(?:=|[ \t]+(?!-)){_WORD})?""")
_ASSIGNMENT = re.compile(rf"(?:^|[;&]|-e?c |export )\s*([A-Za-z_]\w*)={_WORD}", re.MULTILINE)
_COMMENT = re.compile(r"(?:^|\s)#.*$", re.MULTILINE)
_BACKTICKS = re.compile("`([^`]*)`")
_PROGRAM = re.compile(r"(?<!\S)(/\S+)/etcd(?=[\s\\]+-|\s*$)")
BITNAMI_VOLUME = "/bitnami/etcd"
_ANY_ADDRESS = ("0.0.0.0", "::", "localhost")


@dataclass(frozen=True)
class Settings:
    """The settings of one member."""

    values: Mapping[str, str] = field(repr=False)
    """By the name of their flag. A value that could not be resolved contains a dollar sign."""
    variables: frozenset[str] = frozenset()
    """The names in the container's environment."""
    bin_dir: str = ""
    """The directory of etcd's programs; empty if they are in PATH."""

    def get(self, flag: str, default: str = "") -> str:
        """Return a setting. It is empty if it is set to something unknown."""
        value = self.values.get(flag, default)
        return "" if "$" in value else value

    def is_on(self, flag: str) -> bool:
        return self.get(flag).lower() in ("true", "yes", "1")

    @property
    def name(self) -> str:
        return self.get("name", "default")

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
        advertised = self.get("initial-advertise-peer-urls", "http://localhost:2380")
        return tuple(filter(None, advertised.split(",")))

    @property
    def peer_host(self) -> str:
        """The name under which other pods reach this one; empty if it has none."""
        for url in self.peer_urls:
            with suppress(ValueError):
                host = urlsplit(url).hostname
                if host and host not in (*_ANY_ADDRESS, "127.0.0.1"):
                    return host
        return ""

    def client_url(self, host: str = "") -> str:
        """Return the URL of the client port on a host. Without a host, it is the one to use inside the pod."""
        listened = self.values.get("listen-client-urls", "").split(",")[0]
        parts = re.fullmatch(r"(https?)://\[?(.*?)\]?:(\d+)/?", listened)
        scheme, address, port = parts.groups() if parts else ("http", "localhost", "2379")
        if address in _ANY_ADDRESS or "$" in address:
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


def read_settings(container: Json, pod_fields: Mapping[str, str], overrides: Mapping[str, str]) -> Settings:
    """Return the settings that a container gives etcd, directly or in a shell script.

    Args:
        pod_fields: The values of the downward API, such as `metadata.name`.
        overrides: The settings in the inventory.
    """
    variables = _read_environment(container, pod_fields)
    names = frozenset(variables)
    script = " ".join([*container.get("command", ()), *container.get("args", ())])
    script = _BACKTICKS.sub(r"$(\1)", _COMMENT.sub("", script))
    for name, word in _ASSIGNMENT.findall(script):
        variables[name] = _expand(_unquote(word), variables)

    values = {}
    if any(mount["mountPath"] == BITNAMI_VOLUME for mount in container.get("volumeMounts", ())):
        values["data-dir"] = f"{BITNAMI_VOLUME}/data"
    for name, value in variables.items():
        if name.startswith(("ETCD_", "ETCDCTL_")) and value:
            values[name.removeprefix("ETCD_").lower().replace("_", "-")] = value
    values |= _read_flags(script, variables)
    if "config-file" in values:  # etcd then ignores its flags and variables.
        values["data-dir"] = UNKNOWN
    for flag, value in overrides.items():
        values[flag] = _expand(value, variables)

    directories = [path for path in _PROGRAM.findall(script) if f"{path}/etcd" not in values.values()]
    return Settings(values, names, bin_dir="".join(directories[-1:]))


def _read_flags(script: str, variables: Mapping[str, str]) -> dict[str, str]:
    """A script may start etcd in several branches. If they disagree on where the data is, that is unknown."""
    flags: dict[str, str] = {}
    for flag, word in _FLAG.findall(script):
        value = _expand(_unquote(word), variables) or "true"
        if flag in ("data-dir", "wal-dir", "name") and flags.get(flag, value) != value:
            value = UNKNOWN
        flags[flag] = value
    return flags


def _read_environment(container: Json, pod_fields: Mapping[str, str]) -> dict[str, str]:
    variables = dict.fromkeys(("HOSTNAME", "hostname"), pod_fields["metadata.name"])
    for entry in container.get("env", ()):
        if "valueFrom" in entry:
            path = entry["valueFrom"].get("fieldRef", {}).get("fieldPath", "")
            variables[entry["name"]] = pod_fields.get(path) or UNKNOWN
        else:
            variables[entry["name"]] = _expand(entry.get("value", ""), variables)
    return variables


def _expand(text: str, variables: Mapping[str, str]) -> str:
    return _REFERENCE.sub(lambda reference: variables.get("".join(reference.groups("")), UNKNOWN), text)


def _unquote(word: str) -> str:
    return word.replace('"', "").replace("'", "")
