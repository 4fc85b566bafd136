"""Describe a read whose answer Requorum cannot use: the command, its exit status and what it printed."""

from collections.abc import Callable
from typing import TypeVar

from requorum.common.problems import BUG_REPORT
from requorum.remote.errors import RemoteError
from requorum.remote.recording import name_command, recorded_errors, recorded_output
from requorum.remote.result import Output, Result

Parsed = TypeVar("Parsed")

SHOWN_LINES, SHOWN_CHARACTERS = 6, 200

TIMEOUT_EXITS = (124, 137)
"""The exit codes of a command that ran out of time."""
SLOW_DISK_SECONDS = 60
"""The deadline with which such a read is repeated, if it uses a disk that may be slow."""

NOT_UNDERSTOOD = (
    "Requorum cannot use this answer, which does not mean that the host is faulty.\n"
    f"If this message names no cause, report it as a bug in Requorum.\n{BUG_REPORT}"
)

MUST = """
must() { "$@" || { local status=$?; echo "\\`$*\\` exited with $status" >&2; return $status; }; }
"""
"""Shell: `must COMMAND...` names a command that fails. Use it for programs that may fail silently, such as systemctl."""


class UnexpectedOutputError(RemoteError):
    """A host returned output that Requorum cannot interpret."""


def describe_read(answer: Result | Output, reason: str = "") -> str:
    """Return the reason, the command, its exit status and the end of its output, without what the journal would hide."""
    lines = [reason] if reason else []
    lines += [f"Command: {name_command(answer.command)}", f"Exit status: {answer.exit}"]
    lines += _last_lines("Output", recorded_output(answer.command, answer.stdout))
    if answer.stderr.strip():
        lines += _last_lines("Errors", recorded_errors(answer.stderr))
    return "\n".join(lines)


def _last_lines(label: str, text: str) -> list[str]:
    lines = [line[:SHOWN_CHARACTERS] for line in text.splitlines() if line.strip()] or ["none"]
    if len(lines) == 1:
        return [f"{label}: {lines[0]}"]
    heading = f"{label}:" if len(lines) <= SHOWN_LINES else f"{label} (the last {SHOWN_LINES} of {len(lines)} lines):"
    return [heading, *(f"  {line}" for line in lines[-SHOWN_LINES:])]


def parse_answer(
    host: str,
    answer: Result | Output,
    parse: Callable[[str], Parsed],
    expected: str,
    advice: str = NOT_UNDERSTOOD,
    error: type[RemoteError] = UnexpectedOutputError,
) -> Parsed:
    """Parse a command's output. Raises `error` if the command failed, or if `parse` raises ValueError."""
    reason = "more output than Requorum reads" if answer.truncated else "a failed command"
    if answer.exit == 0 and not answer.truncated:
        try:
            return parse(answer.stdout)
        except ValueError as invalid:
            reason = str(invalid)
    raise error(host, expected=expected, found=describe_read(answer, reason), advice=advice)
