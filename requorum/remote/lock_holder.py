"""Start the holder of a host lock: a script that runs as long as its connection is open."""

from __future__ import annotations

from dataclasses import dataclass

import paramiko

from requorum.remote import script as wire
from requorum.remote.channel import CappedBuffer, Marked, start_background
from requorum.remote.result import as_text
from requorum.remote.sudo import Sudo

_BYTES = 64 * 1024
_GRACE_SECONDS = 10  # added to the time that the script may wait for the lock


@dataclass(frozen=True, slots=True)
class Holder:
    """A started holder. It runs as long as `channel` stays open."""

    channel: paramiko.Channel
    line: str | None
    """Its first line of output; None if it printed none."""
    stderr: str


def start_holder(channel: paramiko.Channel, script: str, *, sudo: Sudo) -> Holder:
    """Start the script and wait for its first line. Raises SessionLostError, SessionRefusedError or SudoRefusedError."""
    mark, memory, errors = wire.new_mark(), CappedBuffer(_BYTES), CappedBuffer(_BYTES)
    stdout, stderr = Marked(mark, memory), Marked(mark, errors)
    start_background(
        channel,
        wire.hold(script, mark=mark, sudo=sudo.is_used, ask=sudo.may_ask),
        stdout=stdout,
        stderr=stderr,
        is_ready=lambda: b"\n" in memory.data,
        seconds=wire.LOCK_SECONDS + _GRACE_SECONDS,
        dialog=sudo.dialog(mark, stdout, stderr),
    )
    line, newline, _ = as_text(memory.data).partition("\n")
    output = stderr.noise.replace(wire.sudo_prompt(mark), b"") + errors.data
    return Holder(channel, line if newline else None, as_text(output))
