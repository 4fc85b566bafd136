"""Read hosts in parallel, and keep track of the reads that have not finished."""

import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TypeVar

from requorum.common.threads import read_each
from requorum.remote import (
    RemoteError,
)
from requorum.remote.answers import (
    UnexpectedOutputError,
)
from requorum.run.unknown import UnreachableHost, as_unreachable

Found = TypeVar("Found")


@dataclass(frozen=True, slots=True)
class PendingRead:
    what: str
    """`facts`, `data` or `ports`."""
    since: float
    """When the read began, as `time.monotonic()`."""


class Readers:
    """Reads hosts in parallel, and lets other threads see which reads have not finished."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._pending: dict[str, PendingRead] = {}

    def pending(self) -> dict[str, PendingRead]:
        with self._lock:
            return dict(self._pending)

    def begin(self, name: str, what: str) -> None:
        with self._lock:
            self._pending[name] = PendingRead(what, time.monotonic())

    def each(self, names: Iterable[str], what: str, read: Callable[[str], Found]) -> dict[str, Found]:
        def tracked(name: str) -> Found:
            self.begin(name, what)
            try:
                return read(name)
            finally:
                with self._lock:
                    self._pending.pop(name, None)

        return read_each(names, tracked)


def or_unreachable(name: str, read: Callable[[], Found]) -> Found | UnreachableHost:
    """Return the result of `read`, or why the host is unreachable. Raises UnexpectedOutputError."""
    try:
        return read()
    except UnexpectedOutputError:
        raise
    except RemoteError as error:
        return as_unreachable(name, error)
