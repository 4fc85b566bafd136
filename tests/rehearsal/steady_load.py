"""Clients that write continuously through the running members, and record every acknowledgement and error.

The only acceptable errors are those of a leader change: see `unexpected_errors`.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from lab import Lab, wait
from lab.client import Client
from lab.errors import LabError
from lab.spec import Host

PAUSE = 0.02
"""Seconds between a client's writes. The hosts share the CPU with the recovery."""
TIMEOUT = 12.0
"""Seconds. This exceeds etcd's own request timeout (5 s plus two election timeouts of 2.5 s)."""
LEADER_CHANGE = (
    "etcdserver: leader changed",
    "etcdserver: no leader",
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: request timed out",
)
"""The errors that etcd returns while it has no leader (api/v3rpc/rpctypes)."""
LEADER_CHANGE_SECONDS = 7.5
"""The longest time from the first to the last error of one leader change: three election timeouts of 2.5 s."""


@dataclass(frozen=True, slots=True)
class Put:
    """One write to a key that no other client writes."""

    key: str
    value: str
    began: float
    """On this machine's monotonic clock, like `ended`."""
    ended: float
    endpoint: str
    revision: int | None
    """None if the write failed."""
    error: str = ""


class SteadyLoad:
    """Runs `each` clients per host for the duration of a `with` block. Each client uses only one member."""

    def __init__(self, lab: Lab, hosts: Sequence[str | Host], each: int = 2) -> None:
        self._stop = threading.Event()
        self._puts: list[list[Put]] = []
        self._threads: list[threading.Thread] = []
        for host in map(lab.host, hosts):
            for number in range(each):
                puts: list[Put] = []
                self._puts.append(puts)
                arguments = (lab.client(host, TIMEOUT), f"/steady/{host.short}-{number}", puts)
                self._threads.append(threading.Thread(target=self._write, args=arguments))

    def __enter__(self) -> SteadyLoad:
        for thread in self._threads:
            thread.start()
        self.wait_for(50)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    @property
    def puts(self) -> list[Put]:
        """All writes so far, in the order in which they ended."""
        return sorted((one for each in self._puts for one in each.copy()), key=lambda one: one.ended)

    def wait_for(self, more: int) -> None:
        """Wait until every client has had `more` further writes acknowledged."""
        counts = [self._acknowledged(each) + more for each in self._puts]

        def reached() -> bool:
            return all(self._acknowledged(each) >= wanted for each, wanted in zip(self._puts, counts, strict=True))

        wait.until(reached, f"{more} more acknowledged writes of each client", 60)

    @staticmethod
    def _acknowledged(puts: list[Put]) -> int:
        return len([one for one in puts.copy() if one.revision is not None])

    def _write(self, client: Client, prefix: str, puts: list[Put]) -> None:
        number = 0
        while not self._stop.wait(PAUSE):
            key, value, began = f"{prefix}/{number:06d}", f"value {number}", time.monotonic()
            try:
                revision, error = client.put(key.encode(), value.encode()), ""
            except LabError as failed:
                revision, error = None, str(failed)
            puts.append(Put(key, value, began, time.monotonic(), client.address, revision, error))
            number += 1
        client.close()


def errors(puts: Iterable[Put]) -> list[Put]:
    """Return the writes that were not acknowledged."""
    return [one for one in puts if one.revision is None]


def unexpected_errors(puts: Iterable[Put]) -> list[str]:
    """Describe the errors that a leader change does not explain, because of their kind or their duration."""
    failed = errors(puts)
    found = [f"{one.endpoint}: {one.error}" for one in failed if not any(kind in one.error for kind in LEADER_CHANGE)]
    if failed and (last := max(one.ended for one in failed) - min(one.ended for one in failed)) > LEADER_CHANGE_SECONDS:
        found.append(f"errors over {last:.1f} s, but a leader change explains only {LEADER_CHANGE_SECONDS} s")
    return found


def longest_wait(puts: Iterable[Put]) -> float:
    """Return the duration of the slowest acknowledged write, in seconds."""
    return max((one.ended - one.began for one in puts if one.revision is not None), default=0.0)
