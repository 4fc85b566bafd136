"""Check the structure of a bbolt file.

Invariant: each page belongs to one tree, to the freelist, or is free. Keys ascend, and a branch names the first key of
each child, because bbolt finds a child by that key when it rewrites it (bbolt: tx_check.go, node.go, freelist.go).
"""

import struct
from collections.abc import Iterator

from requorum.etcd.storage.bolt_pages import (
    BUCKET,
    FREELIST,
    HEADER,
    MAX_SEPARATOR,
    NO_FREELIST,
    Bucket,
    Item,
    Meta,
    Page,
)
from requorum.etcd.storage.bolt_reader import Image, walk
from requorum.etcd.storage.errors import DataError

_LONG_FREELIST = 0xFFFF
"""With this count in the header, the first entry is the real count."""
_ENTRY = struct.Struct("<Q")


class PageCheck:
    """Read the trees of a file, each once, and then its freelist. The methods raise DataError."""

    def __init__(self, image: Image, meta: Meta) -> None:
        self._image, self._meta = image, meta
        self.used = bytearray(b"\1\1".ljust(meta.pages, b"\0"))
        """A byte for each page, which is 1 for the meta pages and for those of the trees that have been read."""

    def leaves(self, bucket: Bucket) -> Iterator[tuple[Page, list[Item]]]:
        """Yield each leaf with its items. The caller checks their order."""
        expected = [b""]  # a stack of the first keys of the pages to come; empty for the root
        for page in walk(self._image, self._meta, bucket):
            if page.id:
                _claim(self.used, page.id, page.overflow + 1)
            first = expected.pop()
            if page.is_leaf:
                items = page.items()
                first_key = items[0][1][:MAX_SEPARATOR] if items else b""
            else:
                keys = page.separators()
                if not (keys and all(keys)):
                    raise DataError(f"the branch in page {page.id} lacks a key")
                first_key = keys[0]
                expected += reversed(keys)
            if first and first_key != first:
                raise DataError(f"page {page.id} does not begin with the key that its parent names")
            if page.is_leaf:
                yield page, items

    def items(self, bucket: Bucket) -> Iterator[Item]:
        """Yield the items of a bucket, and check their order. In etcd's files, only the root contains buckets."""
        earlier, flags = b"", BUCKET * (bucket.root == self._meta.root)
        for leaf, items in self.leaves(bucket):
            for item in items:
                if item[1] <= earlier or item[0] != flags:
                    raise DataError(f"the items in page {leaf.id} are out of order or of the wrong kind")
                earlier = item[1]
                yield item

    def check_freelist(self) -> None:
        """Check the list of free pages, if the file stores one. A page that it omits only wastes space."""
        number, size, taken = self._meta.freelist, self._meta.page_size, self.used.copy()
        if number == NO_FREELIST:
            return
        own, flags, count, overflow = HEADER.unpack_from(self._image[number * size : (number + 1) * size].ljust(size))
        if (own, flags) != (number, FREELIST):
            raise DataError(f"expected it in page {number}, found page {own} with flags {flags:#x}")
        _claim(taken, number, overflow + 1)
        start = number * size + HEADER.size
        if count == _LONG_FREELIST:
            [count] = _ENTRY.unpack(self._image[start : start + _ENTRY.size])
            start += _ENTRY.size
        if count > self._meta.pages or (end := start + count * _ENTRY.size) > (number + overflow + 1) * size:
            raise DataError(f"page {number} has no room for {count} entries")
        for (free,) in _ENTRY.iter_unpack(self._image[start:end]):
            _claim(taken, free, 1)


def _claim(used: bytearray, first: int, count: int) -> None:
    end = first + count
    if end > len(used):
        raise DataError(f"page {end - 1} is beyond the end of the database")
    while first < end:
        if used[first]:
            raise DataError(f"page {first} is used twice")
        used[first] = 1
        first += 1
