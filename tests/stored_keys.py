"""List the keys in a database file at any revision."""

from requorum.etcd.storage.backend import Db, buckets_of, read_image, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, Bucket, newest_meta
from requorum.etcd.storage.bolt_reader import Image, scan
from requorum.etcd.storage.errors import DataError


def keys_at(image: Image, revision: int | None = None) -> dict[bytes, int]:
    """Return the mod_revision of every key that exists at a revision, by default the newest.

    `image` is a complete database that etcd is not writing to. Raises DataError for a damaged file, or for a revision
    that is in the future or compacted.
    """
    db = read_image(image)
    return _live_at(image, db, db.revision if revision is None else revision)


def _live_at(image: Image, db: Db, revision: int) -> dict[bytes, int]:
    """Return each key's mod_revision at a revision. Raises as `keys_at` does."""
    if revision > db.revision:
        raise DataError(f"expected a revision up to {db.revision}, the newest of this database, found {revision}")
    if revision < db.compact_revision:
        raise DataError(f"expected a revision from {db.compact_revision}, found {revision}: it was compacted away")
    live: dict[bytes, int] = {}
    meta = newest_meta(image[:HEAD])
    buckets = buckets_of(list(scan(image, meta, Bucket(meta.root, None))))
    for _, item_key, value in scan(image, meta, buckets[b"key"]) if b"key" in buckets else ():
        main, tombstone = revision_of(item_key)
        if main > revision:
            break
        key = user_key(value)
        if not key:  # the empty record left by `snapshot restore --bump-revision`, invisible to clients
            continue
        if tombstone:
            live.pop(key, None)
        else:
            live[key] = main
    return live
