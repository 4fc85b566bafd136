"""Where the newest record of each key is in a database. A large index moves to a temporary file, so memory is bounded."""

from __future__ import annotations

import sqlite3
import threading
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

_CACHE_KIB = 48 << 10
_BATCH = 2000


class Location(NamedTuple):
    """One record of a key."""

    key: bytes
    number: int  # counts all records, in the order of their revisions
    place: int
    size: int  # negative for a deletion


class KeyIndex:
    """The keys that exist after some records. Thread-safe. Raises OSError if the temporary file cannot be written."""

    def __init__(self, records: Iterable[tuple[bytes, int, int, int]]) -> None:
        """Index records that have the fields of `Location`, and come in the order of their revisions."""
        self._lock = threading.Lock()
        self._sql = sqlite3.connect("", check_same_thread=False)  # SQLite unlinks this file as soon as it has opened it
        weakref.finalize(self, self._sql.close)
        with self._using():
            self._sql.executescript(
                f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{_CACHE_KIB};"
                "CREATE TABLE records (key, number, place, size);"
                "CREATE TABLE keys (key BLOB PRIMARY KEY, number, place, size) WITHOUT ROWID"
            )
            self._sql.executemany("INSERT INTO records VALUES (?, ?, ?, ?)", records)
            # Sorting first is faster than inserting at random places of a table that exceeds the cache.
            self._sql.execute("INSERT OR REPLACE INTO keys SELECT * FROM records ORDER BY key, number")
            self._sql.execute("DELETE FROM keys WHERE size < 0")
            self._sql.commit()
            self._count: int = self._sql.execute("SELECT count(*) FROM keys").fetchone()[0]

    def __len__(self) -> int:
        return self._count

    def first(self, start: bytes) -> Location | None:
        """Return the first key that is not below `start`."""
        rows = self._select("key >= ?", (start,), 1)
        return Location(*rows[0]) if rows else None

    def between(self, start: bytes = b"", end: bytes = b"") -> Iterator[Location]:
        """Yield the keys from `start` up to, but not including, `end`, in etcd's order. An empty end is no bound."""
        condition, ends = ("key >= ? AND key < ?", (end,)) if end else ("key >= ?", ())
        while rows := self._select(condition, (start, *ends), _BATCH):
            yield from map(Location._make, rows)
            start = rows[-1][0] + b"\0"

    def _select(self, condition: str, values: tuple[bytes, ...], limit: int) -> list[Any]:
        with self._using():
            return self._sql.execute(
                f"SELECT * FROM keys WHERE {condition} ORDER BY key LIMIT {limit}", values
            ).fetchall()

    @contextmanager
    def _using(self) -> Iterator[None]:
        try:
            with self._lock:
                yield
        except sqlite3.OperationalError as error:
            raise OSError(f"the index of its keys cannot be kept in TMPDIR or /var/tmp: {error}") from None
