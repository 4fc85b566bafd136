"""Find which keys take the space of a database, and estimate its size once it is compacted and defragmented."""

import heapq
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import NamedTuple

_PAGE = 4096
_PAGE_HEADER = 16
_FILL = 0.9
"""How full a defragmentation makes each page."""
_ITEM_OVERHEAD = 16 + 17
"""A record's entry in the table of its page, and the revision under which it is stored."""
_EMPTY_DATABASE = 6 * _PAGE
_SPARE_PAGES = 2
"""The pages that the first commits after a defragmentation leave free."""
_PREFIX = re.compile(rb"/?[^/]+/([^/]+/)?|/?[A-Za-z]+")
"""Up to two directories of a key. Several keys without a directory are grouped by their first word."""
_PREFIX_BYTES = 64
_NAME_BYTES = 256
_MAX_PREFIXES = 100_000
_SHOWN = 5

KeySizes = tuple[bytes, int, int, int]
"""A key, the size of its live record (0 if it is deleted), and the number and total size of its other records."""


class Prefix(NamedTuple):
    """The live keys with one prefix, and their share of the pages."""

    text: bytes
    keys: int
    size: int


class Consumer(NamedTuple):
    """A key or a prefix, with all of its records. A deletion counts as a revision."""

    size: int
    text: bytes
    live_keys: int
    revisions: int
    history_size: int


@dataclass(frozen=True, slots=True)
class Usage:
    """The space that the keys take."""

    size: int
    """The estimated size after a compaction and a defragmentation."""
    largest: tuple[Prefix, ...]
    """The largest prefixes without their history."""
    keys: int = 0
    largest_keys: tuple[Consumer, ...] = ()
    largest_prefixes: tuple[Consumer, ...] = ()
    history_share: float = 0
    """The share of the records' bytes that a compaction would drop."""


class Space(NamedTuple):
    """The parts of a database file, in bytes. They add up to its size."""

    live: int
    history: int
    free: int


@dataclass(slots=True)
class _Group:
    """The running totals of one prefix."""

    prefix: bytes
    first_key: bytes
    live_keys: int = 0
    deleted_keys: int = 0
    live_bytes: int = 0
    page_bytes: int = 0
    old_records: int = 0
    history_size: int = 0

    @property
    def name(self) -> bytes:
        if self.live_keys + self.deleted_keys == 1 and not self.prefix.endswith(b"/"):
            return self.first_key
        return self.prefix

    @property
    def size(self) -> int:
        return self.live_bytes + self.history_size

    def as_consumer(self) -> Consumer:
        return Consumer(self.size, self.name, self.live_keys, self.live_keys + self.old_records, self.history_size)


def estimate_usage(records: Iterable[tuple[bytes, int]]) -> Usage:
    """Return the usage, given only each key with the size of its newest record."""
    return _sum_up((key, size, 0, 0) for key, size in records)


def compute_usage(keys: Iterable[KeySizes], live_sizes: Iterable[int], page_size: int, other_pages: int) -> Usage:
    """Return the usage of a database that has been read completely.

    `live_sizes` are in the order of their revisions, which decides what shares a page. `other_pages` counts the pages
    in use outside the bucket `key`.
    """
    pages = _count_pages(live_sizes, page_size) + other_pages + _SPARE_PAGES
    return replace(_sum_up(keys), size=pages * page_size)


def _sum_up(keys: Iterable[KeySizes]) -> Usage:
    groups: dict[bytes, _Group] = {}
    group = _Group(b"", b"")
    deepest = b""  # Neighbours often share both directories, and then need no search.
    largest: list[Consumer] = []
    size_to_beat = 0
    key_to_beat = b""
    last_size = page_bytes = 0
    for key, live_size, old_records, old_bytes in keys:
        if not (deepest and key.startswith(deepest)):
            match = _PREFIX.match(key, 0, _PREFIX_BYTES)
            prefix = match[0] if match else key[:1]
            deepest = prefix if match and match[1] else b""
            if prefix not in groups:
                if len(groups) >= _MAX_PREFIXES:
                    prefix = key[:2]  # This bounds the memory.
                groups.setdefault(prefix, _Group(prefix, key[:_NAME_BYTES]))
            group = groups[prefix]
        size = history_size = 0
        if live_size:
            size = live_size + _ITEM_OVERHEAD
            group.live_keys += 1
            group.live_bytes += size
            if live_size != last_size:
                last_size = live_size
                page_bytes = _stored_bytes(live_size)
            group.page_bytes += page_bytes
        else:
            group.deleted_keys += 1
        if old_records:
            history_size = old_bytes + old_records * _ITEM_OVERHEAD
            size += history_size
            group.old_records += old_records
            group.history_size += history_size
        if size > size_to_beat or (size == size_to_beat and key < key_to_beat):
            live_keys = int(live_size > 0)
            largest.append(Consumer(size, key, live_keys, live_keys + old_records, history_size))
            largest.sort(key=_largest_first)
            if len(largest) > _SHOWN:
                largest.pop()
                size_to_beat = largest[-1].size
                key_to_beat = largest[-1].text
    return _rank(list(groups.values()), largest)


def _rank(groups: list[_Group], largest_keys: list[Consumer]) -> Usage:
    live = (Prefix(group.name, group.live_keys, group.page_bytes) for group in groups if group.live_keys)
    record_bytes = sum(group.size for group in groups)
    return Usage(
        size=_EMPTY_DATABASE + sum(group.page_bytes for group in groups),
        largest=tuple(heapq.nsmallest(_SHOWN, live, key=_largest_first)),
        keys=sum(group.live_keys for group in groups),
        largest_keys=tuple(largest_keys),
        largest_prefixes=tuple(heapq.nsmallest(_SHOWN, map(_Group.as_consumer, groups), key=_largest_first)),
        history_share=sum(group.history_size for group in groups) / max(1, record_bytes),
    )


def _largest_first(entry: Prefix | Consumer) -> tuple[int, bytes]:
    return -entry.size, entry.text


def _count_pages(sizes: Iterable[int], page_size: int) -> int:
    """Return the pages of a new tree of these records. A leaf has at least two records, and takes whole pages."""
    limit = int(page_size * _FILL)
    pages = leaves = records = 0
    filled = _PAGE_HEADER
    for size in sizes:
        item = size + _ITEM_OVERHEAD
        if filled + item > limit and records >= 2:
            pages += -(-filled // page_size)
            leaves += 1
            filled = _PAGE_HEADER
            records = 0
        filled += item
        records += 1
    last_leaf = -(-filled // page_size)
    branches = -(-leaves * _ITEM_OVERHEAD // limit)
    return pages + last_leaf + branches


@lru_cache(maxsize=1 << 14)
def _stored_bytes(record: int) -> int:
    """Return a record's share of a leaf of such records. A leaf has at least two records, and takes whole pages."""
    item = record + _ITEM_OVERHEAD
    count = max(2, int(_PAGE * _FILL - _PAGE_HEADER) // item)
    pages = -(-(_PAGE_HEADER + count * item) // _PAGE)
    return pages * _PAGE // count
