"""Estimate how large a database is once it is compacted and defragmented, and which keys take that space."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

_PAGE, _PAGE_HEADER = 4096, 16
_FILL = 0.9
"""How full a defragmentation makes each page."""
_ITEM_OVERHEAD = 16 + 17
"""A record's entry in the table of its page, and the revision under which it is stored."""
_EMPTY_DATABASE = 6 * _PAGE
_PREFIX = re.compile(rb"/?(?:[^/]+/){1,2}|/?[A-Za-z]+|.?", re.DOTALL)
"""Up to two directories of a key. A key without a directory is grouped by its first word."""
_PREFIX_BYTES, _MAX_PREFIXES, _SHOWN_PREFIXES = 64, 100_000, 5


class Prefix(NamedTuple):
    """The keys that begin alike."""

    text: bytes
    keys: int
    size: int


@dataclass(frozen=True, slots=True)
class Usage:
    """The space that the current version of every key needs."""

    size: int
    largest: tuple[Prefix, ...]
    keys: int = 0


def estimate_usage(records: Iterable[tuple[bytes, int]]) -> Usage:
    """Return the usage, given each key with the size of its newest record."""
    sizes, counts = Counter[bytes](), Counter[bytes]()
    for key, size in records:
        prefix = _PREFIX.findall(key[:_PREFIX_BYTES])[0]
        if prefix not in sizes and len(sizes) >= _MAX_PREFIXES:
            prefix = key[:2]  # This bounds the memory.
        sizes[prefix] += _stored_bytes(size)
        counts[prefix] += 1
    largest = (Prefix(prefix, counts[prefix], size) for prefix, size in sizes.most_common(_SHOWN_PREFIXES))
    return Usage(_EMPTY_DATABASE + sizes.total(), tuple(largest), counts.total())


def _stored_bytes(record: int) -> int:
    """Return a record's share of a leaf of such records. A leaf has at least two records, and takes whole pages."""
    item = record + _ITEM_OVERHEAD
    count = max(2, int(_PAGE * _FILL - _PAGE_HEADER) // item)
    pages = -(-(_PAGE_HEADER + count * item) // _PAGE)
    return pages * _PAGE // count
