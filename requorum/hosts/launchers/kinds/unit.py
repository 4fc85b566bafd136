"""A systemd unit that runs nothing but the member, with settings that Requorum cannot follow or edit."""

import re

from requorum.common.shell import sh
from requorum.hosts.launchers.containers.docker import Container, is_member_command
from requorum.hosts.launchers.facts import foreign
from requorum.hosts.launchers.facts.discovery import MEMBER_NAME, Candidate, Discovered
from requorum.hosts.launchers.facts.launcher_questions import unit_commands
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.resolve import is_opaque
from requorum.hosts.launchers.facts.runtime import SERVICE
from requorum.hosts.launchers.kinds.base import LaunchedMember, LauncherKind
from requorum.hosts.launchers.kinds.search import (
    NOT_A_MEMBER,
    Clues,
    Recognized,
    Search,
    is_named,
    read_unit,
    read_unit_commands,
)

_ATTACHES = re.compile(r"\b(docker|podman) +(?:container +)?start(?: +-\S+)* +([\w.-]+)(?: +-\S+)*[\"' ]*$")


class OwnUnit(LauncherKind):
    name = "unit"
    unit_pattern = "(docker|podman) +(container +)?start"
    command_keys = r"Exec(?:Start|Stop)\w*"

    def wanted_units(self, discovered: Discovered, clues: Clues) -> list[str]:
        units = _earlier_units(clues)
        for container in foreign.likely_members(discovered):
            units += _attached_units(discovered, container)
        return units

    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        """If the operator has named a unit, only what runs in that unit remains."""
        discovered = search.discovered
        named = search.clues.named_unit
        units = _own_units(discovered, search.clues, search.container, is_supervised=bool(choices))
        choices = [*(_from_unit(discovered, unit) for unit in units), *choices]
        if not named:
            return choices
        return [choice for choice in choices if is_named(discovered, choice.launcher.unit, named)]

    def restart_command(self, launcher: Launcher, member: LaunchedMember) -> str:
        return member.runtime.restart_unit_command(waits=member.is_healthy)


def _from_unit(discovered: Discovered, unit: Candidate) -> Recognized:
    start = sh(t"systemctl start {unit.name}")
    stop = sh(t"systemctl stop {unit.name}")
    launcher = Launcher(OwnUnit.name, unit.name, start, stop, unit.name, has_own_unit=True)
    return Recognized.of(launcher, read_unit(discovered, unit))


def _earlier_units(clues: Clues) -> list[str]:
    return [launcher.unit for launcher in clues.earlier if launcher.kind == OwnUnit.name]


def _attached_units(discovered: Discovered, container: Container) -> list[str]:
    """Return the units that start this container and no other."""
    units = []
    for unit, line in unit_commands(discovered.files).items():
        start = _ATTACHES.search(line)
        if start and start[2] in (container.name, container.id, container.id[:12]):
            units.append(unit)
    return units


def _own_units(
    discovered: Discovered, clues: Clues, container: Container | None, *, is_supervised: bool
) -> list[Candidate]:
    """Return the units that run nothing but the member, or the one that the operator has named."""
    if clues.named_unit:
        named = [unit for unit in discovered.candidates if clues.named_unit in (unit.name, *unit.aliases)]
        return [unit for unit in named if not (is_supervised and unit.is_shared)]
    attached = _attached_units(discovered, container) if container else []
    units = []
    for unit in discovered.candidates:
        if unit.is_shared or any(NOT_A_MEMBER.search(command.line) for command in read_unit_commands(discovered, unit)):
            continue
        if unit.name in attached or _is_members_unit(discovered, clues, unit):
            units.append(unit)
    in_use = [
        unit for unit in units if unit.is_in_use or discovered.runs_in(unit.name) or unit.name in _earlier_units(clues)
    ]
    if in_use or is_supervised or (container and container.is_in_use) or discovered.processes:
        return in_use
    return units


def _is_members_unit(discovered: Discovered, clues: Clues, unit: Candidate) -> bool:
    if not is_opaque(unit, discovered):
        return bool(clues.given.start_command) and discovered.runs_in(unit.name)
    if unit.name in _earlier_units(clues):
        return True
    if MEMBER_NAME.fullmatch(unit.name.removesuffix(".service")):
        # Every Flatcar host has etcd-member.service.
        return unit.is_in_use or unit.name == SERVICE or any(path.startswith("/etc/") for path in unit.files)
    runs_etcd = discovered.runs_in(unit.name)
    if unit.type == "oneshot" or (discovered.processes and not runs_etcd):
        return False
    if runs_etcd and ("etcd" in unit.name or unit.main_pid in discovered.processes):
        return True
    return unit.is_in_use and _ends_with_etcd(read_unit(discovered, unit).text)


def _ends_with_etcd(script: str) -> bool:
    """Return whether etcd is a script's last command, and nothing was started in the background."""
    last = script.replace("\\\n", " ").strip().rpartition("\n")[2]
    return is_member_command("", [last]) and not re.search(r"(?m)[^&]&\s*$", script)
