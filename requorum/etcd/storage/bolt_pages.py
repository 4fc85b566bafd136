"""The pages of a bbolt file, the B+ tree behind etcd's v3 store (bbolt: page.go, meta.go, bucket.go).

Numbers are stored in the byte order of the machine that wrote them. Only little-endian files are supported.
"""

import itertools
import struct
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass

from requorum.etcd.storage.errors import DataError

MAGIC, VERSION = 0xED0CDAED, 2
BRANCH, LEAF, META, FREELIST = 0x01, 0x02, 0x04, 0x10
NO_FREELIST = (1 << 64) - 1
"""Takes the place of the freelist's page if bbolt is to find the free pages itself."""
BUCKET = 0x01
"""The flag of a leaf item that contains a nested bucket."""
BUCKET_HEADER = 16
"""The bytes of a bucket's value that precede its inline page."""

type Item = tuple[int, bytes, bytes]
"""Flags, key and value in a leaf page."""

HEADER = struct.Struct("<QHHI")  # id, flags, count, overflow
_META = struct.Struct("<IIIIQQQQQQ")
"""Magic, version, page size, flags, root page, sequence, freelist, pages, transaction, checksum."""
LEAF_ITEM = struct.Struct("<IIII")  # flags, position (from this item), key size, value size
BRANCH_ITEM = struct.Struct("<IIQ")  # position, key size, page
MAX_SEPARATOR = 1024
"""Only this much of a key in a branch is read, since a damaged page may claim any size."""
PAGE_SIZES = tuple(1 << power for power in range(9, 17))
HEAD = PAGE_SIZES[-1] + HEADER.size + _META.size
"""The number of leading bytes that contain both meta pages, whatever the page size."""


@dataclass(frozen=True, slots=True)
class Meta:
    """The committed state of the file. bbolt commits by writing its two meta pages alternately."""

    page_size: int
    root: int
    pages: int
    txid: int
    freelist: int = NO_FREELIST

    @property
    def both(self) -> int:
        """The number of leading bytes that contain both meta pages of this file."""
        return self.page_size + HEADER.size + _META.size


def newest_meta(head: bytes) -> Meta:
    """Return the valid meta page with the highest transaction ID, as bbolt does (db.go, `meta`).

    `head` is the first `HEAD` bytes of the file, all of a smaller file, or the first `Meta.both` bytes. Raises
    DataError if neither meta page is valid.
    """
    valid_metas = [meta for at in (0, *PAGE_SIZES) if (meta := _meta(head, at))]
    if not valid_metas:
        raise DataError(f"expected a bbolt meta page, found none with its checksum in the first {len(head)} bytes")
    return max(valid_metas, key=lambda meta: meta.txid)


def has_both_metas(head: bytes) -> bool:
    return bool(_meta(head, 0) and _meta(head, newest_meta(head).page_size))


def _meta(head: bytes, at: int) -> Meta | None:
    if len(head) < at + HEADER.size + _META.size or not HEADER.unpack_from(head, at)[1] & META:
        return None
    at += HEADER.size
    magic, version, page_size, _, root, _, freelist, pages, txid, checksum = _META.unpack_from(head, at)
    if magic != MAGIC or version != VERSION or page_size not in PAGE_SIZES or at - HEADER.size not in (0, page_size):
        return None
    is_intact = _fnv64a(head[at : at + _META.size - 8]) == checksum
    return Meta(page_size, root, pages, txid, freelist) if is_intact else None


def encode_meta(meta: Meta) -> bytes:
    fields = (MAGIC, VERSION, meta.page_size, 0, meta.root, 0, meta.freelist, meta.pages, meta.txid)
    body = _META.pack(*fields, _fnv64a(_META.pack(*fields, 0)[:-8]))
    return (HEADER.pack(meta.txid % 2, META, 0, 0) + body).ljust(meta.page_size, b"\0")


def encode_leaf(number: int, items: list[Item]) -> bytes:
    """Return a leaf page without its padding. The items must be sorted, and fit into one page."""
    table = []
    contents = []
    position = len(items) * LEAF_ITEM.size
    for flags, key, value in items:
        # bbolt counts the position of a key from that key's own entry in the table.
        table.append(LEAF_ITEM.pack(flags, position, len(key), len(value)))
        contents += [key, value]
        position += len(key) + len(value) - LEAF_ITEM.size
    return b"".join([HEADER.pack(number, LEAF, len(items), 0), *table, *contents])


def _fnv64a(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value


@dataclass(slots=True)  # a frozen one is several times slower to create
class Page:
    """A page with its overflow pages. `data` may be only the part that has been read."""

    id: int
    is_leaf: bool
    count: int
    overflow: int
    data: bytes

    def children(self) -> list[int]:
        return [page for _, _, page in self._items(BRANCH_ITEM)]

    def separators(self) -> list[bytes]:
        """Return the first key of each child of a branch page."""
        places = zip(itertools.count(HEADER.size, BRANCH_ITEM.size), self._items(BRANCH_ITEM))
        return [self.data[at + start : at + start + min(size, MAX_SEPARATOR)] for at, (start, size, _) in places]

    def child_of(self, key: bytes) -> int | None:
        """Return the child of a branch page where a key belongs; None if the key sorts before all children."""
        before = bisect_right(self.separators(), key)
        return self.children()[before - 1] if before else None

    def items(self) -> list[Item]:
        """Return the flags, key and value of each item of a leaf page."""
        data = self.data
        size = room = len(data)
        at = HEADER.size
        step = LEAF_ITEM.size
        items: list[Item] = []
        for flags, position, key_size, value_size in self._items(LEAF_ITEM):
            start = at + position
            middle = start + key_size
            end = middle + value_size
            if end > size:
                raise DataError(f"expected an item up to byte {end} of page {self.id}, found {size} bytes")
            if (room := room - end + start) < 0:
                raise DataError(f"expected separate items in page {self.id}, found that they overlap")
            items.append((flags, data[start:middle], data[middle:end]))
            at += step
        return items

    def locate(self, key: bytes) -> tuple[int, bytes] | None:
        """Return the offset of a key's value in a leaf page, and the value; None if the page lacks the key."""
        for number, (_, stored_key, value) in enumerate(self.items()):
            if stored_key == key:
                at = HEADER.size + number * LEAF_ITEM.size
                return at + LEAF_ITEM.unpack_from(self.data, at)[1] + len(key), value
        return None

    @property
    def table(self) -> int:
        """The size in bytes of a leaf page's header and item table."""
        return HEADER.size + self.count * LEAF_ITEM.size

    @property
    def used(self) -> int:
        """The offset after the last item. Only the item table needs to have been read."""
        if not self.count:
            return HEADER.size
        last = list(self._items(LEAF_ITEM if self.is_leaf else BRANCH_ITEM))[-1]
        return self.table - LEAF_ITEM.size + sum(last[1:] if self.is_leaf else last[:2])

    def last_key(self) -> tuple[int, int]:
        """Return the offset and length of the last key in a leaf page."""
        _, position, key_size, _ = list(self._items(LEAF_ITEM))[-1]
        return self.table - LEAF_ITEM.size + position, key_size

    def _items(self, layout: struct.Struct) -> Iterator[tuple[int, ...]]:
        end = HEADER.size + self.count * layout.size
        if end > len(self.data):
            raise DataError(f"expected {self.count} items in page {self.id}, found only {len(self.data)} bytes")
        return layout.iter_unpack(self.data[HEADER.size : end])


def page(data: bytes, number: int) -> Page:
    """Decode a branch or leaf page. `number` is 0 for an inline page. Raises DataError for any other page."""
    if len(data) < HEADER.size:
        raise DataError(f"expected page {number}, found the end of the file")
    stored_id, flags, count, overflow = HEADER.unpack_from(data)
    if stored_id != number or flags not in (BRANCH, LEAF):
        raise DataError(
            f"expected page {number} to be a branch or a leaf, found page {stored_id} with flags {flags:#x}"
        )
    return Page(number, flags == LEAF, count, overflow, data)


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket's root: a page number, or for a small bucket a page stored inline in its value."""

    root: int
    inline: Page | None


def bucket(name: bytes, value: bytes) -> Bucket:
    """Decode the bucket in a leaf item's value. Raises DataError if it is malformed."""
    if len(value) < BUCKET_HEADER:
        raise DataError(f"expected a bucket of at least {BUCKET_HEADER} bytes at {name!r}, found {len(value)}")
    (root,) = struct.unpack_from("<Q", value)
    inline = None if root else page(value[BUCKET_HEADER:], 0)
    if inline and not inline.is_leaf:
        raise DataError(f"expected a leaf inside the bucket {name!r}, found a branch")
    return Bucket(root, inline)
