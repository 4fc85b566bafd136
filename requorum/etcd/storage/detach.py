"""Detach a copy of a database from its cluster, as `snapshot restore` does. bbolt has no checksums on these pages."""

from __future__ import annotations

from collections.abc import Generator

from requorum.etcd.storage.bolt_pages import HEAD, HEADER, LEAF
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError


def plan_detachment() -> Generator[list[Range], list[bytes], list[tuple[int, bytes]]]:
    """Read the edits, as offsets and bytes, after which a database has no members and has applied no entry.

    The protocol is that of `read_db`.
    """
    [head] = yield [(0, HEAD)]
    reader, edits = Reader(head), []
    if index := (yield from reader.locate(b"meta", b"consistent_index")):
        edits.append((index[0], bytes(len(index[1]))))
    if at := (yield from reader.locate_root(b"members")):
        [header] = yield [(at, HEADER.size)]
        if len(header) < HEADER.size:
            raise DataError(f"expected the page of the members at byte {at}, found the end of the file")
        number, _, _, overflow = HEADER.unpack(header)
        edits.append((at, HEADER.pack(number, LEAF, 0, overflow)))
    return edits
