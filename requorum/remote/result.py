"""The results of commands."""

from collections.abc import Callable
from dataclasses import dataclass, field

from requorum.audit.journal.records import CommandRan


def as_text(data: bytes) -> str:
    r"""Decode UTF-8. Invalid bytes are shown as ``\xff``, so that nothing is lost or guessed."""
    return data.decode("utf-8", errors="backslashreplace")


@dataclass(frozen=True, slots=True)
class Result:
    command: str
    """The script as the caller gave it."""
    exit: int
    stdout: str
    stderr: str
    milliseconds: int
    truncated: bool = False
    """Whether an output stream exceeded its cap."""
    stdout_bytes: bytes = b""
    stderr_bytes: bytes = b""


@dataclass(frozen=True, slots=True)
class Output:
    """The result of one command in a batch. After a timeout, `exit` is 124 and the output is partial."""

    exit: int
    stdout: str
    stderr: str
    truncated: bool = False
    stdout_bytes: bytes = b""
    command: str = field(default="", compare=False, repr=False)
    """The script as the caller gave it."""


@dataclass(frozen=True, slots=True)
class CommandEnded:
    """A command as reported for the journal, with secrets redacted and output capped."""

    host: str
    command: str
    exit: int | None
    """None if the command did not start or its result did not arrive. `stderr` then says why."""
    milliseconds: int
    stdout: str
    stderr: str
    change: bool

    def as_record(self, step: str) -> CommandRan:
        return CommandRan(step, self.host, self.command, self.exit, self.milliseconds, self.stdout, self.stderr)


OnCommand = Callable[[CommandEnded], None]
