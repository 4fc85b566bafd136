"""Compute the records that etcd adds to a database when it applies WAL entries.

Invariant: the model has every key that an entry names, or that is attached to a lease that an entry names. No other key
can change the effect of an entry, so the others are not loaded.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.expected_state import empty_keyspace, load_keys, read_users_and_roles
from requorum.etcd.storage.mvcc import VALUE, Key, KeyRange, Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.protobuf import encode_key_value
from requorum.etcd.storage.replayed import flattened
from requorum.etcd.storage.requests import Delete, Put, Revoke, Txn, read_requests
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import Capabilities


@dataclass
class _KeySet:
    keys: set[bytes] = field(default_factory=set)
    ranges: set[KeyRange] = field(default_factory=set)

    def add(self, key: bytes, end: bytes = b"") -> None:
        if end:
            self.ranges.add(KeyRange(key, end))
        else:
            self.keys.add(key)

    def __contains__(self, key: bytes) -> bool:
        return key in self.keys or any(key in key_range for key_range in self.ranges)


@dataclass
class RecordingKeyspace(Keyspace):
    """A store that reports its changes as the records that etcd would write."""

    applied: int = 0
    """The index of the last entry whose records have been yielded."""
    _named: _KeySet = field(default_factory=_KeySet)
    _named_leases: set[int] = field(default_factory=set)
    _records: list[tuple[int, bytes, bytes]] = field(default_factory=list)

    @classmethod
    def of(cls, image: Image | None) -> RecordingKeyspace:
        """Return the store at the end of a database, or that of a new cluster. Raises DataError."""
        if image is None:
            return cls(1, 0, {})
        db = read_image(image)
        alarms = empty_keyspace(db, lambda key: False).alarms
        return cls(db.revision, db.compact_revision, {}, alarms=alarms, applied=db.consistent_index or 0)

    def replay(
        self, image: Image | None, entries: Iterable[Entry], etcd: Capabilities
    ) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the revision, the key and the record of each change. The record of a deletion is empty.

        The entries are iterated twice. Raises DataError at the first one whose effect cannot be predicted.
        """
        if self._note_names(entries) and image is not None:
            load_keys(image, self)
        gate = Gate(self, None if image is None else read_image(image).auth, etcd, read_users_and_roles(image))
        revision = self.revision
        try:
            for entry in gate.replay(entries, self.applied):
                yield from self._records
                self._records.clear()
                self.applied, revision = entry.index, self.revision
        finally:
            self.revision = revision  # An entry may have failed halfway.

    def _note_names(self, entries: Iterable[Entry]) -> bool:
        """Note the keys, values and leases on which the entries depend. Return whether there are any."""
        valued = _KeySet()
        for operation in flattened(read_requests(entries)):
            if isinstance(operation, Put | Revoke) and operation.lease:
                self._named_leases.add(operation.lease)
            if isinstance(operation, Put):
                self._named.add(operation.key)
                if operation.keeps_value:
                    valued.add(operation.key)
            elif isinstance(operation, Delete):
                self._named.add(operation.key, operation.end)
            elif isinstance(operation, Txn):
                for compare in operation.compares:
                    self._named.add(compare.key, compare.end)
                    if compare.target == VALUE:
                        valued.add(compare.key, compare.end)
        self.wants_value = valued.__contains__
        return bool(self._named.keys or self._named.ranges or self._named_leases)

    def load_record(self, revision: int, name: bytes, key: Key | None, value: bytes) -> None:
        is_needed = key is not None and (key.lease in self._named_leases or name in self._named)
        super().load_record(revision, name, key if is_needed else None, value)

    def _put(self, put: Put) -> None:
        super()._put(put)
        key, value = self.keys[put.key], self.values[put.key] if put.keeps_value else put.value
        record = encode_key_value(put.key, key.created, key.changed, key.version, value, key.lease)
        self._records.append((self.revision, put.key, record))

    def _drop(self, keys: list[bytes]) -> None:
        super()._drop(keys)
        self._records += [(self.revision, key, b"") for key in keys]
