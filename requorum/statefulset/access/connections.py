"""Keep a `kubectl exec` open between the scripts of a pod. Starting one takes longer than most scripts do."""

import os
import subprocess
import threading
import time
from contextlib import suppress
from typing import IO, cast

from requorum.common.waiting import wait_out
from requorum.remote.result import as_text

IDLE_SECONDS = 30
"""A load balancer may silently drop a connection that has been idle for longer."""
_MAX_ERRORS = 1 << 16
_ERRORS_SECONDS = 1
_ERRORS_POLL_SECONDS = 0.002


class Connection:
    """A `kubectl exec` that runs `frame.sh` with a marker, and writes its errors to a file. Close it afterwards."""

    def __init__(self, process: subprocess.Popen[bytes], marker: str, errors: IO[bytes]) -> None:
        self.process = process
        self.marker = marker
        self.input = cast(IO[bytes], process.stdin)
        self.output = cast(IO[bytes], process.stdout)
        self._errors = errors
        self._errors_taken = 0

    def await_errors(self) -> bool:
        """Return whether a finished script's errors have all arrived. They travel apart from its output."""
        end = f"{self.marker}\n"
        return not wait_out(lambda: end not in self.read_errors(), _ERRORS_SECONDS, _ERRORS_POLL_SECONDS)

    def read_errors(self) -> str:
        """Return the end of the errors that have not been taken."""
        descriptor = self._errors.fileno()
        start = max(self._errors_taken, os.fstat(descriptor).st_size - _MAX_ERRORS)
        return as_text(os.pread(descriptor, _MAX_ERRORS, start))

    def take_errors(self) -> str:
        errors = self.read_errors()
        self._errors_taken = os.fstat(self._errors.fileno()).st_size
        return errors.replace(f"{self.marker}\n", "")

    def end(self) -> None:
        """Let the shell in the pod end, and wait for kubectl."""
        with suppress(BrokenPipeError):
            self.input.close()
        self.process.wait()

    def close(self) -> None:
        self.process.kill()
        self.end()
        self.output.close()
        self._errors.close()


class IdleConnections:
    """At most one connection to each pod, in which no script runs. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connections: dict[str, Connection] = {}
        self._idle_since: dict[str, float] = {}

    def keep(self, pod: str, connection: Connection) -> None:
        with self._lock:
            surplus = self._connections.get(pod)
            self._connections[pod] = connection
            self._idle_since[pod] = time.monotonic()
        if surplus:
            surplus.close()

    def take(self, pod: str) -> Connection | None:
        """Return a connection that the caller then has to keep or to close. It may have been lost meanwhile."""
        with self._lock:
            connection = self._connections.pop(pod, None)
            idle_since = self._idle_since.pop(pod, 0)
        if connection and time.monotonic() - idle_since > IDLE_SECONDS:
            connection.close()
            return None
        return connection

    def drop(self, pod: str) -> None:
        if connection := self.take(pod):
            connection.close()

    def close(self) -> None:
        for pod in list(self._connections):
            self.drop(pod)
