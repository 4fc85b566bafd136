"""The first part of a host's survey: find out how it runs etcd, and refuse one that is for another tool. Changes nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import TypeVar

from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import Launch, host_path
from requorum.facts.containers.docker import DOCKER, Container
from requorum.facts.deployment import compose_members, config_files, discovery, foreign
from requorum.facts.deployment.discovery import Discovered
from requorum.facts.deployment.discovery_errors import DiscoveryError, UnreadFileError
from requorum.facts.deployment.offline import find_data_dir
from requorum.facts.deployment.resolve import Deployment, interpret, member_launches
from requorum.problems import Problem
from requorum.remote import Remote, RemoteError
from requorum.remote.answers import NOT_UNDERSTOOD, parse_answer

Found = TypeVar("Found")

_CHECK_SYSTEMD = (
    f"{NOT_UNDERSTOOD}\nTo see whether systemd runs on the host and responds:\n  systemctl is-system-running"
)


@dataclass(frozen=True, slots=True)
class Hints:
    """What the inventory says about a host's deployment. An empty value is discovered."""

    unit: str = ""
    bin_dir: str = ""


def discover(name: str, remote: Remote, unit: str = "", peers: Iterable[Project] = ()) -> Deployment:
    """Return how a host runs its member. Raises DiscoveryError or RemoteError.

    It takes one round trip. Only a container, `refuse_foreign`, and a file whose path is assembled from variables, take more.
    `peers` are the Compose projects of the other hosts, for a host whose container was removed.
    """
    found = replace(_read(name, remote, discovery.command(unit), discovery.parse), peer_projects=tuple(peers))
    refuse_foreign(name, remote, found, unit)
    return _with_files(name, remote, found, lambda known: interpret(name, known, unit))


def _with_files(name: str, remote: Remote, found: Discovered, judge: Callable[[Discovered], Found]) -> Found:
    """Return the result of `judge`, after reading from the host whatever it asks for."""
    while True:
        try:
            return judge(found)
        except UnreadFileError as error:
            files = _read(name, remote, config_files.command(error.paths, error.questions), config_files.parse)
            files |= config_files.Files(missing=tuple(path for path in error.paths if path not in files))
            found = replace(found, files=found.files | files)


def _read(name: str, remote: Remote, command: str, parse: Callable[[str], Found]) -> Found:
    output = remote.batch({"discovery": command})["discovery"]
    return parse_answer(name, output, parse, "the units that run etcd", _CHECK_SYSTEMD, RemoteError)


def refuse_foreign(name: str, remote: Remote, found: Discovered, unit: str) -> None:
    """Raise DiscoveryError if the host's etcd is not for Requorum to recover. Also raises RemoteError.

    It takes a round trip only if no member is apparent, or if the member is in a Compose project or starts a script.
    """
    if problem := _find_problem(name, remote, found, unit):
        raise DiscoveryError(problem)


def _find_problem(name: str, remote: Remote, found: Discovered, unit: str) -> Problem | None:
    if problem := foreign.check_flatcar(name, found, unit):
        return problem
    launches = member_launches(found, unit)
    if not launches and (problem := _check_project(name, remote, found)):
        return problem
    service = foreign.sole_service(found)
    if service and not launches:
        return _check_entry(name, remote, service)
    if launches:
        return next(
            filter(None, (_check_launch(name, remote, found, one) for one in launches if one and one.image)), None
        )
    if unit == DOCKER or found.has_compose_fence or found.rootless:
        return None
    return foreign.find_owner(name, found, _output(remote, foreign.COMMAND))


def _check_project(name: str, remote: Remote, found: Discovered) -> Problem | None:
    project = foreign.sole_project(found)
    if project is None or found.has_compose_fence:  # A recovery that has begun must be able to end.
        return None
    return _with_files(name, remote, found, lambda known: compose_members.check_single_member(name, known, project))


def _check_launch(name: str, remote: Remote, found: Discovered, launch: Launch) -> Problem | None:
    existing = (one for one in found.containers if (one.name, one.created.image) == (launch.container, launch.image))
    if not launch.executable and (container := next(existing, None)):
        return _check_entry(name, remote, container)
    mounts, data_dir = [to for _, to in launch.volumes], host_path(bitnami.DATA_DIR, launch.volumes)
    return foreign.check_command(name, launch.image, (launch.executable,), mounts, data_dir)


def _check_entry(name: str, remote: Remote, container: Container) -> Problem | None:
    if foreign.is_single_bitnami(container):
        return None
    image, data_dir = container.created.image, find_data_dir(container.created)
    if problem := foreign.check_command(name, image, container.created.words, data_dir=data_dir):
        return problem
    command = foreign.scripts_command(container)
    return foreign.check_scripts(name, image, _output(remote, command), data_dir) if command else None


def _output(remote: Remote, command: str) -> str:
    return remote.batch({"discovery": command})["discovery"].stdout
