"""Read as much of a database as its damage allows."""

from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import BinaryIO, Literal, NamedTuple

from requorum import progress
from requorum.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.backups.key_store import SnapshotStore
from requorum.backups.snapshot_file import FileImage, hash_image
from requorum.etcd.storage.backend import Db
from requorum.etcd.storage.bolt_pages import HEAD, has_both_metas, newest_meta
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.usage import Usage, estimate_usage
from requorum.salvage.inspection.free_pages import FreePages


class Finding(NamedTuple):
    """Something that is wrong, or may be wrong, with a database whose tree is readable."""

    sentence: str
    starts: Literal["yes", "no", "unsafe"] | None
    """What this damage alone means for a start of etcd; None if it may be harmless."""
    may_have_lost_keys: bool = False


@dataclass
class Database:
    """What could be read of a database. The other fields are None."""

    image: FileImage | None = None
    size: int = 0
    summary: Db | None = None
    etcd_version: str = ""
    usage: Usage | None = None
    free_pages: FreePages | None = None
    has_checksum: bool = False
    damage: str = ""
    """A sentence; empty if the database is intact."""

    def list_findings(self, unapplied_writes: int) -> Iterator[Finding]:
        """Yield what was found besides `damage`, given how many writes the WAL has beyond the database."""
        db, free, usage = self.summary, self.free_pages, self.usage
        if self.damage or not (self.image and db and free and usage):
            return
        if not has_both_metas(self.image[:HEAD]):
            yield Finding("One meta page is unreadable, so the database may lack its last transaction.", "yes")
        is_behind = not self.has_checksum and free.revision > db.revision + unapplied_writes
        lost = free.count_lost_keys(usage.keys, free.revision if is_behind else db.revision)
        more = f"Free pages have about {lost:,} keys that the database lacks, while it has only {usage.keys:,}."
        later = f"Free pages have revisions up to {free.revision}, but the database ends at {db.revision}."
        remedy = "keep etcd stopped, and salvage these files with `--rescue`."
        if lost and (is_behind or free.has_gap_in_tree()):
            cause = later if is_behind else "It lacks revisions that were never compacted."
            yield Finding(f"{more} {cause}", "unsafe", True)
        elif lost:
            yield Finding(f"{more} Unless they were deleted on purpose, {remedy}", None, True)
        elif is_behind:
            cause = "An interrupted write or a restore can cause that."
            yield Finding(f"{later} {cause} If keys are missing, {remedy}", None, True)


def inspect_database(file: BinaryIO, *, is_member: bool) -> Database:
    """Read every record, and verify a snapshot's checksum meanwhile. Raises OSError."""
    size, image = os.fstat(file.fileno()).st_size, FileImage(file)
    trailer = 0 if is_member else size % BLOCK  # etcd ignores whatever follows the last page
    found = Database(image, size, has_checksum=trailer == CHECKSUM_BYTES)
    try:
        meta = newest_meta(image[:HEAD])
    except DataError:
        found.damage = "Both meta pages of the database are unreadable." if size else "The database is empty."
        return found
    needed, in_tree = meta.pages * meta.page_size, bytearray(size // meta.page_size)
    with ThreadPoolExecutor(max_workers=1) as pool:
        hashed = pool.submit(hash_image, image, size - trailer, size) if found.has_checksum else None
        if not hashed:
            pool.submit(_read_ahead, file, min(size, needed))
        try:
            with progress.task("Read the database", total=needed) as task:
                store = SnapshotStore(image)
                found.summary, found.etcd_version = store.db, store.etcd_version
                found.usage = estimate_usage(store.verified_sizes(task, in_tree))
                store.check_other_buckets()
            found.free_pages = FreePages(image, store.db, in_tree)
        except DataError as error:
            found.damage = f"The database cannot be read: {error}."
    if size < needed:
        found.damage = f"The database is truncated: it has {size:,} of {needed:,} bytes."
    elif hashed and not hashed.result()[1]:
        found.damage = f"The snapshot does not match the checksum at its end. {found.damage}".strip()
    elif trailer and not hashed:
        found.damage = "The end of the file is missing, or something was appended to it."
    return found


def _read_ahead(file: BinaryIO, size: int) -> None:
    """Have the kernel cache a file in order, if it fits. The pages of a tree are scattered, which is slow on a disk."""
    if hasattr(os, "posix_fadvise") and size < os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2:
        step = 128 << 10  # Linux may ignore the rest of a larger request
        for at in range(0, size, step):
            os.posix_fadvise(file.fileno(), at, step, os.POSIX_FADV_WILLNEED)
