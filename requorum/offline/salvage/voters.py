"""Find the voters among the members whose WALs a salvage has.

Invariant: every acknowledged write is in the WALs of a quorum of voters. A learner's WAL does not count, and neither does
a second copy of a voter's.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from requorum.etcd.storage.backend import Db
from requorum.etcd.storage.membership import bootstrap_entries, membership, voter_ids_of
from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.offline.salvage.wals import ClusterLog, Wal


@dataclass(frozen=True)
class Voters:
    """The voters of one membership."""

    count: int
    wals: Sequence[Wal]
    """At most one for each voter."""


def read_voters(log: ClusterLog, databases: Iterable[Db], snapshots: Iterable[ConfState]) -> list[Voters]:
    """Return the committed voters, and those after each uncommitted change. The list is empty if they are unknown.

    Args:
        databases: The readable databases of the log's members.
        snapshots: The membership in their Raft snapshots.
    """
    if not log.current:
        return []
    latest = log.current[0]
    by_index = {change.index: change for stretch in reversed(log.current) for change in stretch.changes}
    changes = [by_index[index] for index in sorted(by_index)]
    raft = max(snapshots, key=lambda state: state.index, default=None)
    raft_index = raft.index if raft else 0

    # The databases may be damaged, so they are used only if the WAL lacks entries.
    db = None
    if raft_index + 1 < latest.first:
        db = max(databases, key=lambda summary: summary.consistent_index or 0, default=None)
        if db is None:
            return []
        if (db.consistent_index or 0) >= raft_index:
            raft = None
        del changes[: len(bootstrap_entries(changes))]  # They would tell `membership` that no change is missing.

    wal_of_member = _longest_wals(log)
    uncommitted = [change.index for change in changes if change.index > latest.commit]
    memberships = []
    for commit in (latest.commit, *uncommitted):
        if voter_ids := voter_ids_of(membership(db, changes, commit, raft).values()):
            wals = [wal for member_id, wal in wal_of_member.items() if member_id in voter_ids]
            memberships.append(Voters(len(voter_ids), wals))
    return memberships


def _longest_wals(log: ClusterLog) -> dict[int, Wal]:
    """Return the longest WAL of each member, by its ID."""
    wal_of_member = {}
    for wal in sorted(log.members, key=lambda wal: (wal.last_index, wal.remains.has_end)):
        for stretch in wal.remains.stretches:
            for member_id in stretch.node_ids:
                wal_of_member[member_id] = wal
    return wal_of_member
