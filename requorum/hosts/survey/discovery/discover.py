"""The first part of a host's survey: find out how it runs etcd, and refuse one that is for another tool. Changes nothing."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, TypeVar

from requorum.common.problems import Problem
from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.model import EtcdConfig, Launch, host_path
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.launchers.containers.docker import DOCKER, Container, project_of
from requorum.hosts.launchers.facts import (
    companions,
    compose_members,
    config_files,
    discovery,
    foreign,
    member_container,
    read_only,
)
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import (
    DiscoveryError,
    Traces,
    UnreadFileError,
    advise_commands,
    unknown_launcher,
)
from requorum.hosts.launchers.facts.launcher_questions import all_containers, ask, podman_containers
from requorum.hosts.launchers.facts.observed import RECORD, launcher_of
from requorum.hosts.launchers.facts.offline import find_data_dir
from requorum.hosts.launchers.facts.resolve import (
    SET_UNIT,
    Deployment,
    OpaqueUnitError,
    find_neighbour_data,
    find_neighbours,
    find_other_clusters,
    has_member_in_usual_file,
    interpret,
    member_launches,
    passes_usual_file,
)
from requorum.hosts.launchers.facts.runtime import KUBELET
from requorum.hosts.launchers.kinds.search import Clues
from requorum.hosts.survey.discovery import launchers
from requorum.hosts.survey.discovery.observation import observe, recorded_launcher
from requorum.inventory.model import EtcdHost, Launching
from requorum.remote import Output, Remote, RemoteError
from requorum.remote.answers import NOT_UNDERSTOOD, SLOW_DISK_SECONDS, TIMEOUT_EXITS, parse_answer
from requorum.remote.probes.files import Files, parse_files
from requorum.run.unknown import Needed, UnsurveyedError

Found = TypeVar("Found")

_CHECK_SYSTEMD = (
    f"{NOT_UNDERSTOOD}\nTo see whether systemd runs on the host and responds:\n  systemctl is-system-running"
)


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
    discovered = _read(name, remote, command, discovery.parse)
    discovered = replace(discovered, peer_projects=tuple(peers))
    try:
        return _identify(name, remote, discovered, clues, observed)
    except DiscoveryError as error:
        error.traces = Traces(tuple(discovered.processes), (*discovered.data, *discovered.volume_data))
        raise


def _identify(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig]
) -> Deployment:
    _refuse(_check_definitions(name, remote, discovered, clues.named_unit))
    deployment = _find_deployment(name, remote, discovered, clues, observed)
    conf = deployment.conf
    if not launcher_of(conf):
        programs = companions.find_for_definition(discovered, deployment.unit, conf.launch if conf else None)
        deployment = replace(deployment, companions=programs)
    if conf is None:
        return deployment
    _refuse(_with_files(name, remote, discovered, lambda known: _check_paths(name, known, conf)))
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
    if needs_launcher and (deployment := _discover_launcher(name, remote, discovered, clues, observed)):
        return deployment
    try:
        defined, is_data_only = _with_files(name, remote, discovered, lambda known: _interpret(name, known, clues.unit))
    except OpaqueUnitError as error:
        if deployment := _discover_launcher(name, remote, discovered, replace(clues, opaque_unit=error.unit), observed):
            return deployment
        raise unknown_launcher(name, f"Requorum cannot follow {error.unit} to etcd.") from None
    _refuse(_check_rivals(name, remote, discovered, clues, defined))
    if not is_data_only:
        return defined
    if defined.unit != DOCKER:
        clues = replace(clues, opaque_unit=defined.unit)
    # A Compose service whose container was removed has no launcher. The preconditions then name its read-only files.
    return _discover_launcher(name, remote, discovered, clues, observed) or defined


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
        files = _read(name, remote, config_files.command([], launchers.list_questions(discovered)), parse_files)
        discovered = replace(discovered, files=discovered.files | files)
    rivals = _with_files(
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


def _discover_launcher(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig]
) -> Deployment | None:
    """Return the deployment of a member that can only be stopped and started; None if the host shows no launcher."""
    if clues.given.start_command:
        _refuse(foreign.check_commands_apply(name, discovered))
    questions = f'traces() {{\n{foreign.COMMAND}}}\nanswer traces "$(traces)"\n{launchers.list_questions(discovered)}'
    files = _read(name, remote, config_files.command([RECORD], questions), parse_files)
    discovered = replace(
        discovered, files=discovered.files | files, containers=(*discovered.containers, *podman_containers(files))
    )
    if recorded := recorded_launcher(discovered):
        clues = replace(clues, earlier=(recorded,))
    if not (clues.named_unit and discovered.runs_in(clues.named_unit)):
        identified = member_container.identify(discovered, all_containers(files), clues.given.stop_command)
        discovered = member_container.with_members(discovered, identified)
    discovered = launchers.without_leftovers(discovered, clues)
    if not clues.opaque_unit:
        _refuse(foreign.find_owner(name, discovered, files.answers.get("traces", "")))
        if passes_usual_file(discovered, clues.unit) and not (
            clues.given.start_command or foreign.likely_members(discovered)
        ):
            return None
    discovered = _with_wanted_units(name, remote, discovered, clues)
    recognized = _with_files(name, remote, discovered, lambda known: launchers.recognize(name, known, clues))
    peers = [conf.launch for conf in observed if conf.launch and conf.launch.image]
    containers = all_containers(discovered.files)
    alike = _with_files(name, remote, discovered, lambda known: member_container.find_alike(known, containers, peers))
    is_guess = False
    if alike is None and not observed and (recognized is None or recognized.uses_engine):
        alike = _with_files(name, remote, discovered, lambda known: member_container.find_by_data(known, containers))
        # Unless a launcher starts it, it counts only if it shows a member's settings, as in its log.
        is_guess = recognized is None
    if alike and (recognized is None or recognized.may_start(alike)):
        discovered = _with_wanted_units(name, remote, member_container.with_members(discovered, [alike]), clues)
        _refuse(foreign.find_owner(name, discovered, files.answers.get("traces", "")))
        recognized = _with_files(name, remote, discovered, lambda known: launchers.recognize(name, known, clues))
    if recognized is None:
        return None
    launcher = recognized.launcher
    container = recognized.container
    _refuse(foreign.check_wrapper(name, launcher.name, recognized.text))
    if container:
        _refuse(_check_entry(name, remote, container))
    programs = companions.find_for_launcher(discovered, launcher, container)
    unrelated = _with_files(name, remote, discovered, lambda known: launchers.find_unrelated_units(known, clues))
    settings = clues.given.settings
    try:
        source = observe(
            name, remote, discovered, launcher, container, recognized.commands, settings, observed, unrelated
        )
    except DiscoveryError as error:
        others = {unit.name for unit in discovered.candidates} - {launcher.unit}
        error.other_clusters = _with_files(
            name, remote, discovered, lambda known: find_other_clusters(known, others, observed)
        )
        error.companions = programs
        must_observe = clues.given.start_command or clues.given.settings or clues.opaque_unit or recorded or container
        is_unknown = error.problem.code == "settings-unknown"
        if is_unknown and is_guess:
            return None
        if is_unknown and not must_observe and has_member_in_usual_file(discovered, launcher.unit):
            return None  # That file is enough for checks and backups. The diagnosis reports the unit's fault.
        raise
    conf = source.parse({})
    if not container:
        _refuse(_check_launch(name, remote, discovered, source.launch))
    launchers.require_lasting_data(name, recognized, conf)
    neighbours = find_neighbours(discovered, source.launcher.unit, conf, is_named=bool(clues.unit))
    return Deployment(source.launcher.unit, source, conf, neighbours, companions=programs)


def _with_wanted_units(name: str, remote: Remote, discovered: Discovered, clues: Clues) -> Discovered:
    units = launchers.wanted_units(discovered, clues)
    if not units:
        return discovered
    more = _read(name, remote, discovery.command(clues.named_unit, *units), discovery.parse)
    return replace(discovered, candidates=more.candidates, accounts=more.accounts, files=discovered.files | more.files)


def _with_files(name: str, remote: Remote, discovered: Discovered, judge: Callable[[Discovered], Found]) -> Found:
    """Return the result of `judge`, after reading from the host whatever it asks for."""
    while True:
        try:
            return judge(discovered)
        except UnreadFileError as error:
            questions = read_only.question_about(error.paths) if error.paths else ""
            files = _read(name, remote, config_files.command(error.paths, questions + error.questions), parse_files)
            files |= Files(missing=tuple(path for path in error.paths if path not in files))
            if discovered.files | files == discovered.files:  # Asking again would never end.
                expected = "an answer about how etcd is started"
                raise RemoteError(name, expected=expected, found="none", advice=NOT_UNDERSTOOD) from None
            discovered = replace(discovered, files=discovered.files | files)


def _read(name: str, remote: Remote, command: str, parse: Callable[[str], Found]) -> Found:
    output = _run(remote, command)
    advice = Needed.SERVICE.explain(_CHECK_SYSTEMD)
    return parse_answer(name, output, parse, "the units that run etcd", advice, UnsurveyedError)


def _refuse(problem: Problem | None) -> None:
    if problem:
        raise DiscoveryError(problem)


def _check_definitions(name: str, remote: Remote, discovered: Discovered, unit: str) -> Problem | None:
    """Return the refusal of a unit or a Compose service. Only a project or an entry script takes a round trip."""
    launches = member_launches(discovered, unit)
    if not launches and (problem := _check_project(name, remote, discovered)):
        return problem
    service = foreign.sole_service(discovered)
    if service and not launches:
        return _check_entry(name, remote, service)
    for launch in launches:
        if launch and launch.image and (problem := _check_launch(name, remote, discovered, launch)):
            return problem
    return None


def _check_project(name: str, remote: Remote, discovered: Discovered) -> Problem | None:
    project = foreign.sole_project(discovered)
    if project is None or discovered.has_compose_fence:  # A recovery that has begun must be able to end.
        return None
    return _with_files(
        name, remote, discovered, lambda known: compose_members.check_single_member(name, known, project)
    )


def _check_launch(name: str, remote: Remote, discovered: Discovered, launch: Launch) -> Problem | None:
    for container in discovered.containers:
        if not launch.executable and (container.name, container.created.image) == (launch.container, launch.image):
            return _check_entry(name, remote, container)
    mounts, data_dir = [to for _, to in launch.volumes], host_path(bitnami.DATA_DIR, launch.volumes)
    return foreign.check_command(name, launch.image, (launch.executable,), mounts, data_dir)


def _check_entry(name: str, remote: Remote, container: Container) -> Problem | None:
    image, data_dir = container.created.image, find_data_dir(container.created)
    if problem := foreign.check_command(name, image, container.created.words, data_dir=data_dir, container=container):
        return problem
    command = foreign.scripts_command(container)
    return foreign.check_scripts(name, container, _run(remote, command).stdout) if command else None


def _run(remote: Remote, command: str) -> Output:
    output = remote.batch({"discovery": command})["discovery"]
    if output.exit in TIMEOUT_EXITS:  # Even listing a directory waits for a slow disk, to record the access time.
        output = remote.batch({"discovery": command}, seconds=SLOW_DISK_SECONDS)["discovery"]
    return output
