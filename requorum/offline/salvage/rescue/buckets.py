"""Read the root pages of a damaged database, and the buckets other than `key`."""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.etcd.storage import bolt_pages as bolt
from requorum.etcd.storage.auth_store import read_auth_store
from requorum.etcd.storage.backend import read_learners, read_member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.patroni import json_object
from requorum.etcd.storage.protobuf import parse
from requorum.offline.salvage.rescue.pages import MAX_REVISION, Pages

type Items = dict[bytes, bytes]

_MAX_ROOTS = 8
"""How many of the newest root pages are examined."""
_is_id = re.compile(rb"[0-9a-f]{1,16}").fullmatch
_is_word = re.compile(rb"[A-Za-z_]+").fullmatch


def _is_user(name: bytes, value: bytes) -> bool:
    fields = parse(value)
    if fields.bytes(1) != name:
        return False
    if len(fields.repeated) <= 1:
        return False  # An item with only a name is a role without permissions.
    # A user has a bcrypt hash or nothing in the field in which a role has its permissions.
    return bool(re.fullmatch(rb"(\$2[!-~]{57,58})?", fields.bytes(2)))


def _is_role(name: bytes, value: bytes) -> bool:
    if parse(value).bytes(1) != name:
        return False
    if _is_user(name, value):
        return False  # Both begin with their name, and a free page does not say which bucket it was in.
    return bool(read_auth_store(0, [], [value]))


def _is_setting(name: bytes, value: bytes) -> bool:
    """Return whether a setting is well formed. A damaged one would be copied, and could make the result unreadable."""
    if name.endswith(b"CompactRev"):
        return _is_number(value, size=17)
    if name in (b"consistent_index", b"term", b"authRevision"):
        return _is_number(value, size=8)
    if name in (b"confState", b"downgrade"):
        return bool(json_object(value)) and read_learners(value) is not None
    if name in (b"clusterVersion", b"storageVersion"):
        return bool(re.fullmatch(rb"\d\.\d{1,3}\.\d{1,3}", value))
    if name == b"authEnabled":
        return value in (b"\0", b"\1")
    return bool(_is_word(name))


def _is_number(value: bytes, size: int) -> bool:
    return len(value) == size and int.from_bytes(value[:8], "big") < MAX_REVISION


def _is_auth_setting(name: bytes, value: bytes) -> bool:
    # If any name were accepted, a flipped bit in `authEnabled` would turn authentication off without a warning.
    return name in (b"authEnabled", b"authRevision") and _is_setting(name, value)


def _is_alarm(name: bytes, value: bytes) -> bool:
    # etcd encodes the whole alarm in the name. Its second field is the kind.
    return not value and bool(parse(name).number(2))


def _is_lease(name: bytes, value: bytes) -> bool:
    fields = parse(value)
    lease_id = fields.number(1)
    seconds = fields.number(2)
    return lease_id.to_bytes(8, "big") == name and bool(seconds)


SHAPES: dict[bytes, Callable[[bytes, bytes], object]] = {
    b"alarm": _is_alarm,
    b"auth": _is_auth_setting,
    b"authRoles": _is_role,
    b"authUsers": _is_user,
    b"cluster": _is_setting,
    b"lease": _is_lease,
    b"members": lambda name, value: _is_id(name) and read_member(name, value),
    b"members_removed": lambda name, value: _is_id(name) and value == b"removed",
    b"meta": _is_setting,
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
    """The buckets of which some items may be missing."""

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
        names = [*self.buckets[b"members"], *self.buckets[b"members_removed"]]
        return {int(name, 16) for name in names}


class _Leaves(NamedTuple):
    """The readable leaves of a bucket."""

    pages: list[bolt.Page]
    items: list[bolt.Item]
    is_whole: bool
    """The bucket has no other leaves."""


def find_roots(pages: Pages) -> list[Root]:
    """Return the newest roots, beginning with the one that the meta page names."""
    named = pages.meta.root if pages.meta else 0
    # Free pages can hold many old roots. The `meta` bucket is enough to choose those that are worth reading in full.
    candidates = _read_roots(pages, pages.others, [b"meta"])
    candidates.sort(key=lambda root: (root.page == named, root.compacted, root.applied, root.finished), reverse=True)
    return _read_roots(pages, [root.page for root in candidates[:_MAX_ROOTS]], list(SHAPES))


def find_loose_items(pages: Pages, name: bytes) -> Items:
    """Return the items of all leaves that can have belonged to a bucket."""
    items: Items = {}
    for number in pages.others:
        with suppress(DataError):
            page = pages.read(number)
            if page.is_leaf and all(_fits(name, item) for item in page.items()):
                items.update((key, value) for _, key, value in page.items())
    return items


def _read_roots(pages: Pages, numbers: list[int], names: list[bytes]) -> list[Root]:
    """Return those of the pages that are roots, each with the items of the named buckets."""
    roots = (_read_root(pages, number, names) for number in numbers)
    return [root for root in roots if root is not None]


def _read_root(pages: Pages, number: int, names: list[bytes]) -> Root | None:
    leaves = _read_leaves(pages, bolt.Bucket(number, None), limit=len(SHAPES))
    if not leaves.is_whole:
        return None
    values = {name: value for flags, name, value in leaves.items if flags == bolt.BUCKET}
    if b"key" not in values or b"meta" not in values:
        return None  # Every root has these two buckets, so this is a page of some other kind.
    root = Root(number)
    with suppress(DataError):
        root.keys = bolt.bucket(b"key", values[b"key"])
    for leaf in leaves.pages:
        located = leaf.locate(b"key")
        if located:
            root.keys_offset = leaf.id * pages.size + located[0] + bolt.BUCKET_HEADER
    for name in values.keys() & names:
        with suppress(DataError):
            content = _read_leaves(pages, bolt.bucket(name, values[name]), limit=len(pages.others) + 1)
            fitting = (item for item in content.items if _fits(name, item))
            root.buckets[name] = {key: value for _, key, value in fitting}
            # A bucket counts as damaged until all of its pages were read, and none of its items was dropped.
            if content.is_whole and len(content.items) == len(root.buckets[name]):
                root.damaged.remove(name)
    return root


def _fits(name: bytes, item: bolt.Item) -> bool:
    flags, key, value = item
    if flags or not key:
        return False  # etcd nests no buckets, and bbolt allows no empty key.
    try:
        return bool(SHAPES[name](key, value))
    except DataError:
        return False


def _read_leaves(pages: Pages, bucket: bolt.Bucket, limit: int) -> _Leaves:
    """Return the readable leaves among a bucket's first `limit` pages."""
    leaves: list[bolt.Page] = []
    items: list[bolt.Item] = []
    is_whole = True
    pending = [bucket.root]
    seen: set[int] = set()
    while pending and len(seen) < limit:
        if pending[-1] in seen:
            break  # A damaged branch can lead in a circle.
        number = pending.pop()
        seen.add(number)
        try:
            page = bucket.inline or pages.read(number)
            if page.is_leaf:
                items += page.items()
                leaves.append(page)
            else:
                pending += page.children()
        except DataError:
            is_whole = False
    return _Leaves(leaves, items, is_whole and not pending)
