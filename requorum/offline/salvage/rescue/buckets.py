"""Read the root pages of a damaged database, and the buckets other than `key`."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TypeAlias

from requorum.etcd.storage import bolt_pages as bolt
from requorum.etcd.storage.auth_store import read_auth_store
from requorum.etcd.storage.backend import read_learners, read_member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.patroni import json_object
from requorum.etcd.storage.protobuf import parse
from requorum.offline.salvage.rescue.pages import MAX_REVISION, Pages

Items: TypeAlias = dict[bytes, bytes]

_MAX_ROOTS = 8
"""How many of the newest root pages are examined."""
_is_id = re.compile(rb"[0-9a-f]{1,16}").fullmatch
_is_word = re.compile(rb"[A-Za-z_]+").fullmatch


def _is_user(name: bytes, value: bytes) -> bool:
    fields = parse(value)
    is_hash = re.fullmatch(rb"(\$2[!-~]{57,58})?", fields.bytes(2))
    return fields.bytes(1) == name and bool(is_hash) and len(fields.repeated) > 1


def _is_role(name: bytes, value: bytes) -> bool:
    return parse(value).bytes(1) == name and not _is_user(name, value) and bool(read_auth_store(0, [], [value]))


def _is_mark(name: bytes, value: bytes) -> bool:
    is_revision = name.endswith(b"CompactRev")
    if is_revision or name in (b"consistent_index", b"term", b"authRevision"):
        return len(value) == (17 if is_revision else 8) and int.from_bytes(value[:8], "big") < MAX_REVISION
    if name in (b"confState", b"downgrade"):
        return bool(json_object(value)) and read_learners(value) is not None
    if name in (b"clusterVersion", b"storageVersion"):
        return bool(re.fullmatch(rb"\d\.\d{1,3}\.\d{1,3}", value))
    return value in (b"\0", b"\1") if name == b"authEnabled" else bool(_is_word(name))


SHAPES: dict[bytes, Callable[[bytes, bytes], object]] = {
    b"alarm": lambda name, value: not value and parse(name).number(2),
    b"auth": lambda name, value: name in (b"authEnabled", b"authRevision") and _is_mark(name, value),
    b"authRoles": _is_role,
    b"authUsers": _is_user,
    b"cluster": _is_mark,
    b"lease": lambda name, value: parse(value).number(1).to_bytes(8, "big") == name and parse(value).number(2),
    b"members": lambda name, value: _is_id(name) and read_member(name, value),
    b"members_removed": lambda name, value: _is_id(name) and value == b"removed",
    b"meta": _is_mark,
}
"""For each bucket, a test of whether an item can belong to it. It may raise DataError."""


@dataclass
class Root:
    """What one transaction left in the small buckets."""

    page: int = 0
    keys: bolt.Bucket | None = None
    keys_offset: int = 0
    """Where the `key` bucket's page is in the file, if it is inline."""
    buckets: dict[bytes, Items] = field(default_factory=lambda: {name: {} for name in SHAPES})
    damaged: set[bytes] = field(default_factory=lambda: set(SHAPES))

    def number(self, name: bytes, bucket: bytes = b"meta") -> int:
        """Return a stored number or revision; 0 if it is absent."""
        return int.from_bytes(self.buckets[bucket].get(name, b"")[:8], "big")

    @property
    def applied(self) -> int:
        """The index of the last entry that it includes."""
        return self.number(b"consistent_index")

    @property
    def finished(self) -> int:
        """The revision of the last finished compaction."""
        return self.number(b"finishedCompactRev")

    @property
    def compacted(self) -> int:
        """The revision of the last compaction that has begun."""
        return max(self.finished, self.number(b"scheduledCompactRev"))

    @property
    def member_ids(self) -> set[int]:
        """The present and the former members."""
        return {int(one, 16) for name in (b"members", b"members_removed") for one in self.buckets[name]}


def find_roots(pages: Pages) -> list[Root]:
    """Return the newest roots, beginning with the one that the meta page names."""
    named = pages.meta.root if pages.meta else 0
    found = [root for number in pages.others if (root := _read_root(pages, number, [b"meta"]))]
    found.sort(key=lambda one: (one.page == named, one.compacted, one.applied, one.finished), reverse=True)
    return [root for one in found[:_MAX_ROOTS] if (root := _read_root(pages, one.page, list(SHAPES)))]


def find_loose_items(pages: Pages, name: bytes) -> Items:
    """Return the items of all leaves that can have belonged to a bucket."""
    found: Items = {}
    for number in pages.others:
        with suppress(DataError):
            page = pages.read(number)
            if page.is_leaf and all(_fits(name, item) for item in page.items()):
                found.update((key, value) for _, key, value in page.items())
    return found


def _read_root(pages: Pages, number: int, names: list[bytes]) -> Root | None:
    leaves, is_whole = _read_leaves(pages, bolt.Bucket(number, None), limit=len(SHAPES))
    values = {name: value for _, items in leaves for flags, name, value in items if flags == bolt.BUCKET}
    if not is_whole or not values.keys() >= {b"key", b"meta"}:
        return None
    root = Root(number)
    with suppress(DataError):
        root.keys = bolt.bucket(b"key", values[b"key"])
    for leaf, _ in leaves:
        if located := leaf.locate(b"key"):
            root.keys_offset = leaf.id * pages.size + located[0] + bolt.BUCKET_HEADER
    for name in values.keys() & names:
        with suppress(DataError):
            leaves, is_whole = _read_leaves(pages, bolt.bucket(name, values[name]), limit=len(pages.others) + 1)
            items = [item for _, some in leaves for item in some]
            root.buckets[name] = {item[1]: item[2] for item in items if _fits(name, item)}
            if is_whole and len(items) == len(root.buckets[name]):
                root.damaged.remove(name)
    return root


def _fits(name: bytes, item: bolt.Item) -> bool:
    with suppress(DataError):
        return bool(not item[0] and item[1] and SHAPES[name](item[1], item[2]))
    return False


def _read_leaves(pages: Pages, bucket: bolt.Bucket, limit: int) -> tuple[list[tuple[bolt.Page, list[bolt.Item]]], bool]:
    """Return the readable leaves among a bucket's first `limit` pages, and whether those are all that it has."""
    found, is_whole, pending, seen = [], True, [bucket.root], set[int]()
    while pending and len(seen) < limit and pending[-1] not in seen:
        seen.add(number := pending.pop())
        try:
            page = bucket.inline or pages.read(number)
            if page.is_leaf:
                found.append((page, page.items()))
            else:
                pending += page.children()
        except DataError:
            is_whole = False
    return found, is_whole and not pending
