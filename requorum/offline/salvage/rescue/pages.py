"""Find the pages of a damaged database, whether or not its tree leads to them.

The file is read and not mapped, because mapped pages count as memory.
"""

from __future__ import annotations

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
_NUMBER = b"(%b)" % NUMBER
_before_value = re.compile(rb"\x10%b\x18%b\x20%b(?:\x2a%b)?" % ((_NUMBER,) * 4)).match
_after_value = re.compile(rb"(?:\x30%b)?" % _NUMBER).fullmatch


@dataclass(slots=True)
class Leaf:
    """A leaf of the `key` bucket."""

    records: tuple[bytes, ...]
    spans: tuple[tuple[int, int], ...]
    """The first and last position of each run of readable records."""
    has_start: bool
    has_end: bool


class Pages:
    """The pages of one open file, by kind. Raises OSError."""

    def __init__(self, descriptor: int, file: int) -> None:
        self._descriptor, self._file = descriptor, file
        self._length = os.fstat(descriptor).st_size
        self.meta: bolt.Meta | None = None
        head = os.pread(descriptor, bolt.HEAD, 0)
        with suppress(DataError):
            self.meta = bolt.newest_meta(head)
        self.has_both_metas = self.meta is not None and bolt.has_both_metas(head)
        self.size = self.meta.page_size if self.meta else max(bolt.PAGE_SIZES, key=self._count_headers)
        self.leaves: dict[int, Leaf] = {}
        self.branches: dict[int, list[tuple[int, int]]] = {}
        """The first position and the page of each child, for the branches of the `key` bucket."""
        self.others: list[int] = []
        self._scan()

    def is_blank(self, number: int) -> bool:
        """Return whether a page begins with zeros or is beyond the end of the file."""
        return not any(self._read(number, bolt.HEADER.size))

    def read(self, number: int) -> bolt.Page:
        """Return a page, up to the first overflow page that has become a page of its own. Raises DataError."""
        found = bolt.page(self._read(number, self.size), number)
        parts = [found.data]
        for following in range(number + 1, number + 1 + min(found.overflow, _MAX_PAGE // self.size)):
            data = self._read(following, self.size)
            if not data or _is_header(data, following):
                break
            parts.append(data)
        found.data = b"".join(parts)
        return found

    def _read(self, number: int, length: int) -> bytes:
        return os.pread(self._descriptor, length, number * self.size) if number * self.size < self._length else b""

    def _count_headers(self, size: int) -> int:
        count = self._length // size
        sample = {*range(2, min(count, 500)), *range(2, count, count // 2000 | 1)}
        return sum(_is_header(os.pread(self._descriptor, bolt.HEADER.size, one * size), one) for one in sample)

    def _scan(self) -> None:
        number = 2
        with progress.task("Read every page", total=self._length) as task:
            while number * self.size < self._length:
                count = 1
                with suppress(DataError):
                    found = self.read(number)
                    count = max(1, len(found.data) // self.size)
                    self._classify(found)
                number += count
                task.advance(count * self.size)

    def _classify(self, page: bolt.Page) -> None:
        if page.is_leaf:
            if leaf := self.decode_leaf(page, page.id * self.size):
                self.leaves[page.id] = leaf
                return
        else:
            children = [
                (_position(page.data, at + start, size), child) for at, (start, size, child) in _table(page, "<IIQ")
            ]
            if children and children[0][0] and all(one[0] < other[0] for one, other in pairwise(children)):
                self.branches[page.id] = children
                return
        self.others.append(page.id)

    def decode_leaf(self, page: bolt.Page, offset: int) -> Leaf | None:
        """Return the readable records of a page at an offset in the file; None if it has none."""
        data, end, last = page.data, page.table, 0
        found: list[Record | None] = []
        wrong: set[int] = set()  # the sectors that lack what the table of items promises
        for at, (flags, start, name_size, size) in _table(page, "<IIII"):
            record = None
            if not flags and at + start >= end:
                end = at + start + name_size + size
                if (position := _position(data, at + start, name_size)) > last:
                    with suppress(DataError):
                        record = self._decode(data, position, end - size, end, offset, is_deletion=name_size == 18)
                        last = position
                else:
                    wrong.add((at + start) // _SECTOR)
            found.append(record)
        if not last:
            return None
        padding = data[end : end + -end % _SECTOR]
        if padding.strip(b"\0") or (end > self.size and data[end : end + -end % self.size].strip(b"\0")):
            wrong.add(end // _SECTOR)  # bbolt pads a page with zeros
        records: list[bytes] = []
        spans: list[tuple[int, int]] = []
        for before, one in pairwise([None, *found]):
            if one:
                condition = one.condition or self._judge(data, one.offset - offset, one.size, wrong)
                records.append((one._replace(condition=condition) if condition else one).pack())
                spans.append((spans.pop()[0] if before else one.position, one.position))
        return Leaf(tuple(records), tuple(spans), bool(found[0]), bool(found[-1]))

    def _decode(self, data: bytes, position: int, at: int, end: int, offset: int, *, is_deletion: bool) -> Record:
        """Decode an mvccpb.KeyValue. Its key is of use even if its value is cut off. Raises DataError."""
        revision, sub = divmod(position, 1 << SUB_BITS)
        key, created, version, lease, size, condition = b"", 0, 0, 0, 0, SOUND
        if at < end and data[at : at + 1] == b"\x0a":  # a revision bump leaves an empty record
            length, at = varint(data, at + 1)
            key, at = data[at : min(end, at + length)], at + length
        if at > min(end, len(data)):
            raise DataError("the key is cut off")
        if key and not is_deletion and (fields := _before_value(data, at, end)):
            created, changed, version, size = (varint(one, 0)[0] for one in fields.groups(b"\0"))
            at = fields.end()
            if changed != revision or max(created, version >> 8) > revision or at + size > end:
                raise DataError("the record has another revision")
            if end <= len(data) and (rest := _after_value(data, at + size, end)):
                lease = signed(varint(rest[1], 0)[0]) if rest[1] else 0
            else:
                condition = DAMAGED
        elif at != end or bool(key) != is_deletion or (key.endswith(b"\0") and _is_zeroed(data, (end - 1) // _SECTOR)):
            raise DataError("this is not a record")
        crc, overflows = zlib.crc32(data[at : at + size]), (at + size) // self.size - at // self.size > 0
        return Record(
            revision, sub, condition, True, self._file, offset + at, size, crc,
            not version, created, version, lease, overflows, False, key,
        )  # fmt: skip

    def _judge(self, data: bytes, start: int, size: int, wrong: set[int]) -> int:
        """Return the condition of a value, from the sectors after the one in which it begins."""
        end = start + size
        first, last = (start - 1) // _SECTOR + 1, (end - 1) // _SECTOR
        if first > last:
            return SOUND
        if last in wrong:
            return DAMAGED
        if data.find(_ZEROS, first * _SECTOR, (last + 1) * _SECTOR) >= 0:
            for sector in range(first, last + 1):
                if _is_zeroed(data, sector):
                    at = sector * _SECTOR
                    return DAMAGED if data[at - 1] and min(end - at, at - start) >= _TELLING else SUSPECT
        # A stale last page may have less content than the lost one, and its padding then ends the value.
        return SUSPECT if start // self.size < (end - 1) // self.size and not any(data[end - 4 : end + 17]) else SOUND


def _is_zeroed(data: bytes, sector: int) -> bool:
    return data.startswith(_ZEROS, sector * _SECTOR)


def _is_header(data: bytes, number: int) -> bool:
    return data[:8] == number.to_bytes(8, "little") and data[8:10] in (b"\x01\0", b"\x02\0", b"\x10\0")


def _table(page: bolt.Page, layout: str) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield the offset and the fields of each entry in a page's table of items."""
    table = page.data[bolt.HEADER.size : page.table] if page.table <= len(page.data) else b""
    return zip(range(bolt.HEADER.size, page.table, _ITEM), struct.iter_unpack(layout, table), strict=False)


def _position(data: bytes, at: int, size: int) -> int:
    """Decode the name of a record; 0 if it is none."""
    if size not in (17, 18) or at + size > len(data) or data[at + 17 : at + size] not in (b"", b"t"):
        return 0
    revision, mark, sub = _NAME.unpack_from(data, at)
    return int(revision << SUB_BITS | sub) if mark == b"_" and revision < MAX_REVISION and not sub >> 31 else 0
