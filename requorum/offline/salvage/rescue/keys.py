"""The keys at one point of a rescue: the records up to a revision, overlaid with what only the WAL has."""

from collections import defaultdict
from dataclasses import dataclass
from typing import NamedTuple

from requorum.etcd.storage.key_order import KeyOrder
from requorum.etcd.storage.requests import Put, read_request
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue.anchors import puts_of
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.records import DAMAGED, Record, unpack


class WalValue(NamedTuple):
    """The place of a value in the WAL."""

    stretch: Stretch
    entry_index: int
    put_number: int
    """Which of the entry's puts has it, in the order of `puts_of`."""


type Source = Record | WalValue


@dataclass(slots=True)
class Version:
    """The state of a key. `version` is 0 if it does not exist."""

    revision: int = 0
    created: int = 0
    version: int = 0
    lease: int = 0
    crc: int = 0
    source: Source | None = None
    """Where its value is; None if that is lost."""
    is_sure: bool = True
    """Its existence and value depend on no guess."""
    is_counted: bool = True
    """`created` and `version` depend on no guess."""
    is_disputed: bool = False
    """The pages say otherwise."""
    max_error: int = 0
    """By how much `revision` may be wrong. Like the next two fields, this is maintained by `Estimate`."""
    likely_error: int = 0
    """By how much it is likely to be wrong, because of guesses that had no record to go by."""
    corrections: int = 0
    """The sum of the corrections to the estimate that `revision` already includes."""
    after: int = 0
    """A revision that certainly precedes it."""
    doubted_at: int = 0
    """The last revision at which an entry with an unknown outcome may have changed it."""

    @property
    def lowest(self) -> int:
        return self.revision - self.max_error

    @property
    def highest(self) -> int:
        return self.revision + self.max_error

    @classmethod
    def of(cls, record: Record, *, is_sure: bool = True) -> Version:
        source = None if record.condition == DAMAGED else record
        return cls(record.revision, record.created, record.version, record.lease, record.crc, source, is_sure, is_sure)


class Keys:
    """Every key that has been seen, including deleted ones."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._loaded = 0
        self.stored: dict[bytes, bytes] = {}
        """The last record of each key, packed; empty if only the WAL has the key."""
        self.written: dict[bytes, Version] = {}
        """The versions that the WAL has written. They take precedence over the records."""
        self.earlier: dict[bytes, Record] = {}
        """For a key with a damaged record, the last record before it that is not damaged."""
        self.leased: defaultdict[int, set[bytes]] = defaultdict(set)
        """The keys that have been attached to each lease at some time."""
        self._order: KeyOrder | None = None
        # The last entry that was decoded is kept, because a transaction can have many puts.
        self._decoded_index = -1
        self._decoded_puts: list[Put] = []

    def load(self, revision: int) -> None:
        """Take in the records up to a revision."""
        records = self._history.records
        while self._loaded < len(records):
            packed = records[self._loaded]
            record = unpack(packed)
            if record.revision > revision:
                break
            self._loaded += 1
            if not record.key:
                continue  # A revision bump leaves an empty record.
            if record.condition == DAMAGED:
                before = self.record_of(record.key)
                if before and before.condition != DAMAGED:
                    self.earlier[record.key] = before
            self._note(record.key, record.lease)
            self.stored[record.key] = packed
            # The record replaces a version from the WAL only if it is newer, however wrong the estimate may be.
            written = self.written.get(record.key)
            if written and max(written.doubted_at, written.highest) < record.revision:
                del self.written[record.key]

    def write(self, key: bytes, version: Version) -> None:
        """Set the state of a key from the WAL. As in `load`, the empty key is ignored, because no client can read it."""
        if key:
            self._note(key, version.lease)
            self.written[key] = version

    def record_of(self, key: bytes) -> Record | None:
        """Return the last loaded record of a key."""
        packed = self.stored.get(key)
        return unpack(packed) if packed else None

    def between(self, key: bytes, end: bytes) -> list[bytes]:
        """Return the keys that a request names, whether or not they exist."""
        if not end:
            return [key]
        self._order = self._order or KeyOrder(self.stored)
        return self._order.between(key, None if end == b"\0" else end)

    def read_value(self, source: Source) -> bytes:
        """Return a value. Raises OSError."""
        if isinstance(source, Record):
            return self._history.read_value(source)
        if self._decoded_index != source.entry_index:
            [entry] = source.stretch.between(source.entry_index, source.entry_index)
            self._decoded_puts = list(puts_of(read_request(entry.data)))
            self._decoded_index = source.entry_index
        return self._decoded_puts[source.put_number].value

    def _note(self, key: bytes, lease: int) -> None:
        if key not in self.stored:
            self.stored[key] = b""
            if self._order:
                self._order.add(key)
        if lease:
            self.leased[lease].add(key)
