"""Folders of a host that etcd has at another place: volumes of its container or pod, BindPaths= of its unit. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from posixpath import normpath
from string import Template

from requorum.etcd.config.model import EtcdConfig
from requorum.facts.runtime import docker_options

Volumes = tuple[tuple[str, str], ...]
"""Pairs: a folder of the host, and where etcd has it."""

_NAMED = {"docker": "/var/lib/docker/volumes", "podman": "/var/lib/containers/storage/volumes"}
"""Where a volume lies that has a name in place of a path."""


def of_unit(bind_paths: str) -> Volumes:
    """From BindPaths=, as `systemctl show` prints it."""
    return tuple(_pair(one.removeprefix("-")) for one in bind_paths.split())


def of_container(exec_start: str) -> Volumes:
    """From a line with ``docker run``, or ``podman run``."""
    named = _NAMED["podman" if "podman" in exec_start else "docker"]
    # Quotes are those of a shell in ExecStart: systemd shows none of its own.
    unquoted = exec_start.replace('"', "").replace("'", "")
    found = [
        _mounted(value) if option == "--mount" else _pair(value)
        for option, value in docker_options(unquoted)[0]
        if option in ("-v", "--volume", "--mount")
    ]
    return tuple(
        (source if source[0] in "/$" else f"{named}/{source}/_data", target)
        for source, target in found
        if source and target
    )


def _pair(text: str) -> tuple[str, str]:
    source, _, rest = text.partition(":")
    return source, rest.partition(":")[0]


def _mounted(value: str) -> tuple[str, str]:
    """As ``type=bind,source=/a,target=/b``; each key has other names."""
    fields = dict(part.partition("=")[::2] for part in value.split(","))
    source, target = ("source", "src"), ("target", "destination", "dst")
    return "".join(fields.get(key, "") for key in source), "".join(fields.get(key, "") for key in target)


def remapped_directories(conf: EtcdConfig, volumes: Volumes) -> Iterator[tuple[str, str]]:
    """Of the data directory, and that of a log elsewhere: what it is on the host, and its place, where these are two."""
    # systemd puts in what etcd.conf says; `systemctl show` does not.
    known = [[Template(one).safe_substitute(conf.environment).rstrip("/") for one in pair] for pair in volumes]
    # Within the data directory, a volume may hold all of `member`, the log or the database.
    parts = f"{conf.snap_dir}/", f"{conf.wal_dir}/"
    inner = [to for _, to in known if to.startswith(f"{conf.data_dir}/") and any(p.startswith(f"{to}/") for p in parts)]
    for place in filter(None, (conf.data_dir, conf.own_wal_dir, *inner)):
        over = [(target, source) for source, target in known if f"{place}/".startswith(f"{target}/")]
        target, source = max(over, key=lambda one: len(one[0]), default=("", ""))  # the innermost counts
        there = normpath(source + place[len(target) :])
        if there != normpath(place):
            yield there, place
