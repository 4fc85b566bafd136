"""Find a member's data that is only in its container, and advise how to keep it.

Invariant: the commands overwrite nothing, and re-create the container only once the next one will find a whole copy.
"""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.common.shell import quote, sh
from requorum.common.wording import command, lines
from requorum.etcd.config.compose.project import Created
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.model import EtcdConfig, host_path
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.containers.manifest import Manifest
from requorum.hosts.launchers.containers.mounts import Volumes
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from requorum.run.other_data import mark_unwanted_command


@dataclass(frozen=True)
class Unmounted:
    """A directory of etcd that is not on the host."""

    setting: str
    path: str
    """Its path in the existing container."""
    next_path: str
    """Its path in a container that is created from the files."""

    @property
    def placeholder(self) -> str:
        """The word that stands for the host's directory in the commands."""
        return "DIRECTORY" if self.setting == "data-dir" else "WAL_PATH"


class DataInContainerError(DiscoveryError):
    """etcd has a directory only in its container. `volumes` are the host's directories that are mounted there."""

    def __init__(self, problem: Problem, unmounted: Unmounted, volumes: Volumes) -> None:
        super().__init__(problem)
        self.unmounted = unmounted
        self.volumes = volumes


def find_unmounted(conf: EtcdConfig, volumes: Volumes, directory: str = "") -> list[Unmounted]:
    """Return those of etcd's directories that are in none of a container's volumes.

    `directory` is the working directory, if the settings do not show it. Without one, a relative path is not judged.
    """
    paths = {
        "data-dir": conf.file_for_etcd("data-dir") or f"{conf.name}.etcd",
        "wal-dir": conf.file_for_etcd("wal-dir"),
    }
    unmounted: list[Unmounted] = []
    for setting, written in paths.items():
        path = posixpath.normpath(posixpath.join(directory, written))
        if not written or not path.startswith("/") or host_path(path, volumes):
            continue
        has_inner_volume = any(f"{target}/".startswith(f"{path}/member/") for _, target in volumes)
        is_within_data = any(path.startswith(f"{other.path}/") for other in unmounted)
        if not (has_inner_volume or is_within_data):
            unmounted.append(Unmounted(setting, path, path))
    return unmounted


def prefer_data_on_host(problem: Problem, revisions: Mapping[str, int], volumes: Volumes) -> Problem:
    """Return the problem with other advice, because these `member` directories may be the data that etcd should use."""
    places = " and ".join(f"{folder} (revision {revision})" for folder, revision in revisions.items())
    summary = f"{problem.summary} There is also etcd data in {places}, so etcd may have started without its data."
    ways = []
    for folder in revisions:
        directory = PurePosixPath(folder).parent
        paths = []
        for source, target in volumes:
            if directory.is_relative_to(source):
                paths.append(PurePosixPath(target, directory.relative_to(source)))
        if not folder.endswith("/member"):
            ways.append(f"For {folder}: rename it to `member`, and rerun.")
        elif paths:
            ways.append(f"For {folder}: set `data-dir` to {paths[0]}.")
        else:
            ways.append(f"For {folder}: check whose it is, and mount {directory} at etcd's `data-dir`.")
    remedy = lines(
        "Do not copy the container's data in its place. If you need the container's writes too, first save them outside it "
        "with `etcdctl snapshot save`. Then let etcd use the data on the host, and re-create the container.",
        *ways,
        "Only if you want the container's data instead, mark the other data as unwanted, and rerun. Its files are kept.",
        command(f"# {mark_unwanted_command(list(revisions))}"),
    )
    return replace(problem, summary=summary, remedy=remedy)


def data_in_unit(host: str, unit: str, unmounted: Sequence[Unmounted]) -> Problem:
    """Return the problem for the container that a unit or a start command creates."""
    places = " and ".join(directory.path for directory in unmounted)
    summary = f"{unit} keeps etcd's data in {places}, outside the bind mounts and named volumes of its container."
    remedy = (
        "Do not stop the unit yet, because that may remove the container and its data. On one host at a time, pause the "
        f"container, and copy {places} to the host with `docker cp` or `podman cp`. The copy must have the same layout, and "
        "belong to etcd's user. Mount each copy at the same path, and replace the container. "
        "Do not unpause the old one, because the copy would lack its later writes."
    )
    return Problem("data-in-container", host, summary, remedy)


def data_in_pod(host: str, conf: EtcdConfig, unmounted: Sequence[Unmounted], manifest: Manifest, path: str) -> Problem:
    """Return the problem for the static pod whose manifest is at `path`."""
    places = " and ".join(f"{directory.path} ({conf.spell(directory.setting)})" for directory in unmounted)
    summary = (
        f"etcd keeps its data in {places}, outside the hostPath volumes of its pod. It is lost when the container ends."
    )
    data_volumes = []
    for name, (source, target) in zip(manifest.volume_names, manifest.volumes, strict=True):
        if not source.startswith("/etc/"):
            data_volumes.append(f"{name} (hostPath {source.rstrip('/')}, mounted at {target})")
    if data_volumes:
        summary += f" The pod has the volume {' and the volume '.join(data_volumes)}."
    wanted = " and ".join(directory.path for directory in unmounted)
    remedy = (
        "If etcd has accepted writes that you need, first save them on the host with `etcdctl snapshot save`, because the "
        f"next step restarts it. Then, on one host at a time, give the pod a volume for {wanted} in {path}: set its "
        "`hostPath` to the host's directory with the data that you want, and its `mountPath` to that setting's value. "
        "Or change the setting back to a path in a volume.\n"
        "Rerun afterwards. If no member has the data that you want then, add `--restore SNAPSHOT`."
    )
    return Problem("data-in-container", host, summary, remedy)


def data_in_container(
    host: str, source: ComposeSource, created: Created | None, unmounted: Sequence[Unmounted]
) -> Problem:
    """Return the problem that these directories would not outlast the container `created`."""
    places = " and ".join(directory.path or "its data directory" for directory in unmounted)
    summary = f"etcd keeps its data in {places}, outside the bind mounts and local volumes of its container."
    mount = f"Mount a directory or a named volume at {places} in {source.project.files[-1]}."
    if not created:
        remedy = (
            f"{mount} A removed container may have left its data in one of these volumes:\n"
            "  docker volume ls --filter dangling=true"
        )
    elif any(_is_in_memory(directory.path, created) for directory in unmounted):
        summary += " The data is in a tmpfs, so it is lost when the container stops."
        remedy = (
            "Do not stop the container until you have a snapshot from `etcdctl snapshot save` outside it. "
            f"{mount} Then re-create the container, and rerun. If no member has data then, add `--restore SNAPSHOT`."
        )
    else:
        summary += " A recovery re-creates the container, which may destroy that data."
        remedy = _advise_move(source, unmounted)
    return Problem("data-in-container", host, summary, remedy)


def data_in_plain_container(host: str, container: Container, path: str) -> Problem:
    """Return the same problem for a container that has no definition, and that only the operator can create again."""
    engine = container.engine
    summary = f"The container {container.name} keeps etcd's data in {path}, which is in no bind mount or named volume."
    remedy = "Do not stop or remove the container, because that may delete the data. "
    if _is_in_memory(path, container.created):
        remedy += (
            "It is in a tmpfs, so first save a snapshot outside the container with `etcdctl snapshot save`. Then create "
            f"the container with a volume at {path}, and rerun. If no member has data then, add `--restore SNAPSHOT`."
        )
        return Problem("data-in-container", host, summary, remedy)
    pause = sh(t"{engine:raw} pause {container.name} && ") if container.status == "running" else ""
    if pause:
        remedy += "A paused member does not vote. If the quorum needs it, the cluster is down until it runs again. "
    copy = sh(t"{engine:raw} cp {container.name}:{path}/. - | tar -x --numeric-owner -C DIRECTORY")
    remedy += (
        "On one host at a time, copy the data to a new DIRECTORY while etcd is paused or stopped:\n"
        f"  mkdir -m 700 DIRECTORY && {pause}{copy}\n"
        "Check that the copy is complete. Do not let this etcd run again, because the copy would lack its later writes. "
        f"Replace the container by one with the same settings and `-v DIRECTORY:{path}`, and rerun."
    )
    return Problem("data-in-container", host, summary, remedy)


def _is_in_memory(path: str, created: Created) -> bool:
    return any(PurePosixPath(path).is_relative_to(mount) for mount in ("/dev", *created.tmpfs))


def _advise_move(source: ComposeSource, unmounted: Sequence[Unmounted]) -> str:
    compose = f"docker compose {source.project.options()}"
    service = source.project.service
    container = source.rendered.container
    mounts = []
    checks = []
    copies = []
    for directory in unmounted:
        target = PurePosixPath(directory.next_path)
        mounts.append(f"`{directory.placeholder}:{target}`")
        checks.append(
            sh(
                t"{compose:raw} config {service} | grep -xA1 ' *source: {directory.placeholder:raw}' | "
                t"grep -qx {f' *target: {target}'}"
            )
        )
        # Only an archive keeps the files' owner. `mv -T` replaces an empty directory, and no other.
        copies.append(
            sh(
                t"docker cp {container}:{directory.path}/. - | "
                t'(to=\'{directory.placeholder:raw}\' && mkdir -p "$to" && copy=$(mktemp -d "$to.XXXXXX") && '
                t'tar -x --numeric-owner -C "$copy" && mv -T "$copy" "$to") && [ "${{PIPESTATUS[0]}}" = 0 ]'
            )
        )
    commands = [*checks, sh(t"docker stop {container}"), *copies, sh(t"{compose:raw} up -d --no-deps {service}")]
    placeholders = " and ".join(directory.placeholder for directory in unmounted)
    return (
        "Do not remove the container or run `docker compose up` yet. Move the data to the host, on one host at a time.\n"
        f"For {placeholders}, choose the absolute path of a new or empty directory, without a final slash. "
        f"Add {' and '.join(mounts)} to the service's volumes in {source.project.files[-1]}, and change nothing else.\n"
        "Then run these lines together in Bash, as root. They do nothing if that mount is missing. "
        f"If the copy fails, `docker start {quote(container)}` starts etcd as it was.\n  " + " &&\n  ".join(commands)
    )
