"""Read the key-value store in a snapshot, or any other complete database, in bounded memory."""

import sqlite3
import threading
import weakref
import zlib
from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property, lru_cache, partial
from itertools import chain, compress, repeat, takewhile
from operator import itemgetter
from typing import Any, NamedTuple

from requorum.common import progress
from requorum.etcd.storage.backend import find_buckets, read_buckets, read_image, revision_of, user_key
from requorum.etcd.storage.bolt_check import PageCheck
from requorum.etcd.storage.bolt_pages import HEAD, Bucket, Item, Meta, Page, newest_meta
from requorum.etcd.storage.bolt_reader import Image, leaves, page_at, scan
from requorum.etcd.storage.control_plane import KUBERNETES_PREFIXES
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.patroni import MEMBERS, PatroniCluster, PatroniFinder, may_be_patroni_key
from requorum.etcd.storage.protobuf import decode_key_value
from requorum.etcd.storage.store_check import RecordCheck, check_items
from requorum.etcd.storage.wal.segment import crc32c
from requorum.etcd.versions import release_of, shown

hash_name = zlib.crc32
"""The hash of one key in `Snapshot.names_hash`."""
_KEYS = b"key"
_key_and_value = itemgetter(1, 2)
_INDEX_BITS = 16
"""A record's place is one number: its page, and its index in that page."""


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key as etcd serves it."""

    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int

    @classmethod
    def of(cls, record: bytes) -> KeyValue:
        """Decode a stored record. Raises DataError."""
        return cls(*decode_key_value(record))


class _Index(NamedTuple):
    locations: KeyIndex
    """The newest record of each key that exists. The empty record of a bump has the empty key, which no client sees."""
    records: int


class Verified(NamedTuple):
    """The finished checks of a database."""

    pages: PageCheck
    records: RecordCheck
    other_pages: int
    """The number of pages in use outside the bucket `key`."""
    key_count: int


class Contents(NamedTuple):
    """What a restore has to know of a store's keys. `Snapshot` explains the fields."""

    is_kubernetes: bool
    is_openshift: bool
    is_k3s: bool
    patroni: tuple[PatroniCluster, ...]
    last_record: int
    records_hash: int
    live_hash: int
    names_hash: int


class LeafTable:
    """Collects the places and the hash of all records, while they are checked."""

    def __init__(self) -> None:
        self._pages = array("Q")
        self._first_numbers = array("Q")
        self._count = 0
        self.hash = crc32c(_KEYS)
        self.last_record = 0

    def add(self, leaf: Page, items: list[Item]) -> None:
        if items:
            self._pages.append(leaf.id)
            self._first_numbers.append(self._count)
            self._count += len(items)
            self.hash = _extend_hash(self.hash, items)
            self.last_record = revision_of(items[-1][1])[0]

    def place_of(self, number: int) -> int:
        leaf = bisect_right(self._first_numbers, number) - 1
        return self._pages[leaf] << _INDEX_BITS | number - self._first_numbers[leaf]


def _extend_hash(crc: int, items: Iterable[Item]) -> int:
    return crc32c(b"".join(chain.from_iterable(map(_key_and_value, items))), crc)


def with_bump_record(live_hash: int, revision: int) -> int:
    """Return the hash of a store that was bumped to a revision: a compacted store, followed by one empty record."""
    return crc32c(revision.to_bytes(8, "big") + b"_" + bytes(8), live_hash)


class SnapshotStore:
    """A complete database that etcd is not writing to. Every method raises DataError for a damaged one."""

    def __init__(self, image: Image, up_to: int = 0) -> None:
        """With `up_to`, the keys are those at that revision, which must not be compacted."""
        self._image, self._up_to = image, up_to
        self._meta = newest_meta(image[:HEAD])
        self._buckets = find_buckets(image, self._meta)
        if _KEYS not in self._buckets or b"meta" not in self._buckets:
            raise DataError("it is a bbolt database, but it lacks etcd's buckets `key` and `meta`")
        self.db = read_image(image)
        # A cached method would be a reference cycle, and would keep the index until the next garbage collection.
        self._items_of = lru_cache(maxsize=8)(partial(_read_items, image, self._meta, self._buckets[_KEYS]))

    def verify(self, visit: Callable[[Page, list[Item]], None] | None = None) -> Verified:
        """Check every page and record, and count the keys. `visit` gets each leaf of records that has passed."""
        finished = int.from_bytes(self._find(b"meta", b"finishedCompactRev")[:8], "big")
        pages = PageCheck(self._image, self._meta)
        records = RecordCheck(self.db.compact_revision, finished)
        check_items(b"", pages.items(Bucket(self._meta.root, None)))
        for name in self._buckets:
            check_items(name, pages.items(self._buckets[name]) if name != _KEYS else ())
        other_pages = pages.used.count(1)
        with progress.task("Read the database", total=self.db.size) as task, explaining_disk_errors():
            done = 0
            for number, (leaf, items) in enumerate(pages.leaves(self._buckets[_KEYS])):
                records.add(leaf.id, items)
                if visit:
                    visit(leaf, items)
                done += len(leaf.data)
                if not number % 64:
                    task.update(done)
            records.sizes.finish()
            return Verified(pages, records, other_pages, records.sizes.count_live())

    def summarize(self, records: RecordCheck, table: LeafTable) -> Contents:
        """Describe the keys from what `verify` has collected. Sorting them into an index would take longer than the check."""
        live_keys = records.sizes.live_keys

        def has_prefix(*prefixes: bytes) -> bool:
            return any(map(bytes.startswith, live_keys(), repeat(prefixes)))

        numbered = zip(live_keys(), records.sizes.live_numbers(), strict=True)
        candidates = compress(numbered, map(may_be_patroni_key, live_keys()))
        patroni = self._find_patroni(KeyIndex((key, number, table.place_of(number), 0) for key, number in candidates))
        is_kubernetes = has_prefix(*KUBERNETES_PREFIXES)
        if records.count == records.sizes.count_live():
            records_hash = live_hash = table.hash
        else:
            records_hash, live_hash = self._hash_without_history(records)
        return Contents(
            is_kubernetes=is_kubernetes,
            is_openshift=is_kubernetes and has_prefix(b"/openshift.io/"),
            is_k3s=is_kubernetes and has_prefix(b"/bootstrap/"),  # where k3s and RKE2 keep their certificates
            patroni=patroni,
            last_record=table.last_record,
            records_hash=records_hash,
            live_hash=live_hash,
            names_hash=sum(map(hash_name, live_keys())),
        )

    def contents(self) -> dict[bytes, Iterator[tuple[bytes, bytes]]]:
        return read_buckets(self._image)

    @property
    def etcd_version(self) -> str:
        """The newest release that the cluster or the storage format is recorded with, such as `3.5`; empty if none."""
        recorded = (self._find(b"cluster", b"clusterVersion"), self._find(b"meta", b"storageVersion"))
        return shown(max((release_of(version.decode(errors="replace")) for version in recorded if version), default=()))

    def _find(self, bucket: bytes, key: bytes) -> bytes:
        """Return a value in a small bucket; empty if there is none."""
        return dict(self.contents().get(bucket, ())).get(key, b"")

    @property
    def key_count(self) -> int:
        """The number of keys that exist at the newest revision."""
        first = self._index.locations.first(b"")
        has_bump_record = first is not None and not first.key
        return len(self._index.locations) - has_bump_record

    @property
    def patroni(self) -> tuple[PatroniCluster, ...]:
        return self._find_patroni(self._index.locations)

    def _find_patroni(self, index: KeyIndex) -> tuple[PatroniCluster, ...]:
        finder = PatroniFinder()
        for location in index.matching(MEMBERS, b"/config"):
            finder.add_key(location.key, self._read(location).value)
        for key in finder.wanted_keys:
            for location in index.between(key, key + b"\0"):
                finder.add_key(key, self._read(location).value)
        return finder.clusters

    def _hash_without_history(self, records: RecordCheck) -> tuple[int, int]:
        """Return what `etcdctl endpoint hashkv` reports for this store, and what it would after a compaction.

        Up to the last compacted revision, etcd hashes only the newest record of each key (mvcc/hash.go). The second
        hash leaves out the record of an earlier bump, which another bump replaces.
        """
        is_live = bytearray(records.count)
        for number in records.sizes.live_numbers():
            is_live[number] = 1
        compacted = self.db.compact_revision.to_bytes(8, "big") + b"\xff"
        stored = live = crc32c(_KEYS)
        first = 0
        for leaf in leaves(self._image, self._meta, self._buckets[_KEYS]):
            items = leaf.items()
            hashed = []
            for number, item in enumerate(items, first):
                if item[1] > compacted or is_live[number] or number == records.bump_record:
                    hashed.append(item)
            stored = _extend_hash(stored, hashed)
            live = _extend_hash(live, compress(items, is_live[first : first + len(items)]))
            first += len(items)
        return stored, live

    def records(self) -> Iterator[Item]:
        """Yield the stored records, in the order of their revisions."""
        items = scan(self._image, self._meta, self._buckets[_KEYS])
        return takewhile(lambda item: not 0 < self._up_to < revision_of(item[1])[0], items)

    def records_backwards(self) -> Iterator[Item]:
        """Yield all stored records, newest first."""
        for leaf in leaves(self._image, self._meta, self._buckets[_KEYS], backwards=True):
            yield from reversed(leaf.items())

    def live_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the revision and the content of each record that a compaction would keep."""
        is_newest = bytearray(self._index.records)
        for location in self._index.locations.between():
            is_newest[location.number] = 1
        return map(_key_and_value, compress(self.records(), is_newest))

    def sizes(self) -> Iterator[tuple[bytes, int]]:
        """Yield each key in etcd's order, with the size of its record."""
        return ((location.key, location.size) for location in self._index.locations.between(b"\0"))

    def between(self, start: bytes = b"", end: bytes = b"") -> Iterator[KeyValue]:
        """Yield the keys from `start` up to, but not including, `end`, in etcd's order. An empty bound is no bound."""
        return map(self._read, self._index.locations.between(start or b"\0", end))

    def _read(self, location: Location) -> KeyValue:
        page, index = divmod(location.place, 1 << _INDEX_BITS)
        return KeyValue.of(self._items_of(page)[index][2])

    @cached_property
    def _index(self) -> _Index:
        count = 0

        def records() -> Iterator[tuple[bytes, int, int, int]]:
            nonlocal count
            for leaf in leaves(self._image, self._meta, self._buckets[_KEYS]):
                for place, (_, revision, record) in enumerate(leaf.items(), leaf.id << _INDEX_BITS):
                    if self._up_to and revision_of(revision)[0] > self._up_to:
                        return
                    is_tombstone = len(revision) != 17 and revision_of(revision)[1]
                    yield user_key(record), count, place, -1 if is_tombstone else len(record)
                    count += 1

        locations = KeyIndex(records())
        return _Index(locations, count)


def _read_items(image: Image, meta: Meta, bucket: Bucket, page: int) -> list[Item]:
    return (bucket.inline or page_at(image, meta, page)).items()


_CACHE_KIB = 8 << 10
_BATCH = 2000


class Location(NamedTuple):
    """One record of a key."""

    key: bytes
    number: int  # counts all records, in the order of their revisions
    place: Any  # whatever leads the owner of the index to the record
    size: int  # negative for a deletion


class KeyIndex:
    """The keys that exist after some records. Thread-safe. Raises OSError if the temporary file cannot be written."""

    def __init__(self, records: Iterable[tuple[bytes, int, int | bytes, int]]) -> None:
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

    def matching(self, part: bytes, suffix: bytes) -> Iterator[Location]:
        """Yield the keys that contain `part` or end with `suffix`."""
        condition, last = f"key > ? AND (instr(key, ?) OR substr(key, -{len(suffix)}) = ?)", b""
        while rows := self._select(condition, (last, part, suffix), _BATCH):
            yield from map(Location._make, rows)
            last = rows[-1][0]

    def _select(self, condition: str, values: tuple[bytes, ...], limit: int) -> list[Any]:
        with self._using():
            return self._sql.execute(
                f"SELECT * FROM keys WHERE {condition} ORDER BY key LIMIT {limit}", values
            ).fetchall()

    @contextmanager
    def _using(self) -> Iterator[None]:
        with self._lock, explaining_disk_errors():
            yield


@contextmanager
def explaining_disk_errors() -> Iterator[None]:
    """Raise OSError if SQLite cannot write its temporary file."""
    try:
        yield
    except sqlite3.OperationalError as error:
        raise OSError(f"the index of its keys cannot be kept in TMPDIR or /var/tmp: {error}") from None
