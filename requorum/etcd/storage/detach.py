"""Plan edits to a copy of a database: detach it from its cluster, empty a bucket, or bump its revision.

bbolt has checksums only on its meta pages.
"""

from collections.abc import Generator
from dataclasses import replace

from requorum.etcd.storage.backend import COMPACTION_MARKS, find_remote_buckets, read_db
from requorum.etcd.storage.bolt_pages import BUCKET_HEADER, HEAD, HEADER, LEAF, encode_leaf, encode_meta, page
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError
from requorum.etcd.versions import release_of

type Plan = Generator[list[Range], list[bytes], list[tuple[int, bytes]]]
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


def plan_bump(amount: int) -> Plan:
    """Read the edits of `plan_compaction` that raise the revision by `amount`."""
    db = yield from read_db()
    return (yield from plan_compaction(db.revision + amount))


def plan_compaction(revision: int) -> Plan:
    """Read the edits that record a compaction at a revision above the database's. etcd then starts at that revision.

    This is only for a database without WAL entries to apply. One that was never compacted lacks the keys of that record,
    so the bucket `meta` is rewritten.
    """
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    meta = reader.meta
    bucket = (yield from find_remote_buckets(reader)).get(b"meta")
    root_offset = yield from reader.locate_root(b"meta")
    if bucket is None or root_offset is None:
        raise DataError("expected the bucket meta, found none")
    contents = yield from reader.items({b"meta": bucket})
    mark = revision.to_bytes(8, "big") + b"_" + bytes(8)
    values = {key: value for _, key, value in contents[b"meta"]} | dict.fromkeys(COMPACTION_MARKS, mark)
    number = bucket.root or meta.pages
    leaf = encode_leaf(number, [(0, key, values[key]) for key in sorted(values)])
    if len(leaf) > meta.page_size:
        raise DataError(f"expected the bucket meta to fit into one page, found {len(leaf)} bytes")
    edits = [(number * meta.page_size, leaf.ljust(meta.page_size, b"\0"))]
    if bucket.inline:
        # There is no room in the parent's page, so the bucket moves to a new page at the end of the file.
        edits.append((root_offset - BUCKET_HEADER, number.to_bytes(8, "little")))
        for txid in (meta.txid + 1, meta.txid + 2):
            edits.append((txid % 2 * meta.page_size, encode_meta(replace(meta, pages=number + 1, txid=txid))))
    return edits


def _emptied(header: bytes) -> bytes:
    number, _, _, overflow = HEADER.unpack(header)
    return HEADER.pack(number, LEAF, 0, overflow)
