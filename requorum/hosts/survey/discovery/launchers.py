"""Recognize what stops and starts a member whose definition Requorum cannot edit, by asking each kind of launcher.

Invariant: if two launchers could be meant, neither is chosen.
Every function may raise UnreadFileError, after which the caller asks the host and calls again.
"""

import re
from collections.abc import Collection
from dataclasses import replace
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers.docker import Container, is_member_command
from requorum.hosts.launchers.facts import foreign
from requorum.hosts.launchers.facts.container_data import DataInContainerError, Unmounted, data_in_plain_container
from requorum.hosts.launchers.facts.discovery import MEMBER_NAME, Discovered
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, advise_commands
from requorum.hosts.launchers.facts.launcher_questions import first_questions, unit_commands
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.resolve import require_data_on_host
from requorum.hosts.launchers.kinds.registry import list_kinds
from requorum.hosts.launchers.kinds.search import (
    CREATES,
    ENGINE,
    Clues,
    Recognized,
    Search,
    is_named,
    mentions,
    read_definition,
    read_unit,
)


def list_daemons() -> list[str]:
    """Return the names of the processes that show that a launcher may be in use."""
    return [kind.daemon for kind in list_kinds() if kind.daemon]


def list_questions(discovered: Discovered) -> str:
    """Return the shell text that asks a host about every kind of launcher at once."""
    kinds = list_kinds()
    unit_pattern = "|".join(kind.unit_pattern for kind in kinds if kind.unit_pattern)
    return first_questions(unit_pattern) + "".join(kind.questions(discovered) for kind in kinds) + "true\n"


def without_leftovers(discovered: Discovered, clues: Clues) -> Discovered:
    """Leave out other stopped containers if the member's is known. Once it is stopped, it looks like them."""
    commands = [clues.given.start_command or " ".join(launcher.start for launcher in clues.earlier)]
    commands += unit_commands(discovered.files).values()
    for command in filter(ENGINE.search, commands):
        meant = [container for container in discovered.containers if mentions(command, container.name)]
        if len(meant) == 1 and foreign.likely_members(replace(discovered, containers=tuple(meant))):
            kept = [
                other for other in discovered.containers if other in meant or other.project or not other.stays_stopped
            ]
            return replace(discovered, containers=tuple(kept))
    # The advice for changing a setting leaves the previous container under such a name.
    set_aside = tuple(f"{container.name}-old" for container in discovered.containers)
    kept = [other for other in discovered.containers if other.is_in_use or not other.name.startswith(set_aside)]
    return replace(discovered, containers=tuple(kept))


def find_unrelated_units(discovered: Discovered, clues: Clues) -> list[str]:
    """Return the units that start an etcd, and that nothing connects with the inventory's start command."""
    start = clues.given.start_command
    if not start:
        return []
    own = read_definition(discovered, (), [Started(start)])
    text = f"{own.text}\n{clues.given.stop_command}"
    runs_etcd_itself = _runs_etcd(own.text) and not re.search(r"\b(systemctl|service)\b", text)
    units = []
    for unit in discovered.candidates:
        name = unit.name.removesuffix(".service")
        if unit.is_shared or is_named(discovered, unit.name, clues.named_unit):
            continue
        if not runs_etcd_itself and (MEMBER_NAME.fullmatch(name) or mentions(text, name) or mentions(text, unit.name)):
            continue
        other = read_unit(discovered, unit)
        starts_etcd = _runs_etcd(other.text) or unit.main_pid in discovered.processes
        if starts_etcd and set(other.files).isdisjoint(own.files):
            units.append(unit.name)
    return units


def _runs_etcd(text: str) -> bool:
    """Return whether commands start a member. The program's name may include its version."""
    return is_member_command("", [re.sub(r"\betcd[-_]?v?[0-9][0-9.]*(?=\s|$)", "etcd", text)])


def without_processes_of(discovered: Discovered, units: Collection[str]) -> Discovered:
    processes = {pid: group for pid, group in discovered.processes.items() if set(units).isdisjoint(group.split("/"))}
    return replace(
        discovered, processes=processes, other_roots=tuple(pid for pid in discovered.other_roots if pid in processes)
    )


def wanted_units(discovered: Discovered, clues: Clues) -> list[str]:
    """Return the units that may be the launcher, and that discovery has not printed."""
    wanted = {unit for kind in list_kinds() for unit in kind.wanted_units(discovered, clues)}
    return sorted(wanted - {unit.name for unit in discovered.candidates})


def recognize(host: str, discovered: Discovered, clues: Clues) -> Recognized | None:
    """Return the member's launcher; None if the host shows none. Raises DiscoveryError."""
    discovered = without_processes_of(discovered, find_unrelated_units(discovered, clues))
    search = Search(host, discovered, clues, _choose_container(discovered, clues))
    choices: list[Recognized] = []
    for kind in list_kinds():
        choices = kind.recognize(search, choices)
    if len(choices) > 1:
        summary = f"etcd may be started by {' or by '.join(choice.launcher.name for choice in choices)}."
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, advise_commands()))
    if not choices:
        _require_podman_asked(host, discovered)
        return None
    chosen = choices[0]
    if not chosen.container and (creation := CREATES.search(chosen.text)):
        chosen = replace(chosen, launcher=replace(chosen.launcher, engine=creation[1].lower()))
    if clues.given.log_file:
        return replace(chosen, launcher=replace(chosen.launcher, log_files=(clues.given.log_file,)))
    return chosen


def find_rivals(discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
    """Return what else starts an etcd beside a unit with these settings. Each maps to the unit that selects it, if any."""
    rivals: dict[str, str] = {}
    for kind in list_kinds():
        rivals |= kind.find_rivals(discovered, clues, unit, conf)
    return rivals


def _require_podman_asked(host: str, discovered: Discovered) -> None:
    if error := discovered.files.answers.get("podman-error"):
        summary = f"Podman's storage mentions etcd, but Podman does not list its containers: {error.splitlines()[-1]}"
        raise DiscoveryError(Problem("config-unreadable", host, summary, "This must work for root:\n  podman ps -a"))


def _choose_container(discovered: Discovered, clues: Clues) -> Container | None:
    commands = f"{clues.given.start_command} {clues.given.stop_command}"
    named = [container for container in discovered.containers if mentions(commands, container.name)]
    if len(named) == 1 and ENGINE.search(commands):
        return named[0]
    containers = foreign.likely_members(discovered)
    return containers[0] if len(containers) == 1 else None


def require_lasting_data(host: str, recognized: Recognized, conf: EtcdConfig) -> None:
    """Raise DiscoveryError unless etcd's data is on the host, in a place that the next start will use too."""
    container = recognized.container
    if container is None:
        require_data_on_host(host, recognized.launcher.unit or "The start command", conf)
        return
    created = container.created
    if container.is_removed_on_stop or recognized.creates_container:
        anonymous = [target for target, name in created.volume_names if re.fullmatch("[0-9a-f]{64}", name)]
    else:
        anonymous = []
    lasting = {target: target not in anonymous for _, target in created.mounts} | dict.fromkeys(created.tmpfs, False)
    paths = {"data-dir": conf.get("data-dir") or f"{conf.name}.etcd", "wal-dir": conf.get("wal-dir")}
    for setting, path in paths.items():
        if not path:
            continue
        inside = PurePosixPath(conf.working_directory or "/", path)
        mount = max(filter(inside.is_relative_to, lasting), key=len, default="")
        if not lasting.get(mount):
            problem = data_in_plain_container(host, container, str(inside))
            volumes = tuple((source, target) for source, target in created.mounts if lasting.get(target))
            raise DataInContainerError(problem, Unmounted(setting, str(inside), str(inside)), volumes)
