"""Find the other programs that end when etcd is stopped: those in its container, or in the unit that is stopped. No I/O."""

import re
from collections.abc import Collection

from requorum.etcd.config.model import Launch
from requorum.etcd.config.shell import SHELLS
from requorum.hosts.launchers.containers.docker import DOCKER, Container, is_container_group
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.known_programs import AUXILIARY
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.runtime import KUBELET, NODE_UNITS

_STOPS_UNITS = re.compile(r"\bsystemctl(?: +-\S+)* +stop((?: +[\w:.@-]+)+)|\bservice +([\w.@-]+) +stop")


def find_for_launcher(discovered: Discovered, launcher: Launcher, container: Container | None) -> tuple[str, ...]:
    """Return the names of the programs that a launcher's stop command ends besides etcd."""
    groups = set()
    for stop in _STOPS_UNITS.finditer(launcher.stop):
        for name in (stop[1] or stop[2]).split():
            groups |= _find_unit_groups(discovered, name.removesuffix(".service") + ".service")
    if container and not re.search(r"\b(docker|podman)\b[^;&|]* exec ", launcher.stop):
        groups |= _find_container_groups(discovered, container)
    return _name_programs(discovered, groups)


def find_for_definition(discovered: Discovered, unit: str, launch: Launch | None) -> tuple[str, ...]:
    """Return the names of the other programs in etcd's unit, Compose service or static pod."""
    groups = set()
    if unit not in (DOCKER, KUBELET, *NODE_UNITS):  # these keep running when etcd is stopped
        groups = _find_unit_groups(discovered, unit)
    named = [container for container in discovered.containers if launch and container.name == launch.container]
    if named:
        groups |= _find_container_groups(discovered, named[0])
    elif discovered.is_run_by_platform or (launch and launch.image):
        with_etcd = set(filter(is_container_group, discovered.processes.values()))
        if len(with_etcd) == 1:
            groups |= with_etcd
    return _name_programs(discovered, groups)


def _find_container_groups(discovered: Discovered, container: Container) -> set[str]:
    return {program.group for program in discovered.programs if container.id in program.group}


def _find_unit_groups(discovered: Discovered, unit: str) -> set[str]:
    """Return the cgroups that systemd empties when it stops a unit."""
    for candidate in discovered.candidates:
        if unit in (candidate.name, *candidate.aliases):
            unit = candidate.name
            modes = re.findall(r"(?m)^KillMode *= *(\S*)", discovered.text_of(candidate))
            # A supervisor stops its programs itself.
            if modes and modes[-1] in ("process", "none") and not candidate.is_shared:
                return set()
    return {program.group for program in discovered.programs if unit in program.group.split("/")}


def _name_programs(discovered: Discovered, groups: Collection[str]) -> tuple[str, ...]:
    names = set()
    for program in discovered.programs:
        if program.group in groups and program.executable not in SHELLS and not AUXILIARY.fullmatch(program.name):
            names.add(program.name)
    return tuple(sorted(names))
