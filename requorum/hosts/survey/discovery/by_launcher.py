"""Discover a member that Requorum can only stop and start, such as a plain container or a supervisor's program.

Invariant: a container that only has etcd's data counts as the member only with more evidence, because it may be a backup job.

Discovery first finds the launcher and its container, and then observes the settings. It changes nothing.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers.docker import Container
from requorum.hosts.launchers.facts import (
    companions,
    config_files,
    discovery,
    foreign,
    member_container,
)
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import (
    DiscoveryError,
)
from requorum.hosts.launchers.facts.launcher_questions import all_containers, podman_containers
from requorum.hosts.launchers.facts.observed import RECORD
from requorum.hosts.launchers.facts.resolve import (
    Deployment,
    find_neighbours,
    find_other_clusters,
    has_member_in_usual_file,
    passes_usual_file,
)
from requorum.hosts.launchers.kinds.search import Clues, Recognized
from requorum.hosts.survey.discovery import launchers
from requorum.hosts.survey.discovery.entry_scripts import check_entry, check_launch
from requorum.hosts.survey.discovery.observation import observe, recorded_launcher
from requorum.hosts.survey.discovery.reading import judge_with_files, read_answer, refuse
from requorum.remote import Remote
from requorum.remote.probes.files import Files, parse_files


@dataclass(frozen=True)
class _Match:
    """A launcher that appears to start the member."""

    recognized: Recognized
    discovered: Discovered
    """What the host has shown, including the units and containers that were added to recognize the launcher."""
    is_guess: bool = False
    """Nothing but a mounted data directory points to its container."""


def discover_launcher(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig]
) -> Deployment | None:
    """Return the deployment of a member that can only be stopped and started; None if the host shows no launcher.

    `observed` are the settings of the other members. Raises DiscoveryError or RemoteError.
    """
    if clues.given.start_command:
        refuse(foreign.check_commands_apply(name, discovered))

    files = _ask_about_launchers(name, remote, discovered)
    traces = files.answers.get("traces", "")
    containers = (*discovered.containers, *podman_containers(files))
    discovered = replace(discovered, files=discovered.files | files, containers=containers)
    if recorded := recorded_launcher(discovered):
        clues = replace(clues, earlier=(recorded,))  # This host's own record replaces the other members' launchers.
    discovered = _with_member_containers(discovered, clues, all_containers(files))

    if not clues.opaque_unit:  # Otherwise it is already known what starts etcd.
        refuse(foreign.find_owner(name, discovered, traces))
        if _can_edit_usual_file(discovered, clues):
            return None

    match = _find_launcher(name, remote, discovered, clues, observed, traces)
    if match is None:
        return None
    _refuse_unsafe_start(name, remote, match.recognized)
    return _observe_deployment(name, remote, match, clues, observed, is_recorded=recorded is not None)


def _ask_about_launchers(name: str, remote: Remote, discovered: Discovered) -> Files:
    """Read a recovery's record, the traces of other tools and every kind of launcher, in one round trip."""
    ask_for_traces = f'traces() {{\n{foreign.COMMAND}}}\nanswer traces "$(traces)"\n'
    questions = ask_for_traces + launchers.list_questions(discovered)
    return read_answer(name, remote, config_files.command([RECORD], questions), parse_files)


def _with_member_containers(discovered: Discovered, clues: Clues, containers: Sequence[Container]) -> Discovered:
    """Add the containers that are known to be the member, and leave out the stopped ones that only look like it."""
    runs_in_named_unit = clues.named_unit and discovered.runs_in(clues.named_unit)
    if not runs_in_named_unit:
        identified = member_container.identify(discovered, containers, clues.given.stop_command)
        discovered = member_container.with_members(discovered, identified)
    return launchers.without_leftovers(discovered, clues)


def _can_edit_usual_file(discovered: Discovered, clues: Clues) -> bool:
    """Return whether the member needs no launcher, because etcd.service passes the usual file on to its wrapper."""
    if not passes_usual_file(discovered, clues.unit):
        return False
    if clues.given.start_command:
        return False  # The inventory says how etcd is started.
    return not foreign.likely_members(discovered)  # A container may be the member instead.


def _find_launcher(
    name: str, remote: Remote, discovered: Discovered, clues: Clues, observed: Sequence[EtcdConfig], traces: str
) -> _Match | None:
    """Recognize the launcher. If no container shows that it runs etcd, try one that only resembles the member."""

    def recognize(discovered: Discovered) -> Recognized | None:
        return judge_with_files(name, remote, discovered, lambda known: launchers.recognize(name, known, clues))

    discovered = _with_wanted_units(name, remote, discovered, clues)
    recognized = recognize(discovered)

    containers = all_containers(discovered.files)
    peers = [conf.launch for conf in observed if conf.launch and conf.launch.image]
    alike = judge_with_files(
        name, remote, discovered, lambda known: member_container.find_alike(known, containers, peers)
    )

    # Without other members to compare with, a mounted data directory is the last clue.
    is_guess = False
    may_be_container = recognized is None or recognized.uses_engine
    if alike is None and not observed and may_be_container:
        alike = judge_with_files(
            name, remote, discovered, lambda known: member_container.find_by_data(known, containers)
        )
        is_guess = recognized is None

    # Unless the launcher starts something else, count that container as the member and look again.
    if alike and (recognized is None or recognized.may_start(alike)):
        discovered = member_container.with_members(discovered, [alike])
        discovered = _with_wanted_units(name, remote, discovered, clues)
        refuse(foreign.find_owner(name, discovered, traces))
        recognized = recognize(discovered)

    return _Match(recognized, discovered, is_guess) if recognized else None


def _with_wanted_units(name: str, remote: Remote, discovered: Discovered, clues: Clues) -> Discovered:
    """Add the units that may be the launcher. It takes a round trip only if some have not been read yet."""
    units = launchers.wanted_units(discovered, clues)
    if not units:
        return discovered
    more = read_answer(name, remote, discovery.command(clues.named_unit, *units), discovery.parse)
    return replace(discovered, candidates=more.candidates, accounts=more.accounts, files=discovered.files | more.files)


def _refuse_unsafe_start(name: str, remote: Remote, recognized: Recognized) -> None:
    """Refuse a launcher or a container whose scripts would interfere with a recovery, as by adding a member."""
    refuse(foreign.check_wrapper(name, recognized.launcher.name, recognized.text))
    if recognized.container:
        refuse(check_entry(name, remote, recognized.container))


def _observe_deployment(
    name: str, remote: Remote, match: _Match, clues: Clues, observed: Sequence[EtcdConfig], *, is_recorded: bool
) -> Deployment | None:
    """Return the deployment with the member's settings; None if they are unknown and the launcher can be ignored."""
    discovered = match.discovered
    recognized = match.recognized
    launcher = recognized.launcher
    container = recognized.container
    programs = companions.find_for_launcher(discovered, launcher, container)
    unrelated = judge_with_files(name, remote, discovered, lambda known: launchers.find_unrelated_units(known, clues))
    settings = clues.given.settings
    try:
        source = observe(
            name, remote, discovered, launcher, container, recognized.commands, settings, observed, unrelated
        )
    except DiscoveryError as error:
        # The host may turn out to be emptied or lost, and its facts then need these two.
        other_units = {unit.name for unit in discovered.candidates} - {launcher.unit}
        error.other_clusters = judge_with_files(
            name, remote, discovered, lambda known: find_other_clusters(known, other_units, observed)
        )
        error.companions = programs
        if error.problem.code == "settings-unknown" and _can_ignore_launcher(match, clues, is_recorded=is_recorded):
            return None
        raise

    conf = source.parse({})
    if not container:  # The launcher may create a container, which only the observed settings show.
        refuse(check_launch(name, remote, discovered, source.launch))
    launchers.require_lasting_data(name, recognized, conf)
    neighbours = find_neighbours(discovered, source.launcher.unit, conf, is_named=bool(clues.unit))
    return Deployment(source.launcher.unit, source, conf, neighbours, companions=programs)


def _can_ignore_launcher(match: _Match, clues: Clues, *, is_recorded: bool) -> bool:
    """Return whether discovery may go on without a launcher whose member's settings are unknown."""
    if match.is_guess:
        return True  # Such a container counts only if it shows a member's settings, as in its log.
    if clues.given.start_command or clues.given.settings:
        return False  # The inventory describes a member with a launcher.
    if clues.opaque_unit:
        return False  # The unit's definition has been tried, and cannot be followed or edited.
    if is_recorded:
        return False  # A recovery has recorded a launcher on this host.
    if match.recognized.container:
        return False  # The usual file does not describe a container.
    # That file is enough for checks and backups. The diagnosis reports the unit's fault.
    return has_member_in_usual_file(match.discovered, match.recognized.launcher.unit)
