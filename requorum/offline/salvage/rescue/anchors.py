"""Find the revisions that WAL entries made. Entries do not record them.

An anchor is an entry that puts a key and value which occur once in the WAL, and at one revision in the pages.
"""

import zlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator

from requorum.common import progress
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.requests import (
    Auth,
    Delete,
    Grant,
    Put,
    Request,
    Revoke,
    SetAlarm,
    Txn,
    possible_writes,
    read_request,
)
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue.records import SOUND, fingerprint, unpack


class Outline:
    """What must be known of a stretch before it is applied. Raises DataError for an unknown request."""

    def __init__(self, stretch: Stretch) -> None:
        self.stretch = stretch
        self.puts: dict[int, int] = {}
        """The index of each put by its fingerprint; 0 if several entries have it."""
        self.writes: list[int] = []
        """The indexes of the entries that may make a revision."""
        self.first_put = 0
        """The index of the first entry that puts a value; 0 if there is none."""
        self.granted: set[int] = set()
        """The leases that its entries grant."""
        self._plain_puts: list[int] = []
        """The indexes of the puts that need no lease and no earlier value. Only an alarm or a permission fails them."""
        self._kept: set[bytes] = set()  # the keys that are put without a value
        self.rules: list[tuple[int, Auth | SetAlarm]] = []
        """The entries that change which writes etcd refuses."""
        with progress.task("Decode the WAL", total=len(stretch), unit="entries") as task:
            for entry in stretch:
                task.advance(1)
                if not entry.type:
                    self._add(entry.index, read_request(entry.data))

    def _add(self, index: int, request: Request) -> None:
        if isinstance(request, SetAlarm) or (isinstance(request, Auth) and request.is_change):
            self.rules.append((index, request))
        elif isinstance(request, Grant):
            self.granted.add(request.lease)
        elif isinstance(request, Put | Delete | Txn | Revoke):
            self.writes.append(index)
        if isinstance(request, Put) and _is_plain(request):
            self._plain_puts.append(index)
        for put in puts_of(request):
            if put.keeps_value:
                self._kept.add(put.key)
                continue
            mark = fingerprint(put.key, zlib.crc32(put.value))
            if self.puts.setdefault(mark, index) != index:
                self.puts[mark] = 0  # A record with this value could come from either entry.
            self.first_put = self.first_put or index

    def count_writes(self, first: int, end: int) -> int:
        """Return the most revisions that the entries from one index up to but excluding another can make."""
        return bisect_left(self.writes, end) - bisect_left(self.writes, first)

    def count_matches(self, records: Iterable[bytes]) -> int:
        """Return how many of these records have what an entry puts."""
        return sum(fingerprint(record.key, record.crc) in self.puts for record in map(unpack, records))

    def is_contradicted(self, records: Iterable[bytes], anchors: dict[int, int], *, may_refuse: bool) -> bool:
        """Return whether the anchors are coincidences, because no entry puts most of the records around them."""
        first = min(anchors.values())
        last = max(anchors.values())
        if not may_refuse and not self.rules:
            # Each plain put before the first anchor made a revision, so the stretch must explain those too.
            first -= bisect_left(self._plain_puts, min(anchors))
        explained = 0
        unexplained = 0
        for record in map(unpack, records):
            if not first <= record.revision <= last:
                continue
            if record.key in self._kept:
                continue  # A put that keeps the value repeats one that may be older than the WAL.
            if not record.version or record.condition != SOUND:
                continue  # A deletion or a damaged value matches no put, even in the right WAL.
            if fingerprint(record.key, record.crc) in self.puts:
                explained += 1
            else:
                unexplained += 1
        return unexplained > explained

    def find_anchors(self, records: Iterable[bytes], *, may_jump: bool) -> dict[int, int]:
        """Return the revision of each anchor by its index, in order.

        `may_jump` says that some records were renumbered, so that revisions can rise faster than the entries explain.
        """
        chain: list[tuple[int, int]] = []
        # Revisions rise with the index, so a match that is out of order is a coincidence.
        for index, revision in _longest_rise(self._find_unique_matches(records)):
            if chain and not may_jump:
                next_index, next_revision = chain[-1]
                lowest = next_revision - self.count_writes(index, next_index)
                if revision < lowest and not is_bumped(lowest, revision):
                    continue  # The record is too old for the next anchor. An equal put made it before the WAL begins.
            chain.append((index, revision))
        return dict(reversed(chain))

    def _find_unique_matches(self, records: Iterable[bytes]) -> list[tuple[int, int]]:
        """Return the index and the revision of each entry whose puts match the records of only one revision, in order."""
        revision_of: dict[int, int] = {}
        for record in map(unpack, records):
            if record.is_deletion:
                continue
            index = self.puts.get(fingerprint(record.key, record.crc))
            if index and revision_of.setdefault(index, record.revision) != record.revision:
                revision_of[index] = 0  # The entry could have made either revision.
        return sorted((index, revision) for index, revision in revision_of.items() if revision)


def _is_plain(put: Put) -> bool:
    return not (put.lease or put.keeps_value or put.keeps_lease)


def puts_of(request: Request) -> Iterator[Put]:
    """Yield the puts of a request, including both branches of a transaction."""
    return (write for write in possible_writes(request) if isinstance(write, Put))


def _longest_rise(pairs: list[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Yield the longest sequence of pairs whose second numbers rise, from its end."""
    ends: list[int] = []  # For each length, this is the pair with the lowest revision that ends such a sequence.
    previous: list[int] = []  # For each pair, this is the pair before it in its sequence, or -1.
    for at, (_, revision) in enumerate(pairs):
        length = bisect_left(ends, revision, key=lambda end: pairs[end][1])
        previous.append(ends[length - 1] if length else -1)
        ends[length : length + 1] = [at]
    at = ends[-1] if ends else -1
    while at >= 0:
        yield pairs[at]
        at = previous[at]
