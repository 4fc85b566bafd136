"""Find host directories that etcd sees under another path: container and pod volumes, and a unit's BindPaths=."""

from collections.abc import Iterator
from posixpath import normpath
from string import Template

from requorum.etcd.config.docker import parse_run
from requorum.etcd.config.model import EtcdConfig

Volumes = tuple[tuple[str, str], ...]
"""Pairs of a host directory and the path at which etcd sees it."""


def of_unit(bind_paths: str) -> Volumes:
    """Return the volumes in BindPaths=, as `systemctl show` prints it."""
    binds = (bind.removeprefix("-").partition(":") for bind in bind_paths.split())
    return tuple((source, rest.partition(":")[0]) for source, _, rest in binds)


def of_container(exec_start: str) -> Volumes:
    # Any quotes belong to a shell in ExecStart; systemd does not print its own.
    return parse_run(exec_start.replace('"', "").replace("'", "")).volumes


def remapped_directories(conf: EtcdConfig, volumes: Volumes) -> Iterator[tuple[str, str]]:
    """Yield (host path, etcd's path) for each data or WAL directory whose two paths differ."""
    if conf.launch is not None and conf.launch.image:  # its paths are the host's already, unless a volume splits them
        volumes = conf.launch.volumes if conf.file("data-dir") == conf.file_for_etcd("data-dir") else ()
    # systemd expands the variables of etcd.conf at start, but `systemctl show` does not.
    known = [[Template(path).safe_substitute(conf.environment).rstrip("/") for path in pair] for pair in volumes]
    # A volume inside the data directory may contain all of `member`, the WAL or the database.
    parts = f"{conf.snap_dir}/", f"{conf.wal_dir}/"
    inner = [to for _, to in known if to.startswith(f"{conf.data_dir}/") and any(p.startswith(f"{to}/") for p in parts)]
    for place in filter(None, (conf.data_dir, conf.own_wal_dir, *inner)):
        covering = [(target, source) for source, target in known if f"{place}/".startswith(f"{target}/")]
        target, source = max(covering, key=lambda mount: len(mount[0]), default=("", ""))  # the innermost mount wins
        on_host = normpath(source + place[len(target) :])
        if on_host != normpath(place):
            yield on_host, place
