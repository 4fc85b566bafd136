"""The errors of working out how a host runs etcd."""

from __future__ import annotations

from requorum.problems import Problem

NEEDS_ROOT = "Log in as root, or set `sudo: true` under ssh in the inventory."


class DiscoveryError(Exception):
    def __init__(self, problem: Problem, *, is_blank: bool = False, host_remedy: str = "") -> None:
        super().__init__(str(problem))
        self.problem = problem
        self.host_remedy = host_remedy or problem.remedy
        """The remedy without the options of a recovery, which `init` does not have."""
        self.is_blank = is_blank
        """The host has no configured etcd, no etcd process, and no data in the usual places."""


class UnreadFileError(Exception):
    """etcd's settings need files or answers that discovery did not try to read; see `config_files.command`."""

    def __init__(self, *paths: str, questions: str = "") -> None:
        super().__init__(*paths)
        self.paths = paths
        self.questions = questions


def unreadable_file(host: str, path: str, reason: str) -> DiscoveryError:
    remedy = NEEDS_ROOT if "Permission denied" in reason else "Make the file readable, then run the same command again."
    return DiscoveryError(Problem("config-unreadable", host, f"{path} cannot be read: {reason}.", remedy))
