"""Find the revisions that WAL entries made. Entries do not record them.

An anchor is an entry that puts a key and value which occur once in the WAL, and at one revision in the pages.
"""

from __future__ import annotations

import zlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator

from requorum.common import progress
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.requests import (
    Auth,
    Delete,
    Grant,
    Operation,
    Put,
    Request,
    Revoke,
    SetAlarm,
    Txn,
    read_request,
)
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue.records import fingerprint, unpack


class Outline:
    """What must be known of a stretch before it is applied. Raises DataError for an unknown request."""

    def __init__(self, stretch: Stretch) -> None:
        self.stretch = stretch
        self.puts: dict[int, int] = {}
        """The index of each put by its fingerprint; 0 if several entries have it."""
        self.writes: list[int] = []
        """The indexes of the entries that may make a revision."""
        self.first_put = 0
        self.granted: set[int] = set()
        self._plain_puts: list[int] = []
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
        if isinstance(request, Put) and not (request.lease or request.keeps_value or request.keeps_lease):
            self._plain_puts.append(index)
        for put in puts_of(request):
            if put.keeps_value:
                self._kept.add(put.key)
                continue
            mark = fingerprint(put.key, zlib.crc32(put.value))
            self.puts[mark] = index if self.puts.get(mark, index) == index else 0
            self.first_put = self.first_put or index

    def count_writes(self, first: int, end: int) -> int:
        """Return the most revisions that the entries from one index up to but excluding another can make."""
        return bisect_left(self.writes, end) - bisect_left(self.writes, first)

    def count_matches(self, records: Iterable[bytes]) -> int:
        """Return how many of these records have what an entry puts."""
        return sum(fingerprint(one.key, one.crc) in self.puts for one in map(unpack, records))

    def is_contradicted(self, records: Iterable[bytes], anchors: dict[int, int], *, may_refuse: bool) -> bool:
        """Return whether the anchors are coincidences, because no entry puts most of the records around them."""
        earlier = 0 if may_refuse or self.rules else bisect_left(self._plain_puts, min(anchors))
        first, last = min(anchors.values()) - earlier, max(anchors.values())
        around = (one for one in map(unpack, records) if first <= one.revision <= last and one.key not in self._kept)
        puts = (one for one in around if one.version and not one.condition)
        return sum(1 if fingerprint(one.key, one.crc) in self.puts else -1 for one in puts) < 0

    def find_anchors(self, records: Iterable[bytes], *, may_jump: bool) -> dict[int, int]:
        """Return the revision of each anchor by its index, in order."""
        found: dict[int, int] = {}
        for one in map(unpack, records):
            if not one.is_deletion and (index := self.puts.get(fingerprint(one.key, one.crc))):
                found[index] = one.revision if found.get(index, one.revision) == one.revision else 0
        chain: list[tuple[int, int]] = []
        for index, revision in _longest_rise(sorted(one for one in found.items() if one[1])):
            # A record that is too old for the next anchor was made by an equal put before the WAL begins.
            lowest = chain[-1][1] - self.count_writes(index, chain[-1][0]) if chain else 0
            if revision >= lowest or may_jump or is_bumped(lowest, revision):
                chain.append((index, revision))
        return dict(reversed(chain))


def puts_of(request: Request | Operation) -> Iterator[Put]:
    if isinstance(request, Put):
        yield request
    elif isinstance(request, Txn):
        for one in (*request.success, *request.failure):
            yield from puts_of(one)


def _longest_rise(pairs: list[tuple[int, int]]) -> Iterator[tuple[int, int]]:
    """Yield the longest sequence of pairs whose second numbers rise, from its end."""
    ends: list[int] = []
    previous: list[int] = []
    for at, (_, revision) in enumerate(pairs):
        length = bisect_left(ends, revision, key=lambda one: pairs[one][1])
        previous.append(ends[length - 1] if length else -1)
        ends[length : length + 1] = [at]
    at = ends[-1] if ends else -1
    while at >= 0:
        yield pairs[at]
        at = previous[at]
