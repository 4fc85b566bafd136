"""Judge a database or snapshot file. Every command and every recovery uses this one judgment."""

import hashlib
import os
import re
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import BinaryIO, Literal, NamedTuple

from requorum.common import progress
from requorum.etcd.storage.backend import Db, find_buckets, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, HEADER, LEAF, Item, has_both_metas, newest_meta, page
from requorum.etcd.storage.bolt_reader import Image, scan
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.store_check import BrokenHistoryError
from requorum.etcd.storage.usage import Space, Usage, compute_usage
from requorum.offline.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.offline.backups.key_store import Contents, LeafTable, SnapshotStore, Verified, explaining_disk_errors

NO_META = "Both meta pages of the database are unreadable."
_CHUNK = 4 << 20
_FAR_MORE, _FEW_KEYS = 2, 20
_SAMPLE = 200_000
"""With more records than this, only a share of the keys is compared. That bounds the memory."""
_FIRST_REVISION = (2).to_bytes(8, "big")
_MAX_LEAF_BYTES = 8 << 20
_is_revision = re.compile(rb".{8}_\0{4}.{4}t?", re.DOTALL).fullmatch


class FileImage:
    """A file that is read on demand. Unlike a mapping, it adds nothing to the process's memory, and cannot raise SIGBUS."""

    def __init__(self, file: BinaryIO, task: progress.Task | None = None) -> None:
        self._descriptor, self._task = file.fileno(), task
        self._size = 0

    def __getitem__(self, part: slice, /) -> bytes:
        start, stop = part.start or 0, part.stop
        if stop > self._size:  # A damaged page may ask for any range, and `pread` allocates all of it first.
            self._size = os.fstat(self._descriptor).st_size
            start, stop = min(start, self._size), min(stop, self._size)
        data = os.pread(self._descriptor, stop - start, start)
        if self._task is not None:
            self._task.advance(len(data))
        return data


class Finding(NamedTuple):
    """Something that is wrong, or may be wrong, with a database whose records have passed every check."""

    sentence: str
    starts: Literal["yes", "no", "unsafe"] | None
    """What this damage alone means for a start of etcd; None if it may be harmless."""
    may_have_lost_keys: bool = False


@dataclass
class Database:
    """What could be read of a database. The other fields are None."""

    image: FileImage | None = None
    size: int = 0
    store: SnapshotStore | None = None
    etcd_version: str = ""
    usage: Usage | None = None
    space: Space | None = None
    key_count: int = 0
    contents: Contents | None = None
    sha256: str = ""
    has_checksum: bool = False
    damage: str = ""
    """Why its records cannot be trusted, as a sentence; empty if they can."""
    starts: Literal["no", "unsafe"] = "no"
    """What `damage` means for a start of etcd."""
    flaws: list[Finding] = field(default_factory=list)
    """Damage outside the records, which writing them to a new file removes."""
    used_pages: bytearray = field(default_factory=bytearray)
    begins_late: bool = False
    """See `RecordCheck.begins_late`."""

    @property
    def bytes_in_use(self) -> int:
        """The size without the free pages, which a defragmentation drops; 0 if it is unknown."""
        return self.used_pages.count(1) * self.store.db.page_size if self.store else 0

    @property
    def summary(self) -> Db | None:
        """Its revision, its position and its members."""
        return self.store.db if self.store else None

    def list_findings(self, unapplied_writes: int, *, is_restored: bool = False) -> Iterator[Finding]:
        """Yield what was found besides `damage`, given how many writes the WAL has beyond the database.

        This reads the free pages. Each sign of lost keys there can be harmless, so only two together count as damage.
        `is_restored` means that a WAL has confirmed every write since a restore. The snapshot then explains both signs.
        """
        if self.damage or not (self.image and self.store):
            return
        yield from self.flaws
        db = self.store.db
        keys = self.key_count
        free = FreePages(self.image, db, self.used_pages)
        # etcd writes to free pages while it sends a snapshot, and repeats an interrupted commit from its WAL.
        is_behind = not self.has_checksum and free.revision > db.revision + unapplied_writes
        lost = free.count_lost_keys(keys, free.revision if is_behind else db.revision)
        more = f"Free pages have about {lost:,} keys that the database lacks, while it has only {keys:,}."
        later = f"Free pages have revisions up to {free.revision}, but the database ends at {db.revision}."
        remedy = "keep etcd stopped, and salvage these files with `--rescue`."
        if lost and is_behind and not is_restored:
            yield Finding(f"{more} {later}", "unsafe", True)
        elif self.begins_late and free.has_first_revision:
            yield Finding(
                "Free pages have keys that the database lacks, although it was never compacted.", "unsafe", True
            )
        elif lost and not is_behind:
            yield Finding(f"{more} Unless they were deleted on purpose, {remedy}", None, True)
        elif is_behind:
            cause = "An interrupted write or a restore can cause that."
            yield Finding(f"{later} {cause} If keys are missing, {remedy}", None, True)

    def find_fault(self, *, has_wal: bool) -> str:
        """Return why its keys cannot be used, as a sentence, or nothing. The free pages are read only if they may decide.

        With `has_wal`, the caller compares the last revisions with a WAL, which may explain later ones on free pages.
        """
        db = self.summary
        may_be_behind = db and not self.has_checksum and (not has_wal or db.revision <= db.compact_revision + 1)
        findings = self.list_findings(0) if may_be_behind or self.begins_late else ()
        return self.damage or next(
            (finding.sentence for finding in findings if finding.starts and finding.may_have_lost_keys), ""
        )


def inspect_database(
    file: BinaryIO, *, is_member: bool, for_restore: bool = False, with_usage: bool = True
) -> Database:
    """Check every page and record, and a snapshot's checksum meanwhile. Raises OSError.

    With `for_restore`, the result has `sha256` and `contents`. Otherwise it has `usage` and `space`,
    unless `with_usage` is turned off to save time.
    """
    size, image = os.fstat(file.fileno()).st_size, FileImage(file)
    database = Database(image, size, has_checksum=not is_member and has_checksum(image, size))
    try:
        meta = newest_meta(image[:HEAD])
    except DataError:
        database.damage = NO_META if size else "The database is empty."
        return database
    needed, body = meta.pages * meta.page_size, size - size % BLOCK
    with ThreadPoolExecutor(max_workers=1) as pool:
        hashed = pool.submit(hash_image, image, body, size) if database.has_checksum or for_restore else None
        if not hashed:
            pool.submit(_read_ahead, file, min(size, needed))
        try:
            database.store = store = SnapshotStore(image)
            database.etcd_version = store.etcd_version
            if size >= needed:
                _check_contents(database, store, for_restore=for_restore, with_usage=with_usage)
        except BrokenHistoryError as error:
            database.damage, database.starts = f"The database has stale or misplaced pages: {error}.", "unsafe"
        except DataError as error:
            database.damage = f"The database cannot be read: {error}."
    database.sha256, is_matching = hashed.result() if hashed else ("", False)
    if size < needed:
        database.damage = f"The database is truncated: it has {size:,} of {needed:,} bytes."
    elif database.has_checksum and not is_matching:
        database.damage = f"The snapshot does not match the checksum at its end. {database.damage}".strip()
        database.starts = "no"
    if not has_both_metas(image[:HEAD]):
        database.flaws.append(
            Finding("One meta page is unreadable, so the database may lack its last transaction.", "yes")
        )
    if database.has_checksum and size > body + CHECKSUM_BYTES:
        database.flaws.append(Finding("Something was appended to the snapshot, after its checksum.", "no"))
    elif size > body and not (database.has_checksum or is_member):  # etcd ignores whatever follows the last page
        database.flaws.append(Finding("The end of the file is missing, or something was appended to it.", "no"))
    return database


def _measure(database: Database, verified: Verified, page_size: int) -> None:
    """Record what fills a store."""
    sizes = verified.records.sizes
    usage = compute_usage(sizes.by_key(), sizes.live_sizes(), page_size, verified.other_pages)
    in_use = verified.pages.used.count(1) * page_size
    # Live and old records share pages, so those are divided in proportion.
    history = round((in_use - verified.other_pages * page_size) * usage.history_share)
    database.space = Space(live=in_use - history, history=history, free=database.size - in_use)
    database.usage = usage


def _check_contents(database: Database, store: SnapshotStore, *, for_restore: bool, with_usage: bool) -> None:
    table = LeafTable()
    verified = store.verify(table.add if for_restore else None)
    with explaining_disk_errors():
        if for_restore:
            database.contents = store.summarize(verified.records, table)
        elif with_usage:
            _measure(database, verified, store.db.page_size)
    database.key_count = verified.key_count
    database.used_pages = verified.pages.used
    database.begins_late = verified.records.begins_late
    try:
        verified.pages.check_freelist()
    except DataError as error:
        database.flaws.append(Finding(f"The list of free pages is damaged: {error}.", "no"))


def has_checksum(image: FileImage, size: int) -> bool:
    """Return whether a checksum follows a file's pages, as in a snapshot. A few bytes may have been appended to it."""
    body = size - size % BLOCK
    if size <= body + CHECKSUM_BYTES:
        return size == body + CHECKSUM_BYTES
    try:
        meta = newest_meta(image[:HEAD])
    except DataError:
        return False
    return body == meta.pages * meta.page_size and any(image[body : body + CHECKSUM_BYTES])


def hash_image(image: FileImage, body: int, size: int) -> tuple[str, bool]:
    """Return a file's SHA-256, and whether the first `body` bytes are followed by their SHA-256. It is read once."""
    digest = hashlib.sha256()
    with progress.task("Hash the snapshot", total=body) as task:
        for at in range(0, body, _CHUNK):
            digest.update(image[at : min(body, at + _CHUNK)])
            task.update(at)
    trailer = image[body:size]
    is_intact = trailer.startswith(digest.digest())
    digest.update(trailer)
    return digest.hexdigest(), is_intact


def _read_ahead(file: BinaryIO, size: int) -> None:
    """Have the kernel cache a file in order, if it fits. The pages of a tree are scattered, which is slow on a disk."""
    if hasattr(os, "posix_fadvise") and size < os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2:
        step = 128 << 10  # Linux may ignore the rest of a larger request
        for at in range(0, size, step):
            os.posix_fadvise(file.fileno(), at, step, os.POSIX_FADV_WILLNEED)


class FreePages:
    """The records outside a readable tree, which may show that it has lost keys: a stale page can pass for a small tree.

    Healthy databases have records on free pages too: old versions, deleted keys, and writes that were not yet committed.
    `in_tree` has a byte for each page of the file, which is 1 for those in use.
    """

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
                    if not key % stride and (version := revision_of(revision))[0] <= up_to:
                        newest[key] = max(version, newest.get(key, version))
        lost = {key for key, (_, is_tombstone) in newest.items() if not is_tombstone}
        # After a mass deletion, later writes overwrite some of the tombstones. The remaining ones explain those keys.
        harmless = max(harmless, (len(newest) - len(lost)) * stride)
        if len(lost) * stride > harmless:
            meta = newest_meta(self._image[:HEAD])
            keys = find_buckets(self._image, meta)[b"key"]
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
                        if items := [item for item in page(data, number).items() if _is_revision(item[1])]:
                            yield items
