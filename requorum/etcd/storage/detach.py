"""Plan edits to a copy of a database: detach it from its cluster, or empty a bucket. bbolt has no checksums on these pages."""

from __future__ import annotations

from collections.abc import Generator
from typing import TypeAlias

from requorum.etcd.storage.bolt_pages import HEAD, HEADER, LEAF
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError

Plan: TypeAlias = Generator[list[Range], list[bytes], list[tuple[int, bytes]]]
"""Reads edits, as offsets and bytes. The protocol is that of `read_db`."""


def plan_detachment() -> Plan:
    """Read the edits after which a database has no members and has applied no entry, as after `snapshot restore`."""
    [head] = yield [(0, HEAD)]
    index = yield from Reader(head).locate(b"meta", b"consistent_index")
    edits = yield from plan_emptying(b"members")
    return [(index[0], bytes(len(index[1]))), *edits] if index else edits


def plan_emptying(name: bytes) -> Plan:
    """Read the edit after which a bucket of one page has no items."""
    [head] = yield [(0, HEAD)]
    if not (at := (yield from Reader(head).locate_root(name))):
        return []
    [header] = yield [(at, HEADER.size)]
    if len(header) < HEADER.size:
        raise DataError(f"expected the page of the {name.decode()} at byte {at}, found the end of the file")
    number, _, _, overflow = HEADER.unpack(header)
    return [(at, HEADER.pack(number, LEAF, 0, overflow))]
