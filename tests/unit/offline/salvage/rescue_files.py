"""Write small databases page by page, so that a test decides what is in the tree, free, stale or lost."""

import struct
from collections.abc import Mapping, Sequence
from pathlib import Path

from requorum.etcd.storage import bolt_pages as bolt
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue.buckets import SHAPES
from requorum.offline.salvage.rescue.result import Database
from tests.unit.etcd.wal_writer import FIRST, Writer
from tests.unit.offline.salvage.history_files import name_of

PAGE = 4096
APPLIED = 100
"""The index of the last entry that a database includes."""
Item = tuple[bytes, bytes]


def record(revision: int, key: bytes = b"", value: bytes = b"old", *, created: int = 0, lease: int = 0) -> Item:
    """Return a put, by default of the new key `k<revision>`. With `created`, it is the key's second version."""
    fields = encode(key or b"k%d" % revision, created or revision, revision, 2 if created else 1, value)
    return name_of(revision), fields + (encode_field(6, lease) if lease else b"")


def records(*revisions: int) -> list[Item]:
    return [record(revision) for revision in revisions]


def tombstone(revision: int, key: bytes) -> Item:
    return name_of(revision) + b"t", encode(key)


def lease_item(lease: int) -> Item:
    return lease.to_bytes(8, "big"), encode(lease, 60)


def leaf_page(number: int, items: Sequence[Item], flags: int = 0) -> bytes:
    table = b""
    body = b""
    for at, (key, value) in enumerate(items):
        table += bolt.LEAF_ITEM.pack(flags, 16 * (len(items) - at) + len(body), len(key), len(value))
        body += key + value
    overflow = (bolt.HEADER.size + len(table + body) - 1) // PAGE
    return bolt.HEADER.pack(number, bolt.LEAF, len(items), overflow) + table + body


class Image:
    """A database file. Each method that appends a page returns its number."""

    def __init__(self) -> None:
        self.data = bytearray(2 * PAGE)

    def _append(self, page: bytes) -> int:
        number = len(self.data) // PAGE
        self.data += struct.pack("<Q", number) + page[8:] + bytes(-len(page) % PAGE)
        return number

    def leaf(self, items: Sequence[Item]) -> int:
        return self._append(leaf_page(0, items))

    def branch(self, children: Mapping[bytes, int]) -> int:
        table = b""
        body = b""
        for at, (key, child) in enumerate(children.items()):
            table += bolt.BRANCH_ITEM.pack(16 * (len(children) - at) + len(body), len(key), child)
            body += key
        return self._append(bolt.HEADER.pack(0, bolt.BRANCH, len(children), 0) + table + body)

    def root(self, keys: int | Sequence[Item], *, applied=APPLIED, compacted=0, finished=None, **buckets) -> int:
        """Append a root, and name it in both meta pages. `keys` is a page, or the items of an inline bucket."""
        buckets["meta"] = [
            (b"consistent_index", applied.to_bytes(8, "big")),
            (b"finishedCompactRev", name_of(compacted if finished is None else finished)),
            (b"scheduledCompactRev", name_of(compacted)),
        ]
        values = {name: _bucket(buckets.get(name.decode(), ())) for name in SHAPES} | {b"key": _bucket(keys)}
        number = self._append(leaf_page(0, sorted(values.items()), bolt.BUCKET))
        metas = (bolt.encode_meta(bolt.Meta(PAGE, number, number + 1, txid)) for txid in (0, 1))
        self.data[: 2 * PAGE] = b"".join(metas)
        return number

    def without(self, *pages: int) -> Image:
        for number in pages:
            self.data[number * PAGE : (number + 1) * PAGE] = bytes(PAGE)
        return self

    def save(self, path: Path, *, is_backup: bool = False) -> Database:
        path.write_bytes(self.data)
        return Database(path.name, path, is_backup)


def _bucket(content: int | Sequence[Item]) -> bytes:
    return struct.pack("<QQ", content, 0) if isinstance(content, int) else bytes(16) + leaf_page(0, content)


def image_of(*leaves: Sequence[Item], free: Sequence[Sequence[Item]] = (), **root) -> Image:
    """Return a database that has these leaves from page 2 on, followed by their branch, the root and the free leaves."""
    image = Image()
    image.root(image.branch({items[0][0]: image.leaf(items) for items in leaves}), **root)
    for items in free:
        image.leaf(items)
    return image


def wal(*requests: bytes, first: int = APPLIED + 1) -> Stretch:
    """Return entries of member 7, which by default continue a database."""
    writer = Writer()
    for index, request in enumerate(requests, first):
        writer.entry(index, 2, request)
    writer.state(2, first + len(requests) - 1)
    [stretch] = read_remains("wal", [(FIRST, writer.content + bytes(64))]).stretches
    return stretch
