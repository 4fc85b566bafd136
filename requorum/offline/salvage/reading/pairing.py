"""Find the keys whose values differ between two sources, in bounded memory.

Two copies of a cluster share most of their records. Both are therefore read side by side, in the order of their
revisions. If the newest record of a key is one that both have, its value is never decoded.
"""

import sqlite3
from array import array
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from typing import NamedTuple

from requorum.common import progress
from requorum.etcd.storage.backend import find_buckets, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, Item, Page, newest_meta
from requorum.etcd.storage.bolt_reader import leaves, page_at
from requorum.etcd.storage.key_digests import digest
from requorum.etcd.storage.mvcc import KeyRange
from requorum.etcd.storage.protobuf import encode_field, parse
from requorum.offline.salvage.reading.source import Source
from requorum.offline.salvage.reading.wal_changes import WalChanges

# A record's place is one number, which grows with its revision. From the highest bits down, it has the count of the earlier
# leaves, the index in its leaf, and two flags. A record of the WAL has `_IN_WAL` and its own count instead of the first two.
_HAS_VALUE = 1
_IS_SHARED = 2
_NEXT_RECORD = 4
_NEXT_LEAF = _NEXT_RECORD << 16
_IN_WAL = 1 << 60
_NOWHERE = 0

_PUT_NAME_BYTES = 17
"""The length of the revision under which a value is stored. That of a deletion is longer."""
_DIGEST_BYTES = 16
_CREATE_REVISION_FIELD = 2
_VALUE_FIELD = 5
_Record = tuple[bytes, bytes, int]
"""The revision under which it is stored, its content and its place."""
_END: _Record = (b"\xff", b"", _NOWHERE)


class Difference(NamedTuple):
    """A key that differs, with the place of its newest record on each side."""

    sign: str
    """`-`, `~` or `+`."""
    key: bytes
    old_place: int
    new_place: int

    @property
    def is_in_old(self) -> bool:
        """The old side has a record of the key, which may be its deletion."""
        return self.old_place != _NOWHERE

    @property
    def is_superseded(self) -> bool:
        """The new side has the old side's newest record too, and a later one."""
        return bool(self.old_place & _IS_SHARED)


class Side:
    """One of the two sources. `key_count` and `wal` are complete once `find_differences` has ended."""

    def __init__(self, source: Source, prefix: bytes, at: int = 0) -> None:
        """Writes that are not known to be committed are included up to the revision `at`."""
        self.source = source
        self.prefix = prefix
        self.keys = KeyRange.of_prefix(prefix)
        self.wal = WalChanges(source, self.keys, at)
        self.key_count = 0
        self._meta = newest_meta(source.image[:HEAD]) if source.image else None
        self._pages = array("Q")
        """The page of each leaf that was read."""
        self._last_page = -1
        self._last_items: list[Item] = []
        self._wal_digests = bytearray()
        self._wal_creations = array("Q")
        self._wal_revisions = array("Q")
        self.last_shared = b""
        """The name of the last record that both sides have, before any conflict."""
        self.first_conflict = b""
        """The first name under which the two sides have different records."""

    @property
    def shared_revision(self) -> int:
        """The revision up to which both sides are known to have one history."""
        return revision_of(self.last_shared)[0] if self.last_shared else 0

    @property
    def conflict_revision(self) -> int:
        """The revision by which the two histories are known to have parted; 0 if nothing shows that they have."""
        return revision_of(self.first_conflict)[0] if self.first_conflict else 0

    @property
    def size(self) -> int:
        return self._meta.pages * self._meta.page_size if self._meta else 0

    def read_database(self, task: progress.Task) -> Iterator[_Record]:
        """Yield the records in the order of their revisions. Some without the prefix may be among them."""
        image = self.source.image
        if image is None or self._meta is None:
            return
        for leaf in leaves(image, self._meta, find_buckets(image, self._meta)[b"key"]):
            task.advance(len(leaf.data))
            if self.prefix in leaf.data:
                place = len(self._pages) * _NEXT_LEAF
                self._pages.append(leaf.id)
                for _, name, record in self._load(leaf):
                    yield name, record, place + _HAS_VALUE * (len(name) == _PUT_NAME_BYTES)
                    place += _NEXT_RECORD

    def read_wal(self) -> Iterator[_Record]:
        """Yield each change as the record that etcd would store for it."""
        position = 0
        for number, change in enumerate(self.wal):
            is_same_revision = number > 0 and self._wal_revisions[-1] == change.revision
            position = position + 1 if is_same_revision else 0
            name = change.revision.to_bytes(8, "big") + b"_" + position.to_bytes(8, "big")
            place = _IN_WAL + number * _NEXT_RECORD
            record = parse(change.record)
            self._wal_digests += digest(record.bytes(_VALUE_FIELD))
            self._wal_creations.append(record.number(_CREATE_REVISION_FIELD))
            self._wal_revisions.append(change.revision)
            if change.record:
                yield name, change.record, place + _HAS_VALUE
            else:
                yield name + b"t", encode_field(1, change.key), place

    def value_at(self, place: int) -> bytes:
        """Return the value of a record in the database."""
        return parse(self._record_at(place)).bytes(_VALUE_FIELD)

    def create_revision_at(self, place: int) -> int:
        if place < _IN_WAL:
            return parse(self._record_at(place)).number(_CREATE_REVISION_FIELD)
        return self._wal_creations[(place - _IN_WAL) // _NEXT_RECORD]

    def revision_at(self, place: int) -> int:
        """Return the revision of a record; 0 if the side has only a WAL."""
        if place >= _IN_WAL:
            return self._wal_revisions[(place - _IN_WAL) // _NEXT_RECORD]
        _, name, _ = self._item_at(place)
        return revision_of(name)[0]

    def _record_at(self, place: int) -> bytes:
        _, _, record = self._item_at(place)
        return record

    def _item_at(self, place: int) -> Item:
        leaf, rest = divmod(place, _NEXT_LEAF)
        if self._pages[leaf] != self._last_page and self.source.image and self._meta:
            self._load(page_at(self.source.image, self._meta, self._pages[leaf]))
        return self._last_items[rest // _NEXT_RECORD]

    def digest_at(self, place: int) -> bytes:
        if place < _IN_WAL:
            return digest(self.value_at(place))
        start = (place - _IN_WAL) // _NEXT_RECORD * _DIGEST_BYTES
        return bytes(self._wal_digests[start : start + _DIGEST_BYTES])

    def _load(self, leaf: Page) -> list[Item]:
        """Return a leaf's items and keep them. An inline leaf has no page to read it from, but it is the only one."""
        self._last_page = leaf.id
        self._last_items = leaf.items()
        return self._last_items


def find_differences(old: Side, new: Side) -> Iterator[Difference]:
    """Yield each key that differs, in etcd's order. Raises DataError and OSError."""
    try:
        with closing(sqlite3.connect("")) as sql:  # SQLite unlinks this file as soon as it has opened it.
            sql.executescript("PRAGMA journal_mode = OFF; CREATE TABLE records (key, old, new)")
            sql.executemany("INSERT INTO records VALUES (?, ?, ?)", _pair_records(old, new))
            with progress.task("Compare the keys", unit="keys") as task:
                newest = sql.execute("SELECT key, max(old), max(new) FROM records GROUP BY key ORDER BY key")
                for key, old_place, new_place in newest:
                    old.key_count += old_place & _HAS_VALUE
                    new.key_count += new_place & _HAS_VALUE
                    if not old_place & new_place & _IS_SHARED:
                        task.advance(1)
                        if sign := _judge(old, old_place, new, new_place):
                            yield Difference(sign, key, old_place, new_place)
    except sqlite3.OperationalError as error:
        raise OSError(f"the index of the keys cannot be kept in TMPDIR or /var/tmp: {error}") from None


def _pair_records(old: Side, new: Side) -> Iterator[tuple[bytes, int, int]]:
    """Yield the key of each record, with its place on both sides."""
    with progress.task("Find the keys", total=old.size + new.size) as task:
        old_records = chain(old.read_database(task), old.read_wal())
        new_records = chain(new.read_database(task), new.read_wal())
        old_name, old_record, old_place = next(old_records, _END)
        new_name, new_record, new_place = next(new_records, _END)
        while min(old_name, new_name) != _END[0]:
            is_shared = old_name == new_name and old_record == new_record
            if not (is_shared or old.first_conflict) and _is_conflict(old_name, new_name):
                old.first_conflict = new.first_conflict = old_name
            if is_shared:
                row = user_key(old_record), old_place | _IS_SHARED, new_place | _IS_SHARED
                if not old.first_conflict:  # After that, two histories can have an equal record only by chance.
                    old.last_shared = new.last_shared = old_name
                old_name, old_record, old_place = next(old_records, _END)
                new_name, new_record, new_place = next(new_records, _END)
            elif old_name <= new_name:
                row = user_key(old_record), old_place, _NOWHERE
                old_name, old_record, old_place = next(old_records, _END)
            else:
                row = user_key(new_record), _NOWHERE, new_place
                new_name, new_record, new_place = next(new_records, _END)
            key = row[0]
            if key and key.startswith(old.prefix):  # No client sees the empty key, which a bump leaves.
                yield row


def _is_conflict(old_name: bytes, new_name: bytes) -> bool:
    """Return whether two different records have one revision. etcd may order the deletions of a lease's keys in any way."""
    has_put = _PUT_NAME_BYTES in (len(old_name), len(new_name))
    return has_put and old_name[:_PUT_NAME_BYTES] == new_name[:_PUT_NAME_BYTES]


def _judge(old: Side, old_place: int, new: Side, new_place: int) -> str:
    """Return the sign of a key, given its newest record on each side; empty if it is the same."""
    if not old_place & _HAS_VALUE:
        return "+" if new_place & _HAS_VALUE else ""
    if not new_place & _HAS_VALUE:
        return "-"
    if (old_place | new_place) & _IN_WAL:
        is_same = old.digest_at(old_place) == new.digest_at(new_place)
    else:
        is_same = old.value_at(old_place) == new.value_at(new_place)
    return "" if is_same else "~"
