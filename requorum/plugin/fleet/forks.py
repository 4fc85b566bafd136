"""Run jobs in forked processes, a limited number at a time, and pass on a request to stop."""

import os
import signal
import sys
import traceback
import warnings
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from pathlib import Path
from types import FrameType
from typing import NoReturn

import pytest

from requorum.plugin import signals
from requorum.plugin.options import usage_error

Job = tuple[Callable[[], int], Path]
"""A function that returns an exit code, and the file for its output."""


class Forks:
    """The running jobs. Each has a session of its own, so it gets a stop signal once, from here, and no terminal.

    After a stop signal no job starts. Further signals are ignored from then on, so that every job can write its report.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._running: dict[int, int] = {}
        self.is_stopped = False

    def run(self, jobs: Sequence[Job]) -> Generator[tuple[int, int]]:
        """Yield the index and exit code of each job as it ends. The code is negative if a signal killed it.

        Raises UsageError if not even one process can be started.
        """
        for number in signals.NUMBERS:
            if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                signal.signal(number, self._stop)
        waiting = list(enumerate(jobs))
        try:
            while self._running or (waiting and not self.is_stopped):
                while waiting and len(self._running) < self._limit and self._start(*waiting[0]):
                    del waiting[0]
                if self._running:
                    pid, status = os.wait()
                    if pid in self._running:
                        yield self._running.pop(pid), os.waitstatus_to_exitcode(status)
        finally:
            self._terminate()
            while self._running:
                os.waitpid(self._running.popitem()[0], 0)

    def _stop(self, number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            signals.detach_from_terminals()
        if not self.is_stopped:
            self.is_stopped = True
            self._terminate()

    def _terminate(self) -> None:
        for pid in list(self._running):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)

    def _start(self, index: int, job: Job) -> bool:
        """Start a job, unless the jobs were stopped, or the system has no room for it until another has ended."""
        sys.stdout.flush()
        sys.stderr.flush()
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signals.NUMBERS)
        try:
            if self.is_stopped:
                return False
            with warnings.catch_warnings():
                # The only other threads are logins to slow hosts, whose locks the child replaces.
                warnings.simplefilter("ignore", DeprecationWarning)
                pid = os.fork()
            if pid == 0:
                _run_child(*job)
            self._running[pid] = index
        except OSError as error:
            if not self._running:
                advice = "Free memory on this machine, or raise the limit on processes. Nothing was changed."
                raise usage_error(f"No process can be started: {error.strerror}.", advice) from None
            return False
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        return True


def _run_child(function: Callable[[], int], output: Path) -> NoReturn:
    code: int = pytest.ExitCode.INTERNAL_ERROR
    try:
        os.setsid()
        descriptor = os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        for source, target in ((os.open(os.devnull, os.O_RDONLY), 0), (descriptor, 1), (descriptor, 2)):
            os.dup2(source, target)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signals.install_handlers()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, signals.NUMBERS)
        code = function()
    except KeyboardInterrupt:
        code = pytest.ExitCode.INTERRUPTED
    except Exception:  # noqa: BLE001 (a bug; the parent shows it with this job's output)
        traceback.print_exc()
    finally:
        with suppress(BaseException):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)  # the parent's cleanups must not run here
