"""Run scripts in one of Requorum's pods.

Invariant: output counts only if it ends with the end marker. kubectl's exit code does not show that it is complete.
"""

import os
import secrets
import shlex
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from requorum.common.shell import shell_script
from requorum.common.threads import start_daemon
from requorum.common.wording import lines
from requorum.remote import RemoteError, Result
from requorum.remote.errors import ConnectionLostError
from requorum.remote.recording import name_command
from requorum.remote.result import as_text
from requorum.statefulset.access.connections import Connection
from requorum.statefulset.access.kubectl import TIMED_OUT, Kubectl, last_error
from requorum.statefulset.access.retries import Backoff, is_transient_exec
from requorum.statefulset.facts.objects import CONTAINER

WORK_DIR = "/requorum"
TOOLS_DIR = f"{WORK_DIR}/tools"
_QUIET_SECONDS = 120
_IDLE_HANDSHAKE_SECONDS = 10
"""An idle connection that has not answered by then was lost without notice."""
_MAX_LINE = 1 << 16


def load_script(name: str) -> str:
    """Return a script without its comments, because kubectl may send it in a URL."""
    source = shell_script(f"statefulset/scripts/{name}").splitlines()
    return "\n".join(line.strip() for line in source if not line.lstrip().startswith("#"))


class Exchange:
    """The input and output of a running script. kubectl is killed if nothing moves for `seconds`."""

    def __init__(self, connection: Connection, seconds: float) -> None:
        self._connection = connection
        self._output = connection.output
        self._marker = connection.marker
        self._moved_at = time.monotonic()
        self._seconds = seconds
        self._handshake_seconds: float | None = None
        self._has_ended = threading.Event()
        self.exit: int | None = None
        """The script's exit code, once its end marker has arrived."""
        self.errors = ""
        """The end of the errors of the script and of kubectl, once this is closed."""
        start_daemon(self._kill_if_stalled)

    def begin(self, request: Sequence[str], *, was_idle: bool = False) -> bool:
        """Let a script begin. Return False if the connection has failed before, so that it has not run."""
        self._handshake_seconds = _IDLE_HANDSHAKE_SECONDS if was_idle else None
        quoted = shlex.join(request).replace("\n", "'\"$newline\"'")
        self.write(os.fsencode(f"\n{self._marker} {quoted}\n"))
        while received := self._output.readline(_MAX_LINE):
            if as_text(received).strip() == self._marker:
                self._handshake_seconds = None
                self.write(b"\n")
                return True
        return False

    def write(self, data: bytes) -> None:
        with suppress(BrokenPipeError):  # The missing end marker reports that.
            self._connection.input.write(data)
            self._connection.input.flush()
        self._moved_at = time.monotonic()

    def read(self, count: int) -> bytes:
        return self._output.read(count)

    def lines(self, max_length: int = _MAX_LINE) -> Iterator[str]:
        """Yield the lines up to the end marker, except for empty ones."""
        while self.exit is None and (received := self._output.readline(max_length)).endswith(b"\n"):
            self._moved_at = time.monotonic()
            line = as_text(received).rstrip("\n")
            if line.startswith(self._marker):
                self.exit = int(line.removeprefix(self._marker))
            elif line:
                yield line

    def read_rest(self) -> bytes:
        """Return the exact output up to the end marker. All of it has to arrive within `seconds`."""
        marker = self._marker.encode()
        output = bytearray()
        for line in self._output:
            if line.startswith(marker) and line.endswith(b"\n"):
                self.exit = int(line.removeprefix(marker))
                break
            output += line
        return bytes(output.removesuffix(b"\n"))

    def close(self) -> Connection | None:
        """Return the connection if it can run another script, and close it otherwise."""
        connection = self._connection
        is_usable = self.exit == 0 and connection.await_errors()
        if self.exit is None:
            connection.process.kill()
        if not is_usable:
            self.write(b"\n")
            connection.end()
        self.errors = connection.take_errors()
        self._has_ended.set()
        if is_usable:
            return connection
        connection.close()
        return None

    def _kill_if_stalled(self) -> None:
        while not self._has_ended.wait(1):
            if time.monotonic() - self._moved_at > (self._handshake_seconds or self._seconds):
                self._connection.process.kill()


@dataclass(frozen=True)
class PodShell:
    """The methods raise RemoteError unless the script has ended with 0."""

    kubectl: Kubectl
    member: str
    pod: str
    program: str = "sh"
    bin_dir: str = ""
    work_dir: str = WORK_DIR

    def run(self, script: str, *arguments: str, stdin: bytes = b"", seconds: float = _QUIET_SECONDS) -> list[str]:
        """Run a file of scripts/, or one line of shell code. Return the lines of its output."""
        with self.exchange(script, arguments, seconds) as exchange:
            exchange.write(stdin)
            return list(exchange.lines())

    def read_output(self, code: str) -> str:
        """Run shell code, and return its output. Unlike those of `run`, its lines may have any length."""
        with self.exchange(code, ()) as exchange:
            return as_text(exchange.read_rest())

    def attempt(self, command: str, seconds: float, *, is_repeatable: bool = False) -> Result:
        """Run a step's command without input, and return its result whatever the exit code.

        If its connection is cut, it is repeated only if it `is_repeatable`.
        """
        backoff = self.kubectl.backoff()
        while True:
            began = time.monotonic()
            with self._running(f"exec < /dev/null\n{command}", (), seconds) as exchange:
                stdout = exchange.read_rest()
            result = self._record(command, exchange, began, stdout)
            was_cut = exchange.exit is None and is_transient_exec(result.stderr, is_repeatable=True)
            if not (was_cut and is_repeatable and backoff.pause()):
                break
        if exchange.exit is None:
            reason = (
                last_error(result.stderr) or f"It has not ended within {seconds:.0f} s, or its connection was lost."
            )
            raise RemoteError(
                self.member, expected="the command runs in the pod", found=reason, advice="Check the pod."
            )
        return result

    @contextmanager
    def exchange(self, script: str, arguments: Sequence[str], seconds: float = _QUIET_SECONDS) -> Iterator[Exchange]:
        """Run a script while the block writes its input and reads its output."""
        source = load_script(script) if script.endswith(".sh") else script
        began = time.monotonic()
        with self._running(source, arguments, seconds) as exchange:
            yield exchange
            list(exchange.lines())
        self._record(shlex.join(["kubectl", *self._exec, script, *arguments]), exchange, began)
        if exchange.exit == 0:
            return
        expected = f"{name_command(script)} succeeds in the pod {self.pod}"
        if exchange.exit is None:
            reason = lines("its output has no end marker", last_error(exchange.errors))
            advice = "The connection may have stalled, or the pod may be gone. Run the same command again."
            raise ConnectionLostError(self.member, expected=expected, found=reason, advice=advice)
        reason = last_error(exchange.errors) or f"exit code {exchange.exit}"
        advice = "Correct what the message names, and run the same command again."
        raise RemoteError(self.member, expected=expected, found=reason, advice=advice)

    @property
    def _exec(self) -> list[str]:
        return ["exec", "-i", self.pod, "-c", CONTAINER, "--"]

    def _record(self, shown: str, exchange: Exchange, began: float, stdout: bytes = b"") -> Result:
        code = TIMED_OUT if exchange.exit is None else exchange.exit
        milliseconds = round((time.monotonic() - began) * 1000)
        result = Result(shown, code, as_text(stdout), exchange.errors, milliseconds, stdout_bytes=stdout)
        self.kubectl.record(self.member, result)
        return result

    @contextmanager
    def _running(self, source: str, arguments: Sequence[str], seconds: float) -> Iterator[Exchange]:
        """Start a script. If that keeps failing, the exchange has no output and its errors say why."""
        path = ":".join(filter(None, (self.bin_dir, TOOLS_DIR)))
        request = [self.work_dir, path, source, *arguments]
        backoff = self.kubectl.backoff()
        idle = self.kubectl.idle.take(self.pod)
        while True:
            connection = idle or self._connect()
            exchange = Exchange(connection, seconds)
            try:
                has_begun = exchange.begin(request, was_idle=idle is not None)
                if has_begun or not (idle or _may_connect_again(connection, backoff)):
                    yield exchange
                    return
            finally:
                if usable := exchange.close():
                    self.kubectl.idle.keep(self.pod, usable)
            idle = None

    def _connect(self) -> Connection:
        marker = f"requorum-end-{secrets.token_hex(8)}"
        words = [*self._exec, self.program, "-c", load_script("frame.sh"), "frame", marker]
        with ExitStack() as on_error:
            errors = on_error.enter_context(tempfile.TemporaryFile(buffering=0))
            connection = Connection(self.kubectl.start(words, errors), marker, errors)
            on_error.pop_all()
        return connection


def _may_connect_again(failed: Connection, backoff: Backoff) -> bool:
    return is_transient_exec(failed.read_errors(), is_repeatable=True) and backoff.pause()
