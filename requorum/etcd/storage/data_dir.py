"""Describe a member from its data directory alone, by combining its WAL and its database.

Invariant: data that cannot be read is never described as missing or as new. `inspect_data` gives it an `error`, and
leaves `empty`, `unwritten` and `is_bare_control_plane` false, because these tell a recovery that there is nothing to lose.

Three indexes recur. The commit index is in the WAL's hard state. The consistent index is the last entry that the database
has applied. Either can be ahead of the other, so `last_committed` is the higher one.

Nothing here reads from a host. But `unread_entries`, `lacks_changes` and `may_have_missed_user_keys` tell the survey to
fetch more of the WAL, so a wider rule in one of them slows down recoveries.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace

from requorum.etcd.storage.backend import Db, DbMember
from requorum.etcd.storage.bootstrap import BootstrapDetector
from requorum.etcd.storage.control_plane import UserWrites, has_kubernetes_write
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.etcd.storage.membership import (
    bootstrap_entries,
    membership,
    rejected,
    voter_ids_of,
)
from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.etcd.storage.uncommitted import Tail, read_tail
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.decode import Content, omitted_runs
from requorum.etcd.storage.wal.log import Entries, Log, LogReader

MAX_COUNTED = 1000
"""The most unapplied entries that are decoded. v2 writes do not advance the consistent index, so there can be many."""
FENCE_NAME = "proxy"
"""The plain file in a data directory with which etcd exits before it opens a port or its data."""


@dataclass(frozen=True, slots=True)
class Crash:
    """The fatal error with which etcd last exited or would exit, if its data is the cause."""

    message: str
    is_damaged: bool = True
    """The files are damaged. Otherwise etcd exits only when its peers contradict them, and it could run alone."""
    is_predicted: bool = False
    """The files show that a start would fail. Otherwise the message is from the service log."""


@dataclass(frozen=True, slots=True)
class Trial:
    """The result of starting etcd on a copy of the data. Exactly one field is set."""

    has_started: bool = False
    crash: Crash | None = None
    obstacle: str = ""
    """Why the trial proves nothing, as a clause."""


@dataclass(frozen=True, slots=True)
class DataDir:
    """What is known about a member from its data directory."""

    log: Log | None
    db: Db | None
    error: str
    """Why the data cannot be assessed, for the operator; empty if it can."""
    unwritten: bool = False
    """No client ever wrote to the cluster of this WAL.

    A host that has lost its data creates such a WAL when etcd starts, with the same IDs as before. It is not usable
    data if another member has more.
    """
    samples: Mapping[int, tuple[int, int]] = field(default_factory=dict)
    """The term and checksum of some entries, by index. Committed ones are the same on every member of a cluster."""
    tail: Tail | None = None
    """The uncommitted entries; None if the WAL or the database could not be read."""
    unread: bool = False
    """The data could not be fetched (a slow link, a hanging disk), so it is not known to be damaged or missing."""
    may_be_disk_fault: bool = False
    """It is unread because the read hung, or met a disk error."""
    raft: ConfState | None = None
    """The membership in the newest Raft snapshot. It is read only if the WAL does not reach back to the bootstrap."""
    last_start: int = 0
    """The latest start of an etcd process that the samples show (see `BootstrapDetector`)."""
    busy: bool = False
    """etcd kept writing to the database while it was read. This is not damage."""
    first_start: int = 0
    """The start of the etcd process that created the first sampled request; 0 if there is none."""
    announced: frozenset[int] = frozenset()
    """The members whose start the WAL records, committed or not."""
    unapplied_writes: int | None = None
    """How many entries above the consistent index may raise the revision; None if they were not counted."""
    may_switch_auth: bool = False
    """One of those entries asks to enable or disable authentication, so the database may be wrong about it."""
    is_kubernetes: bool = False
    """A recent write has a key of Kubernetes."""
    renewed_at: int | None = None
    """See `Renewals.find_last`."""
    removal_index: int = 0
    """See `BootstrapDetector.removal_index`."""
    own_entries: frozenset[int] = frozenset()
    """See `BootstrapDetector.own_entries`."""
    user_keys: tuple[str, ...] = ()
    """The first keys that a user may have written. They are searched only if the WAL was read from its first entry."""
    is_bare_control_plane: bool = False
    """The WAL accounts for all of the data, and contains only what an empty Kubernetes control plane writes by itself."""
    crash: Crash | None = None
    """Set if etcd crashes on this data, even if it could be read."""
    trial: Trial | None = None
    """Set if a recovery has started a copy, because etcd fails and nothing else shows whether the data is the cause."""

    @property
    def is_damaged(self) -> bool:
        """Whether Requorum or etcd has failed to read the files."""
        return bool(self.error) or (self.crash is not None and self.crash.is_damaged)

    @property
    def has_wal(self) -> bool:
        """Whether there is a readable WAL. Without one, a data directory is unusable."""
        return self.log is not None

    @property
    def empty(self) -> bool:
        """Whether there is no data and no read error."""
        return self.log is None and self.db is None and not self.error

    @property
    def node_id(self) -> int | None:
        """The member ID in the WAL. It identifies the owner of the data, whatever the configuration says."""
        return self.log.node_id if self.log else None

    @property
    def cluster_id(self) -> int | None:
        """The cluster ID in the WAL. A host that lost its data and bootstrapped again can have the same ID."""
        return self.log.cluster_id if self.log else None

    @property
    def last(self) -> tuple[int, int] | None:
        """The term and index of the last entry, by which Raft orders logs."""
        if self.log is None or self.log.needs_more:
            return None
        return self.log.last_term, self.log.last_index

    @property
    def last_term(self) -> int:
        """The term of the last entry; 0 if unknown."""
        return (self.last or (0, 0))[0]

    @property
    def before_force(self) -> tuple[int, int] | None:
        """The term and index of the last entry kept by a forced start that did not reach its election.

        `--force-new-cluster` truncates the WAL at the commit index and appends removals. These carry the term of the
        hard state, which every failed election has raised. No leader wrote them, so they must not count when logs are
        compared.
        """
        if self.log is None or self.log.commit_term is None:
            return None
        return self.log.commit_term, self.log.commit

    @property
    def last_committed(self) -> int:
        """The last index known to be committed: the commit index on disk, or the database's consistent index if higher.

        etcd does not sync a record that only advances the commit index, so the database can be ahead after a power
        loss.
        """
        return max(self.commit or 0, self.consistent_index or 0)

    @property
    def last_keepable_index(self) -> int:
        """The last index that can be kept. A forced etcd panics on an entry that removes the member itself."""
        if self.log is None:
            return 0
        removal = self._own_removal
        last_harmless = removal.index - 1 if removal else self.log.last_index
        return max(self.last_committed, last_harmless)

    @property
    def last_keepable_term(self) -> int:
        """The term at `last_keepable_index`.

        A removal has the term of the entry before it, since each term starts with an empty entry.
        """
        if removal := self._own_removal:
            return removal.term
        return self.log.last_term if self.log else 0

    @property
    def _own_removal(self) -> ConfChange | None:
        """The first uncommitted entry that removes this member itself."""
        removals = (change for change in self._changes if change.kind == "remove" and change.node_id == self.node_id)
        own = (removal for removal in removals if removal.index > self.last_committed)
        return min(own, key=lambda change: change.index, default=None)

    @property
    def has_removal(self) -> bool:
        """Whether the last requests are a recovery's own deletions, and are committed."""
        return not self.error and 0 < self.removal_index <= (self.commit or 0)

    def before_removal(self, index: int) -> int:
        """Return an index, or the one before a recovery's own deletions if that is lower. No client has written those."""
        return min(index, self.removal_index - 1) if self.removal_index else index

    @property
    def has_tail(self) -> bool:
        """Whether there are entries that must be kept and that `--force-new-cluster` would discard."""
        return not self.error and self.last_keepable_index > (self.commit or 0)

    @property
    def commit(self) -> int | None:
        """The commit index on disk. It can lag behind what the cluster committed (docs/design/wal.md)."""
        return self.log.commit if self.log else None

    @property
    def consistent_index(self) -> int | None:
        """The last index applied to the database; 0 if it records none. It can be ahead of the commit index."""
        return (self.db.consistent_index or 0) if self.db else None

    @property
    def revision(self) -> int | None:
        """The database's revision. The WAL may contain later writes."""
        return self.db.revision if self.db else None

    @property
    def members(self) -> tuple[DbMember, ...]:
        """The committed membership, sorted by name: the database's members with the WAL's changes applied.

        Changes that etcd rejected do not count (see `membership`). A change may be missing unless `unread_entries` is 0. Names
        and client URLs may be out of date (see `Db.members`).
        """
        members = membership(self.db, self._changes, self.last_committed, self._snapshot_membership)
        return tuple(sorted(members.values(), key=lambda member: member.name))

    @property
    def eventual_members(self) -> tuple[DbMember, ...]:
        """The membership after every valid change in the WAL, committed or not."""
        if self.log is None:
            return self.members
        all_committed = replace(self.log, commit=max(self.log.commit, self.log.last_index))
        return replace(self, log=all_committed).members

    @property
    def is_only_voter(self) -> bool:
        """Whether the member is the only voter by its complete WAL.

        If started, it serves alone, whatever the cluster has become.
        """
        return not self.has_outdated_members and voter_ids_of(self.eventual_members) == {self.node_id}

    @property
    def rejected(self) -> frozenset[int]:
        """The IDs that are listed or added but are not in `eventual_members`, although no entry removed them."""
        return rejected(self.db, self._changes, self._snapshot_membership)

    @property
    def has_bootstrap_entries(self) -> bool:
        """Whether the WAL reaches back to the bootstrap, and so contains every membership change."""
        return bool(bootstrap_entries(self._changes))

    @property
    def initial_members(self) -> frozenset[int]:
        """The members that bootstrapped the cluster; empty if the WAL does not reach back that far."""
        indexes = bootstrap_entries(self._changes)
        return frozenset(change.node_id for change in self._changes if change.index in indexes)

    @property
    def is_freshly_restored(self) -> bool:
        """Whether `etcdctl snapshot restore` created this data and nothing was added since.

        The WAL then contains only the bootstrap entries, and the database has a revision that they cannot have
        produced, since an entry adds at most one revision.
        """
        if self.log is None or self.db is None or not self.has_bootstrap_entries:
            return False
        last = self.before_removal(self.log.last_index)
        return last == len(bootstrap_entries(self._changes)) and self.db.revision > 1 + last

    @property
    def lacks_changes(self) -> bool:
        """Whether membership changes may be missing between the Raft snapshot and the segments that were read.

        The database normally covers that gap, but not if it differs from the snapshot or contradicts itself.
        """
        if self.raft is None or self.db is None:
            return False  # There is nothing to compare, and older segments would not help.
        if self._snapshot_membership is not None:
            return False  # The segments reach back to the snapshot, so there is no gap.
        listed_ids = {member.id for member in self.db.members}
        return listed_ids != self.raft.ids or bool(self.membership_conflict)

    @property
    def has_outdated_members(self) -> bool:
        """Whether the database's member list predates a snapshot from a leader, or entries that were not read."""
        if self.log is None or self._has_all_changes:
            return False
        is_behind_snapshot = self.log.snapshot_index > (self.consistent_index or 0)
        return is_behind_snapshot or self.unread_entries > 0

    @property
    def membership_conflict(self) -> str:
        """Why the membership is uncertain, as a phrase about the database; empty if it is certain.

        Up to 3.4, `etcdctl snapshot restore` leaves the old cluster's members in the database. Only a complete WAL or a
        Raft snapshot can tell them from the current ones. Without either, the list contradicts itself.
        """
        if self.db is None or self._has_all_changes:
            return ""
        members_at_url: Counter[str] = Counter()
        for member in self.db.members:
            members_at_url.update(set(member.peer_urls))
        shared_urls = sorted(url for url, count in members_at_url.items() if count > 1)
        if shared_urls:
            return f"lists several members at {', '.join(shared_urls)}"
        removed_ids = sorted(f"{member.id:x}" for member in self.db.members if member.id in self.db.removed)
        if removed_ids:
            return f"lists {', '.join(removed_ids)} as a member and also as removed"
        return ""

    @property
    def _has_all_changes(self) -> bool:
        """Whether the membership can be computed from the bootstrap or from a Raft snapshot, whatever the database lists."""
        return self.has_bootstrap_entries or self._snapshot_membership is not None

    @property
    def _changes(self) -> tuple[ConfChange, ...]:
        return self.log.conf_changes if self.log else ()

    @property
    def _snapshot_membership(self) -> ConfState | None:
        """The Raft snapshot's membership, if the WAL was read from that index on."""
        if self.raft is None or self.log is None:
            return None
        if self.has_bootstrap_entries:
            return None  # The WAL has every change, so the snapshot is not needed.
        if self.log.begins > self.raft.index + 1:
            return None  # The entries in between were not read, and may change the membership.
        return self.raft

    @property
    def half_removed(self) -> tuple[int, ...]:
        """The members that the database has removed but the committed part of the WAL has not.

        This happens if a forced start ends before its election, for example because it is killed or the disk is full.
        etcd follows the WAL, so after a normal start it waits for the votes of these members.
        """
        if self.log is None or self.db is None:
            return ()
        members_by_wal: set[int] = set()
        for change in self.log.conf_changes:
            is_committed = change.index <= self.log.commit
            if change.kind != "remove":
                if is_committed:
                    members_by_wal.add(change.node_id)
            elif is_committed:
                members_by_wal.discard(change.node_id)
            else:
                # It is a member until the removal is committed. Its addition may be in a segment that was not read.
                members_by_wal.add(change.node_id)
        # An ID that is both listed and removed in the database was removed before a restore (see `membership`).
        removed_by_db = set(self.db.removed) - {member.id for member in self.db.members}
        return tuple(sorted(members_by_wal & removed_by_db))

    @property
    def unread_entries(self) -> int:
        """The number of entries between the database's consistent index and the segments that were read.

        It is above 0 if older segments are needed, or if the writes were all v2 writes, which do not advance the
        consistent index.
        """
        if self.log is None or self.db is None or self.log.first_index is None:
            return 0
        # etcd replays no entry up to its newest snapshot, so those are not missing either.
        last_covered = max(self.db.consistent_index or 0, self.log.snapshot_index)
        return max(0, self.log.first_index - 1 - last_covered)

    @property
    def description(self) -> str:
        """The decisive values in one line, for the operator."""
        if self.error:
            return self.error
        if self.log is None or self.db is None:
            return "no data"
        torn = ", last record torn" if self.log.torn else ""
        return (
            f"member {self.log.node_id:x} of cluster {self.log.cluster_id:x}: last entry {self.log.last_index} of term "
            f"{self.log.last_term}, commit index {self.log.commit}, consistent index {self.consistent_index}, "
            f"revision {self.db.revision}{torn}"
        )


class WalScan:
    """What has been read of some WAL segments. It can be continued while they are unchanged up to `offset`."""

    def __init__(self) -> None:
        self._reader: LogReader | None = None
        self.detector = BootstrapDetector()
        self.writes = UserWrites()

    @property
    def offset(self) -> int:
        """The number of bytes of the newest segment that need not be read again."""
        return self._reader.offset if self._reader else 0

    def read(self, segments: Sequence[tuple[str, Content]], above: int | None) -> tuple[Log, Entries]:
        """Return what `LogReader.read` returns. Raises DataError, after which the next call starts over."""
        reader = self._reader
        self._reader = None  # It is kept only if this read succeeds.
        if reader is None or not _has_kept_entries(reader, above):
            reader = LogReader(above)
            self.detector = BootstrapDetector()
            self.writes = UserWrites()

        def visit_all(index: int, term: int, kind: int, data: bytes) -> None:
            self.detector.visit(index, term, kind, data)
            self.writes.visit(index, kind, data)

        # Only a WAL that is read from its start can show that no user has written. Otherwise, spare the search.
        log, entries = reader.read(segments, visit_all if _is_from_start(segments) else self.detector.visit)
        self._reader = reader
        return log, entries.above(log.last_index if above is None else above)


def _has_kept_entries(reader: LogReader, above: int | None) -> bool:
    """Return whether a reader can return all entries above an index. None asks for no entries."""
    if above is None:
        return True
    return reader.above is not None and reader.above <= above


def _is_from_start(segments: Sequence[tuple[str, Content]]) -> bool:
    """Return whether the first segment of the WAL, whose sequence number is 0, is among these."""
    return any(name.startswith(f"{0:016x}-") for name, _ in segments)


def may_have_missed_user_keys(segments: Sequence[tuple[str, Content]], data: DataDir) -> bool:
    """Return whether only the writes that these copies lack can show if a user has written to the cluster."""
    is_abridged = any(omitted_runs(content) for _, content in segments)
    return is_abridged and _is_from_start(segments) and not data.user_keys


def inspect_data(
    segments: Sequence[tuple[str, Content]], db: Db | DataError | None, scan: WalScan | None = None
) -> DataDir:
    """Assess a member's data from its newest WAL segments and its database.

    `segments` gives the name and complete content of each segment, and is empty if there is no WAL. `db` is the result
    of `read_db`, the error that it raised, or None if the file does not exist. `scan` is an earlier read to continue.

    Never raises DataError. The result's `error` says what is wrong, and the other fields have whatever could be read.
    """
    scan = scan or WalScan()
    readable_db = db if isinstance(db, Db) else None
    applied = (readable_db.consistent_index or 0) if readable_db else None
    problems: list[str] = []
    log: Log | None = None
    tail: Tail | None = None
    unapplied: Tail | None = None
    try:
        if segments:
            log, entries = scan.read(segments, applied)
            if applied is not None:
                committed = max(log.commit, applied)
                tail = read_tail(entries.above(committed), committed, log.last_index, log.conf_changes)
                unapplied = _summarize_unapplied(log, entries, applied)
    except DataError as error:
        problems.append(f"the write-ahead log cannot be read: {error}")
    problems += _find_file_problems(db, has_segments=bool(segments))
    if log is not None:
        problems += _find_wal_problems(log, applied or 0, len(segments))

    detector = scan.detector
    is_all_in_wal = _is_all_in_wal(log, readable_db)
    has_only_own_objects = scan.writes.has_own_objects and not scan.writes.keys
    return DataDir(
        log=log,
        db=readable_db,
        error="; ".join(problems),
        unwritten=not problems and _is_unwritten(log, readable_db, detector),
        samples=deepcopy(detector.samples),  # A continued scan adds to its own.
        tail=tail,
        last_start=detector.last_start,
        busy=isinstance(db, ConcurrentWriteError),
        first_start=detector.first_start,
        announced=frozenset(detector.announced),
        unapplied_writes=unapplied.writes if unapplied else None,
        may_switch_auth=_may_switch_auth(readable_db, unapplied),
        is_kubernetes=any(has_kubernetes_write(content) for _, content in segments),
        renewed_at=detector.renewals.find_last(log.last_term, log.commit) if log else None,
        removal_index=detector.removal_index,
        own_entries=frozenset(detector.own_entries),
        user_keys=scan.writes.keys,
        is_bare_control_plane=not problems and is_all_in_wal and has_only_own_objects,
    )


def _summarize_unapplied(log: Log, entries: Entries, applied: int) -> Tail | None:
    """Summarize the entries above the consistent index; None if they are not counted. Raises DataError."""
    if log.last_index - applied > MAX_COUNTED:
        return None  # Decoding them would take too long.
    if log.first_index is not None and log.first_index > applied + 1:
        return None  # Some are in segments that were not read, so the count would be too low.
    return read_tail(entries.above(applied), applied, log.last_index, ())


def _may_switch_auth(db: Db | None, unapplied: Tail | None) -> bool:
    if db is None or unapplied is None:
        return False
    switch = "auth disable" if db.auth_enabled else "auth enable"
    return switch in dict(unapplied.kinds)


def _find_file_problems(db: Db | DataError | None, *, has_segments: bool) -> list[str]:
    """Return the problem of an unreadable database, or of a WAL or a database without the other."""
    if isinstance(db, DataError):
        return [f"the database cannot be read: {db}"]
    if db is None and has_segments:
        return ["expected a database (member/snap/db) next to the write-ahead log, found none"]
    if db is not None and not has_segments:
        return ["expected a write-ahead log (member/wal) next to the database, found none"]
    return []


def _find_wal_problems(log: Log, applied: int, segment_count: int) -> list[str]:
    """Return the problems of a WAL that could be read, but lacks entries. `applied` is 0 without a database."""
    problems = []
    if log.needs_more:
        problems.append(
            f"expected an entry in the newest {segment_count} segments of the write-ahead log, found none: "
            "more segments must be read"
        )
    if log.commit > log.last_index:
        problems.append(
            f"expected the WAL to reach its commit index {log.commit}, found {log.last_index} as its last entry: "
            "committed entries are missing, and etcd would panic"
        )
    if applied > log.last_index:
        problems.append(
            f"its database (member/snap/db) is ahead of its WAL: expected entry {applied} in member/wal, "
            f"found {log.last_index} as the last, so etcd would skip a leader's entries in between"
        )
    return problems


def _has_every_entry(log: Log) -> bool:
    """Return whether the WAL was read from the cluster's first entry on, or has never had an entry."""
    return log.first_index == 1 or log.last_index == 0


def _is_unwritten(log: Log | None, db: Db | None, detector: BootstrapDetector) -> bool:
    """Return whether the WAL and the database both show that no client ever wrote."""
    if log is None or db is None:
        return False
    if not _has_every_entry(log):
        return False  # An earlier entry may be a write.
    if db.revision > 1:
        return False  # An empty store has revision 1. A restored one has keys that are in no entry.
    return not detector.wrote  # The database may lag, and v2 writes never raise its revision.


def _is_all_in_wal(log: Log | None, db: Db | None) -> bool:
    """Return whether every key in the database was written by an entry that was read."""
    if log is None or db is None:
        return False
    if not _has_every_entry(log):
        return False
    if log.is_restored:
        return False  # The keys of the snapshot are in no entry.
    return db.revision <= log.last_index  # An entry adds at most one revision.


def unreadable(reason: str, *, unread: bool = False) -> DataDir:
    """Return the state of data that exists but could not be read. `unread` means that none of it could be fetched."""
    return DataDir(None, None, reason, unread=unread)
