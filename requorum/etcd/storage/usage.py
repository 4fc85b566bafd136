"""Estimate how large a database is once it is compacted and defragmented, and which keys take that space."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

_PAGE, _PAGE_HEADER = 4096, 16
_FILL = 0.9
"""How full a defragmentation makes each page."""
_ITEM_OVERHEAD = 16 + 17
"""A record's entry in the table of its page, and the revision under which it is stored."""
_EMPTY_DATABASE = 6 * _PAGE
_PREFIX = re.compile(rb"/?[^/]+/([^/]+/)?|/?[A-Za-z]+")
"""Up to two directories of a key. A key without a directory is grouped by its first word."""
_PREFIX_BYTES, _MAX_PREFIXES, _SHOWN_PREFIXES = 64, 100_000, 5


class Prefix(NamedTuple):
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
    totals: dict[bytes, list[int]] = {}  # the number of keys, and their size
    deepest, total = b"", [0, 0]  # Neighbours often share both directories, and then need no search.
    for key, size in records:
        if not (deepest and key.startswith(deepest)):
            found = _PREFIX.match(key, 0, _PREFIX_BYTES)
            prefix = found[0] if found else key[:1]
            deepest = prefix if found and found[1] else b""
            if len(totals) >= _MAX_PREFIXES and prefix not in totals:
                prefix = key[:2]  # This bounds the memory.
            total = totals.setdefault(prefix, [0, 0])
        total[0] += 1
        total[1] += _stored_bytes(size)
    prefixes = sorted((Prefix(text, *total) for text, total in totals.items()), key=lambda one: (-one.size, one.text))
    size, keys = sum(one.size for one in prefixes), sum(one.keys for one in prefixes)
    return Usage(_EMPTY_DATABASE + size, tuple(prefixes[:_SHOWN_PREFIXES]), keys)


@lru_cache(maxsize=1 << 14)
def _stored_bytes(record: int) -> int:
    """Return a record's share of a leaf of such records. A leaf has at least two records, and takes whole pages."""
    item = record + _ITEM_OVERHEAD
    count = max(2, int(_PAGE * _FILL - _PAGE_HEADER) // item)
    pages = -(-(_PAGE_HEADER + count * item) // _PAGE)
    return pages * _PAGE // count
