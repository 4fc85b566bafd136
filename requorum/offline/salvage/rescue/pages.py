"""Find the pages of a damaged database, whether or not its tree leads to them.

The file is read and not mapped, because mapped pages count as memory.
"""

import os
import re
import struct
import zlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise

from requorum.common import progress
from requorum.etcd.storage import bolt_pages as bolt
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import NUMBER, signed, varint
from requorum.offline.salvage.rescue.records import DAMAGED, SOUND, SUB_BITS, SUSPECT, Record

MAX_REVISION = 1 << 62
_MAX_PAGE = 128 << 20
"""A leaf has at most four large values, and etcd advises against requests of more than 10 MiB."""
_SECTOR = 512
_ZEROS = bytes(_SECTOR)
_TELLING = 16
"""So many zeros do not begin exactly at a sector by chance."""
_ITEM = 16
_NAME = struct.Struct(">QcQ")
"""The name of a record: its revision, `_`, and the number of the change. That of a deletion has a `t` after it."""
_PUT_NAME_SIZE = _NAME.size
_DELETION_NAME_SIZE = _NAME.size + 1
_PAGE_KINDS = (b"\x01\0", b"\x02\0", b"\x10\0")
"""The flags of a branch, a leaf and a freelist."""
_NUMBER = b"(%b)" % NUMBER
# After its key, an mvccpb.KeyValue has create_revision, mod_revision and version. The value and the lease are optional.
_before_value = re.compile(rb"\x10%b\x18%b\x20%b(?:\x2a%b)?" % ((_NUMBER,) * 4)).match
_after_value = re.compile(rb"(?:\x30%b)?" % _NUMBER).fullmatch


@dataclass(slots=True)
class Leaf:
    """A leaf of the `key` bucket."""

    records: tuple[bytes, ...]
    spans: tuple[tuple[int, int], ...]
    """The first and last position of each run of readable records."""
    has_start: bool
    """Its first record is readable."""
    has_end: bool
    """Its last record is readable."""


class Pages:
    """The pages of one open file, by kind. Raises OSError."""

    def __init__(self, descriptor: int, file: int) -> None:
        self._descriptor = descriptor
        self._file = file
        self._length = os.fstat(descriptor).st_size
        self.meta: bolt.Meta | None = None
        head = os.pread(descriptor, bolt.HEAD, 0)
        with suppress(DataError):
            self.meta = bolt.newest_meta(head)
        self.has_both_metas = self.meta is not None and bolt.has_both_metas(head)
        # Without a meta page, the right size is the one with which most pages begin with their own number.
        self.size = self.meta.page_size if self.meta else max(bolt.PAGE_SIZES, key=self._count_headers)
        self.leaves: dict[int, Leaf] = {}
        self.branches: dict[int, list[tuple[int, int]]] = {}
        """The first position and the page of each child, for the branches of the `key` bucket."""
        self.others: list[int] = []
        """The remaining leaves and branches, which include the roots and the small buckets."""
        self._scan()

    def is_blank(self, number: int) -> bool:
        """Return whether a page begins with zeros or is beyond the end of the file."""
        return not any(self._read(number, bolt.HEADER.size))

    def read(self, number: int) -> bolt.Page:
        """Return a page, up to the first overflow page that has become a page of its own. Raises DataError."""
        page = bolt.page(self._read(number, self.size), number)
        parts = [page.data]
        for following in range(number + 1, number + 1 + min(page.overflow, _MAX_PAGE // self.size)):
            data = self._read(following, self.size)
            if not data or _is_header(data, following):
                break
            parts.append(data)
        page.data = b"".join(parts)
        return page

    def _read(self, number: int, length: int) -> bytes:
        if number * self.size >= self._length:
            return b""  # A damaged page number can be too large for a system call.
        return os.pread(self._descriptor, length, number * self.size)

    def _count_headers(self, size: int) -> int:
        """Return how many pages of a sample have a header, if pages have this size."""
        count = self._length // size
        sample = {*range(2, min(count, 500)), *range(2, count, count // 2000 | 1)}
        return sum(_is_header(os.pread(self._descriptor, bolt.HEADER.size, number * size), number) for number in sample)

    def _scan(self) -> None:
        number = 2
        with progress.task("Read every page", total=self._length) as task:
            while number * self.size < self._length:
                count = 1
                with suppress(DataError):
                    page = self.read(number)
                    count = max(1, len(page.data) // self.size)
                    self._classify(page)
                number += count
                task.advance(count * self.size)

    def _classify(self, page: bolt.Page) -> None:
        if page.is_leaf:
            leaf = self.decode_leaf(page, page.id * self.size)
            if leaf:
                self.leaves[page.id] = leaf
                return
        else:
            children = _decode_branch(page)
            if children:
                self.branches[page.id] = children
                return
        self.others.append(page.id)

    def decode_leaf(self, page: bolt.Page, offset: int) -> Leaf | None:
        """Return the readable records of a page at an offset in the file; None if it has none."""
        data = page.data
        end = page.table
        last_position = 0
        decoded: list[Record | None] = []
        wrong: set[int] = set()  # the sectors that lack what the table of items promises
        for at, (flags, start, name_size, size) in _table(page, "<IIII"):
            name_at = at + start
            if flags or name_at < end:
                decoded.append(None)  # A record is no bucket, and does not overlap the one before it.
                continue
            end = name_at + name_size + size
            position = _position(data, name_at, name_size)
            if position <= last_position:
                # Names ascend within a leaf, so this sector was overwritten or belongs to an older page.
                wrong.add(name_at // _SECTOR)
                decoded.append(None)
                continue
            is_deletion = name_size == _DELETION_NAME_SIZE
            try:
                decoded.append(self._decode(data, position, end - size, end, offset, is_deletion=is_deletion))
                last_position = position
            except DataError:
                decoded.append(None)
        if not last_position:
            return None
        if not self._is_padded(data, end):
            wrong.add(end // _SECTOR)

        records: list[bytes] = []
        spans: list[tuple[int, int]] = []
        for before, record in pairwise([None, *decoded]):
            if record is None:
                continue
            condition = record.condition or self._judge(data, record.offset - offset, record.size, wrong)
            if condition != SOUND:
                record = record._replace(condition=condition)
            records.append(record.pack())
            # An unreadable record ends a span. Otherwise it would pass for one that a compaction has removed.
            first = spans.pop()[0] if before else record.position
            spans.append((first, record.position))
        return Leaf(tuple(records), tuple(spans), has_start=bool(decoded[0]), has_end=bool(decoded[-1]))

    def _is_padded(self, data: bytes, end: int) -> bool:
        """Return whether zeros follow the last item, as bbolt writes them."""
        rest_of_sector = data[end : end + -end % _SECTOR]
        if rest_of_sector.strip(b"\0"):
            return False
        if end <= self.size:
            return True
        # An overflow page has no header, so its padding may be the only sign that it is stale.
        rest_of_page = data[end : end + -end % self.size]
        return not rest_of_page.strip(b"\0")

    def _decode(self, data: bytes, position: int, at: int, end: int, offset: int, *, is_deletion: bool) -> Record:
        """Decode an mvccpb.KeyValue. Its key is of use even if its value is cut off. Raises DataError."""
        revision, sub = divmod(position, 1 << SUB_BITS)
        key = b""
        if at < end and data[at : at + 1] == b"\x0a":  # The empty record of a revision bump has no key.
            length, at = varint(data, at + 1)
            key = data[at : min(end, at + length)]
            at += length
        if at > min(end, len(data)):
            raise DataError("the key is cut off")
        created = 0
        version = 0
        lease = 0
        size = 0
        condition = SOUND
        fields = _before_value(data, at, end) if key and not is_deletion else None
        if fields:
            created, changed, version, size = (varint(number, 0)[0] for number in fields.groups(b"\0"))
            at = fields.end()
            # A record has no checksum, so only impossible numbers show that the bytes are not those of this name.
            is_plausible = changed == revision and max(created, version >> 8) <= revision
            if not is_plausible or at + size > end:
                raise DataError("the record has another revision")
            rest = _after_value(data, at + size, end) if end <= len(data) else None
            if rest is None:
                condition = DAMAGED  # The value is cut off, or something other than a lease follows it.
            elif rest[1]:
                lease = signed(varint(rest[1], 0)[0])
        elif at != end or bool(key) != is_deletion:
            # Only two kinds of record lack the numbers. A deletion has just a key, and a bump has nothing.
            raise DataError("this is not a record")
        elif key.endswith(b"\0") and _is_zeroed(data, (end - 1) // _SECTOR):
            # The end of the key is lost, so the deletion would be applied to the wrong key.
            raise DataError("this is not a record")
        crc = zlib.crc32(data[at : at + size])
        overflows = (at + size) // self.size > at // self.size
        is_loose = True  # `Tree` corrects this, and `History` decides whether the record is compacted.
        is_compacted = False
        return Record(
            revision, sub, condition, is_loose, self._file, offset + at, size, crc,
            not version, created, version, lease, overflows, is_compacted, key,
        )  # fmt: skip

    def _judge(self, data: bytes, start: int, size: int, wrong: set[int]) -> int:
        """Return the condition of a value, from the sectors after the one in which it begins."""
        end = start + size
        first = (start - 1) // _SECTOR + 1
        last = (end - 1) // _SECTOR
        if first > last:
            return SOUND  # It shares its only sector with the fields before it, which were readable.
        if last in wrong:
            return DAMAGED
        if data.find(_ZEROS, first * _SECTOR, (last + 1) * _SECTOR) >= 0:  # One search spares most values the loop.
            for sector in range(first, last + 1):
                if not _is_zeroed(data, sector):
                    continue
                # A value may have zeros of its own, but those would hardly begin exactly where a sector does.
                at = sector * _SECTOR
                if data[at - 1] and min(end - at, at - start) >= _TELLING:
                    return DAMAGED
                return SUSPECT
        # A stale last page may have less content than the lost one, and its padding then ends the value.
        ends_on_later_page = start // self.size < (end - 1) // self.size
        if ends_on_later_page and not any(data[end - 4 : end + _PUT_NAME_SIZE]):
            return SUSPECT
        return SOUND


def _decode_branch(page: bolt.Page) -> list[tuple[int, int]]:
    """Return the first position and the page of each child; nothing unless it is a sound branch of the `key` bucket."""
    children = []
    previous = 0
    for at, (start, size, child) in _table(page, "<IIQ"):
        position = _position(page.data, at + start, size)
        if position <= previous:
            return []  # The name is not that of a record, or is out of order.
        children.append((position, child))
        previous = position
    return children


def _is_zeroed(data: bytes, sector: int) -> bool:
    return data.startswith(_ZEROS, sector * _SECTOR)


def _is_header(data: bytes, number: int) -> bool:
    return data[:8] == number.to_bytes(8, "little") and data[8:10] in _PAGE_KINDS


def _table(page: bolt.Page, layout: str) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield the offset and the fields of each entry in a page's table of items."""
    table = page.data[bolt.HEADER.size : page.table] if page.table <= len(page.data) else b""
    return zip(range(bolt.HEADER.size, page.table, _ITEM), struct.iter_unpack(layout, table), strict=False)


def _position(data: bytes, at: int, size: int) -> int:
    """Decode the name of a record; 0 if it is none."""
    if size not in (_PUT_NAME_SIZE, _DELETION_NAME_SIZE) or at + size > len(data):
        return 0
    revision, separator, sub = _NAME.unpack_from(data, at)
    if separator != b"_" or data[at + _PUT_NAME_SIZE : at + size] not in (b"", b"t"):
        return 0
    if revision >= MAX_REVISION or sub >> 31:
        return 0  # Only damage gives such numbers, and they could overflow a packed record.
    return int(revision << SUB_BITS | sub)
