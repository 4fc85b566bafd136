"""Write a new bbolt file from sorted items. Memory holds only one unfinished page for each level of the tree."""

import os
import struct
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import BinaryIO

from requorum.common.files import sha256_of
from requorum.etcd.storage.bolt_pages import (
    BRANCH,
    BRANCH_ITEM,
    BUCKET,
    FREELIST,
    HEADER,
    LEAF,
    LEAF_ITEM,
    Meta,
    encode_meta,
)
from requorum.etcd.storage.errors import DataError

type Items = Iterable[tuple[bytes, bytes]]
"""Keys and values, in ascending order of the keys."""

_FREELIST_PAGE = 2
_MIN_ITEMS = 4
"""bbolt does not split a page with so few items either. Large items would otherwise waste up to half of the file."""
_MIN_CHILDREN = 2
"""bbolt panics when it rebalances the only child of a branch."""
_BUFFER = 1 << 20


def write_database(path: Path, buckets: Mapping[bytes, Items], *, page_size: int = 4096, checksum: bool = True) -> None:
    """Write a database that only its owner can read. The buckets are consumed in the order of the mapping.

    With `checksum`, the file ends with its SHA-256, as the output of `etcdctl snapshot save` does. The file is not
    synced. Raises DataError if a bucket's keys do not ascend, and OSError. A partial file has no meta pages.
    """
    with open(path, "w+b", _BUFFER, opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        writer = _Writer(file, page_size)
        roots = {name: struct.pack("<QQ", writer.write_tree(items), 0) for name, items in buckets.items()}
        root = writer.write_tree(sorted(roots.items()), BUCKET)
        file.seek(0)
        # The meta pages come last, so that an interrupted write does not look like a database.
        for txid in (0, 1):
            file.write(encode_meta(Meta(page_size, root, writer.pages, txid, _FREELIST_PAGE)))
        if checksum:
            file.seek(0)
            file.write(bytes.fromhex(sha256_of(file)))


class _Writer:
    """Append trees to a file, each child before its parent."""

    def __init__(self, file: BinaryIO, page_size: int) -> None:
        self._file = file
        self._page_size = page_size
        self._levels: list[list[tuple[bytes, int]]] = []
        """The first key and the number of each page that has no parent yet, from the leaves upwards."""
        self.pages = _FREELIST_PAGE
        file.seek(self.pages * page_size)
        self._write_page(FREELIST, [], [])

    def write_tree(self, items: Items, flags: int = 0) -> int:
        """Write the pages of a bucket, and return the number of its root."""
        self._levels = []
        leaf: list[tuple[bytes, bytes]] = []
        used = HEADER.size
        previous = b""
        for key, value in items:
            if key <= previous:
                raise DataError(f"expected a key after {previous[:40]!r} for the new database, found {key[:40]!r}")
            size = LEAF_ITEM.size + len(key) + len(value)
            room = -used % self._page_size
            if len(leaf) >= _MIN_ITEMS and size > room:
                self._write_leaf(leaf, flags)
                leaf = []
                used = HEADER.size
            leaf.append((key, value))
            used = used + size
            previous = key
        self._write_leaf(leaf, flags)
        level = 0
        while len(self._levels[level]) > 1:
            self._write_branch(level, len(self._levels[level]))
            level += 1
        return self._levels[level][0][1]

    def _write_leaf(self, items: list[tuple[bytes, bytes]], flags: int) -> None:
        table = []
        position = len(items) * LEAF_ITEM.size
        for key, value in items:
            # bbolt counts the position of a key from that key's own entry in the table.
            table.append(LEAF_ITEM.pack(flags, position, len(key), len(value)))
            position += len(key) + len(value) - LEAF_ITEM.size
        number = self._write_page(LEAF, table, [part for item in items for part in item])
        self._add_child(0, items[0][0] if items else b"", number)

    def _add_child(self, level: int, key: bytes, number: int) -> None:
        if level == len(self._levels):
            self._levels.append([])
        self._levels[level].append((key, number))
        # A revision is one byte longer if it is a deletion. Keys that vary more only make the page overflow.
        capacity = max(_MIN_CHILDREN, (self._page_size - HEADER.size) // (BRANCH_ITEM.size + len(key) + 1))
        # Some children are held back, so that the last branch of this level has enough of them.
        if len(self._levels[level]) >= capacity + _MIN_CHILDREN:
            self._write_branch(level, capacity)

    def _write_branch(self, level: int, count: int) -> None:
        children = self._levels[level][:count]
        self._levels[level] = self._levels[level][count:]
        table = []
        position = count * BRANCH_ITEM.size
        for key, child in children:
            table.append(BRANCH_ITEM.pack(position, len(key), child))
            position += len(key) - BRANCH_ITEM.size
        keys = [key for key, _ in children]
        number = self._write_page(BRANCH, table, keys)
        self._add_child(level + 1, keys[0], number)

    def _write_page(self, kind: int, table: list[bytes], contents: list[bytes]) -> int:
        body = b"".join(table + contents)
        number = self.pages
        size = HEADER.size + len(body)
        overflow = (size - 1) // self._page_size
        self._file.writelines((HEADER.pack(number, kind, len(table), overflow), body, bytes(-size % self._page_size)))
        self.pages += overflow + 1
        return number
