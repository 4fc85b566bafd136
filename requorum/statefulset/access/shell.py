"""Run scripts in one of Requorum's pods.

Invariant: output counts only if it ends with the end marker. kubectl's exit code does not show that it is complete.
"""

from __future__ import annotations

import secrets
import shlex
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import IO, cast

from requorum import bundle
from requorum.diagnosis.wording import lines
from requorum.remote import RemoteError, Result
from requorum.remote.errors import ConnectionLostError
from requorum.remote.result import as_text
from requorum.statefulset.access.kubectl import TIMED_OUT, Kubectl, last_error
from requorum.statefulset.access.retries import is_transient_exec
from requorum.statefulset.facts.objects import CONTAINER
from requorum.threads import start_daemon

WORK_DIR = "/requorum"
TOOLS_DIR = f"{WORK_DIR}/tools"
_QUIET_SECONDS = 120
_MAX_LINE = 1 << 16


def load_script(name: str) -> str:
    """Return a script without its comments, because kubectl sends it in a URL."""
    source = bundle.shell_script(f"statefulset/scripts/{name}").splitlines()
    return "\n".join(line.strip() for line in source if not line.lstrip().startswith("#"))


class Exchange:
    """The input and output of a running script. kubectl is killed if nothing moves for `seconds`."""

    def __init__(self, process: subprocess.Popen[bytes], marker: str, seconds: float) -> None:
        self._process = process
        self._input = cast(IO[bytes], process.stdin)
        self._output = cast(IO[bytes], process.stdout)
        self._marker = marker
        self._moved_at = time.monotonic()
        self._has_ended = threading.Event()
        self.exit: int | None = None
        """The script's exit code, once its end marker has arrived."""
        start_daemon(self._kill_if_stalled, seconds)

    def begin(self) -> bool:
        """Let the script begin. Return False if the connection has failed before, so that it has not run."""
        while received := self._output.readline(_MAX_LINE):
            if as_text(received).strip() == self._marker:
                self.write(b"\n")
                return True
        return False

    def write(self, data: bytes) -> None:
        with suppress(BrokenPipeError):  # The missing end marker reports that.
            self._input.write(data)
            self._input.flush()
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

    def close(self) -> None:
        if self.exit is None:
            self._process.kill()
        self.write(b"\n")
        with suppress(BrokenPipeError):
            self._input.close()
        self._process.wait()
        self._output.close()
        self._has_ended.set()

    def _kill_if_stalled(self, seconds: float) -> None:
        while not self._has_ended.wait(1):
            if time.monotonic() - self._moved_at > seconds:
                self._process.kill()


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

    @contextmanager
    def exchange(self, script: str, arguments: Sequence[str], seconds: float = _QUIET_SECONDS) -> Iterator[Exchange]:
        """Run a script while the block writes its input and reads its output."""
        marker = f"requorum-end-{secrets.token_hex(8)}"
        source = load_script(script) if script.endswith(".sh") else script
        path = ":".join(filter(None, (self.bin_dir, TOOLS_DIR)))
        start = ["exec", "-i", self.pod, "-c", CONTAINER, "--"]
        frame = [self.program, "-c", load_script("frame.sh"), "frame", marker, self.work_dir, path]
        began = time.monotonic()
        with tempfile.TemporaryFile(buffering=0) as errors:
            words = [*start, *frame, source, *arguments]
            with closing(self._connect(words, marker, seconds, errors)) as exchange:
                yield exchange
                list(exchange.lines())
            errors.seek(0)
            stderr = as_text(errors.read()[-_MAX_LINE:])
        shown = shlex.join(["kubectl", *start, script, *arguments])
        code = TIMED_OUT if exchange.exit is None else exchange.exit
        self.kubectl.record(self.member, Result(shown, code, "", stderr, round((time.monotonic() - began) * 1000)))
        expected = f"`{script}` succeeds in the pod {self.pod}"
        if exchange.exit is None:
            found = lines("its output has no end marker", last_error(stderr))
            advice = "The connection may have stalled, or the pod may be gone. Run the same command again."
            raise ConnectionLostError(self.member, expected=expected, found=found, advice=advice)
        if exchange.exit != 0:
            found = last_error(stderr) or f"exit code {exchange.exit}"
            advice = "Correct what the message names, and run the same command again."
            raise RemoteError(self.member, expected=expected, found=found, advice=advice)

    def _connect(self, words: Sequence[str], marker: str, seconds: float, errors: IO[bytes]) -> Exchange:
        """Start a script. If that keeps failing, the result has no output and `errors` says why."""
        backoff = self.kubectl.backoff()
        while not (exchange := Exchange(self.kubectl.start(words, errors), marker, seconds)).begin():
            errors.seek(0)
            if not (is_transient_exec(as_text(errors.read()), is_repeatable=True) and backoff.pause()):
                break
            exchange.close()
            errors.seek(0)
            errors.truncate()
        return exchange
