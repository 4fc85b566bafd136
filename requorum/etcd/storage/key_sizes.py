"""Keep the sizes of every key's records, in bounded memory.

Invariant: all records of a key are counted in one place, either in memory or in a temporary file.
"""

from __future__ import annotations

import heapq
import sqlite3
from array import array
from collections.abc import Iterable, Iterator
from itertools import chain, repeat
from operator import and_

from requorum.etcd.storage.usage import KeySizes

SIZE_BITS = 32
SIZE_MASK = (1 << SIZE_BITS) - 1
_BATCH = 2000


class SizeTable:
    """The sizes that a `RecordCheck` collects. The methods raise sqlite3.OperationalError if the disk is full.

    A key in memory has a slot in each array. The check writes to them itself, because a call for each record is slow.
    """

    def __init__(self) -> None:
        self.live = array("Q")
        """The number of the key's live record, followed by `SIZE_BITS` for its size; 0 if the key is deleted."""
        self.old_records = array("I")
        self.old_bytes = array("Q")
        self._pending: list[tuple[bytes, int, int, int]] = []
        self._sql = sqlite3.connect("")  # The file is created only when the cache is full, and is unlinked at once.
        self._sql.executescript(
            "PRAGMA journal_mode = OFF; PRAGMA cache_size = -8192; CREATE TABLE records (key, number, size, live_size)"
        )

    def reserve(self, slots: int) -> None:
        """Make sure that this many slots exist."""
        while len(self.live) < slots:
            for column in (self.live, self.old_records, self.old_bytes):
                column.frombytes(bytes(column.itemsize * _BATCH))

    def spill(self, key: bytes, number: int, size: int, *, is_deletion: bool) -> None:
        """Count a record of a key that has no slot."""
        self._pending.append((key, number, size, 0 if is_deletion else size))
        if len(self._pending) >= _BATCH:
            self._flush()

    def finish(self) -> None:
        """Add up the spilled records, after the last one."""
        self._flush()
        # SQLite takes `live_size` from the row that has the maximum.
        self._sql.execute(
            "CREATE TABLE keys AS SELECT key, max(number) AS newest, live_size, count(*) AS count, sum(size) AS total "
            "FROM records GROUP BY key"
        )

    def by_key(self, keys_in_slots: Iterable[bytes]) -> Iterator[KeySizes]:
        """Yield the sizes of every key, including the deleted ones."""
        in_memory = zip(keys_in_slots, _sizes_of(self.live), self.old_records, self.old_bytes, strict=False)
        spilled = self._sql.execute("SELECT key, live_size, count - (live_size > 0), total - live_size FROM keys")
        return chain(in_memory, spilled)

    def live_sizes(self) -> Iterator[int]:
        """Yield the sizes of the live records, in the order of their revisions."""
        spilled = self._sql.execute(f"SELECT newest << {SIZE_BITS} | live_size FROM keys WHERE live_size ORDER BY 1")
        in_memory = sorted(filter(None, self.live))
        return _sizes_of(heapq.merge(in_memory, chain.from_iterable(spilled)))

    def close(self) -> None:
        self._sql.close()

    def _flush(self) -> None:
        self._sql.executemany("INSERT INTO records VALUES (?, ?, ?, ?)", self._pending)
        self._pending.clear()


def _sizes_of(records: Iterable[int]) -> Iterator[int]:
    return map(and_, records, repeat(SIZE_MASK))
