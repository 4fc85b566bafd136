"""Signs of a second cluster on the hosts, recognised by its ID or by its history."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import combinations

from requorum.diagnosis.hazards.divergence import find_divergence, restored_next_to_quorum
from requorum.diagnosis.hazards.misplaced_data import move_aside_by_host, move_aside_steps
from requorum.diagnosis.verdict.lineage import (
    first_difference,
    has_advanced,
    is_half_forced,
    is_removed_by_recovery,
    last_committed,
    own_id,
    removals,
)
from requorum.diagnosis.wording import RERUN, lines, member_name, names_of
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts
from requorum.problems import Problem

_Readable = Sequence[tuple[HostFacts, DataDir]]
"""Hosts whose data could be read, each with that data."""

_RUNNING = "the running cluster"
_SEPARATE_INVENTORIES = "If these are two clusters of yours, give each its own inventory."


def foreign_cluster_with_quorum(
    anchor: HostFacts, listed: MemberList, reached: Sequence[HostFacts], stale: Collection[str]
) -> list[Problem]:
    """Return the first sign that the running cluster is not the only one, or not the right one.

    Args:
        anchor: The healthy host whose member list counts.
        listed: That member list.
        reached: All hosts that were reached.
        stale: The hosts whose members this cluster has removed.
    """
    current = [f for f in reached if f.name not in stale]
    return (
        _other_cluster_id(anchor, listed, reached)
        or _quorum_removed_by_data(current, anchor, listed)
        or restored_next_to_quorum(current, anchor, listed)
        or _data_ahead_of_quorum(anchor, listed, reached, stale)
    )


def foreign_cluster_on_disk(current: Sequence[HostFacts], *, may_start: bool = True) -> list[Problem]:
    """Return the first sign that the data of these stopped members does not belong to one cluster.

    Stale members must not be passed, because a forced survivor differs from them for good reason. Entries of an
    interrupted forced start are not committed and are not compared. For `may_start`, see `find_divergence`.
    """
    readable = [(f, f.data) for f in current if f.data is not None and not f.data.error and f.data.log is not None]
    return (
        _different_cluster_ids(readable)
        or _unknown_member_list(readable)
        or _newest_lists_removed_members(readable)
        or _removed_members_continued(readable)
        or _conflicting_entries(readable)
        or find_divergence(readable, may_start=may_start)
    )


# With quorum


def _other_cluster_id(anchor: HostFacts, listed: MemberList, reached: Sequence[HostFacts]) -> list[Problem]:
    """Find data with another cluster ID than the running cluster's.

    An emptied host whose settings list only itself bootstraps a cluster with a new ID. So the running cluster may be
    the wrong one, and the remedy never moves aside the data with the higher revision.
    """
    foreign = [f for f in reached if f.data is not None and f.data.cluster_id not in (None, listed.cluster_id)]
    if not foreign:
        return []
    revision = anchor.api.status.revision if anchor.api.status is not None else 0
    running = [f for f in reached if f.api.members is not None and f.api.members.cluster_id == listed.cluster_id]
    summary = lines(
        f"The running cluster is {listed.cluster_id:x} ({names_of(running)}, revision {revision}).",
        *(_describe_cluster_id(f, f.data) for f in foreign if f.data is not None),
    )
    newer = [f for f in foreign if (found := _revision(f)) is None or found > revision]
    if not newer:
        remedy = lines(
            _SEPARATE_INVENTORIES,
            f"Otherwise, first make sure that {names_of(running)} did not bootstrap after being emptied, "
            "and that your clients' data is there.",
            f"Then stop etcd on {names_of(foreign)}.",
            move_aside_steps(foreign),
            RERUN,
        )
        return [Problem("foreign-cluster", "", summary, remedy)]
    if revision <= 1:
        summary = lines(
            summary, f"Nothing was ever written to {names_of(running)}. An emptied etcd bootstraps by itself."
        )
    has = "may have" if any(_revision(f) is None for f in newer) else "has"
    remedy = lines(
        f"Keep the data of {names_of(newer)}. It {has} more than the running cluster.",
        _if_bootstrapped(running),
        _if_restored(running, newer) if revision > 1 else "",
        _SEPARATE_INVENTORIES,
    )
    return [Problem("foreign-cluster", "", summary, remedy)]


def _quorum_removed_by_data(current: Sequence[HostFacts], anchor: HostFacts, listed: MemberList) -> list[Problem]:
    """Find data that has permanently removed a member of the running cluster, and so belongs to another history.

    No data shows which of the two is the intended one. Either choice loses the writes that the other has accepted since.
    """
    members = {m.id: member_name(m) for m in listed.members}
    split = [
        f
        for f in current
        if not f.api.is_healthy and f.data is not None and not f.data.error and removals(f) & members.keys()
    ]
    if not split:
        return []
    revision = anchor.api.status.revision if anchor.api.status else "unknown"
    reasons = [
        *(_describe_removals(f, members) for f in split),
        f"The running cluster still lists them ({anchor.name}, revision {revision}).",
    ]
    return [_split_history(reasons, split, _RUNNING)]


def _data_ahead_of_quorum(
    anchor: HostFacts, listed: MemberList, reached: Sequence[HostFacts], stale: Collection[str]
) -> list[Problem]:
    """Find data that is ahead of the running cluster, which therefore never wrote it.

    If it is a listed member's, emptied hosts have bootstrapped a cluster under the old IDs. If it is a removed
    member's, the running cluster was forced away from it, which is in order only if a recovery did that. A learner that
    a recovery is adding is not compared: it follows while clients write, and may have been read after the leader.
    """
    following = {f.name for f in reached if f.processes} if anchor.own_marker else set()
    members = {m.id: m for m in listed.members}
    status = anchor.api.status
    revision, index, term = (status.revision, status.raft_index, status.raft_term) if status is not None else (0, 0, 0)
    # No entry can come from a later term than the quorum's, because a majority voted for the leader that sent it.
    later_term = {
        f.name for f in reached if f.name not in stale and f.data and f.data.last_term > term and not is_half_forced(f)
    }
    ahead = [
        (f, f.data)
        for f in reached
        if f.data is not None and not f.data.error
        if (f.data.revision or 0) > revision or last_committed(f, f.data) > index or f.name in later_term
    ]
    position = f"The running cluster is at revision {revision}, entry {index}."
    reasons = {
        f.name: f"{f.name} is at revision {data.revision} and has committed entry {last_committed(f, data)}."
        + (
            f" Its WAL ends in term {data.last_term}, but the cluster is in term {term}."
            if f.name in later_term
            else ""
        )
        for f, data in ahead
    }
    listed_ahead = [
        f
        for f, data in ahead
        if data.node_id in members and not (f.name in following and members[data.node_id].is_learner)
    ]
    if listed_ahead:
        summary = lines(
            "The running cluster is behind a member that does not respond.",
            position,
            *(reasons[f.name] for f in listed_ahead),
        )
        return [_reused_ids(summary, f"Do not start etcd on {names_of(listed_ahead)}.", reached)]
    in_quorum = [f for f in reached if own_id(f) in members and not is_half_forced(f)]
    split = [f for f, _ in ahead if f.name in stale and not any(is_removed_by_recovery(one, f) for one in in_quorum)]
    if not split:
        return []
    unexplained = "Its member was removed, but neither by a recovery nor by a quorum that had all of its data."
    return [_split_history([position, *(f"{reasons[f.name]} {unexplained}" for f in split)], split, _RUNNING)]


# Without quorum


def _different_cluster_ids(readable: _Readable) -> list[Problem]:
    if len({data.cluster_id for _, data in readable}) <= 1:
        return []
    newest_id = max(readable, key=lambda pair: pair[1].revision or 0)[1].cluster_id
    lesser = [f for f, data in readable if data.cluster_id != newest_id]
    greater = [f for f, data in readable if data.cluster_id == newest_id]
    is_written = any((_revision(f) or 0) > 1 for f in lesser)
    summary = lines("The hosts have data of different clusters.", *(_describe_cluster_id(*pair) for pair in readable))
    remedy = lines(_SEPARATE_INVENTORIES, _if_bootstrapped(lesser), _if_restored(lesser, greater) if is_written else "")
    return [Problem("foreign-cluster", "", summary, remedy)]


def _unknown_member_list(readable: _Readable) -> list[Problem]:
    """Find data that does not show who is a member (`DataDir.doubtful`)."""
    reasons = [
        f"The database of {f.name} {data.membership_conflict}." for f, data in readable if data.membership_conflict
    ]
    if not reasons:
        return []
    summary = lines(
        "The member list cannot be determined.",
        "A database made by `etcdctl snapshot restore` also lists the members from before the restore.",
        "The WAL no longer reaches back that far, and no Raft snapshot tells them from the current members.",
        *reasons,
    )
    remedy = lines(
        "Never force a new cluster based on this list. It may count members that do not exist.",
        f"Make member/snap/*.snap readable on these hosts. {RERUN}",
        "Or keep etcd stopped on every host whose data is gone, and start it on those that have their data.",
        "If they elect a leader, nothing was lost: rerun to add the other hosts.",
        "If they do not, restore from a snapshot or ask for help.",
    )
    return [Problem("member-list-unknown", "", summary, remedy)]


def _newest_lists_removed_members(readable: _Readable) -> list[Problem]:
    """Find data that has removed a member which the newest WAL still lists.

    In one history the newest WAL contains every committed removal. The exception is a member list that predates a
    received snapshot, or entries that were not read.
    """
    written = [(f, data) for f, data in readable if data.last and not data.unwritten and not is_half_forced(f)]
    if not written:
        return []
    newest, newest_data = max(written, key=lambda pair: pair[1].last or (0, 0))
    if newest_data.has_outdated_members:
        return []
    members = {m.id: member_name(m) for m in newest_data.eventual_members}
    split = [f for f, _ in written if f is not newest and removals(f) & members.keys()]
    if not split:
        return []
    reasons = [
        *(_describe_removals(f, members) for f in split),
        f"The newest WAL, on {newest.name} (revision {newest_data.revision}), still lists them.",
    ]
    return [_split_history(reasons, split, newest.name)]


def _removed_members_continued(readable: _Readable) -> list[Problem]:
    """Find the same split when the forced member has the newest WAL (`lineage.has_advanced`)."""
    for remover, data in readable:
        if others := [old for old, _ in readable if has_advanced(remover, old)]:
            removed = ", ".join(f"{old.name} (revision {_revision(old)})" for old in others)
            reasons = [
                f"The data of {remover.name} (revision {data.revision}) has permanently removed {removed}.",
                f"The cluster on {names_of(others)} continued without knowing of that.",
            ]
            return [_split_history(reasons, [remover], names_of(others))]
    return []


def _conflicting_entries(readable: _Readable) -> list[Problem]:
    """Find two WALs that have committed different entries at one index. A WAL that was never written to is ignored."""
    reasons = [
        f"{one[0].name} and {other[0].name} have committed different entries at index {index}."
        for one, other in combinations(readable, 2)
        if not (one[1].unwritten or other[1].unwritten)
        if (index := first_difference(one, other))
    ]
    if not reasons:
        return []
    summary = lines("The hosts have data of two clusters with the same IDs.", *reasons)
    return [_reused_ids(summary, "Do not start etcd on both. Their data would mix.", [f for f, _ in readable])]


# Messages


def _revision(facts: HostFacts) -> int | None:
    return facts.data.revision if facts.data is not None else None


def _describe_cluster_id(facts: HostFacts, data: DataDir) -> str:
    return f"{facts.name} has data of cluster {data.cluster_id:x} (revision {data.revision})."


def _describe_removals(facts: HostFacts, members: Mapping[int, str]) -> str:
    names = ", ".join(sorted(members[member_id] for member_id in removals(facts) & members.keys()))
    return f"The data of {facts.name} (revision {_revision(facts)}) has permanently removed {names}."


def _if_bootstrapped(hosts: Sequence[HostFacts]) -> str:
    return lines(
        f"If {names_of(hosts)} lost its data and bootstrapped a cluster by itself, stop etcd there.",
        move_aside_steps(hosts),
        RERUN,
    )


def _if_restored(restored: Sequence[HostFacts], original: Sequence[HostFacts]) -> str:
    """Return what to do if the cluster with the lower revision is the right one, because it was restored on purpose.

    This follows `_if_bootstrapped`. It deliberately gives no command to paste: `original` has more data, and only the
    operator can know of the restore.
    """
    return lines(
        f"If you restored a snapshot on {names_of(restored)} and your clients have used it since, leave it as it is.",
        f"Instead, stop etcd on {names_of(original)}, move the data there aside in the same way and keep it. {RERUN}",
    )


def _split_history(reasons: Iterable[str], split: Sequence[HostFacts], other: str) -> Problem:
    """Return the problem that a forced start has separated the hosts `split` from `other`."""
    names = names_of(split)
    remedy = lines(
        f"Do not start etcd on {names} or on any other host yet. The two sides would not form one cluster.",
        f"Find out which side your clients wrote to last: {names} or {other}.",
        f"If it is {other}, stop etcd on {names}.",
        move_aside_steps(split),
        RERUN,
        f"If it is {names}, stop and disable etcd on the hosts of the other side.",
        f"Move their data aside in the same way and keep it. Start etcd on {names}. {RERUN}",
    )
    summary = lines("A forced start has split the cluster into two histories.", *reasons)
    return Problem("split-history", "", summary, remedy)


def _reused_ids(summary: str, warning: str, hosts: Sequence[HostFacts]) -> Problem:
    """Return the problem that a second cluster was bootstrapped or restored under the old IDs."""
    remedy = lines(
        warning,
        "Emptied hosts may have bootstrapped a cluster of their own under the old IDs.",
        "Find out which hosts have your data. Stop etcd on the others, and move their data aside.",
        "The others are the emptied hosts or, if your clients now use a snapshot that you restored, those with older data.",
        *(
            f"On those of {names} that do not have your data, run:\n{steps}"
            for names, steps in move_aside_by_host(hosts)
        ),
        RERUN,
    )
    return Problem("reused-cluster-ids", "", summary, remedy)
