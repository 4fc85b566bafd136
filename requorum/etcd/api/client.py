"""The interface to a serving member, however it is deployed.

Invariant: no key or value is part of a command or of recorded output. etcdctl reads them from standard input. It may
quote that input in an error, so only known messages are passed on.
"""

import math
import re
from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.etcd.api.responses import Status

PROBE = "requorum/probe"
"""The key prefix under which Requorum writes, reads and deletes keys to verify that writes work."""
MOST_LEASES = 300
"""Each lease takes a request of its own, so no more than these are read."""


@dataclass(frozen=True, slots=True)
class Pair:
    """A key with its value and its lease, which is 0 for none."""

    key: bytes
    value: bytes = field(repr=False)
    lease: int = 0
    version: int = field(default=0, compare=False)
    """How often the key has been written since its creation, if it was read from a running cluster."""

    @property
    def size(self) -> int:
        """An upper bound for what `create` adds to a request for this key."""
        return 2 * len(self.key) + len(self.value) + 48


class Creation(NamedTuple):
    written: int
    """The number of batches that were written."""
    error: str = ""
    """Why etcd has rejected the next batch. There is no error if one of its keys exists."""


class EtcdClient(ABC):
    """Sends requests to one member. The methods raise RemoteError, and those that write also ChangeFailedError."""

    @abstractmethod
    def read_range(self, start: bytes, end: bytes, revision: int = 0, *, values: bool = True) -> list[Pair]:
        """Return the keys from `start` up to `end`, which is empty for no bound. Revision 0 is now."""

    @abstractmethod
    def find_existing(self, keys: Sequence[bytes]) -> set[bytes]:
        """Return those of the keys that exist. They must fit in one transaction."""

    @abstractmethod
    def find_ended_leases(self, leases: Collection[int]) -> set[int]:
        """Return those of the leases that no longer exist. 0 is no lease, and is never returned."""

    @abstractmethod
    def create(self, batches: Sequence[Sequence[Pair]]) -> Creation:
        """Write the batches in order, each only if none of its keys exists. Stop at the first that is not written."""

    @abstractmethod
    def compact(self, seconds: int) -> None:
        """Drop every revision before the current one, on all members. Each request may take `seconds`."""

    @abstractmethod
    def status(self) -> Status:
        """Return this member's status."""

    @abstractmethod
    def read_shortest_lease(self) -> float | None:
        """Return the shortest time to live that a lease was granted: infinite without any, and None if there are too many."""

    @abstractmethod
    def move_leader(self, successor: int) -> None:
        """Ask this member, which has to be the leader, to hand over to the member with this ID."""

    @abstractmethod
    def wait_for_compaction(self, seconds: int) -> None:
        """Wait until this member has removed the compacted records, by asking for a compaction that has already happened.

        Each member compacts at its own pace, and a defragmentation would copy the records that are left.
        """

    @abstractmethod
    def remove_defragmented_file(self) -> None:
        """Remove the unfinished copy of this member's database that a killed defragmentation may have left."""

    @abstractmethod
    def defragment(self, seconds: int) -> None:
        """Rewrite this member's database without its free pages. Only `take_turn` may call this, because it harms clients."""


def parse_shortest_lease(output: str) -> float:
    """Return the shortest time to live in the output of any number of `etcdctl lease timetolive`."""
    return min(map(float, re.findall(r"granted with TTL\(([1-9]\d*)s\)", output)), default=math.inf)
