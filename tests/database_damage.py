"""Damage the pages of an intact etcd database, as power cuts and failing disks do."""

import random
from collections.abc import Iterable

from requorum.etcd.storage.backend import buckets_of
from requorum.etcd.storage.bolt_pages import Bucket, newest_meta
from requorum.etcd.storage.bolt_reader import leaves, page_at, scan

KINDS = {
    "lost-writes": "Half of the recently written pages have their earlier content",
    "no-meta": "Both meta pages are zeros",
    "no-root": "The root page of the keys is zeros",
    "no-branch": "One child of that page is zeros",
    "stale-root": "That page is a leaf, so etcd serves only a few keys",
    "bad-sectors": "Ten random pages are zeros",
    "cut-short": "The last tenth of the pages is missing",
}


def damage(kind: str, intact: bytes, rng: random.Random, earlier: bytes = b"") -> bytes:
    """Return a damaged copy of a database. `lost-writes` needs `earlier`, the same file some transactions before."""
    meta = newest_meta(intact)
    size, pages = meta.page_size, range(2, meta.pages)
    keys = buckets_of(list(scan(intact, meta, Bucket(meta.root, None))))[b"key"]
    assert not page_at(intact, meta, keys.root).is_leaf, "the keys must fill several pages"

    def replace(numbers: Iterable[int], source: bytes = b"") -> bytes:
        data = bytearray(intact)
        for number in numbers:
            part = slice(number * size, (number + 1) * size)
            data[part] = source[part].ljust(size, b"\0")
        return bytes(data)

    match kind:
        case "lost-writes":
            assert earlier not in (b"", intact), "lost-writes needs an earlier copy"
            return replace([number for number in pages if rng.random() < 0.5], earlier)
        case "no-meta":
            return replace([0, 1])
        case "no-root":
            return replace([keys.root])
        case "no-branch":
            return replace([rng.choice(page_at(intact, meta, keys.root).children())])
        case "stale-root":
            leaf = rng.choice([one for one in leaves(intact, meta, keys) if not one.overflow])
            return intact[: keys.root * size + 8] + leaf.data[8:] + intact[(keys.root + 1) * size :]
        case "bad-sectors":
            return replace(rng.sample(pages, 10))
        case "cut-short":
            return intact[: meta.pages * 9 // 10 * size]
    raise ValueError(f"unknown kind of damage: {kind}")
