"""Plan edits to a copy of a database: detach it from its cluster, or empty a bucket. bbolt has no checksums on these pages."""

from __future__ import annotations

from collections.abc import Generator
from typing import TypeAlias

from requorum.etcd.storage.bolt_pages import HEAD, HEADER, LEAF, page
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError
from requorum.etcd.versions import release_of

Plan: TypeAlias = Generator[list[Range], list[bytes], list[tuple[int, bytes]]]
"""Reads edits, as offsets and bytes. The protocol is that of `read_db`."""


def plan_detachment() -> Plan:
    """Read the edits after which a database has no members and has applied no entry, as after `snapshot restore`."""
    [head] = yield [(0, HEAD)]
    index = yield from Reader(head).locate(b"meta", b"consistent_index")
    edits = yield from plan_emptying(b"members")
    return [(index[0], bytes(len(index[1]))), *edits] if index else edits


def keeps_old_members(tool_version: str) -> bool:
    """Return whether `snapshot restore` of this version is known to leave the old cluster's members in the database."""
    return () < release_of(tool_version) < (3, 5)


def plan_forgetting_members() -> Plan:
    """Read the edits that drop the members and the removed members, as `snapshot restore` does from etcd 3.5 on.

    Up to 3.5, etcd takes its members from the v2 store, and writes each into the database when that member starts.
    """
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    edits = []
    for name in (b"members", b"members_removed"):
        if not (at := (yield from reader.locate_root(name))):
            continue
        [header] = yield [(at, HEADER.size)]
        # A bucket of several pages stays. Its leaves would be neither used nor free, which fails bbolt's check.
        if page(header, int.from_bytes(header[:8], "little")).is_leaf:
            edits.append((at, _emptied(header)))
    return edits


def plan_emptying(name: bytes) -> Plan:
    """Read the edit after which a bucket of one page has no items."""
    [head] = yield [(0, HEAD)]
    if not (at := (yield from Reader(head).locate_root(name))):
        return []
    [header] = yield [(at, HEADER.size)]
    if len(header) < HEADER.size:
        raise DataError(f"expected the page of the {name.decode()} at byte {at}, found the end of the file")
    return [(at, _emptied(header))]


def _emptied(header: bytes) -> bytes:
    number, _, _, overflow = HEADER.unpack(header)
    return HEADER.pack(number, LEAF, 0, overflow)
