"""Reduce a store to one digest per key, so that the data of two clusters can be compared without holding their values."""

import hashlib
from collections.abc import Iterable
from dataclasses import dataclass, field

from requorum.etcd.storage.backend import read_buckets, read_image, revision_of
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.expected_state import read_keyspace
from requorum.etcd.storage.mvcc import compared_ranges
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.protobuf import decode_key_value
from requorum.etcd.storage.requests import read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities


@dataclass(frozen=True)
class KeyDigests:
    """The keys that exist at a revision, each with the digest of its value."""

    revision: int
    values: dict[bytes, bytes] = field(repr=False)

    def differing(self, other: KeyDigests) -> set[bytes]:
        """Return the keys that only one of the two has, or that have different values."""
        return {key for key, _ in self.values.items() ^ other.values.items()}


def digest(value: bytes) -> bytes:
    return hashlib.blake2b(value, digest_size=16).digest()


def read_digests(image: Image, entries: Iterable[Entry], version: str, revision: int = 0) -> KeyDigests | None:
    """Return the keys of a stopped member at a revision; None if that revision has been compacted. Raises DataError.

    Args:
        image: The database.
        entries: The WAL entries that it has not applied, committed or not. They are iterated twice.
        version: The version of the etcd that would apply them.
        revision: 0 for the revision after the last entry.
    """
    db = read_image(image)
    if 0 < revision < db.compact_revision:
        return None
    if 0 < revision <= db.revision:
        return KeyDigests(revision, _stored(image, revision))
    applied = db.consistent_index or 0
    ranges = tuple(compared_ranges(read_request(e.data) for e in entries if e.index > applied and not e.type))
    store = read_keyspace(image, lambda key: any(key in key_range for key_range in ranges))
    store.wants_value = lambda key: True
    gate = Gate(store, db.auth, capabilities(version or NEWEST_REHEARSED))
    for _ in gate.replay(entries, applied):
        if store.revision == revision:
            break
    values = _stored(image, db.revision) | {key: digest(value) for key, value in store.values.items()}
    return KeyDigests(store.revision, {key: values[key] for key in store.keys})


def _stored(image: Image, revision: int) -> dict[bytes, bytes]:
    values: dict[bytes, bytes] = {}
    for item, record in read_buckets(image).get(b"key", ()):
        main, is_tombstone = revision_of(item)
        if main > revision:
            break
        key, _, _, _, value, _ = decode_key_value(record)
        if is_tombstone:
            values.pop(key, None)
        elif key:  # a revision bump leaves a record without a key
            values[key] = digest(value)
    return values
