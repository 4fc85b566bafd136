"""What every launcher is given and returns while it is recognized, and the helpers that they share.

A function that reads files or answers may raise UnreadFileError. Discovery then asks the host, and calls it again.
"""

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from requorum.etcd.config import command as unit_command
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.systemd import Service, specifiers_of
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.hosts.launchers.containers.docker import Container, is_member_command
from requorum.hosts.launchers.facts.discovery import Candidate, Discovered
from requorum.hosts.launchers.facts.launcher_questions import read_scripts, script_paths
from requorum.hosts.launchers.facts.observation_commands import Started
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.runtime import PROXIES
from requorum.inventory.model import Launching

ENGINE = re.compile(r"\b(docker|podman)\b")
_OTHER_SUBCOMMAND = r"\s(?:network|volume|secret|pod|start|exec)\s"
CREATES = re.compile(rf"(?i)\b(docker|podman)\b(?:(?!{_OTHER_SUBCOMMAND})[^;&|\n])*\s(run|create|up|play)\b")
_SYSTEMCTL = re.compile(
    r"\bsystemctl(?: +-\S+)* +(?:re)?start(?: +-\S+)* +(\w[\w:.@-]*)|\bservice +(\w[\w.@-]*) +start"
)
NOT_A_MEMBER = re.compile(rf"\b({PROXIES})\s+start\b|\b(docker|podman)[ -]compose\b")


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


@dataclass(frozen=True)
class Search:
    """What a host shows while its launcher is being recognized."""

    host: str
    discovered: Discovered
    clues: Clues
    container: Container | None
    """The member's container, if there is exactly one. Any launcher may be the one that starts it."""


@dataclass(frozen=True)
class Definition:
    """How a launcher starts etcd."""

    files: tuple[str, ...]
    """Its own files, and then the scripts that its commands name."""
    commands: tuple[Started, ...] = field(repr=False)
    text: str = field(repr=False)
    """The commands and those scripts."""


@dataclass(frozen=True)
class Recognized:
    launcher: Launcher
    commands: tuple[Started, ...] = field(default=(), repr=False)
    container: Container | None = None
    text: str = field(default="", repr=False)
    """The commands, and the scripts that they name."""
    may_hide_container: bool = False
    """Its commands may start a container, although they name no engine."""
    is_behind_start_command: bool = False
    """The inventory's start command appears to call it."""

    @classmethod
    def of(cls, launcher: Launcher, definition: Definition) -> Recognized:
        return cls(replace(launcher, files=definition.files), definition.commands, text=definition.text)

    @property
    def creates_container(self) -> bool:
        return bool(CREATES.search(self.text))

    @property
    def uses_engine(self) -> bool:
        return bool(ENGINE.search(self.text))

    def may_start(self, container: Container) -> bool:
        """Return whether its commands can be meant for this existing container."""
        if self.container or is_member_command("", [self.text]):
            return False
        if self.uses_engine:
            return mentions(self.text, container.name) or bool(container.project and "compose" in self.text)
        return self.may_hide_container


def read_definition(discovered: Discovered, files: Sequence[str], commands: Sequence[Started]) -> Definition:
    """Add the scripts that a launcher's commands name to its files."""
    paths = [path for command in commands for path in script_paths(command.line, command.directory)]
    scripts = read_scripts(discovered.files, paths)
    text = "\n".join((*(command.line for command in commands), *scripts.values()))
    return Definition(tuple(dict.fromkeys((*files, *scripts))), tuple(commands), text)


def read_unit(discovered: Discovered, unit: Candidate) -> Definition:
    """Return what a unit starts. Its text includes `ExecStartPre`, which may create a container."""
    files = [path for path in unit.files if not path.startswith("/run/")]
    definition = read_definition(discovered, files, read_unit_commands(discovered, unit))
    text = definition.text
    for path in unit.files:
        text += "".join(re.findall(r"\nExecStartPre=.*", discovered.files.texts.get(path, "")))
    return replace(definition, text=text)


def read_unit_commands(discovered: Discovered, unit: Candidate) -> list[Started]:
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


def is_named(discovered: Discovered, unit: str, named: str) -> bool:
    return unit == named or any(named in other.aliases for other in discovered.candidates if other.name == unit)


def mentions(command: str, name: str) -> bool:
    return name in re.findall(r"[\w.:-]+", command)
