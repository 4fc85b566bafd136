"""The interface of a launcher.

Invariant: unless the operator names it, a launcher stops nothing but this member. If two could be meant, neither is chosen.
"""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import ClassVar

from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.launchers.kinds.search import Clues, Recognized, Search


@dataclass(frozen=True, slots=True)
class LaunchedMember:
    """What a launcher has to know about its member in order to restart it."""

    runtime: RuntimeFacts
    pids: tuple[int, ...]
    working_directory: str
    is_healthy: bool


class LauncherKind(ABC):
    """One way to stop and start etcd. Only `name` and `recognize` are required, and no method does I/O.

    `recognize` returns a `Launcher`, which has the commands, the files, the log and the phrase for messages.
    The other methods adapt what Requorum does with it.
    """

    name: ClassVar[str]
    """The value of `Launcher.kind`. It is saved on hosts, so it must never change."""
    daemon: ClassVar[str] = ""
    """The name of its process. While that runs, `questions` are asked beside an ordinary unit too, for `find_rivals`."""
    unit_pattern: ClassVar[str] = ""
    """An extended regular expression. `unit_commands` lists the units whose `ExecStart` contains it."""
    command_keys: ClassVar[str] = ""
    """A regular expression for the keys in its files whose values are commands. These are checked for deleting data."""
    starts_on_reload: ClassVar[bool] = False
    """`stop_and_reload_command` may start etcd for a moment, so the advice says to fence it first."""

    def questions(self, discovered: Discovered) -> str:
        """Return shell text that calls `answer TOPIC TEXT` and changes nothing. `answers_about` reads the result."""
        return ""

    def wanted_units(self, discovered: Discovered, clues: Clues) -> list[str]:
        """Return the units whose files `recognize` needs among the candidates."""
        return []

    @abstractmethod
    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        """Return everything that may be the member's launcher. That is usually `choices`, plus any of this kind.

        Args:
            choices: What the kinds before this one in the registry have returned.

        Raises:
            UnreadFileError: The host has yet to be asked. `ask` and `read_definition` raise it.
            DiscoveryError: This kind starts etcd, but cannot be used.
        """

    def find_rivals(self, discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
        """Return the phrase for each etcd of this kind beside `unit`, with the unit that would select it, if any."""
        return {}

    def quick_stop_command(self, launcher: Launcher, container: str) -> str:
        """Return the command that stops an etcd that has no data to save."""
        return launcher.stop

    def detached_start_command(self, launcher: Launcher, directory: str) -> str:
        """Return the start command for an operator. etcd must outlast the terminal."""
        return launcher.start

    def restart_command(self, launcher: Launcher, member: LaunchedMember) -> str:
        """Return the command with which an operator restarts etcd. It never waits for a lost quorum."""
        # The old process needs time to release its ports.
        waits = [f"timeout 60 tail --pid={pid} -f /dev/null" for pid in member.pids]
        start = self.detached_start_command(launcher, member.working_directory)
        return f"{launcher.stop}; {' && '.join([*waits, start])}"

    def stop_and_reload_command(self, launcher: Launcher) -> str:
        """Return the command that stops etcd, and makes the next start use an edited definition."""
        return f"systemctl daemon-reload && {launcher.stop}" if launcher.unit else launcher.stop

    def starts_with_unit(self, launcher: Launcher) -> bool:
        """Return whether etcd starts whenever `Launcher.unit` does, as at boot."""
        return True
