"""Inspect the files of one member, or a single database, and predict what etcd would do with them."""

from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Literal

from requorum.common import progress
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.ancestry import count_writes, has_writes, is_produced_by
from requorum.etcd.storage.backend import DbMember, read_db, serve_image
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.keyless import Keyless, read_keyless
from requorum.etcd.storage.leases import Renewals
from requorum.etcd.storage.startup import Startup
from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.log import NAME, Log
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.survival.records import Contents
from requorum.etcd.versions import capabilities
from requorum.offline.backups.database_file import Database, FileImage, Finding, inspect_database
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import read_local, unreadable
from requorum.offline.salvage.input_files import map_segment
from requorum.offline.salvage.inputs import Input

Start = Literal["yes", "no", "unsafe", "after-restore"]
"""Whether etcd would start. With `unsafe`, it may start without an error and lose writes."""

_USUAL_RELEASE, _LATEST_PATCH = "3.5", 999
"""A database records only the minor release of etcd, and a WAL not even that."""

_ENTRIES_WITH_A_LEASE = 2000
"""Leases are renewed every two seconds, so even a busy cluster has one among this many entries."""


@dataclass(eq=False)
class Inspection:
    source: Input
    database: Database
    log: Log | None = None
    """None unless the whole WAL is readable."""
    stretches: tuple[Stretch, ...] = ()
    """The readable entries of the WAL."""
    raft: raft_snapshot.ConfState | None = None
    cluster_id: int = 0
    member_id: int = 0
    starts: Start = "yes"
    damage: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    may_have_lost_keys: bool = False
    """The tree is readable, but free pages have data that it lacks."""

    @property
    def members(self) -> tuple[DbMember, ...]:
        """The committed membership."""
        return DataDir(self.log, self.database.summary, "", raft=self.raft).members

    @property
    def revision(self) -> int | None:
        return self.database.summary.revision if self.database.summary else None

    @property
    def highest_revision(self) -> int:
        """The revision that the database reaches if every later write in the WAL succeeds."""
        return (self.revision or 0) + (self.unapplied_writes or 0)

    @property
    def applied(self) -> int:
        """The database's consistent index; 0 if it is unknown."""
        return (self.database.summary.consistent_index or 0) if self.database.summary else 0

    @cached_property
    def last(self) -> tuple[int, int]:
        """The term and index of the newest entry that the WAL or the database has. An unknown number is 0."""
        db = self.database.summary
        known = [(stretch.term_at(stretch.last), stretch.last) for stretch in self.stretches]
        known += [(self.log.last_term, self.log.last_index)] if self.log else []
        known += [((db and db.term) or 0, self.applied)]
        return max(known, key=lambda position: position[1])

    @cached_property
    def unapplied_writes(self) -> int | None:
        """How many readable entries above the consistent index may change a key; None if that is unknown."""
        try:
            return sum(count_writes(stretch.between(self.applied + 1, stretch.last)) for stretch in self.stretches)
        except DataError:
            return None

    @cached_property
    def keyless(self) -> Keyless | None:
        """The users, roles and leases of the database; None if they cannot be read."""
        if self.database.image and self.database.summary:
            with suppress(DataError):
                return serve_image(read_keyless(), self.database.image)
        return None

    @cached_property
    def last_keyless(self) -> Keyless | None:
        """The users, roles and leases after the readable entries of the WAL."""
        return self.keyless_after(self.stretches)

    @property
    def stored(self) -> Contents:
        return Contents(self.revision or 0, self.keyless)

    @property
    def reach(self) -> Contents:
        return Contents(self.highest_revision, self.last_keyless)

    def keyless_after(self, stretches: Sequence[Stretch]) -> Keyless | None:
        with suppress(DataError):
            return self.keyless and self.keyless.after(stretches)
        return self.keyless

    @property
    def committed(self) -> int:
        """The last index that its WAL shows to be committed; 0 without a WAL."""
        return max((min(stretch.commit, stretch.last) for stretch in self.stretches), default=0)

    @property
    def renewed_at(self) -> int | None:
        """The Unix time in the last of Kubernetes's leases that its WAL has committed; None if there is none."""
        renewals = Renewals()
        with suppress(DataError):
            for stretch in self.stretches:
                for entry in stretch.between(self.committed - _ENTRIES_WITH_A_LEASE, self.committed):
                    renewals.visit(entry.index, entry.term, entry.data)
        return renewals.find_last(self.last[0], self.committed)

    def add_damage(self, sentence: str, starts: Start) -> None:
        """Record damage, and what it alone would mean for a start."""
        self.damage.append(sentence)
        self.starts = max(self.starts, starts, key=("yes", "after-restore", "unsafe", "no").index)


def inspect_input(source: Input, files: ExitStack, *, with_usage: bool = False) -> Inspection:
    """Read an input. The result is usable until `files` is closed. Raises SnapshotError, but not for damage."""
    is_member = source.kind == "member"
    try:
        database = Database(damage="The database (member/snap/db) is missing.")
        if source.database:
            file = files.enter_context(source.database.open("rb"))
            database = inspect_database(file, is_member=is_member, with_usage=with_usage)
        inspection = Inspection(source, database, starts="yes" if is_member else "after-restore", notes=[*source.notes])
        if database.damage:  # etcd creates a new database in place of a missing or empty one
            inspection.add_damage(database.damage, "yes" if is_member and not database.size else database.starts)
        paths = _list_files(source) if is_member else {}
        if is_member:
            _read_wal(inspection, map_wal(source, files), paths)
        findings = _judge_database(inspection)
        if inspection.log:
            _check_startup(inspection, inspection.log, paths)
        for finding in findings:
            inspection.may_have_lost_keys |= finding.may_have_lost_keys
            if finding.starts:
                inspection.add_damage(finding.sentence, finding.starts)
            else:
                inspection.notes.append(finding.sentence)
    except OSError as error:
        raise unreadable(str(error.filename or source.label), error) from None
    return inspection


def find_database_damage(path: Path, segments: Sequence[tuple[str, Content]]) -> str:
    """Return why `inspect_input` would not trust a member's keys, as a sentence; empty if it would. Raises OSError.

    `path` is its database or a snapshot of it, and `segments` are its WAL. Damage to the WAL itself is not reported.
    """
    with path.open("rb") as file:
        database = inspect_database(file, is_member=True, with_usage=False)
        inspection = Inspection(Input(path.name, path, "member", database=path), database)
        _read_wal(inspection, segments, ())
        for finding in _judge_database(inspection):
            if finding.starts and finding.may_have_lost_keys:
                return finding.sentence
        return database.damage


def map_wal(source: Input, files: ExitStack) -> list[tuple[str, Content]]:
    """Return the name and content of each WAL segment, in order, until `files` is closed. Raises OSError."""
    paths = _list_files(source)
    return [(name, map_segment(paths[name], files)) for name in sorted(paths) if NAME.fullmatch(name)]


def find_start_damage(source: Input, log: Log) -> list[str]:
    """Return what `inspect_input` finds in a member's Raft snapshots, and in how they fit its other files."""
    inspection = Inspection(source, Database())
    with suppress(DataError, OSError), ExitStack() as files:  # An unreadable database is reported by its own judgment.
        if source.database:
            image = FileImage(files.enter_context(source.database.open("rb")))
            store = SnapshotStore(image)
            inspection.database = Database(image, source.database.stat().st_size, store, store.etcd_version)
        _check_startup(inspection, log, _list_files(source))
    return inspection.damage


def _list_files(source: Input) -> dict[str, Path]:
    return {path.name: path for folder in (source.snap_dir, source.wal_dir) if folder for path in folder.iterdir()}


def _read_wal(inspection: Inspection, segments: Sequence[tuple[str, Content]], names: Collection[str]) -> None:
    if not segments:
        inspection.add_damage("The WAL (member/wal) is missing, so etcd would act as a new member.", "unsafe")
        return
    remains = read_remains(inspection.source.label, segments, names)
    log = inspection.log = remains.log
    inspection.cluster_id = remains.cluster_id
    inspection.member_id = max(
        [log.node_id if log else 0, *(node for stretch in remains.stretches for node in stretch.node_ids)]
    )
    inspection.stretches = tuple(
        replace(stretch, commit=max(stretch.commit, inspection.applied)) for stretch in remains.stretches
    )
    if damage := remains.find_damage(inspection.applied):
        inspection.add_damage(f"The WAL is damaged: {damage}.", "no" if remains.is_refused else "unsafe")
    elif log and log.torn:
        inspection.notes.append("The last record of the WAL is incomplete, as after a power loss. etcd discards it.")
    if _has_new_wal(inspection):
        inspection.stretches = ()  # They would set the member apart from the history of its database.


def _has_new_wal(member: Inspection) -> bool:
    """Return whether etcd has started without the member's WAL, and has begun another that has no writes."""
    if len(member.stretches) != 1 or member.log is None or (member.revision or 0) <= 1:
        return False
    [stretch] = member.stretches
    with suppress(DataError):
        return stretch.needs_no_base and stretch.last < member.applied and not has_writes(stretch)
    return False


def _judge_database(inspection: Inspection) -> list[Finding]:
    """Compare the database with the WAL, which may set its `damage`, and return what else is wrong with it."""
    is_restored = _compare_with_wal(inspection) and bool(inspection.log and inspection.log.is_restored)
    return list(inspection.database.list_findings(inspection.unapplied_writes or 0, is_restored=is_restored))


def _compare_with_wal(inspection: Inspection) -> bool:
    """Record any difference as damage, and return whether the WAL confirms the database."""
    database = inspection.database
    for stretch in inspection.stretches:
        if database.damage or not database.image or not stretch.first <= inspection.applied <= stretch.last:
            continue
        try:
            with progress.task("Compare the database with the WAL"):
                is_produced = is_produced_by(database.image, stretch)
        except DataError as error:
            inspection.notes.append(f"The database could not be compared with the WAL: {error}.")
            continue
        if is_produced is False:
            database.damage = f"The database has other writes than the WAL has up to entry {inspection.applied}."
            inspection.add_damage(database.damage, "unsafe")
        elif is_produced:
            return True
    return False


def _check_startup(inspection: Inspection, log: Log, paths: dict[str, Path]) -> None:
    """Check the Raft snapshots, and whether they fit the WAL and the database."""
    intact = set()
    for name in sorted(filter(raft_snapshot.NAME.fullmatch, paths)):
        content = paths[name].read_bytes()
        if not raft_snapshot.has_valid_checksum(len(content), content):
            inspection.add_damage(f"The Raft snapshot {name} is {'corrupt' if content else 'empty'}.", "yes")
            continue
        intact.add(name)
        with suppress(DataError):
            state = raft_snapshot.read(name, len(content), content, content)
            inspection.raft = state if state.index <= log.commit else inspection.raft
    if inspection.database.size and not inspection.database.summary:
        return  # The consistent index is unknown.
    etcd = capabilities(f"{inspection.database.etcd_version or _USUAL_RELEASE}.{_LATEST_PATCH}")
    startup = Startup(log, inspection.applied, etcd, paths, lambda name: name in intact or _is_database(paths[name]))
    obstacle, start = startup.find_obstacle(), startup.snapshot_index
    if obstacle and inspection.applied >= start:
        inspection.add_damage(f"etcd lacks a file that it needs: {obstacle}.", "no")
    elif obstacle and inspection.database.size:
        inspection.add_damage(f"The database ends at entry {inspection.applied}, before Raft snapshot {start}.", "no")
    elif obstacle:
        inspection.starts = "no"
    elif log.is_restored and not inspection.database.size and not start:
        inspection.add_damage("The WAL lacks the keys of the snapshot from which the cluster was restored.", "unsafe")
    elif start < log.snapshot_index:
        inspection.notes.append(
            f"Without Raft snapshot {log.snapshot_index}, etcd replays the WAL from entry {start + 1}."
        )


def _is_database(path: Path) -> bool:
    try:
        read_local(path, read_db())
    except DataError:
        return False
    return True
