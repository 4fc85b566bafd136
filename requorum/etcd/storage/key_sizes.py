"""Keep the sizes of every key's records, in bounded memory.

Invariant: all records of a key are counted in one place, either in memory or in a temporary file.
"""

import heapq
import sqlite3
import weakref
from array import array
from collections.abc import Collection, Iterable, Iterator
from itertools import chain, compress, repeat
from operator import and_, rshift

from requorum.etcd.storage.usage import KeySizes

SIZE_BITS = 32
SIZE_MASK = (1 << SIZE_BITS) - 1
_BATCH = 2000


class SizeTable:
    """The sizes that a `RecordCheck` collects. The methods raise sqlite3.OperationalError if the disk is full.

    A key in memory has a slot in each array. The check writes to them itself, because a call for each record is slow.
    """

    def __init__(self, keys_in_slots: Collection[bytes]) -> None:
        """Take a view of the keys that have a slot, in the order of their slots."""
        self._keys = keys_in_slots
        self.live = array("Q")
        """The number of the key's live record, followed by `SIZE_BITS` for its size; 0 if the key is deleted."""
        self.old_records = array("I")
        self.old_bytes = array("Q")
        self._pending: list[tuple[bytes, int, int, int]] = []
        # The file is created only when the cache is full, and is unlinked at once.
        self._sql = sqlite3.connect("", check_same_thread=False)
        weakref.finalize(self, self._sql.close)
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

    def by_key(self) -> Iterator[KeySizes]:
        """Yield the sizes of every key, including the deleted ones."""
        in_memory = zip(self._keys, _sizes_of(self.live), self.old_records, self.old_bytes, strict=False)
        spilled = self._sql.execute("SELECT key, live_size, count - (live_size > 0), total - live_size FROM keys")
        return chain(in_memory, spilled)

    def live_sizes(self) -> Iterator[int]:
        """Yield the sizes of the live records, in the order of their revisions."""
        spilled = self._sql.execute(f"SELECT newest << {SIZE_BITS} | live_size FROM keys WHERE live_size ORDER BY 1")
        in_memory = sorted(filter(None, self.live))
        return _sizes_of(heapq.merge(in_memory, chain.from_iterable(spilled)))

    def count_live(self) -> int:
        """Return the number of keys that exist."""
        spilled: int = self._sql.execute("SELECT count(*) FROM keys WHERE live_size").fetchone()[0]
        return len(self.live) - self.live.count(0) + spilled

    def live_keys(self) -> Iterator[bytes]:
        """Yield the keys that exist, in no particular order."""
        spilled = self._sql.execute("SELECT key FROM keys WHERE live_size ORDER BY rowid")
        return chain(compress(self._keys, self.live), chain.from_iterable(spilled))

    def live_numbers(self) -> Iterator[int]:
        """Yield the number of the newest record of each of the `live_keys`."""
        spilled = self._sql.execute("SELECT newest FROM keys WHERE live_size ORDER BY rowid")
        return chain(map(rshift, filter(None, self.live), repeat(SIZE_BITS)), chain.from_iterable(spilled))

    def _flush(self) -> None:
        self._sql.executemany("INSERT INTO records VALUES (?, ?, ?, ?)", self._pending)
        self._pending.clear()


def _sizes_of(records: Iterable[int]) -> Iterator[int]:
    return map(and_, records, repeat(SIZE_MASK))
