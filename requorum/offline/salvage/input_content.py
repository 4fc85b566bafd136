"""Tell from a file's content whether it is an etcd database, is packed, or is something else."""

from contextlib import suppress

from requorum.etcd.storage.backend import find_buckets
from requorum.etcd.storage.bolt_pages import HEAD, HEADER, newest_meta, page
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.file_types import DATABASE, format_of
from requorum.offline.backups.plain_copy import AGE_MAGIC

_PAGE_SIZES = (4096, 16384, 65536)
_SAMPLED_PAGES = 1024


def is_packed(head: bytes) -> bool:
    """Return whether a file that begins with these bytes is encrypted, compressed or an archive."""
    return head.startswith(AGE_MAGIC) or format_of(head) not in ("", DATABASE)


def why_foreign(image: Image, name: str) -> str:
    """Return what a file is instead of an etcd database, to follow its name; empty if it is one, even a damaged one."""
    if not (head := image[:HEAD]):
        return "is empty"
    if head.startswith(b"SQLite format 3\0"):
        return "is a SQLite database, not an etcd database"
    with suppress(DataError):
        buckets = find_buckets(image, newest_meta(head))
        is_etcd = not buckets.keys().isdisjoint((b"key", b"members_removed"))
        return "" if is_etcd else "is a bbolt database of another program than etcd"
    if format_of(head) == DATABASE or _has_pages(image):
        return ""  # It is a database that is too damaged to show whose it is.
    if name.endswith(".wal"):
        return "lacks the name that etcd gives a WAL segment, such as 0000000000000000-0000000000000000.wal"
    return "is not an etcd v3 database, a snapshot or an archive"


def _has_pages(image: Image) -> bool:
    """Recognize a database without meta pages: every other page begins with its own number."""
    for size in _PAGE_SIZES:
        for number in range(2, _SAMPLED_PAGES):
            if not (header := image[number * size : number * size + HEADER.size]):
                break
            with suppress(DataError):
                page(header, number)
                return True
    return False
