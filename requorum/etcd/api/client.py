"""The interface to a serving member, however it is deployed.

Invariant: no key or value is part of a command or of recorded output. etcdctl reads them from standard input. It may
quote that input in an error, so only known messages are passed on.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

PROBE = "requorum/probe"
"""The key prefix under which Requorum writes, reads and deletes keys to verify that writes work."""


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
    def defragment(self, seconds: int) -> None:
        """Rewrite this member's database without its free pages. The member answers no request meanwhile.

        Each member compacts at its own pace, and records that it has not removed yet would be copied into the new file.
        So this first asks for a compaction that has already happened, which waits for that work.
        """
