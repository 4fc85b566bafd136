"""Describe a member from its data directory alone, by combining its WAL and its database."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace

from requorum.etcd.storage.backend import Db, DbMember
from requorum.etcd.storage.bootstrap import BootstrapDetector
from requorum.etcd.storage.control_plane import UserWrites, has_kubernetes_write, is_searched_whole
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
    has_older_writes: bool = False
    """The store may have keys from writes that were not searched for `is_kubernetes`."""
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
        return (self.log.last_term, self.log.last_index) if self.log and not self.log.needs_more else None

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
        return (self.log.commit_term, self.log.commit) if self.log and self.log.commit_term is not None else None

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
        return max(self.last_committed, removal.index - 1 if removal else self.log.last_index)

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
        return replace(self, log=replace(self.log, commit=max(self.log.commit, self.log.last_index))).members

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
        if self.raft is None or self.db is None or self._snapshot_membership is not None:
            return False
        return {m.id for m in self.db.members} != self.raft.ids or bool(self.membership_conflict)

    @property
    def has_outdated_members(self) -> bool:
        """Whether the database's member list predates a snapshot from a leader, or entries that were not read."""
        if self._snapshot_membership is not None or self.log is None or self.has_bootstrap_entries:
            return False
        return self.unread_entries > 0 or self.log.snapshot_index > (self.consistent_index or 0)

    @property
    def membership_conflict(self) -> str:
        """Why the membership is uncertain, as a phrase about the database; empty if it is certain.

        Up to 3.4, `etcdctl snapshot restore` leaves the old cluster's members in the database. Only a complete WAL or a
        Raft snapshot can tell them from the current ones. Without either, the list contradicts itself.
        """
        if self.db is None or self._snapshot_membership is not None or self.has_bootstrap_entries:
            return ""
        listed = self.db.members
        urls = [url for m in listed for url in set(m.peer_urls)]
        if duplicates := sorted({url for url in urls if urls.count(url) > 1}):
            return f"lists several members at {', '.join(duplicates)}"
        both = sorted(f"{m.id:x}" for m in listed if m.id in self.db.removed)
        return f"lists {', '.join(both)} as a member and also as removed" if both else ""

    @property
    def _changes(self) -> tuple[ConfChange, ...]:
        return self.log.conf_changes if self.log else ()

    @property
    def _snapshot_membership(self) -> ConfState | None:
        """The Raft snapshot's membership, if the WAL was read from that index on."""
        if self.raft is None or self.log is None or self.has_bootstrap_entries:
            return None
        return self.raft if self.log.begins <= self.raft.index + 1 else None

    @property
    def half_removed(self) -> tuple[int, ...]:
        """The members that the database has removed but the committed part of the WAL has not.

        This happens if a forced start ends before its election, for example because it is killed or the disk is full.
        etcd follows the WAL, so after a normal start it waits for the votes of these members.
        """
        if self.log is None or self.db is None:
            return ()
        listed: set[int] = set()
        for change in self.log.conf_changes:
            removes, committed = change.kind == "remove", change.index <= self.log.commit
            if removes != committed:
                listed.add(change.node_id)
            elif removes:
                listed.discard(change.node_id)
        # An ID that is both listed and removed in the database was removed before a restore (see `membership`).
        return tuple(sorted(listed & set(self.db.removed) - {m.id for m in self.db.members}))

    @property
    def unread_entries(self) -> int:
        """The number of entries between the database's consistent index and the segments that were read.

        It is above 0 if older segments are needed, or if the writes were all v2 writes, which do not advance the
        consistent index.
        """
        if self.log is None or self.db is None or self.log.first_index is None:
            return 0
        return max(0, self.log.first_index - 1 - max(self.db.consistent_index or 0, self.log.snapshot_index))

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
        self.detector, self.writes = BootstrapDetector(), UserWrites()

    @property
    def offset(self) -> int:
        """The number of bytes of the newest segment that need not be read again."""
        return self._reader.offset if self._reader else 0

    def read(self, segments: Sequence[tuple[str, Content]], above: int | None) -> tuple[Log, Entries]:
        """Return what `LogReader.read` returns. Raises DataError, after which the next call starts over."""
        reader, self._reader = self._reader, None
        if reader is None or (above is not None and (reader.above is None or above < reader.above)):
            reader, self.detector, self.writes = LogReader(above), BootstrapDetector(), UserWrites()

        def visit_all(index: int, term: int, kind: int, data: bytes) -> None:
            self.detector.visit(index, term, kind, data)
            self.writes.visit(index, kind, data)

        log, entries = reader.read(segments, visit_all if _is_from_start(segments) else self.detector.visit)
        self._reader = reader
        return log, entries.above(log.last_index if above is None else above)


def _is_from_start(segments: Sequence[tuple[str, Content]]) -> bool:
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
    problems: list[str] = []
    log: Log | None = None
    tail: Tail | None = None
    unapplied: Tail | None = None
    scan = scan or WalScan()
    try:
        if segments:
            applied = (db.consistent_index or 0) if isinstance(db, Db) else None
            log, entries = scan.read(segments, applied)
            if applied is not None:
                settled = max(log.commit, applied)
                tail = read_tail(entries.above(settled), settled, log.last_index, log.conf_changes)
                if log.last_index - applied <= MAX_COUNTED and (log.first_index or 0) <= applied + 1:
                    unapplied = read_tail(entries.above(applied), applied, log.last_index, ())
    except DataError as error:
        problems.append(f"the write-ahead log cannot be read: {error}")
    detector, writes = scan.detector, scan.writes
    busy = isinstance(db, ConcurrentWriteError)
    if isinstance(db, DataError):
        problems.append(f"the database cannot be read: {db}")
        db = None
    elif db is None and segments:
        problems.append("expected a database (member/snap/db) next to the write-ahead log, found none")
    if db is not None and not segments:
        problems.append("expected a write-ahead log (member/wal) next to the database, found none")
    if log and log.needs_more:
        problems.append(
            f"expected an entry in the newest {len(segments)} segments of the write-ahead log, found none: "
            "more segments must be read"
        )
    if log and log.commit > log.last_index:
        problems.append(
            f"expected the WAL to reach its commit index {log.commit}, found {log.last_index} as its last entry: "
            "committed entries are missing, and etcd would panic"
        )
    if log and db and (db.consistent_index or 0) > log.last_index:
        problems.append(
            f"its database (member/snap/db) is ahead of its WAL: expected entry {db.consistent_index} in member/wal, "
            f"found {log.last_index} as the last, so etcd would skip a leader's entries in between"
        )
    # The WAL must be known from its first entry, and the store must be empty. Otherwise the member may just be lagging.
    known = log is not None and (log.first_index == 1 or log.last_index == 0)
    fresh = not problems and known and db is not None and db.revision <= 1
    unwritten = fresh and not detector.wrote
    is_all_in_wal = (
        known and log is not None and db is not None and not log.is_restored and db.revision <= log.last_index
    )
    switch = "auth disable" if db and db.auth_enabled else "auth enable"
    return DataDir(
        log,
        db,
        "; ".join(problems),
        unwritten,
        deepcopy(detector.samples),
        tail,
        last_start=detector.last_start,
        busy=busy,
        first_start=detector.first_start,
        announced=frozenset(detector.announced),
        unapplied_writes=unapplied.writes if unapplied else None,
        may_switch_auth=unapplied is not None and switch in dict(unapplied.kinds),
        is_kubernetes=any(has_kubernetes_write(content) for _, content in segments),
        renewed_at=detector.renewals.find_last(log.last_term, log.commit) if log else None,
        has_older_writes=not (is_all_in_wal and all(is_searched_whole(content) for _, content in segments)),
        removal_index=detector.removal_index,
        own_entries=frozenset(detector.own_entries),
        user_keys=writes.keys,
        is_bare_control_plane=not problems and is_all_in_wal and writes.has_own_objects and not writes.keys,
    )


def unreadable(reason: str, *, unread: bool = False) -> DataDir:
    """Return the state of data that exists but could not be read. `unread` means that none of it could be fetched."""
    return DataDir(None, None, reason, unread=unread)
