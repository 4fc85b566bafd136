"""Traverse a bbolt file: a remote one in rounds of byte ranges, a local one item by item."""

from collections.abc import Generator, Iterator
from typing import Protocol

from requorum.etcd.storage.bolt_pages import BUCKET_HEADER, Bucket, Item, Meta, Page, bucket, newest_meta, page
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError

type Range = tuple[int, int]
"""Offset and length, in bytes."""

type Visited = dict[int, int]
"""Page numbers, as one bit mask for each 1,024 of them. A set would take 100 MB for a database of 8 GB."""

READ_AHEAD = 16 << 10
"""The number of bytes requested at the start of a page. This covers most overflow pages and saves a round trip."""
_MAX_UNUSED = 1 << 20
"""A page with more bytes after its items is not loaded. One flipped bit in its header could otherwise take gigabytes."""


class Image(Protocol):
    """The complete content of a file, such as `bytes` or an `mmap`."""

    def __getitem__(self, part: slice, /) -> bytes: ...


class Reader:
    """Read one consistent state of a remote file. Each round ends by rereading the meta pages to detect changes."""

    def __init__(self, head: bytes) -> None:
        self.meta: Meta = newest_meta(head)
        self._chunks = [(0, head)]

    def items(
        self, buckets: dict[bytes, Bucket], last_of: bytes | None = None
    ) -> Generator[list[Range], list[bytes], dict[bytes, list[Item]]]:
        """Read all items of these buckets, one tree level at a time. For the bucket `last_of`, read only the last key."""
        contents: dict[bytes, list[Item]] = {name: [] for name in buckets}
        level = [(name, bucket.inline) for name, bucket in buckets.items() if bucket.inline]
        wanted = [(name, bucket.root) for name, bucket in buckets.items() if not bucket.inline]
        seen: Visited = {}
        while level or wanted:
            level += yield from self._pages(wanted, seen, last_of)
            wanted = []
            for name, node in level:
                if not node.is_leaf:
                    wanted += [(name, child) for child in node.children()[-1 if name == last_of else 0 :]]
                elif name != last_of:
                    contents[name] += node.items()
                elif node.count:
                    contents[name] = [(0, (yield from self._last_key(node)), b"")]
            level = []
        return contents

    def leaf_up_to(self, key: bytes, bucket: Bucket) -> Generator[list[Range], list[bytes], list[Item]]:
        """Read the items up to `key` of the leaf in which it belongs."""
        leaf = yield from self._leaf_of(key, bucket)
        return [item for item in leaf.items() if item[1] <= key] if leaf else []

    def locate(self, name: bytes, key: bytes) -> Generator[list[Range], list[bytes], tuple[int, bytes] | None]:
        """Read the offset in the file of a key's value in the bucket `name`, and the value; None if either is missing."""
        root = yield from self._leaf_of(name, Bucket(self.meta.root, None))
        if root is None or (entry := root.locate(name)) is None:
            return None
        leaf = yield from self._leaf_of(key, bucket(name, entry[1]))
        if leaf is None or (item := leaf.locate(key)) is None:
            return None
        inline_start = root.id * self.meta.page_size + entry[0] + BUCKET_HEADER
        return (leaf.id * self.meta.page_size or inline_start) + item[0], item[1]

    def locate_root(self, name: bytes) -> Generator[list[Range], list[bytes], int | None]:
        """Read the offset in the file of a bucket's root page, which may be inline; None if the bucket is missing."""
        root, size = (yield from self._leaf_of(name, Bucket(self.meta.root, None))), self.meta.page_size
        if root is None or (entry := root.locate(name)) is None:
            return None
        return bucket(name, entry[1]).root * size or root.id * size + entry[0] + BUCKET_HEADER

    def _leaf_of(self, key: bytes, bucket: Bucket) -> Generator[list[Range], list[bytes], Page | None]:
        """Read the leaf in which a key belongs; None if the key sorts before all leaves."""
        seen: Visited = {}
        node, number = bucket.inline, None if bucket.inline else bucket.root
        while number is not None:
            [(_, node)] = yield from self._pages([(b"", number)], seen, None)
            number = None if node.is_leaf else node.child_of(key)
        return node if node is not None and node.is_leaf else None

    def _pages(
        self, wanted: list[tuple[bytes, int]], seen: Visited, last_of: bytes | None
    ) -> Generator[list[Range], list[bytes], list[tuple[bytes, Page]]]:
        """Read pages with their overflow pages. For a leaf of the bucket `last_of`, read only the item table."""
        size = self.meta.page_size
        for _, number in wanted:
            check_page(self.meta, number, seen)
        starts = yield from self._read([(number * size, max(READ_AHEAD, size)) for _, number in wanted])
        ranges: list[Range] = []
        for (name, number), data in zip(wanted, starts, strict=True):
            node = page(data, number)
            check_overflow(self.meta, node)
            table_only = name == last_of and node.is_leaf
            ranges.append((number * size, node.table if table_only else (node.overflow + 1) * size))
        contents = yield from self._read(ranges)
        return [(name, page(data, number)) for (name, number), data in zip(wanted, contents, strict=True)]

    def _last_key(self, leaf: Page) -> Generator[list[Range], list[bytes], bytes]:
        at, length = leaf.last_key()
        if leaf.id == 0:  # an inline page, which is already complete
            return leaf.data[at : at + length]
        if at + length > (leaf.overflow + 1) * self.meta.page_size:
            raise DataError(f"expected the last key of page {leaf.id} inside it, found it at byte {at}")
        [key] = yield from self._read([(leaf.id * self.meta.page_size + at, length)])
        return key

    def _read(self, ranges: list[Range]) -> Generator[list[Range], list[bytes], list[bytes]]:
        """Read byte ranges, using cached chunks where possible. A range at the end of the file comes back shorter."""
        missing = [byte_range for byte_range in ranges if self._cached(*byte_range) is None]
        fetched: dict[Range, bytes] = {}
        if missing:
            *chunks, head = yield [*missing, (0, self.meta.both)]
            if newest_meta(head) != self.meta:
                raise ConcurrentWriteError(
                    "the database was changed while it was read: etcd is writing to it; read it again"
                )
            fetched = dict(zip(missing, chunks, strict=True))
            self._chunks += [(at, data) for (at, _), data in fetched.items()]
        return [
            fetched[byte_range] if byte_range in fetched else self._cached(*byte_range) or b"" for byte_range in ranges
        ]

    def _cached(self, at: int, length: int) -> bytes | None:
        for start, data in self._chunks:
            if start <= at and at + length <= start + len(data):
                return data[at - start : at - start + length]
        return None


def scan(image: Image, meta: Meta, bucket: Bucket) -> Iterator[Item]:
    for leaf in leaves(image, meta, bucket):
        yield from leaf.items()


def leaves(image: Image, meta: Meta, bucket: Bucket, *, backwards: bool = False) -> Iterator[Page]:
    return (node for node in walk(image, meta, bucket, backwards=backwards) if node.is_leaf)


def walk(image: Image, meta: Meta, bucket: Bucket, *, backwards: bool = False) -> Iterator[Page]:
    """Yield the pages of a bucket in key order, each branch before its children."""
    seen: Visited = {}
    pending = [] if bucket.inline else [bucket.root]  # a stack
    if bucket.inline:
        yield bucket.inline
    size, span = meta.page_size, 1
    while pending:
        number = pending.pop()
        check_page(meta, number, seen)
        node = page(image[number * size : (number + span) * size], number)  # neighbours tend to have the same size
        if node.overflow + 1 != span or number + span > meta.pages:
            check_overflow(meta, node)
            length = (node.overflow + 1) * size
            node.data = node.data[:length] if node.overflow < span else image[number * size : number * size + length]
            span = min(node.overflow + 1, 4)
        yield node
        if not node.is_leaf:
            pending += node.children() if backwards else reversed(node.children())


def page_at(image: Image, meta: Meta, number: int) -> Page:
    """Return a page of a complete file, with its overflow pages. Raises DataError for a damaged one."""
    size = meta.page_size
    node = page(image[number * size : (number + 1) * size], number)
    check_overflow(meta, node)
    return page(image[number * size : (number + 1 + node.overflow) * size], number) if node.overflow else node


def check_page(meta: Meta, number: int, seen: Visited) -> None:
    """Add a page number to `seen`. Raises DataError if it is out of range or was already visited."""
    if not 1 < number < meta.pages:
        raise DataError(f"expected a page from 2 to {meta.pages - 1} in the database, found page {number}")
    group, bit = number >> 10, 1 << (number & 1023)
    if (mask := seen.get(group, 0)) & bit:
        raise DataError(f"expected one reference to page {number} of the database, found a second one")
    seen[group] = mask | bit


def check_overflow(meta: Meta, node: Page) -> None:
    """Raise DataError if a page's overflow extends past the last page of the database, or far past its items."""
    if node.id + node.overflow >= meta.pages:
        raise DataError(
            f"expected page {node.id} to end by page {meta.pages - 1}, found {node.overflow} overflow pages"
        )
    length = node.overflow * meta.page_size
    if length > _MAX_UNUSED and node.table <= len(node.data) and length > node.used + _MAX_UNUSED:
        raise DataError(f"expected {node.used} bytes in page {node.id}, found {node.overflow} overflow pages")
