"""The simple method that a rescue must not fall behind: keep the readable tree, and fill its holes from all pages."""

from contextlib import suppress
from itertools import pairwise

from requorum.etcd.storage.backend import buckets_of, revision_of
from requorum.etcd.storage.bolt_pages import BRANCH_ITEM, HEADER, Page, newest_meta, page
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse

Records = dict[bytes, tuple[bytes, bytes | None]]
"""The key and value by revision. A deletion has no value."""
_FIRST, _LAST = b"", b"\xff"


def read_keys(data: bytes, size: int) -> dict[bytes, bytes]:
    """Return the current keys of a damaged database with pages of this size. No WAL is used."""
    tree: Records = {}
    loose: Records = {}
    holes = []

    def read(number: int) -> Page:
        overflow = page(data[number * size : (number + 1) * size], number).overflow
        return page(data[number * size : (number + 1 + overflow) * size], number)

    def walk(number: int, low: bytes, high: bytes, depth: int) -> None:
        with suppress(DataError):
            one = read(number)
            keys = [item[1] for item in one.items()] if one.is_leaf else _branch_keys(one)
            if keys and depth < 10 and (not depth or keys[0] == low) and keys[-1] < high:
                if one.is_leaf:
                    tree.update(_records(one))
                else:
                    for child, bounds in zip(one.children(), pairwise([*keys, high]), strict=True):
                        walk(child, *bounds, depth + 1)
                return
        holes.append((low, high))

    roots = [(-1, 0)]
    for head in (data[:size], bytes(size) + data[size : 2 * size]):
        with suppress(DataError, KeyError):
            meta = newest_meta(head)
            roots.append((meta.txid, buckets_of(read(meta.root).items())[b"key"].root))
    walk(max(roots)[1], _FIRST, _LAST, 0)
    holes += [(_FIRST, min(tree, default=_LAST)), (max(tree, default=_FIRST), _LAST)]  # in case the root is stale
    for number in range(2, len(data) // size):
        with suppress(DataError):
            if (leaf := read(number)).is_leaf:
                loose.update(_records(leaf))
    records = {at: one for at, one in loose.items() if any(low <= at < high for low, high in holes)} | tree
    newest = dict(records[at] for at in sorted(records))
    return {key: value for key, value in newest.items() if value is not None}


def _branch_keys(branch: Page) -> list[bytes]:
    offsets = (HEADER.size + number * BRANCH_ITEM.size for number in range(branch.count))
    items = ((at, *BRANCH_ITEM.unpack_from(branch.data, at)) for at in offsets)
    return [branch.data[at + position : at + position + size] for at, position, size, _ in items]


def _records(leaf: Page) -> Records:
    found: Records = {}
    for _, revision, record in leaf.items():
        (main, is_tombstone), fields = revision_of(revision), parse(record)
        if not fields.bytes(1) or not (is_tombstone or fields.number(3) == main):
            raise DataError("not a record of this revision")
        found[revision] = (fields.bytes(1), None if is_tombstone else fields.bytes(5))
    return found
