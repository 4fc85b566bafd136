"""Look outside a readable tree for signs that it has lost keys. A stale page can pass for a small, valid tree.

Healthy databases have records on free pages too: old versions, deleted keys, and writes that were not yet committed.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator
from contextlib import suppress

from requorum import progress
from requorum.etcd.storage.backend import Db, buckets_of, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, HEADER, LEAF, Bucket, Item, newest_meta, page
from requorum.etcd.storage.bolt_reader import Image, scan
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse

_FAR_MORE, _FEW_KEYS = 2, 20
_SAMPLE = 200_000
"""With more records than this, only a share of the keys is compared. That bounds the memory."""
_FIRST_REVISION = (2).to_bytes(8, "big")
_MAX_LEAF_BYTES = 8 << 20
_is_revision = re.compile(rb".{8}_\0{4}.{4}t?", re.DOTALL).fullmatch


class FreePages:
    """The records outside a tree. `in_tree` has a byte for each page of the file, which is 1 for those in use."""

    def __init__(self, image: Image, db: Db, in_tree: bytearray) -> None:
        self._image, self._db, self._in_tree = image, db, in_tree
        self._records = 0
        self.revision = db.revision
        """The highest revision in the file."""
        self.has_first_revision = False
        """Whether a free page has the first write of the cluster."""
        for items in self._leaves():
            self._records += len(items)
            self.has_first_revision |= items[0][1].startswith(_FIRST_REVISION)
            _, revision, record = items[-1]
            with suppress(DataError):
                main, is_tombstone = revision_of(revision)
                if main > self.revision and parse(record).number(3) == (0 if is_tombstone else main):
                    self.revision = main

    def count_lost_keys(self, keys_in_tree: int, up_to: int) -> int:
        """Estimate how many keys up to a revision only free pages have. Return 0 unless the tree has far fewer."""
        harmless = max(_FAR_MORE * keys_in_tree, _FEW_KEYS)
        if self._records <= harmless:
            return 0
        stride = self._records // _SAMPLE + 1
        newest: dict[int, tuple[int, bool]] = {}
        for items in self._leaves():
            with suppress(DataError):  # A leaf's overflow pages may have been reused.
                for _, revision, record in items:
                    key = zlib.crc32(user_key(record))
                    if not key % stride and (found := revision_of(revision))[0] <= up_to:
                        newest[key] = max(found, newest.get(key, found))
        lost = {key for key, (_, is_tombstone) in newest.items() if not is_tombstone}
        # After a mass deletion, later writes overwrite some of the tombstones. The remaining ones explain those keys.
        harmless = max(harmless, (len(newest) - len(lost)) * stride)
        if len(lost) * stride > harmless:
            meta = newest_meta(self._image[:HEAD])
            keys = buckets_of(list(scan(self._image, meta, Bucket(meta.root, None))))[b"key"]
            lost.difference_update(zlib.crc32(user_key(record)) for _, _, record in scan(self._image, meta, keys))
        return len(lost) * stride if len(lost) * stride > harmless else 0

    def _leaves(self) -> Iterator[list[Item]]:
        size, number = self._db.page_size, 1
        with progress.task("Read the free pages", total=self._in_tree.count(0) * size) as task:
            while (number := self._in_tree.find(0, number + 1)) > 0:
                task.advance(size)
                data = self._image[number * size : (number + 1) * size].ljust(size, b"\0")
                own, flags, count, overflow = HEADER.unpack_from(data)
                if own == number and flags == LEAF and count and overflow * size < _MAX_LEAF_BYTES:
                    data = self._image[number * size : (number + 1 + overflow) * size] if overflow else data
                    with suppress(DataError):
                        if items := [one for one in page(data, number).items() if _is_revision(one[1])]:
                            yield items
