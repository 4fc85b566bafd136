"""Inspect the files of one member, or a single database, and predict what etcd would do with them."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Literal

from requorum import progress
from requorum.backups.snapshot_file import read_local, unreadable
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.ancestry import count_writes
from requorum.etcd.storage.backend import DbMember, read_db
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError, FalseEndError
from requorum.etcd.storage.startup import Startup
from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.log import NAME, Log, LogReader
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import capabilities
from requorum.salvage.input_files import map_segment
from requorum.salvage.inputs import Input
from requorum.salvage.inspection.database import Database, inspect_database

Start = Literal["yes", "no", "unsafe", "after-restore"]
"""Whether etcd would start. With `unsafe`, it may start without an error and lose writes."""

_USUAL_RELEASE, _LATEST_PATCH = "3.5", 999
"""A database records only the minor release of etcd, and a WAL not even that."""


@dataclass
class Inspection:
    """What one input contains."""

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
        """The database's revision."""
        return self.database.summary.revision if self.database.summary else None

    @property
    def applied(self) -> int:
        """The database's consistent index; 0 if it is unknown."""
        return (self.database.summary.consistent_index or 0) if self.database.summary else 0

    @cached_property
    def last(self) -> tuple[int, int]:
        """The term and index of the newest entry that the WAL or the database has. An unknown number is 0."""
        db = self.database.summary
        known = [(one.term_at(one.last), one.last) for one in self.stretches]
        known += [(self.log.last_term, self.log.last_index)] if self.log else []
        known += [((db and db.term) or 0, self.applied)]
        return max(known, key=lambda position: position[1])

    @cached_property
    def unapplied_writes(self) -> int | None:
        """How many readable entries above the consistent index may change a key; None if that is unknown."""
        try:
            return sum(count_writes(one.between(self.applied + 1, one.last)) for one in self.stretches)
        except DataError:
            return None

    def add_damage(self, sentence: str, starts: Start) -> None:
        """Record damage, and what it alone would mean for a start."""
        self.damage.append(sentence)
        self.starts = max(self.starts, starts, key=("yes", "after-restore", "unsafe", "no").index)


def inspect_input(source: Input, files: ExitStack) -> Inspection:
    """Read an input. The result is usable until `files` is closed. Raises SnapshotError, but not for damage."""
    is_member = source.kind == "member"
    try:
        database = Database(damage="The database (member/snap/db) is missing.")
        if source.database:
            database = inspect_database(files.enter_context(source.database.open("rb")), is_member=is_member)
        found = Inspection(source, database, starts="yes" if is_member else "after-restore", notes=[*source.notes])
        if database.damage:  # etcd creates a new database in place of a missing or empty one
            found.add_damage(database.damage, "yes" if is_member and not database.size else "no")
        if is_member:
            paths = {path.name: path for one in (source.snap_dir, source.wal_dir) if one for path in one.iterdir()}
            _read_wal(
                found, [(name, map_segment(paths[name], files)) for name in sorted(paths) if NAME.fullmatch(name)]
            )
            if found.log:
                _check_end(found, found.log)
                _check_startup(found, found.log, paths)
        for one in database.list_findings(found.unapplied_writes or 0):
            found.may_have_lost_keys |= one.may_have_lost_keys
            if one.starts:
                found.add_damage(one.sentence, one.starts)
            else:
                found.notes.append(one.sentence)
    except OSError as error:
        raise unreadable(str(error.filename or source.label), error) from None
    return found


def _read_wal(found: Inspection, segments: list[tuple[str, Content]]) -> None:
    label = found.source.label
    if not segments:
        found.add_damage("The WAL (member/wal) is missing, so etcd would act as a new member.", "unsafe")
        return
    try:
        with progress.task("Read the WAL", unit="entries") as task:
            log, entries = LogReader(0).read(segments, lambda index, *_: None if index % 100 else task.advance(100))
    except DataError as error:
        remains = read_remains(label, segments)
        starts: Start = "unsafe" if isinstance(error, FalseEndError) else "no"
        found.add_damage(f"The WAL is damaged: {remains.damage or error}.", starts)
        found.stretches, found.cluster_id = remains.stretches, remains.cluster_id
        found.member_id = max((node for one in remains.stretches for node in one.node_ids), default=0)
        return
    found.log, found.cluster_id, found.member_id = log, log.cluster_id, log.node_id
    if entries.locations:
        found.stretches = (
            Stretch(((label, entries),), max(log.commit, found.applied), may_be_restored=log.is_restored),
        )


def _check_end(found: Inspection, log: Log) -> None:
    ends = f"The WAL ends at entry {log.last_index}"
    if log.commit > log.last_index:
        found.add_damage(f"{ends}, before its commit index {log.commit}.", "no")
    elif found.applied > log.last_index:
        found.add_damage(f"{ends}, but the database has applied entry {found.applied}.", "unsafe")
    elif log.torn:
        found.notes.append("The last record of the WAL is incomplete, as after a power loss. etcd discards it.")


def _check_startup(found: Inspection, log: Log, paths: dict[str, Path]) -> None:
    """Check the Raft snapshots, and whether they fit the WAL and the database."""
    intact = set()
    for name in sorted(filter(raft_snapshot.NAME.fullmatch, paths)):
        content = paths[name].read_bytes()
        if not raft_snapshot.has_valid_checksum(len(content), content):
            found.add_damage(f"The Raft snapshot {name} is {'corrupt' if content else 'empty'}.", "yes")
            continue
        intact.add(name)
        with suppress(DataError):
            state = raft_snapshot.read(name, len(content), content, content)
            found.raft = state if state.index <= log.commit else found.raft
    if found.database.size and not found.database.summary:
        return  # The consistent index is unknown.
    etcd = capabilities(f"{found.database.etcd_version or _USUAL_RELEASE}.{_LATEST_PATCH}")
    startup = Startup(log, found.applied, etcd, paths, lambda name: name in intact or _is_database(paths[name]))
    obstacle, start = startup.find_obstacle(), startup.snapshot_index
    if obstacle and found.applied >= start:
        found.add_damage(f"etcd lacks a file that it needs: {obstacle}.", "no")
    elif obstacle and found.database.size:
        found.add_damage(f"The database ends at entry {found.applied}, before Raft snapshot {start}.", "no")
    elif obstacle:
        found.starts = "no"
    elif log.is_restored and not found.database.size and not start:
        found.add_damage("The WAL lacks the keys of the snapshot from which the cluster was restored.", "unsafe")
    elif start < log.snapshot_index:
        found.notes.append(f"Without Raft snapshot {log.snapshot_index}, etcd replays the WAL from entry {start + 1}.")


def _is_database(path: Path) -> bool:
    try:
        read_local(path, read_db())
    except DataError:
        return False
    return True
