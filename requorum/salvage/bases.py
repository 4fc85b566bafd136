"""The databases onto which a WAL could be replayed."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.backups.snapshot_file import FileImage, SnapshotError, read_file, read_local
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.errors import DataError
from requorum.salvage.inspection.free_pages import FreePages
from requorum.salvage.member import Member


@dataclass(eq=False)
class Base:
    """A database, as far as its summary describes it. The defaults describe the empty store of a new cluster."""

    source: str = ""
    """The value that `--restore` would take."""
    index: int = 0
    revision: int = 1
    member_ids: frozenset[int] = frozenset()
    owner: Member | None = None
    """The member, if this is its database or a snapshot that it has received."""
    snapshot: Snapshot | None = None
    """Set once it has been fetched and verified."""
    fault: str = ""
    """Why it cannot be used, as a sentence."""
    is_outvoted: bool = False
    """Other members contradict its keys, so not even a rescue uses it."""

    @classmethod
    def of(cls, snapshot: Snapshot) -> Base:
        """Return the base for a verified snapshot."""
        return cls(snapshot.label, snapshot.consistent_index, snapshot.revision, snapshot.member_ids, None, snapshot)

    def with_summary(self, db: Db) -> Base:
        """Return this base with the position and the members of its database."""
        ids = frozenset((*(member.id for member in db.members), *db.removed))
        return replace(self, index=db.consistent_index or 0, revision=db.revision, member_ids=ids)

    def precedes_restore_of(self, other: Base) -> bool:
        """Return whether this is a named copy with a higher index but a lower revision. A restore resets the index."""
        return bool(self.owner and self.owner.is_copy) and self.index > other.index and self.revision < other.revision

    @property
    def is_in_use(self) -> bool:
        """Whether etcd is writing to it, so that a copy could be inconsistent."""
        return self.owner is not None and self.owner.is_serving


class Bases(ABC):
    """The databases that a provider has. Their copies are kept until `cleanup` is closed.

    The methods raise SnapshotError if a member's database cannot be transferred, and LocalDiskFullError.
    """

    def __init__(self, cleanup: ExitStack) -> None:
        self._cleanup = cleanup
        self.unread: list[str] = []
        """The files that `copies` has left out, such as archives that are too large to unpack during a search."""
        self.bucket_failure = ""

    @property
    @abstractmethod
    def own(self) -> list[Base]:
        """The members' own databases, including damaged ones."""

    @property
    def copies(self) -> list[Base]:
        """What a search has found. These are used only if a WAL continues them."""
        return []

    def add_bucket(self) -> bool:
        """Add the backups in S3 to `copies`, and return whether that has brought new bases or a failure to report."""
        return False

    def verify(self, base: Base) -> bool:
        """Fetch a base and read every page, unless that has been done. Return whether it is usable."""
        if base.source and base.snapshot is None and not base.fault:
            with ExitStack() as copy:
                found = self._fetch(base, copy)
                if isinstance(found, str):
                    base.fault = found
                elif base.owner and (lost := _count_lost_keys(found)):
                    base.fault = (
                        f"The database {base.source} is damaged: about {lost:,} keys are only on its free pages."
                    )
                else:
                    base.snapshot, base.index, base.revision = found, found.consistent_index, found.revision
                    self._cleanup.push(copy.pop_all())
        return not base.fault

    def file_of(self, base: Base) -> Path:
        """Return a verified base, or one of `own` even if it is damaged, as a local file."""
        return Path(base.snapshot.local_path) if base.snapshot else self._own_file(base)

    def has_diverged(self, base: Base, snapshot: Snapshot) -> bool:
        """Return whether a base without a WAL is known to have other writes than a snapshot at the same revision."""
        return False

    @abstractmethod
    def has_newest_record(self, member: Member, snapshot: Snapshot) -> bool:
        """Return whether a member's database has the newest record of a snapshot; False if that is unknown."""

    @abstractmethod
    def _own_file(self, base: Base) -> Path:
        """Return one of `own` as a local file, without reading it. It is fetched only once."""

    @abstractmethod
    def _fetch(self, base: Base, copy: ExitStack) -> Snapshot | str:
        """Return a base as a verified local file, or why it is unusable. Closing `copy` removes any copy."""


def _count_lost_keys(snapshot: Snapshot) -> int:
    """Estimate what a stale page has cut off from a valid tree.

    Free pages are read only if the tree lacks a revision, or if it is small and ends at the last compaction.
    """
    with suppress(DataError, OSError), open(snapshot.local_path, "rb") as file:
        image, db = FileImage(file), read_local(snapshot.local_path, read_db())
        count, has_gap = snapshot.size // db.page_size, FreePages(image, db, bytearray()).has_gap_in_tree()
        if has_gap or (db.revision <= db.compact_revision + 1 and 2 * snapshot.key_count < count):
            pages = FreePages(image, db, bytearray(count))
            if has_gap or pages.revision > db.revision:
                return pages.count_lost_keys(snapshot.key_count, pages.revision)
    return 0


def read_copy(file: Path, label: str) -> Snapshot | str:
    """Like `read_base`, for a temporary copy, which is cut to whole blocks."""
    size = file.stat().st_size
    if size % BLOCK != CHECKSUM_BYTES:  # the file may have been cut in the unused space after its pages
        os.truncate(file, size - size % BLOCK)
    return read_base(file, label)


def read_base(file: Path, label: str) -> Snapshot | str:
    """Return a verified database, or how it is damaged. Raises SnapshotError if it cannot be read."""
    try:
        return replace(read_file(file, label), modified_at=None, notes=())
    except SnapshotError as error:
        if error.problem.code == "snapshot-unreadable":  # the control node's fault
            raise
        return error.problem.summary
