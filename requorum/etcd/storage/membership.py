"""Compute the membership from the database and the WAL, the way etcd applies changes.

etcd commits a change first and validates it only when applying it, so the WAL also contains rejected changes. Raft then
receives an empty change. Source: etcdserver/server.go (applyConfChange) and membership/cluster.go
(ValidateConfigurationChange), which are the same in 3.2 to 3.5.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from typing import TypeVar

from requorum.etcd.storage.backend import Db, DbMember
from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.etcd.storage.wal.conf_change import ConfChange

MAX_LEARNERS = 1
"""maxLearners in membership/cluster.go of 3.4 and 3.5. Earlier versions have no learners."""

_ADDS = ("add", "add-learner")


_Member = TypeVar("_Member", bound=DbMember)


def voters_of(members: Iterable[_Member]) -> tuple[_Member, ...]:
    return tuple(member for member in members if not member.is_learner)


def voter_ids_of(members: Iterable[DbMember]) -> set[int]:
    return {member.id for member in voters_of(members)}


def quorum_of(voter_count: int) -> int:
    return voter_count // 2 + 1


def has_quorum_without(voters: Set[int], absent: Iterable[int]) -> bool:
    """Return whether the voters can commit an entry that none of the absent members has."""
    return len(voters - set(absent)) >= quorum_of(len(voters))


def membership(
    db: Db | None, changes: Sequence[ConfChange], committed: int, raft: ConfState | None = None
) -> dict[int, DbMember]:
    """Return the members by ID: those in the database, with the WAL's changes up to the index `committed` applied.

    The database may already include a change. An addition that it has applied but does not list was rejected. Later
    additions are validated by etcd's rules. Promotions and updates are always applied, because etcd 3.5.16 does not
    write them to the database (see `Db.members`). `raft` is Raft's membership at an index after which `changes` is
    complete.

    If Raft's membership is known, from `raft` or from a WAL that reaches back to the bootstrap, all other IDs are
    ignored. Up to 3.4, `etcdctl snapshot restore` leaves the old cluster's members and removals in the database: saveDB
    clears the key range `members`, not the bucket (3.2.32 to 3.4.23).
    """
    bootstrap_indexes = frozenset() if raft else bootstrap_entries(changes)
    later = [change for change in changes if raft is None or change.index > raft.index]
    members = _listed(db)
    removed = _removed_ids(db)
    applied = _applied_up_to(db, later)
    # A leader proposes a promotion only for a learner that it has, so that member's addition was accepted.
    promoted = {change.node_id for change in later if change.kind == "promote"}
    if raft or bootstrap_indexes:
        known = {change.node_id for change in later if change.kind in _ADDS} | (raft.ids if raft else set())
        members = {id_: member for id_, member in members.items() if id_ in known}
        removed &= {change.node_id for change in later if change.kind == "remove"}
    if raft:
        members |= {id_: _raft_member(id_, members.get(id_), raft) for id_ in raft.ids - removed}
    for change in later:
        if change.index > committed:
            break
        if change.node_id in removed:  # ErrIDRemoved, or the database is ahead
            continue
        if change.index in bootstrap_indexes:
            members[change.node_id] = _initial_member(change, members.get(change.node_id), later)
        elif change.kind in _ADDS:
            if change.index > applied and (change.node_id in promoted or _is_valid_addition(members, change)):
                members.setdefault(change.node_id, _added(change))
        elif change.node_id not in members:  # ErrIDNotFound
            continue
        elif change.kind == "remove":
            del members[change.node_id]
            removed.add(change.node_id)
        elif change.kind == "promote":  # ErrMemberNotLearner changes nothing here
            members[change.node_id] = replace(members[change.node_id], is_learner=False)
        elif _has_unused_urls(members, change):
            members[change.node_id] = replace(members[change.node_id], peer_urls=change.peer_urls)
    return members


def with_known_urls(members: Iterable[DbMember], others: Iterable[DbMember]) -> tuple[DbMember, ...]:
    """Complete the members of data without a database, whose Raft snapshot has only their IDs, from other lists."""
    described = {member.id: member for member in others if member.peer_urls}
    completed = []
    for member in members:
        known = member if member.peer_urls else described.get(member.id, member)
        completed.append(replace(known, is_learner=member.is_learner))
    return tuple(completed)


def rejected(db: Db | None, changes: Sequence[ConfChange], raft: ConfState | None = None) -> frozenset[int]:
    """Return the IDs that are not members although no entry removed them: rejected additions, and members from before a
    restore.
    """
    added = {change.node_id for change in changes if change.kind in _ADDS} | {m.id for m in (db.members if db else ())}
    removed = {change.node_id for change in changes if change.kind == "remove"}
    last = max((change.index for change in changes), default=0)
    return frozenset(added - removed - membership(db, changes, last, raft).keys())


def _removed_ids(db: Db | None) -> set[int]:
    """Return the removed IDs, except those that are also listed as members.

    These were removed before a restore. An initial member's ID is a hash of its URLs and the cluster token, so a
    restore with the same values produces it again.
    """
    return set(db.removed) - {m.id for m in db.members} if db else set()


def _raft_member(id_: int, listed: DbMember | None, raft: ConfState) -> DbMember:
    """Return a member that Raft lists. After a restore, the database may lack a member that has not run since."""
    return replace(listed or DbMember(id_, f"{id_:x}", (), (), False), is_learner=id_ in raft.learners)


def _initial_member(change: ConfChange, listed: DbMember | None, changes: Iterable[ConfChange]) -> DbMember:
    """Return an initial member of the cluster.

    The database's record for its ID is used only if the WAL gave it those URLs. Otherwise the record predates a
    restore. An update counts even if it is uncommitted, because the database can be ahead of the commit index on disk.
    """
    given = [set(other.peer_urls) for other in changes if other.node_id == change.node_id]
    return replace(listed, is_learner=False) if listed and set(listed.peer_urls) in given else _added(change)


def _listed(db: Db | None) -> dict[int, DbMember]:
    if db is None:
        return {}
    learners = db.learners
    return {m.id: m if learners is None else replace(m, is_learner=m.id in learners) for m in db.members}


def _applied_up_to(db: Db | None, changes: Iterable[ConfChange]) -> int:
    """Return the index up to which the database is known to have applied membership changes.

    Before 3.5, only writes advance the consistent index (mvcc/kvstore.go, saveIndex). But entries are applied in order,
    so a database that reflects one change has applied or rejected all earlier ones.
    """
    if db is None:
        return 0
    removed_ids = _removed_ids(db)
    known = removed_ids | {m.id for m in db.members}
    first: dict[tuple[bool, int], int] = {}  # a repeated change is rejected, so it proves nothing
    for change in changes:
        removes = change.kind == "remove"
        if change.node_id in (removed_ids if removes else known) and (removes or change.kind in _ADDS):
            first.setdefault((removes, change.node_id), change.index)
    return max(db.consistent_index or 0, *first.values(), 0)


def bootstrap_entries(changes: Iterable[ConfChange]) -> frozenset[int]:
    """Return the indexes of the entries that bootstrap a cluster (raft's StartNode, `etcdctl snapshot restore`).

    They are always valid. The first leader's empty entry follows them, which separates them from later additions. The
    result is empty if the WAL does not start with them, which means that earlier changes are missing.
    """
    last = 0
    for change in changes:
        if change.kind != "add" or change.index != last + 1:
            break
        last = change.index
    return frozenset(range(1, last + 1))


def _is_valid_addition(members: Mapping[int, DbMember], change: ConfChange) -> bool:
    """Return whether etcd accepts an addition: no ErrIDExists, ErrPeerURLexists or ErrTooManyLearners."""
    if change.node_id in members or not _has_unused_urls(members, change):
        return False
    return change.kind != "add-learner" or sum(m.is_learner for m in members.values()) < MAX_LEARNERS


def _has_unused_urls(members: Mapping[int, DbMember], change: ConfChange) -> bool:
    """Return whether no other member has one of the URLs, compared as text (ErrPeerURLexists)."""
    taken = {url for m in members.values() if m.id != change.node_id for url in m.peer_urls}
    return taken.isdisjoint(change.peer_urls)


def _added(change: ConfChange) -> DbMember:
    return DbMember(change.node_id, change.name, change.peer_urls, (), change.kind == "add-learner")
