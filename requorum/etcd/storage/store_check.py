"""Check that the records of a database are ones that etcd can have written.

Invariant: each record has the revision under which it is stored, and the versions of a key follow each other. A finished
compaction leaves one record of a key. After it no revision is missing, and a key begins with version 1. A stale page
breaks these rules although the tree stays readable (etcd: mvcc/kvstore_txn.go, kvstore_compaction.go).
"""

import struct
from collections.abc import Iterable

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.auth_store import read_auth_store
from requorum.etcd.storage.bolt_pages import Item
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_sizes import SIZE_BITS, SIZE_MASK, SizeTable
from requorum.etcd.storage.protobuf import DECODED, after_key, as_varint, only_lease, parse

_MAX_SEEN_BYTES, _BYTES_PER_KEY = 140 << 20, 110
"""The memory for a dictionary of keys, and what each takes besides its text."""
_SLOT_BITS = 24
_SLOT_MASK = (1 << _SLOT_BITS) - 1
_REVISION = struct.Struct(">QxQ")
_CONTINUED = [bytes([low | 0x80]) for low in range(128)]


class BrokenHistoryError(DataError):
    """The records are readable, so etcd may start, but some are missing or out of date."""


class RecordCheck:
    """Check the bucket `key`, leaf by leaf. Versions are followed for as many keys as fit in memory."""

    def __init__(self, compacted: int, finished: int = 0) -> None:
        """Take the revisions of the last compaction that has begun and of the last finished one."""
        self._thinned = range(finished - MARGIN // 2, finished + 1)  # A bump only marks older revisions as compacted.
        self._compacted, self._position, self._room = max(1, compacted), (0, 0), _MAX_SEEN_BYTES
        self._newest: dict[bytes, int] = {}  # a key's version, which is 0 once it is deleted, and its slot
        self.sizes = SizeTable(self._newest.keys())
        self.count = 0
        """The number of records so far. They are numbered from 0."""
        self.bump_record = -1
        """The number of the empty record that the last bump has left, or -1."""
        self._encoded = b""  # the last revision as a varint
        self.begins_late = False
        """It was never compacted, and lacks the first revision. `etcdctl migrate` writes such a store, with gaps."""

    def add(self, page: int, items: list[Item]) -> None:
        """Check the next leaf. Raises DataError. This loop dominates an inspection, so it avoids calls."""
        newest, compacted, room, (last, last_sub) = self._newest, self._compacted, self._room, self._position
        unpack = _REVISION.unpack_from
        encoded = self._encoded
        block = last >> 7
        high = encoded[1:]
        sizes = self.sizes
        sizes.reserve(len(newest) + len(items))
        live = sizes.live
        for number, (flags, name, record) in enumerate(items, self.count):
            is_deletion = len(name) != 17
            if flags or (is_deletion and name[17:] != b"t") or name[8] != 0x5F:
                raise DataError(f"expected only revisions in page {page}, found another item")
            main, sub = unpack(name)
            if main != last:
                if sub or main != last + 1:
                    self._check_jump(page, (last, last_sub), (main, sub))
                if main >> 7 != block:
                    block = main >> 7
                    high = as_varint(block)  # all but the first byte of its varint
                encoded = _CONTINUED[main & 127] + high
                last = main
            elif sub != last_sub + 1:
                self._check_jump(page, (last, last_sub), (main, sub))
            last_sub = sub
            size = len(record)
            version = 0
            end = record[1] + 2 if size > 1 and record[0] == 0x0A and 0 < record[1] < 0x80 else size
            if match := after_key(record, end):  # the usual layout, which is not parsed
                _, modified, stored, length = match.groups(b"\0")
                rest = match.end() + DECODED[length]
                if modified == encoded and (rest == size or only_lease(record, min(rest, size))):
                    key, version = record[2:end], DECODED[stored]
            if is_deletion or not version:
                if not record and main <= compacted + 1:
                    # A bump leaves an empty record, at its compaction or right after it.
                    self.bump_record = -1 if is_deletion else number
                    continue
                key, version = _parse_record(record, main, is_deletion=is_deletion)
            earlier = newest.get(key, -1)
            if earlier > _SLOT_MASK:
                if main <= compacted and main in self._thinned:
                    raise BrokenHistoryError(f"revision {main} has an earlier version that a compaction has removed")
                if version != (earlier >> _SLOT_BITS) + 1 and not is_deletion:
                    raise _out_of_sequence(main, page)
            elif version != 1 and main > compacted and room > 0:
                raise _out_of_sequence(main, page)
            if earlier >= 0:
                slot = earlier & _SLOT_MASK
            elif room > 0:
                slot = len(newest)
                room -= len(key) + _BYTES_PER_KEY
            else:
                sizes.spill(key, number, size, is_deletion=is_deletion)
                continue
            newest[key] = version << _SLOT_BITS | slot
            if earlier > _SLOT_MASK:
                sizes.old_records[slot] += 1
                sizes.old_bytes[slot] += live[slot] & SIZE_MASK
            if is_deletion:
                sizes.old_records[slot] += 1
                sizes.old_bytes[slot] += size
                live[slot] = 0
            else:
                live[slot] = number << SIZE_BITS | size
        self.count += len(items)
        self._encoded = encoded
        self._room, self._position = room, (last, last_sub)

    def _check_jump(self, page: int, last: tuple[int, int], position: tuple[int, int]) -> None:
        if position <= last or position[0] >> 63:
            raise DataError(f"the revisions in page {page} are out of order")
        if position > (self._compacted + 1, 0):
            self.begins_late |= self._compacted == 1 and not last[0]
            if not self.begins_late:
                after = max(last[0], self._compacted)
                raise BrokenHistoryError(f"records are missing between revisions {after} and {position[0]}")


def _out_of_sequence(revision: int, page: int) -> BrokenHistoryError:
    return BrokenHistoryError(f"revision {revision} in page {page} does not follow its key's previous version")


def _parse_record(record: bytes, revision: int, *, is_deletion: bool) -> tuple[bytes, int]:
    """Return the key and the version of a record in any layout. A deletion has only a key."""
    fields = parse(record)
    key, stored, version = fields.bytes(1), fields.number(3), fields.number(4)
    if not key or 0 in fields.numbers or stored != revision * (not is_deletion) or bool(version) == is_deletion:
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
