"""A member's settings, and the forms in which the lab writes them to files."""

from collections.abc import Iterable

from lab import layouts

Settings = dict[str, str]
"""Values by the name of etcd's flag, without the dashes."""
Files = dict[str, str]
"""Texts by absolute path."""

SHORT_RETENTION = {"snapshot-count": "100", "max-wals": "1"}
"""With these, a member saves Raft snapshots and purges its WAL as a real one does after weeks."""
CHEAP_LOGINS = {"bcrypt-cost": "4"}
"""With etcd's default, logins take a third of a rehearsal's CPU time. The setting exists from etcd 3.4 on."""


def variable(flag: str) -> str:
    """Return the name of the environment variable for a flag."""
    return "ETCD_" + flag.upper().replace("-", "_")


def take(settings: Settings, *endings: str) -> Settings:
    """Remove the settings whose names end in one of `endings`, and return them."""
    return {flag: settings.pop(flag) for flag in list(settings) if flag.endswith(endings)}


def text(lines: Iterable[str]) -> str:
    """Join lines into the text of a file."""
    return "".join(f"{line}\n" for line in lines)


def flags(settings: Settings) -> list[str]:
    """Return the settings as `--flag=value`."""
    return [f"--{flag}={value}" for flag, value in settings.items()]


def variables(settings: Settings) -> list[str]:
    """Return the settings as `ETCD_FLAG=value`."""
    return [f"{variable(flag)}={value}" for flag, value in settings.items()]


def in_container(settings: Settings, *, is_bridged: bool = False) -> Settings:
    """Return the settings for a container with /etcd-data and /certs. On a bridge, it lacks the host's address."""
    result = {flag: value.replace(layouts.ENGINE_TLS, "/certs") for flag, value in settings.items()}
    if is_bridged:
        result |= {"listen-client-urls": "https://0.0.0.0:2379", "listen-peer-urls": "https://0.0.0.0:2380"}
    return result | {"data-dir": "/etcd-data"}
