"""The records of etcd's `key` bucket without their values, and ranges of revisions."""

import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import NamedTuple

FIRST_REVISION = 2
"""The revision of a cluster's first write. An empty cluster is at revision 1."""
SUB_BITS = 32
"""A position is a revision, followed by this many bits for the number of the change within it."""
END = 1 << 96
"""A position after every record."""

SOUND, SUSPECT, DAMAGED = range(3)
"""What the surrounding bytes say about a value, which has no checksum.

These are plain numbers and no enum, because millions of records are packed with them, sorted and unpacked again.
"""

_LAYOUT = struct.Struct(">QIB?HQII?QQq??")


class Record(NamedTuple):
    """One change of a key. Packed records sort by position, with the most reliable copy first."""

    revision: int
    sub: int
    condition: int
    is_loose: bool
    """Its page is not part of the readable tree."""
    file: int
    offset: int
    size: int
    crc: int
    """`offset`, `size` and `crc` are those of the value."""
    is_deletion: bool
    created: int
    version: int
    lease: int
    overflows: bool
    """The value continues on an overflow page, which could be stale without a sign."""
    is_compacted: bool
    """Another page shows that a compaction has removed it, so its key was changed or deleted later."""
    key: bytes

    @property
    def position(self) -> int:
        return self.revision << SUB_BITS | self.sub

    @property
    def content(self) -> tuple[bytes, int, int, int, int]:
        """What all copies of it have in common."""
        return self.key, self.created, self.version, self.lease, self.crc

    @property
    def metadata(self) -> tuple[bytes, int, int, int]:
        """What all copies of it have in common, even if the value of one is damaged."""
        return self.key, self.created, self.version, self.lease

    def pack(self) -> bytes:
        """Encode it in a third of the memory."""
        return _LAYOUT.pack(*self[:-1]) + self.key


def unpack(packed: bytes) -> Record:
    return Record._make((*_LAYOUT.unpack_from(packed), packed[_LAYOUT.size :]))


def prefix_of(packed: bytes) -> bytes:
    """Return the bytes of a packed record that hold its position."""
    return packed[:12]


def find_records(records: list[bytes], first: int, end: int) -> list[Record]:
    """Return the sorted, packed records from one position up to but excluding another."""
    start = bisect_left(records, max(0, first).to_bytes(12, "big"))
    stop = bisect_left(records, max(0, end).to_bytes(12, "big"))
    return [unpack(packed) for packed in records[start:stop]]


def fingerprint(key: bytes, crc: int) -> int:
    """Return a number that stands for a key with a value."""
    return zlib.crc32(key) << 32 | crc


class Ranges:
    """A set of numbers, given as ranges that include both ends."""

    def __init__(self, ranges: Iterable[tuple[int, int]] = ()) -> None:
        self._firsts: list[int] = []
        self._lasts: list[int] = []
        for first, last in sorted(ranges):
            if self._lasts and first <= self._lasts[-1] + 1:
                # The range overlaps or touches the previous one.
                self._lasts[-1] = max(self._lasts[-1], last)
            elif first <= last:
                self._firsts.append(first)
                self._lasts.append(last)

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return zip(self._firsts, self._lasts, strict=True)

    def __contains__(self, number: int) -> bool:
        return self.last_absent(number) < number

    def last_absent(self, limit: int) -> int:
        """Return the highest number up to `limit` that is not in the set."""
        at = bisect_right(self._firsts, limit) - 1
        if at >= 0 and limit <= self._lasts[at]:
            return self._firsts[at] - 1
        return limit

    def gaps(self, first: int, last: int) -> Ranges:
        """Return the numbers from `first` to `last` that are not in the set."""
        pairs = zip([first - 1, *self._lasts], [*self._firsts, last + 1], strict=True)
        return Ranges((max(first, before + 1), min(last, after - 1)) for before, after in pairs)

    def whole_revisions(self) -> Ranges:
        """Return the revisions whose positions are all in this set of positions."""
        revisions = []
        for first, last in self:
            rounded_up = -(-first >> SUB_BITS)
            rounded_down = ((last + 1) >> SUB_BITS) - 1
            revisions.append((rounded_up, rounded_down))
        return Ranges(revisions)
