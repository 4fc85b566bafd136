"""Check that the records of a database are ones that etcd can have written.

Invariant: each record has the revision under which it is stored, and the versions of a key follow each other. A finished
compaction leaves one record of a key. After it no revision is missing, and a key begins with version 1. A stale page
breaks these rules although the tree stays readable (etcd: mvcc/kvstore_txn.go, kvstore_compaction.go).
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Iterator

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.auth_store import read_auth_store
from requorum.etcd.storage.bolt_pages import Item
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import NUMBER, as_varint, parse, varint

_MAX_SEEN_BYTES, _BYTES_PER_KEY = 140 << 20, 110
"""The memory for a dictionary of keys, and what each takes besides its text."""
_SIZE_BITS = 32
_REVISION = struct.Struct(">QxQ")
_after_key = re.compile(rb"\x10%b\x18(%b)\x20(%b)\x2a(%b)" % ((NUMBER,) * 4)).match
"""The two revisions, the version and the length of the value in a record."""
_CONTINUED = [bytes([low | 0x80]) for low in range(128)]
_is_lease = re.compile(rb"\x30%b" % NUMBER).fullmatch
_MAX_NUMBERS = 1 << 15


class _Numbers(dict[bytes, int]):
    """Decoded varints. A lookup is faster than the call of a cached function."""

    def __missing__(self, encoded: bytes) -> int:
        if len(self) >= _MAX_NUMBERS:
            self.clear()
        return self.setdefault(encoded, varint(encoded, 0)[0])


class BrokenHistoryError(DataError):
    """The records are readable, so etcd may start, but some are missing or out of date."""


class RecordCheck:
    """Check the bucket `key`, leaf by leaf. Versions are followed for as many keys as fit in memory."""

    def __init__(self, compacted: int, finished: int = 0) -> None:
        """The arguments are the revisions of the last compaction that has begun, and of the last finished one."""
        self._thinned = range(finished - MARGIN // 2, finished + 1)  # A bump only marks older revisions as compacted.
        self._compacted, self._position, self._room = max(1, compacted), (0, 0), _MAX_SEEN_BYTES
        self._newest: dict[bytes, int] = {}  # the version and the size of a key's newest record
        self._numbers = _Numbers()
        self.begins_late = False
        """It was never compacted, and lacks the first revision. `etcdctl migrate` writes such a store, with gaps."""

    @property
    def sizes(self) -> Iterator[tuple[bytes, int]] | None:
        """Each key with the size of its newest record, in any order; None if the keys do not fit in memory."""
        mask = (1 << _SIZE_BITS) - 1
        return zip(self._newest, map(mask.__and__, self._newest.values()), strict=True) if self._room > 0 else None

    def add(self, page: int, items: list[Item]) -> None:
        """Check the next leaf. Raises DataError. This loop dominates an inspection, so it avoids calls."""
        newest, compacted, room, (last, last_sub) = self._newest, self._compacted, self._room, self._position
        numbers, unpack, block, high = self._numbers, _REVISION.unpack_from, 0, b""
        for flags, name, record in items:
            is_deletion = len(name) != 17
            if flags or (is_deletion and name[17:] != b"t") or name[8] != 0x5F:
                raise DataError(f"expected only revisions in page {page}, found another item")
            main, sub = unpack(name)
            if (sub != last_sub + 1) if main == last else (sub or main != last + 1):
                self._check_jump(page, (last, last_sub), (main, sub))
            if main >> 7 != block:
                high = as_varint(block := main >> 7)  # all but the first byte of its varint
            last, last_sub, size, version = main, sub, len(record), 0
            end = record[1] + 2 if size > 1 and record[0] == 0x0A and 0 < record[1] < 0x80 else size
            if found := _after_key(record, end):  # the usual layout, which is not parsed
                modified, stored, length = found.groups()
                rest = found.end() + numbers[length]
                if modified == _CONTINUED[main & 127] + high and (rest == size or _is_lease(record, min(rest, size))):
                    key, version = record[2:end], numbers[stored]
            if is_deletion or not version:
                if not record and main <= compacted:
                    continue  # A bump leaves an empty record.
                key, version = _parse_record(record, main, is_deletion=is_deletion)
            if earlier := newest.get(key):
                is_next = is_deletion or version == (earlier >> _SIZE_BITS) + 1
                if main <= compacted and main in self._thinned:
                    raise BrokenHistoryError(f"revision {main} has an earlier version that a compaction has removed")
            else:
                is_next = version == 1 or main <= compacted or room <= 0
                room -= 0 if is_deletion else len(key) + _BYTES_PER_KEY
            if not is_next:
                raise BrokenHistoryError(f"revision {main} in page {page} does not follow its key's previous version")
            if is_deletion:
                newest.pop(key, 0)
            elif earlier or room > 0:
                newest[key] = version << _SIZE_BITS | size
        self._room, self._position = room, (last, last_sub)

    def _check_jump(self, page: int, last: tuple[int, int], found: tuple[int, int]) -> None:
        if found <= last or found[0] >> 63:
            raise DataError(f"the revisions in page {page} are out of order")
        if found > (self._compacted + 1, 0):
            self.begins_late |= self._compacted == 1 and not last[0]
            if not self.begins_late:
                after = max(last[0], self._compacted)
                raise BrokenHistoryError(f"records are missing between revisions {after} and {found[0]}")


def _parse_record(record: bytes, revision: int, *, is_deletion: bool) -> tuple[bytes, int]:
    """Return the key and the version of a record in any layout. A deletion has only a key."""
    found = parse(record)
    key, stored, version = found.bytes(1), found.number(3), found.number(4)
    if not key or 0 in found.numbers or stored != revision * (not is_deletion) or bool(version) == is_deletion:
        raise DataError(f"expected the record of revision {revision}, found one with mod_revision {stored}")
    return key, version


def check_items(bucket: bytes, items: Iterable[Item]) -> None:
    """Read a bucket other than `key`. Raises DataError for a lease, user or role that etcd could not load."""
    for _, name, value in items:
        if bucket == b"lease":
            own = parse(value).number(1).to_bytes(8, "big")
        elif bucket in (b"authUsers", b"authRoles"):
            read_auth_store(0, [], [value] * (bucket == b"authRoles"))
            own = parse(value).bytes(1)
        else:
            continue
        if own != name:
            raise DataError(f"an item of the bucket `{bucket.decode()}` is stored under another name than its own")
