"""The interface of a connection to a host, and how one command runs on it. SSH and local connections implement it."""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import BinaryIO, Protocol

from requorum.remote.errors import AdvisedError

CHUNK = 256 * 1024
NOISE_BYTES = 64 * 1024


class SessionLostError(Exception):
    """The complete result of a command did not arrive.

    `timed_out`: the connection seems to be up, but the host sends nothing. `sent`: the host may have received the
    command. If it has not, a retry is safe.
    """

    def __init__(self, reason: str, *, timed_out: bool = False, sent: bool = True) -> None:
        super().__init__(reason)
        self.timed_out, self.sent = timed_out, sent


class SessionRefusedError(AdvisedError):
    """The host refused to start the command."""


class SessionLimitError(Exception):
    """The host refused another session. The text is empty, or says why a further login failed."""


class Sink(Protocol):
    """The destination of an output stream."""

    def write(self, data: bytes, /) -> object:
        """Accept the next bytes."""


class Session(Protocol):
    """The streams of one command. Errors in sending are ignored, because the reader finds out what happened."""

    def relay(self, command: str, stdout: Sink, stderr: Sink, seconds: float) -> Iterator[None]:
        """Start a command and forward its output until that ends. Yield at the start and after each read.

        Raises SessionRefusedError if it did not start, and SessionLostError if it prints nothing for `seconds`.
        """

    def answer(self, line: bytes) -> None:
        """Reply to a prompt, and leave the standard input open."""

    def send_input(self, data: bytes, file: BinaryIO | None) -> None:
        """Send `data` and the content of `file`, then end the standard input. This blocks while nothing reads."""

    def wait(self, seconds: float) -> int:
        """Return the exit code. Raises SessionLostError if it is unknown."""

    def close(self) -> None:
        """Close the streams. The command is not killed."""


class Connection(Protocol):
    """A way to start commands on one host, whose identity has been verified."""

    @property
    def user(self) -> str:
        """The user who starts the commands."""

    @property
    def is_alive(self) -> bool:
        """Whether the connection is still open, as far as this side knows."""

    def open_session(self, seconds: float) -> Session:
        """Open a session. If this raises SessionLostError or SessionLimitError, nothing was run."""

    def close(self) -> None:
        """Close all sessions. It is safe to call twice."""


Dialog = Callable[[Session], bool]
"""Respond to the output so far, and return whether the command is ready for its standard input."""


class CappedBuffer:
    """Keep the first `cap` bytes and drop the rest, so that a host cannot exhaust our memory."""

    def __init__(self, cap: int) -> None:
        self._cap = cap
        self._parts: list[bytes] = []
        self._size = 0

    def write(self, data: bytes) -> None:
        self._parts.append(data[: max(0, self._cap - self._size)])
        self._size += len(data)

    def emptied(self) -> CappedBuffer:
        """Discard the output of an earlier attempt, and return this buffer."""
        self._parts, self._size = [], 0
        return self

    @property
    def data(self) -> bytes:
        return b"".join(self._parts)

    @property
    def truncated(self) -> bool:
        return self._size > self._cap


class Marked:
    """Forward what follows the start mark. Earlier output is noise: banners, profiles or the wrapper's own errors."""

    def __init__(self, mark: str, sink: Sink) -> None:
        self._mark = f"\n{mark}\n".encode()
        self._sink = sink
        self.noise = b""
        self.began = False

    def write(self, data: bytes) -> None:
        if self.began:
            self._sink.write(data)
            return
        before, mark, after = (self.noise + data).partition(self._mark)
        self.began = bool(mark)
        self.noise = before[-NOISE_BYTES:]
        if after:
            self._sink.write(after)


def read_blocks(file: BinaryIO, size: int) -> Iterator[bytes]:
    """Yield a file from its start, without using its position. A read error ends it early: the receiver verifies it."""
    at = 0
    with suppress(OSError, ValueError):  # ValueError: the command has ended, and the file was closed
        while block := os.pread(file.fileno(), size, at):
            yield block
            at += len(block)


def execute(
    session: Session,
    command: str,
    stdin: bytes,
    *,
    stdout: Sink,
    stderr: Sink,
    seconds: float,
    dialog: Dialog | None = None,
    file: BinaryIO | None = None,
    meanwhile: Callable[[], object] | None = None,
) -> int:
    """Run `command` in a new session and return its exit code.

    `seconds` is the longest silence, as a local fallback; the host enforces the real deadline. Raises SessionRefusedError
    if the command did not start, and SessionLostError if its outcome is unknown. With a `dialog`, `stdin` is sent only
    once it is ready. The content of `file` follows it. `meanwhile` is called once, as soon as the command is on its way.
    """
    try:
        for _ in session.relay(command, stdout, stderr, seconds):
            is_ready = dialog is None or dialog(session)
            if (stdin or file) and is_ready:
                threading.Thread(target=session.send_input, args=(stdin, file), daemon=True).start()
                stdin, file = b"", None
            if meanwhile and is_ready:
                meanwhile()
                meanwhile = None
        return session.wait(seconds)
    finally:
        session.close()
