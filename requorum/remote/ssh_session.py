"""Run one command in a channel of an SSH connection."""

from __future__ import annotations

import select
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import BinaryIO

import paramiko

from requorum.remote.channel import CHUNK, SessionLostError, SessionRefusedError, Sink, read_blocks

_PACKET_OVERHEAD = 64  # what paramiko subtracts from the host's packet size


def open_session(transport: paramiko.Transport, seconds: float) -> paramiko.Channel:
    """Open a channel for one command. If this raises SessionLostError or SessionRefusedError, nothing was run."""
    try:
        return transport.open_session(timeout=seconds)
    except paramiko.ChannelException as error:
        raise SessionRefusedError(
            f"the host refuses another session on this connection ({error.text})",
            "Raise MaxSessions in the host's sshd_config.",
        ) from None
    except (paramiko.SSHException, EOFError, OSError) as error:
        raise SessionLostError(
            f"no new session in {seconds:g} s: {error or type(error).__name__}", sent=False
        ) from None


def _start(channel: paramiko.Channel, transport: paramiko.Transport, command: str, seconds: float) -> None:
    if channel.closed:
        raise SessionLostError("the connection ended before the command was sent", sent=False)
    # paramiko waits for the host's reply without a timeout, and a host that lost power never replies.
    watchdog = threading.Timer(seconds, transport.close)
    watchdog.daemon = True
    watchdog.start()
    try:
        channel.exec_command(command)
    except (paramiko.SSHException, EOFError, OSError) as error:
        if transport.is_active():
            raise SessionRefusedError(
                "the host refuses to run a command", "Check sshd_config for a ForceCommand that applies to this user."
            ) from None
        raise SessionLostError(
            f"the connection ended as the command was sent ({error or type(error).__name__})"
        ) from None
    finally:
        watchdog.cancel()


def _drain(channel: paramiko.Channel, stdout: Sink, stderr: Sink) -> bool:
    """Forward what has arrived, and return whether there was any. The streams take turns, so that neither waits."""
    has_read = False
    while channel.recv_ready() or channel.recv_stderr_ready():
        has_read = True
        if channel.recv_ready():
            stdout.write(channel.recv(CHUNK))
        if channel.recv_stderr_ready():
            stderr.write(channel.recv_stderr(CHUNK))
    return has_read


@dataclass(frozen=True, slots=True)
class SshSession:
    """A `Session` over SSH."""

    channel: paramiko.Channel

    def relay(self, command: str, stdout: Sink, stderr: Sink, seconds: float) -> Iterator[None]:
        """Start the command, and forward its output."""
        channel = self.channel
        deadline = time.monotonic() + seconds
        poll = select.poll()
        poll.register(channel.fileno(), select.POLLIN)
        _start(channel, channel.get_transport(), command, seconds)
        yield
        ended = False
        while not ended:
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                raise SessionLostError(f"no response in {seconds:g} s", timed_out=True)
            poll.poll(remaining * 1000)
            # This is checked before draining, so that no final bytes are missed.
            ended = bool(channel.eof_received or channel.closed)
            if _drain(channel, stdout, stderr):
                deadline = time.monotonic() + seconds
            yield

    def answer(self, line: bytes) -> None:
        """Reply to a prompt."""
        with suppress(OSError, EOFError, paramiko.SSHException):
            self.channel.sendall(line)

    def send_input(self, data: bytes, file: BinaryIO | None) -> None:
        """Send the command's input, and end it."""
        channel = self.channel
        try:
            channel.sendall(data)
            # One packet's worth at a time, because sendall copies all that is left after each packet.
            for block in read_blocks(file, channel.out_max_packet_size - _PACKET_OVERHEAD) if file else ():
                channel.sendall(block)
            channel.shutdown_write()
        except (OSError, EOFError, paramiko.SSHException):
            # The script ended without reading all of it, or the connection is gone: the reader finds out which.
            return

    def wait(self, seconds: float) -> int:
        """Return the exit code."""
        if not self.channel.status_event.wait(seconds):
            raise SessionLostError(f"no exit code in {seconds:g} s", timed_out=True)
        if self.channel.exit_status < 0:
            # This also happens if sshd or the outermost shell was killed, so the command may still be running.
            raise SessionLostError("the connection ended before the command's exit code arrived")
        return self.channel.exit_status

    def close(self) -> None:
        """Close the channel."""
        self.channel.close()
