"""The errors of working out how a host runs etcd."""

from __future__ import annotations

import re
import shlex

from requorum import invocation
from requorum.problems import Problem

NEEDS_ROOT = "Log in as root, or set `sudo: true` under ssh in the inventory."
_SUPERVISOR = re.compile(r"supervisor|runit|runsvdir|daemontools|s6|pm2|circus")
"""The units that stop their programs with them. That is not so for sshd or cron."""


class DiscoveryError(Exception):
    def __init__(
        self, problem: Problem, *, is_blank: bool = False, host_remedy: str = "", stop_command: str = ""
    ) -> None:
        super().__init__(str(problem))
        self.problem = problem
        self.host_remedy = host_remedy or problem.remedy
        """The remedy without the options of a recovery, which `init` does not have."""
        self.is_blank = is_blank
        """The host has no configured etcd, no etcd process, and no data in the usual places."""
        self.stop_command = stop_command
        """The command that stops the launcher, if only etcd's settings are unknown."""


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
    remedy = advise_commands(unit if _SUPERVISOR.match(unit) else "")
    return DiscoveryError(Problem("etcd-without-unit", host, summary, remedy))


def advise_commands(unit: str = "") -> str:
    """Return how to give the start and stop commands to `init`, or in the inventory. Those of `unit` are proposed."""
    advice = "Requorum can recover any etcd that it can stop and start. "
    if unit:
        start = f"systemctl start {shlex.quote(unit)}"
        stop = f"systemctl stop {shlex.quote(unit)}"
        advice += f"These commands also stop anything else that {unit} runs. If that is acceptable, "
    else:
        start = "START_COMMAND"
        stop = "STOP_COMMAND"
        advice += "With the shell commands that do so as root, "
    typed = invocation.typed()
    if "init" in typed[:4]:
        arguments = typed[typed.index("init") + 1 :]
        options = [f"'{command}'" if not unit else shlex.quote(command) for command in (start, stop)]
        command = f"init --start-command {options[0]} --stop-command {options[1]} {shlex.join(arguments)}"
        return f"{advice}run:\n  {invocation.subcommand(command)}"
    return (
        f"{advice}add these lines to the inventory, under `etcd` or under this host:\n"
        f"  start_command: {start}\n  stop_command: {stop}"
    )
