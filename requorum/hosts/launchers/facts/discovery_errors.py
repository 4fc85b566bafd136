"""The errors of working out how a host runs etcd."""

import json
from collections.abc import Mapping
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.hosts.launchers.facts.known_programs import SUPERVISOR
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.inventory.launching import START_COMMAND, STOP_COMMAND, VALUE
from requorum.inventory.model import Launching

NEEDS_ROOT = "Log in as root, or set `sudo: true` under ssh in the inventory."


@dataclass(frozen=True)
class UnknownSettings:
    """The settings that a run needs on a host, and that nothing there shows."""

    suggestions: Mapping[str, str | None]
    """The likely value of each; None if there is none, and empty if it is probably not set."""
    reason: str
    launcher: Launcher | None = None
    """It is given only if etcd is down, and a start could show the settings."""
    data_dir: str = ""
    """The path on the host; empty if it is unknown, as for the next two."""
    wal_dir: str = ""
    directory: str = ""
    """Where the start command probably has to run."""

    def as_error(self, host: str, *, is_blank: bool = False, stop_command: str = "") -> DiscoveryError:
        summary = f"Requorum cannot determine etcd's {', '.join(self.suggestions)}. {self.reason}"
        lines = ["Check these values on the host, and add them to its entry in etcd.hosts:", "  settings:"]
        for name, suggestion in self.suggestions.items():
            lines.append(f"    {name}: {VALUE if suggestion is None else json.dumps(suggestion)}")
        problem = Problem("settings-unknown", host, summary, "\n".join(lines))
        error = DiscoveryError(problem, is_blank=is_blank, stop_command=stop_command)
        error.unknown = self
        return error


@dataclass(frozen=True)
class Traces:
    """What a host shows of etcd, whether or not its member can be identified."""

    processes: tuple[int, ...]
    data: tuple[str, ...]
    """The `member` directories."""


class CommandsAdvice(str):
    """A remedy that asks for the start and stop commands."""

    commands: Launching
    """The suggested commands, or placeholders."""
    remark: str
    """What the operator must know besides."""


class DiscoveryError(Exception):
    def __init__(
        self, problem: Problem, *, is_blank: bool = False, host_remedy: str = "", stop_command: str = ""
    ) -> None:
        super().__init__(str(problem))
        self.problem = problem
        self.host_remedy = host_remedy or problem.remedy
        """The remedy without the options of a recovery, which `init` does not have."""
        self.join_advice = self.host_remedy
        """What a result advises once the host has been declared lost, so that its etcd is no longer looked for."""
        self.is_blank = is_blank
        """The host has no configured etcd, no etcd process, and no data in the usual places."""
        self.stop_command = stop_command
        """The command that stops the launcher, if only etcd's settings are unknown."""
        self.companions: tuple[str, ...] = ()
        """See `Deployment.companions`."""
        self.other_clusters: Mapping[str, str] = {}
        """The data directory of each unit that runs another application's etcd."""
        self.unknown: UnknownSettings | None = None
        self.traces: Traces | None = None
        """None if discovery has failed before it saw them."""
        self.has_no_definition = False
        """Nothing on the host defines a member any more, as after the host was retired."""
        self.is_reset_node = False
        """See `HostWithoutMember.is_reset_node`."""
        self.commands_advice = problem.remedy if isinstance(problem.remedy, CommandsAdvice) else None

    @property
    def question(self) -> Launching | None:
        """The commands or settings that would resolve this, with suggestions or placeholders as their values."""
        if self.commands_advice:
            return self.commands_advice.commands
        if self.unknown is None:
            return None
        suggestions = self.unknown.suggestions.items()
        return Launching(settings={name: VALUE if value is None else value for name, value in suggestions})


class UnreadFileError(Exception):
    """etcd's settings need files or answers that discovery did not try to read; see `config_files.command`."""

    def __init__(self, *paths: str, questions: str = "") -> None:
        super().__init__(*paths)
        self.paths = paths
        self.questions = questions


def unreadable_file(host: str, path: str, reason: str) -> DiscoveryError:
    remedy = NEEDS_ROOT if "Permission denied" in reason else "Make the file readable, then run the same command again."
    return DiscoveryError(Problem("config-unreadable", host, f"{path} cannot be read: {reason}.", remedy))


def unknown_launcher(host: str, summary: str, unit: str = "") -> DiscoveryError:
    """Return the error that asks for start and stop commands. `unit` is the one in which etcd runs, if any."""
    remedy = advise_commands(unit if SUPERVISOR.match(unit) else "")
    return DiscoveryError(Problem("etcd-without-unit", host, summary, remedy))


def advise_commands(unit: str = "", remark: str = "") -> CommandsAdvice:
    """Return how to give the start and stop commands in the inventory. Those of `unit` are proposed."""
    text = "Requorum can recover any etcd that it can stop and start. "
    if unit:
        commands = Launching(sh(t"systemctl start {unit}"), sh(t"systemctl stop {unit}"))
        remark = f"The suggested commands also stop anything else that {unit} runs."
        text += f"{remark} If that is acceptable, "
    else:
        commands = Launching(START_COMMAND, STOP_COMMAND)
        text += "With the shell commands that do so as root, "
    advice = CommandsAdvice(
        f"{text}add these lines to this host's entry in etcd.hosts:\n"
        f"  start_command: {commands.start_command}\n  stop_command: {commands.stop_command}"
    )
    advice.commands = commands
    advice.remark = remark
    return advice
