"""The runtime-specific questions that the diagnosis asks about a host.

The survey attaches the host's runtime to its facts as `facts.unit.advisor`, so the diagnosis does not need to know
which runtimes exist. The implementations are in `requorum.runtimes`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from requorum.problems import Problem

if TYPE_CHECKING:
    from requorum.facts.host import HostFacts


@dataclass(frozen=True, slots=True)
class ManualStep:
    """A command for the operator to run, and the reason for it."""

    command: str
    """One line of shell."""
    reason: str = ""
    """Full sentences; empty if the command needs no explanation."""


class RuntimeAdvisor(Protocol):
    """The read-only half of `requorum.runtimes.base.Runtime`. Every method is a pure function of the facts."""

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        """Return what prevents Requorum from stopping, starting or forcing etcd. Includes `config_problems`."""

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        """Return the settings that this runtime would pass to etcd incorrectly."""

    def duplicates(self, facts: HostFacts) -> list[Problem]:
        """Return the second definitions of etcd that would make stopping or starting it unreliable."""

    def abort_obstacles(self, facts: HostFacts) -> list[Problem]:
        """Return what prevents an abort from removing the fence while it leaves etcd stopped."""

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        """Return why etcd does not start at boot; empty if it does or might."""

    def is_disabled(self, facts: HostFacts) -> bool:
        """Return whether a reboot would leave etcd stopped, even without a fence or a mask."""

    def start_advice(self, facts: HostFacts, first: Sequence[ManualStep] = ()) -> str:
        """Return how to start etcd by hand after the steps in `first`. The last line is the command."""

    def keep_stopped_command(self, facts: HostFacts) -> str:
        """Return the command that stops etcd and keeps it stopped across reboots."""

    def restart_command(self, facts: HostFacts) -> str:
        """Return the command that restarts a running etcd."""

    def log_command(self, facts: HostFacts) -> str:
        """Return the command that shows etcd's service log."""

    def flag_removal_advice(self, facts: HostFacts, flag: str) -> str:
        """Return how to remove a flag, given without dashes, from etcd's command line."""

    def force_path(self, facts: HostFacts) -> str:
        """Return the file through which Requorum enables `--force-new-cluster`."""
