"""A command that a step runs through `host` during its action."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.changes.base import ClientChange, Shell
from requorum.remote import LocalRunner, Remote, Result
from requorum.remote.recording import recorded_command
from requorum.remote.testinfra import run_for_step


@dataclass(frozen=True)
class RunCommand(ClientChange):
    """Run a command as it is. Its effect is unknown, so it is never already applied and a plan simulates nothing."""

    command: str
    timeout: float

    @property
    def seconds(self) -> float:
        return self.timeout

    def describe(self) -> str:
        return recorded_command(self.command)

    def test(self) -> str:
        return "false"

    def act(self) -> str:
        return self.command

    def send(self, shell: Shell) -> Result:
        """Run the command once, and return its result whatever the exit code. Raises any error of the connection."""
        if not isinstance(shell, (Remote, LocalRunner)):
            raise TypeError(f"{shell!r} cannot run a step's command")
        return run_for_step(shell, self.command, self.timeout, change=True)
