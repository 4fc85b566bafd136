"""The databases onto which a WAL could be replayed, and the members to which they belong."""

from abc import ABC, abstractmethod
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import Db
from requorum.offline.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.offline.backups.snapshot_file import as_clause, describe, open_database, read_file
from requorum.offline.salvage.rescue.bolt_writer import write_database
lazy from requorum.remote import temp_directory


@dataclass(frozen=True)
class Member:
    """A member. The defaults describe one of which only the files are known."""

    name: str
    is_serving: bool = False
    """It runs and has quorum, so its files keep changing."""
    raft_index: int = 0
    """Like `revision`, this is what a running member reports."""
    revision: int = 0
    is_restored: bool = False
    """Like `is_forced`, this says how Requorum has recovered its cluster."""
    is_forced: bool = False
    is_copy: bool = False
    """It stands for a database without a WAL that the user has named, which may be from before a restore."""
    is_before_restore: bool = False
    """It stands for such a database from before a restore, whose Raft index therefore means nothing."""
    is_snapshot: bool = False
    """It stands for a snapshot or a backup that the user has named."""
    cluster_version: str = ""
    """The version that its files record, such as 3.5.0; empty if it is unknown."""
    has_crashed: bool = False
    """etcd crashes on its files although they look intact. Any other base is then preferred."""

    @property
    def is_recovered(self) -> bool:
        return self.is_restored or self.is_forced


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
    repairs: tuple[str, ...] = ()
    """What was damaged outside its records, in sentences. `snapshot` is then a new file with the same records."""
    is_outvoted: bool = False
    """Other members contradict its keys, so not even a rescue uses it."""
    is_stranger: bool = False
    """The operator has chosen another history, so its revision says nothing about the result."""
    compacted: int = 0
    """The revision of its last compaction; 0 if there was none, or if that is unknown."""
    has_auth: bool = False
    """Its summary shows that authentication is enabled."""

    @classmethod
    def of(cls, snapshot: Snapshot) -> Base:
        return cls(snapshot.label, snapshot.consistent_index, snapshot.revision, snapshot.member_ids, None, snapshot)

    def with_summary(self, db: Db) -> Base:
        ids = frozenset((*(member.id for member in db.members), *db.removed))
        return replace(
            self,
            index=db.consistent_index or 0,
            revision=db.revision,
            member_ids=ids,
            compacted=db.compact_revision,
            has_auth=db.auth_enabled,
        )

    def precedes_restore_of(self, other: Base) -> bool:
        """Return whether this is a named copy that is older than another base, whatever their Raft indexes are."""
        if self.is_before_restore and not other.is_before_restore:
            return True
        return bool(self.owner and self.owner.is_copy) and self.index > other.index and self.revision < other.revision

    @property
    def is_before_restore(self) -> bool:
        return self.owner is not None and self.owner.is_before_restore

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
                snapshot_or_fault = (
                    self._read_own(base, copy) if base.owner and not base.is_in_use else self._fetch(base, copy)
                )
                if isinstance(snapshot_or_fault, str):
                    base.fault = snapshot_or_fault
                else:
                    base.snapshot, base.index, base.revision = (
                        snapshot_or_fault,
                        snapshot_or_fault.consistent_index,
                        snapshot_or_fault.revision,
                    )
                    self._cleanup.push(copy.pop_all())
        return not base.fault

    def file_of(self, base: Base) -> Path:
        """Return a verified base, or one of `own` even if it is damaged, as a local file."""
        return Path(base.snapshot.local_path) if base.snapshot else self._own_file(base)

    @abstractmethod
    def has_newest_record(self, member: Member, snapshot: Snapshot) -> bool:
        """Return whether a member's database has the newest record of a snapshot; False if that is unknown."""

    @abstractmethod
    def _own_file(self, base: Base) -> Path:
        """Return one of `own` as a local file, without reading it. It is fetched only once."""

    def _fetch(self, base: Base, copy: ExitStack) -> Snapshot | str:
        """Return a copy, or a database in use, as a verified local file, or why it is unusable. Closing `copy` removes it."""
        return f"{base.source} cannot be fetched."

    def _read_own(self, base: Base, copy: ExitStack) -> Snapshot | str:
        path, label, is_member = self._own_file(base), base.source, not (base.owner and base.owner.is_copy)
        with open_database(path, label, is_member=is_member) as database:
            if (fault := database.find_fault(has_wal=is_member)) or not database.store:
                return f"The database {label} is damaged: {as_clause(fault)}."
            if database.flaws or database.size % BLOCK != CHECKSUM_BYTES * database.has_checksum:
                base.repairs = tuple(
                    f"{flaw.sentence} The records of {label} were copied to a new file." for flaw in database.flaws
                )
                path = copy.enter_context(temp_directory()) / "db"
                write_database(path, database.store.contents(), checksum=database.has_checksum)
                return replace(read_file(path, label), modified_at=None, notes=())
            return replace(describe(database, path, label), modified_at=None, notes=())
