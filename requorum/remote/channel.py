"""Run one command on an open connection, reading both output streams, with a deadline."""

from __future__ import annotations

import hashlib
import os
import select
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import BinaryIO, Protocol

import paramiko

CHUNK = 256 * 1024
NOISE_BYTES = 64 * 1024
_PACKET_OVERHEAD = 64  # what paramiko subtracts from the host's packet size


class SessionLostError(Exception):
    """The complete result of a command did not arrive.

    `timed_out`: the connection seems to be up, but the host sends nothing. `sent`: the host may have received the
    command. If it has not, a retry is safe.
    """

    def __init__(self, found: str, *, timed_out: bool = False, sent: bool = True) -> None:
        super().__init__(found)
        self.timed_out, self.sent = timed_out, sent


class SessionRefusedError(Exception):
    """The host refused to start the command."""


class Sink(Protocol):
    """The destination of an output stream."""

    def write(self, data: bytes) -> None:
        """Accept the next bytes."""


Dialog = Callable[[paramiko.Channel], bool]
"""Respond to the output so far, and return whether the command is ready for its standard input."""


class CappedBuffer:
    """Keep the first `cap` bytes and drop the rest, so that a host cannot exhaust our memory."""

    def __init__(self, cap: int) -> None:
        self._cap = cap
        self._parts: list[bytes] = []
        self._size = 0

    def write(self, data: bytes) -> None:
        """Keep what still fits."""
        self._parts.append(data[: max(0, self._cap - self._size)])
        self._size += len(data)

    def emptied(self) -> CappedBuffer:
        """Discard the output of an earlier attempt, and return this buffer."""
        self._parts, self._size = [], 0
        return self

    @property
    def data(self) -> bytes:
        """The bytes that were kept."""
        return b"".join(self._parts)

    @property
    def truncated(self) -> bool:
        """Whether any bytes were dropped."""
        return self._size > self._cap


class Digest:
    """Forward every byte and hash it."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self._write = write
        self._hash = hashlib.sha256()
        self.size = 0

    def write(self, data: bytes) -> None:
        """Forward, hash and count the bytes."""
        self._write(data)
        self._hash.update(data)
        self.size += len(data)

    @property
    def sha256(self) -> str:
        """The hexadecimal SHA-256 of all bytes so far."""
        return self._hash.hexdigest()


class Marked:
    """Forward what follows the start mark. Earlier output is noise: banners, profiles or the wrapper's own errors."""

    def __init__(self, mark: str, sink: Sink) -> None:
        self._mark = f"\n{mark}\n".encode()
        self._sink = sink
        self.noise = b""
        self.began = False

    def write(self, data: bytes) -> None:
        """Search for the mark, or forward the bytes once it has been seen."""
        if self.began:
            self._sink.write(data)
            return
        before, mark, after = (self.noise + data).partition(self._mark)
        self.began = bool(mark)
        self.noise = before[-NOISE_BYTES:]
        if after:
            self._sink.write(after)


def open_session(transport: paramiko.Transport, seconds: float) -> paramiko.Channel:
    """Open a channel for one command. If this raises SessionLostError or SessionRefusedError, nothing was run."""
    try:
        return transport.open_session(timeout=seconds)
    except paramiko.ChannelException as error:
        raise SessionRefusedError(f"the host refuses another session on this connection ({error.text})") from None
    except (paramiko.SSHException, EOFError, OSError) as error:
        raise SessionLostError(
            f"no new session in {seconds:g} s: {error or type(error).__name__}", sent=False
        ) from None


def read_blocks(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield a file from its start, without using its position. A read error ends it early: the receiver verifies it."""
    at = 0
    with suppress(OSError, ValueError):  # ValueError: the command has ended, and the file was closed
        while block := os.pread(file.fileno(), size, at):
            yield block
            at += len(block)


def _send(channel: paramiko.Channel, data: bytes, file: BinaryIO | None) -> None:
    try:
        channel.sendall(data)
        # One packet's worth at a time, because sendall copies all that is left after each packet.
        for block in read_blocks(file, channel.out_max_packet_size - _PACKET_OVERHEAD) if file else ():
            channel.sendall(block)
        channel.shutdown_write()
    except (OSError, EOFError, paramiko.SSHException):
        # The script ended without reading all of it, or the connection is gone: the reader finds out which.
        return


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
            raise SessionRefusedError("the host refuses to run a command") from None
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


def relay(channel: paramiko.Channel, command: str, stdout: Sink, stderr: Sink, seconds: float) -> Iterator[None]:
    """Start a command and forward its output until that ends. Yield at the start and after each read, for a response.

    Raises SessionRefusedError if it did not start, and SessionLostError if it prints nothing for `seconds`.
    """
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


def execute(
    channel: paramiko.Channel,
    command: str,
    stdin: bytes,
    *,
    stdout: Sink,
    stderr: Sink,
    seconds: float,
    dialog: Dialog | None = None,
    file: BinaryIO | None = None,
) -> int:
    """Run `command` on a new channel and return its exit code.

    `seconds` is the longest silence, as a local fallback; the host enforces the real deadline. Raises SessionRefusedError
    if the command did not start, and SessionLostError if its outcome is unknown. With a `dialog`, `stdin` is sent only
    once it is ready. The content of `file` follows it.
    """
    try:
        for _ in relay(channel, command, stdout, stderr, seconds):
            is_ready = dialog is None or dialog(channel)
            if (stdin or file) and is_ready:
                threading.Thread(target=_send, args=(channel, stdin, file), daemon=True).start()
                stdin, file = b"", None
        if not channel.status_event.wait(seconds):
            raise SessionLostError(f"no exit code in {seconds:g} s", timed_out=True)
        if channel.exit_status < 0:
            # This also happens if sshd or the outermost shell was killed, so the command may still be running.
            raise SessionLostError("the connection ended before the command's exit code arrived")
        return channel.exit_status
    finally:
        channel.close()
