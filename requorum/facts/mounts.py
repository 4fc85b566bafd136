"""Find host directories that etcd sees under another path: container and pod volumes, and a unit's BindPaths=."""

from __future__ import annotations

from collections.abc import Iterator
from posixpath import normpath
from string import Template

from requorum.etcd.config.docker import VOLUME_ROOTS
from requorum.etcd.config.model import EtcdConfig
from requorum.facts.runtime import docker_options

Volumes = tuple[tuple[str, str], ...]
"""Pairs of a host directory and the path at which etcd sees it."""


def of_unit(bind_paths: str) -> Volumes:
    """Return the volumes in BindPaths=, as `systemctl show` prints it."""
    return tuple(_pair(one.removeprefix("-")) for one in bind_paths.split())


def of_container(exec_start: str) -> Volumes:
    """Return the volumes in a `docker run` or `podman run` line."""
    volume_root = VOLUME_ROOTS["podman" if "podman" in exec_start else "docker"]
    # Any quotes belong to a shell in ExecStart; systemd does not print its own.
    unquoted = exec_start.replace('"', "").replace("'", "")
    found = [
        _mount_option(value) if option == "--mount" else _pair(value)
        for option, value in docker_options(unquoted)[0]
        if option in ("-v", "--volume", "--mount")
    ]
    return tuple(
        (source if source[0] in "/$" else f"{volume_root}/{source}/_data", target)
        for source, target in found
        if source and target
    )


def _pair(text: str) -> tuple[str, str]:
    source, _, rest = text.partition(":")
    return source, rest.partition(":")[0]


def _mount_option(value: str) -> tuple[str, str]:
    """Parse a value such as `type=bind,source=/a,target=/b`, accepting each key's aliases."""
    fields = dict(part.partition("=")[::2] for part in value.split(","))
    source, target = ("source", "src"), ("target", "destination", "dst")
    return "".join(fields.get(key, "") for key in source), "".join(fields.get(key, "") for key in target)


def remapped_directories(conf: EtcdConfig, volumes: Volumes) -> Iterator[tuple[str, str]]:
    """Yield (host path, etcd's path) for each data or WAL directory whose two paths differ."""
    if conf.launch is not None and conf.launch.image:  # its paths are the host's already, unless a volume splits them
        volumes = conf.launch.volumes if conf.file("data-dir") == conf.file_for_etcd("data-dir") else ()
    # systemd expands the variables of etcd.conf at start, but `systemctl show` does not.
    known = [[Template(one).safe_substitute(conf.environment).rstrip("/") for one in pair] for pair in volumes]
    # A volume inside the data directory may contain all of `member`, the WAL or the database.
    parts = f"{conf.snap_dir}/", f"{conf.wal_dir}/"
    inner = [to for _, to in known if to.startswith(f"{conf.data_dir}/") and any(p.startswith(f"{to}/") for p in parts)]
    for place in filter(None, (conf.data_dir, conf.own_wal_dir, *inner)):
        covering = [(target, source) for source, target in known if f"{place}/".startswith(f"{target}/")]
        target, source = max(covering, key=lambda one: len(one[0]), default=("", ""))  # the innermost mount wins
        on_host = normpath(source + place[len(target) :])
        if on_host != normpath(place):
            yield on_host, place
