"""Recognize what stops and starts a member whose definition Requorum cannot edit.

Invariant: unless the operator names it, a launcher stops nothing but this member. If two could be meant, neither is chosen.
Every function may raise UnreadFileError, after which the caller asks the host and calls again.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.etcd.config import command as unit_command
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.etcd.config.systemd import Service, specifiers_of
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.hosts.launchers.containers.docker import DOCKER, Container, is_member_command, members
from requorum.hosts.launchers.discovery.observation import Started
from requorum.hosts.launchers.facts import foreign, supervisord
from requorum.hosts.launchers.facts.container_data import data_in_plain_container
from requorum.hosts.launchers.facts.discovery import MEMBER_NAME, Candidate, Discovered
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError, advise_commands, unknown_launcher
from requorum.hosts.launchers.facts.launcher_questions import answers_about, read_scripts, script_paths, unit_commands
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.offline import find_data_dir
from requorum.hosts.launchers.facts.resolve import is_opaque, require_data_on_host
from requorum.hosts.launchers.facts.runtime import PROXIES, SERVICE
from requorum.hosts.launchers.facts.supervisord import Program
from requorum.inventory.model import Launching

_ENGINE = re.compile(r"\b(docker|podman)\b")
_OTHER_SUBCOMMAND = r"\s(?:network|volume|secret|pod|start|exec)\s"
_CREATES = re.compile(rf"(?i)\b(docker|podman)\b(?:(?!{_OTHER_SUBCOMMAND})[^;&|\n])*\s(run|create|up|play)\b")
_ATTACHES = re.compile(r"\b(docker|podman) +(?:container +)?start(?: +-\S+)* +([\w.-]+)(?: +-\S+)*[\"' ]*$")
_SYSTEMCTL = re.compile(
    r"\bsystemctl(?: +-\S+)* +(?:re)?start(?: +-\S+)* +(\w[\w:.@-]*)|\bservice +(\w[\w.@-]*) +start"
)
_NOT_A_MEMBER = re.compile(rf"\b({PROXIES})\s+start\b|\b(docker|podman)[ -]compose\b")


@dataclass(frozen=True)
class Clues:
    """What is known about a launcher besides what the host shows now."""

    unit: str
    """The inventory's `unit`."""
    given: Launching
    earlier: Sequence[Launcher]
    """The launchers that a recovery has recorded on this host, or that the other members have."""
    opaque_unit: str = ""
    """The unit that is known to start etcd, with settings that cannot be followed or edited."""

    @property
    def named_unit(self) -> str:
        """The unit that the inventory or its start command names."""
        started = _SYSTEMCTL.search(self.given.start_command)
        if self.unit or not started:
            return self.opaque_unit or self.unit
        return (started[1] or started[2]).removesuffix(".service") + ".service"

    @property
    def earlier_units(self) -> list[str]:
        return [launcher.unit for launcher in self.earlier if launcher.kind == "unit"]


@dataclass(frozen=True)
class Recognized:
    launcher: Launcher
    commands: tuple[Started, ...] = field(default=(), repr=False)
    container: Container | None = None
    text: str = field(default="", repr=False)
    """The commands, and the scripts that they name."""

    @property
    def creates_container(self) -> bool:
        return bool(_CREATES.search(self.text))

    @property
    def uses_engine(self) -> bool:
        return bool(_ENGINE.search(self.text))

    def may_start(self, container: Container) -> bool:
        """Return whether its commands can be meant for this existing container."""
        if self.container or is_member_command("", [self.text]):
            return False
        if self.uses_engine:
            return _mentions(self.text, container.name) or bool(container.project and "compose" in self.text)
        return self.launcher.kind == "commands"


def without_leftovers(discovered: Discovered, clues: Clues) -> Discovered:
    """Leave out other stopped containers if the member's is known. Once it is stopped, it looks like them."""
    commands = [clues.given.start_command or " ".join(launcher.start for launcher in clues.earlier)]
    commands += unit_commands(discovered.files).values()
    for command in filter(_ENGINE.search, commands):
        meant = [container for container in discovered.containers if _mentions(command, container.name)]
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
    own = _with_scripts(discovered, Launcher("commands", "", start, ""), [Started(start)])
    text = f"{own.text}\n{clues.given.stop_command}"
    runs_etcd_itself = _runs_etcd(own.text) and not re.search(r"\b(systemctl|service)\b", text)
    units = []
    for unit in discovered.candidates:
        name = unit.name.removesuffix(".service")
        if unit.is_shared or _is_named(discovered, unit.name, clues.named_unit):
            continue
        if not runs_etcd_itself and (
            MEMBER_NAME.fullmatch(name) or _mentions(text, name) or _mentions(text, unit.name)
        ):
            continue
        other = _from_unit(discovered, unit)
        starts_etcd = _runs_etcd(other.text) or unit.main_pid in discovered.processes
        if starts_etcd and set(other.launcher.files).isdisjoint(own.launcher.files):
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
    names = clues.earlier_units
    for container in foreign.likely_members(discovered):
        names += _attached_units(discovered, container)
    known = {unit.name for unit in discovered.candidates}
    return sorted(set(names) - known)


def recognize(host: str, discovered: Discovered, clues: Clues) -> Recognized | None:
    """Return the member's launcher; None if the host shows none. Raises DiscoveryError."""
    discovered = without_processes_of(discovered, find_unrelated_units(discovered, clues))
    container = _choose_container(discovered, clues)
    programs = _member_programs(discovered, clues)
    choices = [
        _from_unit(discovered, unit) for unit in _own_units(discovered, clues, container, has_programs=bool(programs))
    ]
    choices += [
        _with_scripts(discovered, program.launcher(discovered.files), [_started(program)]) for program in programs
    ]
    if clues.named_unit:
        choices = [choice for choice in choices if _is_named(discovered, choice.launcher.unit, clues.named_unit)]
    if clues.given.start_command:
        choices = [_from_commands(discovered, clues, choices)]
    elif programs and not programs[0].is_controllable and not clues.unit:
        summary = f"etcd is {programs[0].phrase}, but {programs[0].files[0]} does not enable supervisorctl."
        raise unknown_launcher(host, summary, programs[0].daemon.unit)
    if container:
        choices = _with_container(discovered, clues, choices, container)
    if len(choices) > 1:
        summary = f"etcd may be started by {' or by '.join(choice.launcher.name for choice in choices)}."
        raise DiscoveryError(Problem("unit-ambiguous", host, summary, advise_commands()))
    if not choices:
        _require_podman_asked(host, discovered)
        return None
    chosen = choices[0]
    if not chosen.container and (creation := _CREATES.search(chosen.text)):
        chosen = replace(chosen, launcher=replace(chosen.launcher, engine=creation[1].lower()))
    if clues.given.log_file:
        return replace(chosen, launcher=replace(chosen.launcher, log_files=(clues.given.log_file,)))
    return chosen


def find_rivals(discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
    """Return what else starts an etcd beside a unit with these settings. Each maps to the unit that selects it, if any."""
    rivals = {program.phrase: program.daemon.unit for program in _member_programs(discovered, clues)}
    if (
        conf.launch and conf.launch.image
    ):  # The unit runs a container itself, so a container is no sign of a second etcd.
        return rivals
    for container in members(discovered.containers, discovered.processes.values()):
        if unit == SERVICE and not container.is_running:  # Beside the usual unit, that is most likely a leftover.
            continue
        # With the member's data directory, it is an earlier definition of the same member.
        has_other_data = find_data_dir(container.created) != conf.data_dir
        if has_other_data and not (container.stays_stopped or container.name.startswith("k8s_")):
            rivals[f"the Docker container {container.name}"] = DOCKER
    return rivals


def _require_podman_asked(host: str, discovered: Discovered) -> None:
    if error := discovered.files.answers.get("podman-error"):
        summary = f"Podman's storage mentions etcd, but Podman does not list its containers: {error.splitlines()[-1]}"
        raise DiscoveryError(Problem("config-unreadable", host, summary, "This must work for root:\n  podman ps -a"))


def _is_named(discovered: Discovered, unit: str, named: str) -> bool:
    return unit == named or any(named in other.aliases for other in discovered.candidates if other.name == unit)


def _mentions(command: str, name: str) -> bool:
    return name in re.findall(r"[\w.:-]+", command)


def _choose_container(discovered: Discovered, clues: Clues) -> Container | None:
    commands = f"{clues.given.start_command} {clues.given.stop_command}"
    named = [container for container in discovered.containers if _mentions(commands, container.name)]
    if len(named) == 1 and _ENGINE.search(commands):
        return named[0]
    containers = foreign.likely_members(discovered)
    return containers[0] if len(containers) == 1 else None


def _attached_units(discovered: Discovered, container: Container) -> list[str]:
    """Return the units that start this container and no other."""
    units = []
    for unit, line in unit_commands(discovered.files).items():
        start = _ATTACHES.search(line)
        if start and start[2] in (container.name, container.id, container.id[:12]):
            units.append(unit)
    return units


def _own_units(
    discovered: Discovered, clues: Clues, container: Container | None, *, has_programs: bool
) -> list[Candidate]:
    """Return the units that run nothing but the member, or the one that the operator has named."""
    if clues.named_unit:
        named = [unit for unit in discovered.candidates if clues.named_unit in (unit.name, *unit.aliases)]
        return [unit for unit in named if not (has_programs and unit.is_shared)]
    attached = _attached_units(discovered, container) if container else []
    units = []
    for unit in discovered.candidates:
        if unit.is_shared or any(_NOT_A_MEMBER.search(command.line) for command in _read_commands(discovered, unit)):
            continue
        if unit.name in attached or _is_members_unit(discovered, clues, unit):
            units.append(unit)
    in_use = [
        unit for unit in units if unit.is_in_use or discovered.runs_in(unit.name) or unit.name in clues.earlier_units
    ]
    if in_use or has_programs or (container and container.is_in_use) or discovered.processes:
        return in_use
    return units


def _is_members_unit(discovered: Discovered, clues: Clues, unit: Candidate) -> bool:
    if not is_opaque(unit, discovered):
        return bool(clues.given.start_command) and discovered.runs_in(unit.name)
    if unit.name in clues.earlier_units:
        return True
    if MEMBER_NAME.fullmatch(unit.name.removesuffix(".service")):
        # Every Flatcar host has etcd-member.service.
        return unit.is_in_use or unit.name == SERVICE or any(path.startswith("/etc/") for path in unit.files)
    runs_etcd = discovered.runs_in(unit.name)
    if unit.type == "oneshot" or (discovered.processes and not runs_etcd):
        return False
    if runs_etcd and ("etcd" in unit.name or unit.main_pid in discovered.processes):
        return True
    return unit.is_in_use and _ends_with_etcd(_from_unit(discovered, unit).text)


def _ends_with_etcd(script: str) -> bool:
    """Return whether etcd is a script's last command, and nothing was started in the background."""
    last = script.replace("\\\n", " ").strip().rpartition("\n")[2]
    return is_member_command("", [last]) and not re.search(r"(?m)[^&]&\s*$", script)


def _read_commands(discovered: Discovered, unit: Candidate) -> list[Started]:
    files = unit_command.Files(discovered.files.texts)
    try:
        service = Service(unit.files, specifiers_of(unit.name, discovered.specifiers), files, discovered.accounts)
        commands = service.commands()
    except ConfigError:
        return []
    started = []
    for command in commands:
        line = shlex.join(map(plain, command.words))
        environment = {key: plain(value.text) for key, value in command.environment.items()}
        directory = "" if UNKNOWN in command.directory else command.directory
        started.append(Started(line, directory, service.value("User"), environment))
    return started


def _from_unit(discovered: Discovered, unit: Candidate) -> Recognized:
    name = shlex.quote(unit.name)
    files = tuple(path for path in unit.files if not path.startswith("/run/"))
    launcher = Launcher("unit", unit.name, f"systemctl start {name}", f"systemctl stop {name}", unit.name, files=files)
    recognized = _with_scripts(discovered, launcher, _read_commands(discovered, unit))
    text = recognized.text
    for path in unit.files:
        text += "".join(re.findall(r"\nExecStartPre=.*", discovered.files.texts.get(path, "")))
    return replace(recognized, text=text)


def _with_scripts(discovered: Discovered, launcher: Launcher, commands: Sequence[Started]) -> Recognized:
    paths = [path for command in commands for path in script_paths(command.line, command.directory)]
    scripts = read_scripts(discovered.files, paths)
    launcher = replace(launcher, files=tuple(dict.fromkeys((*launcher.files, *scripts))))
    text = "\n".join((*(command.line for command in commands), *scripts.values()))
    return Recognized(launcher, tuple(commands), text=text)


def _started(program: Program) -> Started:
    return Started(program.command, program.directory, program.user, program.environment)


def _member_programs(discovered: Discovered, clues: Clues) -> list[Program]:
    """Return the programs of supervisord that may be the member. One that runs is not preferred to one that has failed."""
    programs = supervisord.read_programs(discovered.files, discovered.specifiers.get("H", ""))
    named = [program for program in programs if _mentions(clues.given.start_command, program.target)]
    if named and "supervisorctl" in clues.given.start_command:
        return named
    # This reads the scripts of all programs in one round trip.
    read_scripts(
        discovered.files, [path for program in programs for path in script_paths(program.command, program.directory)]
    )
    running = answers_about(discovered.files, "program").values()
    earlier = [launcher.name for launcher in clues.earlier]
    chosen = []
    for program in programs:
        scripts = read_scripts(discovered.files, script_paths(program.command, program.directory))
        text = "\n".join((program.command, *scripts.values()))
        if _NOT_A_MEMBER.search(text):
            continue
        is_known = program.name in running or program.phrase in earlier or MEMBER_NAME.fullmatch(program.name)
        if is_known or is_member_command("", [text]):
            chosen.append(program)
    return chosen


def _from_commands(discovered: Discovered, clues: Clues, detected: Sequence[Recognized]) -> Recognized:
    """Return the inventory's commands, with the log and the definition of what they are seen to start."""
    start = clues.given.start_command
    launcher = Launcher("commands", "the inventory's start command", start, clues.given.stop_command)
    commands = [Started(start)]
    related = []
    for choice in detected:
        is_supervised = choice.launcher.kind == "supervisord" and "supervisor" in start
        if (
            is_supervised
            or discovered.runs_in(choice.launcher.unit)
            or _is_named(discovered, choice.launcher.unit, clues.named_unit)
        ):
            related.append(choice)
    if len(related) != 1:
        return _with_scripts(discovered, launcher, commands)
    inner = related[0].launcher
    launcher = replace(launcher, unit=inner.unit, log_files=inner.log_files, files=inner.files)
    recognized = _with_scripts(discovered, launcher, [*commands, *related[0].commands])
    return replace(recognized, text=f"{recognized.text}\n{related[0].text}")


def _with_container(
    discovered: Discovered, clues: Clues, choices: Sequence[Recognized], container: Container
) -> list[Recognized]:
    """Give the container to the launchers that start it. If there is none, it may be a launcher itself."""
    groups = discovered.processes.values()
    runs_elsewhere = bool(groups) and not container.is_running
    is_only_etcd = bool(groups) and all(container.id in group for group in groups)
    was_in_container = any(launcher.engine for launcher in clues.earlier) and not runs_elsewhere
    result = []
    for choice in choices:
        is_opaque = choice.launcher.kind == "commands" and not is_member_command("", [choice.text])
        is_inside = _ENGINE.search(choice.text) or (is_opaque and (is_only_etcd or was_in_container))
        result.append(_put_in_container(choice, container) if is_inside else choice)
    is_decided = (
        clues.given.start_command or clues.unit not in ("", DOCKER) or any(choice.container for choice in result)
    )
    # If the inventory names Docker, an etcd that runs outside it is another application's.
    is_leftover = container.stays_stopped and (choices or (runs_elsewhere and clues.unit != DOCKER))
    if is_decided or is_leftover:
        return result
    engine = container.engine
    name = shlex.quote(container.name)
    phrase = f"the {engine.title()} container {container.name}"
    launcher = Launcher("container", phrase, f"{engine} start {name}", f"{engine} stop {name}")
    return [*result, _put_in_container(Recognized(launcher), container)]


def _put_in_container(choice: Recognized, container: Container) -> Recognized:
    launcher = replace(
        choice.launcher,
        unit=choice.launcher.unit or (DOCKER if container.engine == "docker" else ""),
        engine=container.engine,
        restart_policy=container.restart,
        reuses_container=not choice.creates_container,
        is_lost_on_stop=container.is_removed_on_stop and not choice.creates_container,
    )
    return replace(choice, launcher=launcher, container=container)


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
    for path in filter(None, (conf.get("data-dir") or f"{conf.name}.etcd", conf.get("wal-dir"))):
        inside = PurePosixPath(conf.working_directory or "/", path)
        mount = max(filter(inside.is_relative_to, lasting), key=len, default="")
        if not lasting.get(mount):
            raise DiscoveryError(data_in_plain_container(host, container, str(inside)))
