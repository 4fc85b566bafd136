"""The first part of a host's survey: find out how it runs etcd, and refuse one that is for another tool. Changes nothing."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from requorum.common.problems import Problem
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.launchers.containers.docker import DOCKER, project_of
from requorum.hosts.launchers.facts import (
    companions,
    compose_members,
    config_files,
    discovery,
    foreign,
    read_only,
)
from requorum.hosts.launchers.facts.container_data import DataInContainerError
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import (
    DiscoveryError,
    Traces,
    UnreadFileError,
    advise_commands,
    unknown_launcher,
)
from requorum.hosts.launchers.facts.launcher_questions import ask
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.hosts.launchers.facts.resolve import (
    SET_UNIT,
    Deployment,
    OpaqueUnitError,
    find_neighbour_data,
    interpret,
    member_launches,
)
from requorum.hosts.launchers.facts.runtime import KUBELET
from requorum.hosts.launchers.kinds.search import Clues
from requorum.hosts.survey.discovery import launchers
from requorum.hosts.survey.discovery.by_launcher import discover_launcher
from requorum.hosts.survey.discovery.container_data import compare_with_host
from requorum.hosts.survey.discovery.entry_scripts import check_entry, check_launch
from requorum.hosts.survey.discovery.reading import judge_with_files, read_answer, refuse
from requorum.inventory.model import EtcdHost, Launching
from requorum.remote import Remote
from requorum.remote.probes.files import parse_files

_NOT_GIVEN = Launching()


@dataclass(frozen=True, slots=True)
class Hints:
    """What the inventory says about a host's deployment. An empty value is discovered."""

    unit: str = ""
    bin_dir: str = ""
    launching: Launching = _NOT_GIVEN

    @classmethod
    def of(cls, host: EtcdHost) -> Hints:
        return cls(host.unit, host.bin_dir, host.launching)


def discover(
    name: str,
    remote: Remote,
    unit: str = "",
    peers: Iterable[Project] = (),
    *,
    given: Launching = _NOT_GIVEN,
    observed: Sequence[EtcdConfig] = (),
) -> Deployment:
    """Return how a host runs its member. Raises DiscoveryError or RemoteError.

    It takes one round trip. Only a container, a launcher, and a file whose path is assembled from variables, take more.

    Args:
        peers: The Compose projects of the other hosts, for a host whose container was removed.
        observed: The settings of the other members, for a host that shows too little of its own.
    """
    clues = Clues(unit, given, tuple(filter(None, map(launcher_of, observed))))
    command = discovery.command(clues.named_unit, daemons=launchers.list_daemons())
    discovered = read_answer(name, remote, command, discovery.parse)
    discovered = replace(discovered, peer_projects=tuple(peers))
    try:
        return _identify(name, remote, discovered, clues, observed)
    except DiscoveryError as error:
        if isinstance(error, DataInContainerError):
            error.problem = compare_with_host(remote, discovered, error)
            error.host_remedy = error.problem.remedy
        error.traces = Traces(tuple(discovered.processes), (*discovered.data, *discovered.volume_data))
        raise


def _identify(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig]
) -> Deployment:
    refuse(_check_definitions(name, remote, discovered, clues.named_unit))
    deployment = _find_deployment(name, remote, discovered, clues, observed)
    conf = deployment.conf
    if not launcher_of(conf):
        programs = companions.find_for_definition(discovered, deployment.unit, conf.launch if conf else None)
        deployment = replace(deployment, companions=programs)
    if conf is None:
        return deployment
    refuse(judge_with_files(name, remote, discovered, lambda known: _check_paths(name, known, conf)))
    return replace(deployment, neighbour_data=find_neighbour_data(discovered, conf))


def can_help_peers(conf: EtcdConfig) -> bool:
    """Return whether `discover` can use these settings for another host, which shows too little of its own."""
    return bool(project_of(conf) or launcher_of(conf))


def _check_paths(name: str, discovered: Discovered, conf: EtcdConfig) -> Problem | None:
    """Return the refusal if the member has another root directory, in which its paths lead to other data than the host's."""
    if not discovered.confined or discovered.is_run_by_platform or conf.launch is None or conf.launch.image:
        return None
    for path in (conf.snap_dir, conf.wal_dir):
        subjects = {pid: f"/proc/{pid}/root{path}" for pid in discovered.processes}
        views = ask(discovered.files, "ask_view", "view", subjects.values())
        for pid in discovered.confined:
            if views[subjects[pid]] == "other" and "same" not in views.values():
                return foreign.other_root(name, pid, path)
    return None


def _find_deployment(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig]
) -> Deployment:
    needs_launcher = clues.given.start_command or not _has_definition(discovered, clues.unit)
    if needs_launcher and (deployment := discover_launcher(name, remote, discovered, clues, observed)):
        return deployment
    try:
        defined, is_data_only = judge_with_files(
            name, remote, discovered, lambda known: _interpret(name, known, clues.unit)
        )
    except OpaqueUnitError as error:
        if deployment := discover_launcher(name, remote, discovered, replace(clues, opaque_unit=error.unit), observed):
            return deployment
        raise unknown_launcher(name, f"Requorum cannot follow {error.unit} to etcd.") from None
    refuse(_check_rivals(name, remote, discovered, clues, defined))
    if not is_data_only:
        return defined
    if defined.unit != DOCKER:
        clues = replace(clues, opaque_unit=defined.unit)
    # A Compose service whose container was removed has no launcher. The preconditions then name its read-only files.
    return discover_launcher(name, remote, discovered, clues, observed) or defined


class _Interpreted(NamedTuple):
    deployment: Deployment
    is_data_only: bool


def _interpret(name: str, discovered: Discovered, unit: str) -> _Interpreted:
    deployment = interpret(name, discovered, unit)
    return _Interpreted(deployment, _must_keep_definition(discovered, deployment))


def _must_keep_definition(discovered: Discovered, deployment: Deployment) -> bool:
    """Return whether a recovery may change only data, although it understands the definition. Raises UnreadFileError."""
    conf = deployment.conf
    is_unit = any(unit.name == deployment.unit for unit in discovered.candidates)
    # The kubelet has no commands that stop and start one pod.
    if conf is None or deployment.unit == KUBELET or not (is_unit or project_of(conf)):
        return False
    # Only the runtime that has placed a fence removes it, so a remount must not change the runtime of a fenced host.
    if discovered.has_compose_fence or any(unit.is_fenced for unit in discovered.candidates):
        return False
    if read_only.is_definition_read_only(conf, discovered.files):
        return True
    data_fence = f"{conf.data_dir}/{FENCE_NAME}"
    if discovered.has_record and data_fence not in discovered.files:
        raise UnreadFileError(data_fence)
    return data_fence in discovered.files.texts


def _check_rivals(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, deployment: Deployment
) -> Problem | None:
    """Return the refusal if nobody has named the unit, and it may as well belong to another application.

    The member may then be a plain container or a supervisor's program, even one that has stopped.
    """
    conf = deployment.conf
    if clues.unit or conf is None or deployment.unit in (DOCKER, KUBELET) or discovered.is_run_by_platform:
        return None
    if any(unit.is_fenced for unit in discovered.candidates):  # A recovery that has begun must be able to end.
        return None
    if discovered.has_launcher_daemon:
        files = read_answer(name, remote, config_files.command([], launchers.list_questions(discovered)), parse_files)
        discovered = replace(discovered, files=discovered.files | files)
    rivals = judge_with_files(
        name, remote, discovered, lambda known: launchers.find_rivals(known, clues, deployment.unit, conf)
    )
    if not rivals:
        return None
    summary = (
        f"etcd is both a unit ({deployment.unit}; member {conf.name}, data in {conf.data_dir}) "
        f"and {' and '.join(rivals)}."
    )
    units = " ".join(f"For {rival}, the unit is {unit}." for rival, unit in rivals.items() if unit)
    remedy = " ".join(filter(None, ("Choose the one that belongs to this cluster.", units, SET_UNIT)))
    if not all(rivals.values()):
        remedy += f"\n{advise_commands()}"
    return Problem("unit-ambiguous", name, summary, remedy)


def _has_definition(discovered: Discovered, unit: str) -> bool:
    """Return whether a unit, a static pod or a Compose service appears to describe the member."""
    if unit == DOCKER and not foreign.likely_members(discovered):
        return True
    is_compose = discovered.has_compose_fence or (foreign.has_member_service(discovered) and unit in ("", DOCKER))
    return bool(is_compose or discovered.rootless or member_launches(discovered, unit))


def _check_definitions(name: str, remote: Remote, discovered: Discovered, unit: str) -> Problem | None:
    """Return the refusal of a unit or a Compose service. Only a project or an entry script takes a round trip."""
    launches = member_launches(discovered, unit)
    if not launches and (problem := _check_project(name, remote, discovered)):
        return problem
    service = foreign.sole_service(discovered)
    if service and not launches:
        return check_entry(name, remote, service)
    for launch in launches:
        if launch and launch.image and (problem := check_launch(name, remote, discovered, launch)):
            return problem
    return None


def _check_project(name: str, remote: Remote, discovered: Discovered) -> Problem | None:
    project = foreign.sole_project(discovered)
    if project is None or discovered.has_compose_fence:  # A recovery that has begun must be able to end.
        return None
    return judge_with_files(
        name, remote, discovered, lambda known: compose_members.check_single_member(name, known, project)
    )
