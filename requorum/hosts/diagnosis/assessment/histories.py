"""Group the hosts by the history of their data.

Invariant: two hosts are in one history only if nothing that was read keeps their members from running together.
Equal IDs show nothing, because a bootstrap, a restore and a copy all keep them.

This is the first step in choosing the data. `selection` then decides which of the histories is kept.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.etcd.alarms import CORRUPT
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.hosts.diagnosis.assessment.origins import (
    conf_changes,
    forced_changes,
    has_bootstrapped_since,
    is_blank,
    is_empty_control_plane,
    is_restored,
    revision_of,
)
from requorum.hosts.diagnosis.lineage import (
    find_stale_members,
    first_difference,
    has_advanced,
    is_half_forced,
    is_removed_by_recovery,
    last_committed,
    own_id,
    removals,
)
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.restores import find_superseded
from requorum.hosts.facts.host import HostFacts


@dataclass(frozen=True)
class History:
    """Hosts whose data belongs together. The one with the most data comes first."""

    hosts: tuple[HostFacts, ...]
    evidence: str = ""
    """What sets it apart from the first history, in a full sentence."""
    is_copy: bool = False
    """It is the data of a member that belongs on another host."""

    @property
    def best(self) -> HostFacts:
        """The host whose data stands for the history. If all are damaged, it is the one with the newest database."""
        for facts in self.hosts:
            if not is_damaged(facts):
                return facts
        return max(self.hosts, key=revision_of)

    @property
    def voter(self) -> HostFacts | None:
        """The best host that can be the survivor; None if there are only learners, removed members and damaged data."""
        return next((f for f in self.hosts if own_id(f) in voter_ids(f) and not is_damaged(f)), None)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(sorted(facts.name for facts in self.hosts))

    @property
    def is_serving(self) -> bool:
        return self.best.api.is_healthy

    @property
    def is_blank(self) -> bool:
        return all(map(is_blank, self.hosts))

    def is_younger(self, other: History) -> bool:
        """Return whether emptied hosts of the other history have bootstrapped this one."""
        is_found = any(has_bootstrapped_since(new, old) for new in self.hosts for old in other.hosts)
        return is_found or (self.is_blank and not other.is_blank)


def find_contenders(reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the hosts that have data, except those that Requorum's own recovery or restore has left behind."""
    new = {facts.name for facts in reached if is_empty_control_plane(facts)}  # It may have an old member's IDs.
    superseded = find_superseded(reached).keys() - new
    originals = [f for f in reached if not any(has_bootstrapped_since(f, other) for other in reached if other is not f)]
    stale = find_stale_members(originals).keys() - new
    removers = [f for f in originals if f.name not in stale and not is_half_forced(f)]
    return [
        facts
        for facts in reached
        if has_history(facts) and facts.name not in superseded
        if not (
            facts.name in stale and any(_has_removed(f, facts) and is_removed_by_recovery(f, facts) for f in removers)
        )
    ]


def group_by_history(
    hosts: Sequence[HostFacts], owners: Mapping[str, str] | None = None, *, can_compare: bool = True
) -> list[History]:
    """Put each host into the first history that it can run with. A host with the data of one of `owners` stays alone.

    Unless the run can compare keys, a stopped member that was forced out and shows no later write counts as removed.
    """
    found: list[History] = []
    copies = []
    for facts in sorted(hosts, key=_extent, reverse=True):
        if owner := (owners or {}).get(facts.name):
            copies.append(History((facts,), f"{facts.name} has the data of the member of {owner}.", is_copy=True))
            continue
        reasons = [next(_obstacles(history, facts, can_compare=can_compare), "") for history in found]
        fitting = [at for at, reason in enumerate(reasons) if not reason]
        if fitting:
            at = _choose_among(fitting, found, facts)
            found[at] = replace(found[at], hosts=(*found[at].hosts, facts))
        else:
            found.append(History((facts,), "".join(reasons[:1])))
    return found + copies


def _choose_among(fitting: Sequence[int], histories: Sequence[History], facts: HostFacts) -> int:
    """Return the position of the history to which a host belongs, if nothing keeps it from several.

    A member that starts without its WAL begins a new one, and may bootstrap a cluster with emptied hosts. Its database
    ignores that cluster's entries, and still belongs to the original history.
    """
    data = facts.data
    if data is None or data.log is None or (data.consistent_index or 0) <= data.log.last_index:
        return fitting[0]
    return min(fitting, key=lambda at: any(map(histories[at].is_younger, histories)))


def is_contained(other: HostFacts, kept: HostFacts) -> bool:
    """Return whether the WALs show that `kept` has everything that `other` has. Compaction cannot hide this."""
    data = other.data
    kept_data = kept.on_disk
    if data is None or data.log is None or kept_data is None or kept_data.log is None:
        return False
    if data.cluster_id != kept_data.cluster_id or revision_of(other) > revision_of(kept):
        return False
    if not (_is_described_by_wal(other) and _is_described_by_wal(kept)):
        return False
    end = max(data.log.last_index, data.last_committed)
    if _find_forced_removals(kept, data):
        return _has_ended_before_force(other, data, kept, kept_data, end)
    return _is_prefix(data, kept_data, end) and not _has_split(kept, other)


def _is_described_by_wal(facts: HostFacts) -> bool:
    """Return whether a member's WAL shows what its database contains.

    A restored database has keys that were never in its WAL. Under the CORRUPT alarm, equal WALs may have different data.
    """
    return not (is_restored(facts) or has_alarm(facts, CORRUPT))


def _find_forced_removals(kept: HostFacts, data: DataDir) -> set[int]:
    """Return the indexes at which a forced start in the WAL of `kept` has removed the member that has this data."""
    return {change.index for change in forced_changes(kept) if change.node_id == data.node_id}


def _has_ended_before_force(other: HostFacts, data: DataDir, kept: HostFacts, kept_data: DataDir, end: int) -> bool:
    """Return whether the WAL of a member that was forced out ends within the part that it shares with the kept one.

    That part ends at the first entry that the forced start or a recovery has appended. The old member may have a client's
    write at the same index.
    """
    appended = _find_forced_removals(kept, data) | (kept_data.own_entries - data.own_entries)
    if end >= min(appended):
        return False
    if not forced_changes(other) <= forced_changes(kept):  # It has had a forced start of its own.
        return False
    return kept.name not in other.unrelated_to and not first_difference((other, data), (kept, kept_data))


def _is_prefix(data: DataDir, kept_data: DataDir, end: int) -> bool:
    """Return whether a WAL overlaps the kept one and ends no later, in Raft's order.

    A copy of a member can have received entries only from the cluster's leaders, unless it was the only voter.
    """
    if data.error or kept_data.error or data.is_only_voter or kept_data.is_only_voter:
        return False
    if not data.samples.keys() & kept_data.samples.keys():  # No entry can be compared.
        return False
    return (data.last_term, end) <= (kept_data.last_keepable_term, kept_data.last_keepable_index)


def _has_split(kept: HostFacts, other: HostFacts) -> bool:
    """Return whether two hosts no longer share one Raft log. The lengths of their WALs then show nothing."""
    return are_contradictory(kept, other) or _has_left_out(kept, other) or _has_left_out(other, kept)


def are_contradictory(one: HostFacts, other: HostFacts) -> bool:
    """Return whether the data of two hosts cannot come from one Raft log."""
    first, second = sorted((one, other), key=_extent, reverse=True)
    return any(_contradictions(first, second, is_newest=True))


def has_history(facts: HostFacts) -> bool:
    """Return whether a host serves, or has files that may contain a write."""
    return facts.api.is_healthy or not (facts.data is None or facts.data.empty or facts.data.unwritten)


def is_damaged(facts: HostFacts) -> bool:
    """Return whether Requorum or etcd has failed to read a host's files."""
    return facts.data is not None and facts.data.is_damaged


def identity(facts: HostFacts) -> str:
    """Return the IDs of a host's cluster and member. They change when it joins as a new member."""
    return f"{facts.cluster_id or 0:x}/{own_id(facts) or 0:x}"


def voter_ids(facts: HostFacts) -> set[int]:
    source = facts.api.members if facts.api.is_healthy else facts.data
    return voter_ids_of(source.members) if source else set()


def _obstacles(history: History, facts: HostFacts, *, can_compare: bool) -> Iterator[str]:
    """Yield the reasons why a host cannot run with the members of a history. The operator sees the first one."""
    newest = history.hosts[0]
    for member in history.hosts:
        if member.api.is_healthy or not newest.api.is_healthy:  # A quorum speaks for its stopped members.
            yield from _contradictions(member, facts, is_newest=member is newest)
        yield from _check_dropped_member(member, facts, can_compare=can_compare)
        yield from _check_dropped_member(facts, member, can_compare=can_compare)
        yield from _check_same_member(member, facts)
    if newest.data is None or facts.data is None or facts.data.error:
        return
    yield from _check_corrupt_alarm(newest, facts)
    if can_compare:
        yield from _check_skipped_write(newest, newest.data, facts, facts.data)
    yield from _check_former_only_voter(newest, newest.data, facts, facts.data)


def _check_dropped_member(remover: HostFacts, old: HostFacts, *, can_compare: bool) -> Iterator[str]:
    """Object to a member that was dropped without a quorum, because its old cluster may have accepted more writes."""
    if (can_compare or old.api.is_healthy) and _has_left_out(remover, old):
        yield f"The cluster on {remover.name} has dropped the member of {old.name} without a quorum."


def _check_same_member(member: HostFacts, facts: HostFacts) -> Iterator[str]:
    """Object to a second host with the same member ID, because Raft cannot tell the two apart."""
    member_id = own_id(facts)
    if member_id is not None and member_id == own_id(member):
        yield f"{member.name} and {facts.name} have the data of the same member ({member_id:x})."


def _check_corrupt_alarm(newest: HostFacts, facts: HostFacts) -> Iterator[str]:
    """Object under the CORRUPT alarm. WALs and revisions do not reveal a wrong value, so the keys have to be compared."""
    if has_alarm(newest, CORRUPT):
        yield f"The CORRUPT alarm is raised, so {facts.name} may have other data than {newest.name}."


def _check_skipped_write(newest: HostFacts, newer: DataDir, facts: HostFacts, data: DataDir) -> Iterator[str]:
    """Object to different revisions at one index, because the same entries must produce the same revision."""
    is_level = data.consistent_index == newer.consistent_index and not newer.error
    if is_level and data.revision != newer.revision:
        yield f"{newest.name} and {facts.name} have applied the same entries, but one of them has skipped a write."


def _check_former_only_voter(newest: HostFacts, newer: DataDir, facts: HostFacts, data: DataDir) -> Iterator[str]:
    """Object to an old copy from when its member was the only voter, because it would elect itself.

    No member is added or promoted without the only voter, so data that does not know of such a change is an old copy.
    """
    if not data.is_only_voter or is_half_forced(facts) or is_half_forced(newest):
        return
    if data.node_id not in {member.id for member in newer.eventual_members}:
        return  # A member that was removed since will not be started.
    known = {(member.id, member.is_learner) for member in data.eventual_members}
    later = {(member.id, member.is_learner) for member in newer.eventual_members}
    if later - known:
        yield f"{facts.name} has data from when it was the only voter, and would serve alone."


def _contradictions(first: HostFacts, second: HostFacts, *, is_newest: bool) -> Iterator[str]:
    """Yield the signs of two histories. `first` has more data, and `is_newest` says that no member has even more."""
    for one, other in ((first, second), (second, first)):
        if has_bootstrapped_since(one, other):
            yield f"{one.name} started without data and has bootstrapped another cluster."
    if first.cluster_id and second.cluster_id and first.cluster_id != second.cluster_id:
        yield f"{first.name} has data of cluster {first.cluster_id:x}, and {second.name} of {second.cluster_id:x}."
    a, b, both = first.on_disk, second.on_disk, f"{first.name} and {second.name}"
    if second.api.is_healthy or b is None or b.error:  # Members of one quorum are compared by their hashes.
        return
    if first.api.is_healthy and b.is_damaged:  # It will not run again, and `excess` finds what only it has.
        return
    if a is not None and not a.error and (index := first_difference((first, a), (second, b))):
        yield f"{both} have committed different entries at index {index}."
    fork = second.forks.get(first.name)
    if fork and fork.is_conflict and fork.committed.count and fork.common_index < last_committed(second, b):
        yield f"{second.name} has committed writes where the WAL of {first.name} has other entries."
    if first.name in second.unrelated_to:
        yield f"{both} have different records at the same revision."
    if first.api.is_healthy and is_newest:
        yield from _against_quorum(first, second, b)
    elif first.data is not None and not (first.data.error or is_half_forced(first) or is_half_forced(second)):
        yield from _against_disk(first, first.data, second, b, is_newest=is_newest)


def _against_quorum(serving: HostFacts, facts: HostFacts, data: DataDir) -> Iterator[str]:
    status, listed, name = serving.api.status, {member.id: member for member in serving.members}, facts.name
    if status is None:
        return
    own, committed = listed.get(data.node_id or 0), last_committed(facts, data)
    if removals(facts) & listed.keys():
        yield f"The data of {name} has removed a member that the running cluster still lists."
    if own and data.is_freshly_restored and data.last_committed < status.raft_index:
        yield f"{name} has a restored snapshot, and the running cluster is at entry {status.raft_index}."
    if own and own.is_learner and facts.processes and (facts.marker or serving.marker):
        return  # It is joining while clients write, and may have been read after the leader.
    if (data.revision or 0) > status.revision or committed > status.raft_index:
        yield (
            f"{name} is at revision {data.revision} and has committed entry {committed}. "
            f"The running cluster is at revision {status.revision}, entry {status.raft_index}."
        )
    # No entry can come from a later term than the quorum's, because a majority voted for the leader that sent it.
    if own and data.last_term > status.raft_term and not is_half_forced(facts):
        yield f"The WAL of {name} ends in term {data.last_term}, but the running cluster is in term {status.raft_term}."


def _against_disk(
    first: HostFacts, newer: DataDir, facts: HostFacts, data: DataDir, *, is_newest: bool
) -> Iterator[str]:
    """Compare two stopped members. Only the newest WAL must contain everything that is committed."""
    if newer.last is None or newer.db is None or data.last is None:
        return
    name, end = facts.name, newer.last[1]
    if is_newest and not newer.has_outdated_members and removals(facts) & {m.id for m in newer.eventual_members}:
        yield f"The data of {name} has removed a member that the newer WAL of {first.name} still lists."
    if has_advanced(first, facts) or has_advanced(facts, first):
        yield f"One of {first.name} and {name} has removed the other, which continued without knowing of that."
    # The bootstrap entries are the same in a restored WAL and in the original, so no single entry reveals a restore.
    if data.is_freshly_restored and end > data.last[1]:
        yield f"{name} has a restored snapshot, and the WAL of {first.name} continues to entry {end}."
    if is_newest and (committed := min(last_committed(facts, data), data.last[1])) > end:
        yield f"{name} has committed entry {committed}. The WAL of {first.name} is from a later term, but ends before it."
    # In one history the same entries produce the same revisions, at most one each. One more is tolerated, because etcd
    # 3.5.0 to 3.5.2 could save an entry's index before its revision.
    early, late = sorted((one.consistent_index or 0, one.revision or 0) for one in (data, newer))
    is_bumped = data.node_id in newer.db.removed and newer.db.compact_revision - (data.revision or 0) > MARGIN // 2
    if not is_bumped and not -1 <= late[1] - early[1] <= late[0] - early[0] + 1:
        yield (
            f"{name} is at revision {data.revision} after entry {data.consistent_index}, and {first.name} at "
            f"{newer.revision} after entry {newer.consistent_index}. One WAL cannot produce both databases."
        )


def _has_left_out(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a forced start or a restore has made the cluster of `remover` without the member of `old`."""
    if own_id(old) is None:  # Its WAL is unreadable.
        is_new = remover.forced or bool(forced_changes(remover)) or is_restored(remover)
        is_manual = is_new and not (remover.forced_by or remover.restored_by)
        return is_manual and remover.urls_of_members.isdisjoint(old.conf.peer_urls)
    if not _has_removed(remover, old):
        return False
    if old.api.is_healthy:  # A member that a quorum has removed does not serve.
        return True
    if entries := [c for c in conf_changes(remover) if c.kind == "remove" and c.node_id == own_id(old)]:
        return any(change.forced for change in entries)
    voters = voter_ids(old)  # The entry was not read. A forced start leaves only one of them.
    return len(voters) > 1 and len(voters & voter_ids(remover)) <= 1


def _has_removed(remover: HostFacts, old: HostFacts) -> bool:
    if remover.api.is_healthy and remover.api.members is not None:
        return own_id(old) not in {member.id for member in remover.api.members.members}
    return own_id(old) in removals(remover)


def _extent(facts: HostFacts) -> tuple[int, ...]:
    if facts.api.is_healthy and (status := facts.api.status):
        return 3, status.revision, status.raft_index
    data = facts.data
    rank = 0 if data is None or data.error else 1 if is_half_forced(facts) else 2
    return rank, *((data.last if data else None) or (0, 0))
