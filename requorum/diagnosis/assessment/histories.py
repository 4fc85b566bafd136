"""Group the hosts by the history of their data.

Invariant: two hosts are in one history only if nothing that was read keeps their members from running together.
Equal IDs show nothing, because a bootstrap, a restore and a copy all keep them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.diagnosis.assessment.origins import (
    conf_changes,
    forced_changes,
    has_bootstrapped_since,
    is_blank,
    is_empty_control_plane,
    is_restored,
    revision_of,
)
from requorum.diagnosis.preflight.capacity import CORRUPT, has_alarm
from requorum.diagnosis.restores import find_superseded
from requorum.diagnosis.verdict.lineage import (
    find_stale_members,
    first_difference,
    has_advanced,
    is_half_forced,
    is_removed_by_recovery,
    last_committed,
    own_id,
    removals,
)
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.facts.host import HostFacts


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
        """The host whose data stands for the history."""
        return min(self.hosts, key=is_damaged)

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
        if "" in reasons:
            at = reasons.index("")
            found[at] = replace(found[at], hosts=(*found[at].hosts, facts))
        else:
            found.append(History((facts,), "".join(reasons[:1])))
    return found + copies


def is_contained(other: HostFacts, kept: HostFacts) -> bool:
    """Return whether the WALs show that `kept` has everything that `other` has. Compaction cannot hide this."""
    data, own = other.data, kept.on_disk
    if data is None or data.log is None or own is None or own.log is None or data.cluster_id != own.cluster_id:
        return False
    if is_restored(other) or is_restored(kept) or has_alarm(kept, CORRUPT) or has_alarm(other, CORRUPT):
        return False
    if revision_of(other) > revision_of(kept):
        return False
    end = max(data.log.last_index, data.last_committed)
    if removed_at := [change.index for change in forced_changes(kept) if change.node_id == data.node_id]:
        return (
            end < min({*removed_at, *(own.own_entries - data.own_entries)})
            and forced_changes(other) <= forced_changes(kept)
            and kept.name not in other.unrelated_to
            and not first_difference((other, data), (kept, own))
        )
    # A copy of a member can have received entries only from the cluster's leaders, unless it was the only voter.
    return (
        not (data.error or own.error or data.is_only_voter or own.is_only_voter)
        and bool(data.samples.keys() & own.samples.keys())
        and (data.last_term, end) <= (own.last_keepable_term, own.last_keepable_index)
        and not (are_contradictory(kept, other) or _has_left_out(kept, other) or _has_left_out(other, kept))
    )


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
    newest, name, data = history.hosts[0], facts.name, facts.data
    for member in history.hosts:
        if member.api.is_healthy or not newest.api.is_healthy:  # A quorum speaks for its stopped members.
            yield from _contradictions(member, facts, is_newest=member is newest)
        for one, other in ((member, facts), (facts, member)):
            if (can_compare or other.api.is_healthy) and _has_left_out(one, other):
                yield f"The cluster on {one.name} has dropped the member of {other.name} without a quorum."
        if own_id(facts) is not None and own_id(facts) == own_id(member):
            yield f"{member.name} and {name} have the data of the same member ({own_id(facts):x})."
    if newest.data is None or data is None or data.error:
        return
    if has_alarm(newest, CORRUPT):
        yield f"The CORRUPT alarm is raised, so {name} may have other data than {newest.name}."
    is_level = data.consistent_index == newest.data.consistent_index and not newest.data.error
    if can_compare and is_level and data.revision != newest.data.revision:
        yield f"{newest.name} and {name} have applied the same entries, but one of them has skipped a write."
    # No member is added or promoted without the only voter. A member that was removed since will not be started.
    known, later = ({(m.id, m.is_learner) for m in one.eventual_members} for one in (data, newest.data))
    is_listed = data.node_id in {member_id for member_id, _ in later}
    if data.is_only_voter and later - known and is_listed and not (is_half_forced(facts) or is_half_forced(newest)):
        yield f"{name} has data from when it was the only voter, and would serve alone."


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
    if a is not None and not a.error and (index := first_difference((first, a), (second, b))):
        yield f"{both} have committed different entries at index {index}."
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
