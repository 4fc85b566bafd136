"""Report how far long work has come, and size its deadlines. Without a listener, reporting does nothing.

Example:
    with progress.task("Fetch the backup", host, total=size) as task:
        for block in blocks:
            task.advance(len(block))
"""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

BYTES = "bytes"
WARNING_LABEL = "WARNING:"
REPORT_SECONDS = 0.2
"""The shortest interval between two reports of one task."""
SLOWEST_RATE = 4_000_000
"""The bytes per second that an overloaded disk is still expected to manage."""


def seconds_for(size: int, base: float = 30) -> float:
    """Return the deadline for work on `size` bytes whose progress cannot be observed, such as one request to etcd."""
    return base + max(0, size) // SLOWEST_RATE


@dataclass(frozen=True, slots=True)
class Update:
    """The state of one task."""

    task: str
    """Identifies the task among those of all processes."""
    title: str
    host: str
    unit: str
    done: int
    total: int
    """0 if it is unknown. It may be an estimate, which `done` can exceed."""
    seconds: float
    """The time since the task began."""
    has_ended: bool = False


Listener = Callable[[Update], None]

_listeners: list[Listener] = []
_numbers = itertools.count()
_warning_writers: list[Callable[[str], object]] = []
_warnings: set[str] = set()
_warning_lock = threading.Lock()


@contextmanager
def listening(listener: Listener) -> Iterator[None]:
    """Pass the updates of this process to `listener`, which is called from any thread and must not block."""
    _listeners.append(listener)
    try:
        yield
    finally:
        _listeners.remove(listener)


@contextmanager
def showing_warnings(write: Callable[[str], object]) -> Iterator[None]:
    """Print warnings with `write` instead of on standard error, so that they do not collide with progress bars."""
    _warning_writers.append(write)
    try:
        yield
    finally:
        _warning_writers.remove(write)


def warn(text: str) -> None:
    """Print a warning about work that is about to begin, unless this process has already printed it."""
    with _warning_lock, suppress(OSError):  # the terminal may be gone, and the work must go on
        if text not in _warnings:
            _warnings.add(text)
            write = _warning_writers[-1] if _warning_writers else sys.stderr.write
            write(f"{WARNING_LABEL} {text}\n")


class Task:
    """One piece of long work. Thread-safe, and cheap enough to advance for every block or key."""

    def __init__(self, title: str, host: str, total: int, *, unit: str = BYTES, done: int = 0, age: float = 0) -> None:
        """Begin a task. For work that is already under way, `done` is the amount of its first `age` seconds."""
        self._name = f"{os.getpid()}-{next(_numbers)}"
        self._title, self._host, self._unit = title, host, unit
        self._done, self._total = done, total
        self._began = self._reported = time.monotonic() - age
        self._lock = threading.Lock()
        self._has_ended = False
        self._report()

    def advance(self, amount: int) -> None:
        """Count `amount` more as done."""
        with self._lock:
            self._done += amount
            self._report_if_due()

    def update(self, done: int, total: int | None = None) -> None:
        """Set the amount that is done and, if given, the total."""
        with self._lock:
            self._done, self._total = done, self._total if total is None else total
            self._report_if_due()

    def end(self) -> None:
        """Report that the work is over, whether or not it succeeded."""
        with self._lock:
            if not self._has_ended:
                self._has_ended = True
                self._report()

    def _report_if_due(self) -> None:
        if not self._has_ended and time.monotonic() - self._reported >= REPORT_SECONDS:
            self._report()

    def _report(self) -> None:
        self._reported = time.monotonic()
        seconds = self._reported - self._began
        for listener in tuple(_listeners):
            listener(
                Update(
                    self._name, self._title, self._host, self._unit, self._done, self._total, seconds, self._has_ended
                )
            )


@contextmanager
def task(title: str, host: str = "", total: int = 0, *, unit: str = BYTES) -> Iterator[Task]:
    """Show the progress of the enclosed work, if it takes long enough to matter.

    Args:
        title: a few words in the imperative, such as "Copy the data".
        host: the host whose data is worked on.
        total: the expected amount, or 0 if it is unknown.
        unit: `BYTES`, or a plural noun such as "keys".
    """
    started = Task(title, host, total, unit=unit)
    try:
        yield started
    finally:
        started.end()
