"""Describe and compare the hosts' data for `decide`.

Equal IDs show nothing, because a bootstrap, a restore and a copy all keep them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from requorum.etcd.alarms import CORRUPT
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of
from requorum.etcd.survival.comparison import NOT_COMPARED, Comparison, Link, Shortfall
from requorum.etcd.survival.histories import find_histories
from requorum.etcd.survival.records import Contents, History, Record
from requorum.hosts.diagnosis.assessment.capabilities import Compare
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


def record_host(facts: HostFacts) -> Record[HostFacts]:
    status = facts.api.status if facts.api.is_healthy else None
    data = facts.data
    last = (data.last if data else None) or (0, 0)
    has_differences = status is not None and bool(facts.agreement and facts.agreement.differences)
    return Record(
        facts.name,
        facts,
        stored=Contents(revision_of(facts), facts.keyless),
        last=(status.raft_term, status.raft_index) if status else last,
        is_serving=facts.api.is_healthy,
        is_running=bool(facts.processes),
        is_eligible=own_id(facts) in voter_ids(facts) and not is_damaged(facts),
        is_damaged=is_damaged(facts),
        is_unreadable=data is None or bool(data.error),
        is_half_forced=is_half_forced(facts),
        is_disputed=has_alarm(facts, CORRUPT) or has_differences,
        has_new_wal=bool(data and data.log and (data.consistent_index or 0) > data.log.last_index),
        is_blank=is_blank(facts),
        is_restored=is_restored(facts),
        was_chosen=facts.own_marker is not None,
    )


def history_of(*hosts: HostFacts) -> History[HostFacts]:
    """Return hosts that are known to belong together."""
    return History(tuple(map(record_host, hosts)))


@dataclass
class HostComparison(Comparison[HostFacts]):
    compare: Compare | None = None
    can_compare: bool = True
    """Unless the run can compare keys, a stopped member that was forced out and shows no later write counts as removed."""

    def find_conflict(self, history: Sequence[Record[HostFacts]], record: Record[HostFacts]) -> str:
        members = [member.source for member in history]
        return next(_obstacles(members, record.source, can_compare=self.can_compare), "")

    def link(self, newer: Record[HostFacts], older: Record[HostFacts]) -> Link:
        return Link.SHOWN  # `find_conflict` has already ruled out another history.

    def find_shortfall(self, kept: Record[HostFacts], other: Record[HostFacts]) -> Shortfall:
        if is_contained(other.source, kept.source):
            return Shortfall()  # The WALs already show that nothing is lost, so no key has to be read.
        return self.compare(kept.source, other.source) if self.compare else NOT_COMPARED

    def has_bootstrapped_since(self, record: Record[HostFacts], original: Record[HostFacts]) -> bool:
        return has_bootstrapped_since(record.source, original.source)


def find_hosts_to_compare(reached: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the hosts that have data, except those that Requorum's own recovery or restore has left behind."""
    # An empty control plane may have an old member's IDs. It must be discarded as a history, not taken for that member.
    empty_control_planes = {facts.name for facts in reached if is_empty_control_plane(facts)}
    superseded = find_superseded(reached).keys() - empty_control_planes
    # A bootstrapped cluster that does not list the original members has not removed them.
    originals = [facts for facts in reached if not _is_bootstrapped(facts, reached)]
    stale = find_stale_members(originals).keys() - empty_control_planes
    # A removed member does not speak for the cluster, and an interrupted forced start has removed nobody.
    removers = [facts for facts in originals if facts.name not in stale and not is_half_forced(facts)]

    contenders = []
    for facts in reached:
        if not has_history(facts) or facts.name in superseded:
            continue
        # A member that was forced out by hand stays a contender, because nobody has decided about its writes.
        if facts.name in stale and _is_left_by_recovery(facts, removers):
            continue
        contenders.append(facts)
    return contenders


def _is_bootstrapped(facts: HostFacts, reached: Sequence[HostFacts]) -> bool:
    return any(has_bootstrapped_since(facts, other) for other in reached if other is not facts)


def _is_left_by_recovery(old: HostFacts, removers: Sequence[HostFacts]) -> bool:
    for remover in removers:
        if not _has_removed(remover, old):
            continue
        if is_removed_by_recovery(remover, old) or _is_rolled_back_learner(remover, old):
            return True
    return False


def _is_rolled_back_learner(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a recovery has removed a learner that was never promoted.

    A learner cannot lead or vote, so all of its entries came from the leader, and it has no history of its own.
    """
    if old.marker is None:
        return False
    changes = [change for change in conf_changes(remover) if change.node_id == own_id(old)]
    kinds = [change.kind for change in changes]
    return kinds == ["add-learner", "remove"] and not changes[-1].forced


def group_by_history(hosts: Sequence[HostFacts], *, can_compare: bool = True) -> list[History[HostFacts]]:
    return find_histories(list(map(record_host, hosts)), HostComparison(can_compare=can_compare), shares_past=False)


def is_contained(other: HostFacts, kept: HostFacts) -> bool:
    """Return whether the WALs show that `kept` has everything that `other` has. Compaction cannot hide this."""
    data = other.data
    kept_data = kept.on_disk
    if data is None or data.log is None or kept_data is None or kept_data.log is None:
        return False
    if data.cluster_id != kept_data.cluster_id:
        return False  # The indexes and terms of two clusters say nothing about each other.
    if revision_of(other) > revision_of(kept):
        return False  # Its database has writes that the kept one lacks, whatever the WALs suggest.
    if not (_is_described_by_wal(other) and _is_described_by_wal(kept)):
        return False
    # A WAL that has lost its end stops before the last entry that the member has committed.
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
    # The part before the forced start must really be shared. A second bootstrap has the same IDs and indexes.
    return kept.name not in other.unrelated_to and not first_difference((other, data), (kept, kept_data))


def _is_prefix(data: DataDir, kept_data: DataDir, end: int) -> bool:
    """Return whether a WAL overlaps the kept one and ends no later, in Raft's order."""
    if data.error or kept_data.error:
        return False  # Damaged files do not show all that a member had.
    if data.is_only_voter or kept_data.is_only_voter:
        return (
            False  # An only voter elects itself, so two copies of it can have different writes at one term and index.
        )
    if data.samples.keys().isdisjoint(kept_data.samples):
        return False  # No entry can be compared.
    return (data.last_term, end) <= (kept_data.last_keepable_term, kept_data.last_keepable_index)


def _has_split(kept: HostFacts, other: HostFacts) -> bool:
    """Return whether two hosts no longer share one Raft log. The lengths of their WALs then show nothing."""
    return are_contradictory(kept, other) or _has_left_out(kept, other) or _has_left_out(other, kept)


def are_contradictory(facts: HostFacts, other: HostFacts) -> bool:
    """Return whether the data of two hosts cannot come from one Raft log."""
    first, second = sorted((facts, other), key=lambda host: record_host(host).standing, reverse=True)
    return any(_contradictions(first, second, is_newest=True))


def has_history(facts: HostFacts) -> bool:
    """Return whether a host serves, or has files that may contain a write."""
    if facts.api.is_healthy:
        return True
    data = facts.data
    return data is not None and not data.empty and not data.unwritten


def is_damaged(facts: HostFacts) -> bool:
    """Return whether Requorum or etcd has failed to read a host's files."""
    return facts.data is not None and facts.data.is_damaged


def identity(facts: HostFacts) -> str:
    """Return the IDs of a host's cluster and member. They change when it joins as a new member."""
    return f"{facts.cluster_id or 0:x}/{own_id(facts) or 0:x}"


def voter_ids(facts: HostFacts) -> set[int]:
    """Return the IDs of the voters that a member reports, or else of those on its disk."""
    source = facts.api.members if facts.api.is_healthy else facts.data
    return voter_ids_of(source.members) if source else set()


def _obstacles(members: Sequence[HostFacts], facts: HostFacts, *, can_compare: bool) -> Iterator[str]:
    """Yield the reasons why a host cannot run with the members of a history. The operator sees the first one."""
    newest = members[0]
    for member in members:
        if member.api.is_healthy or not newest.api.is_healthy:  # A quorum speaks for its stopped members.
            yield from _contradictions(member, facts, is_newest=member is newest)
        yield from _check_dropped_member(member, facts, can_compare=can_compare)
        yield from _check_dropped_member(facts, member, can_compare=can_compare)
        yield from _check_same_member(member, facts)
    # The remaining checks compare the disks of two members that do not serve.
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
    for facts, original in ((first, second), (second, first)):
        if has_bootstrapped_since(facts, original):
            yield f"{facts.name} started without data and has bootstrapped another cluster."
    if first.cluster_id and second.cluster_id and first.cluster_id != second.cluster_id:
        yield f"{first.name} has data of cluster {first.cluster_id:x}, and {second.name} of {second.cluster_id:x}."

    data = second.on_disk
    if second.api.is_healthy:
        return  # Members of one quorum are compared by their hashes.
    if data is None or data.error:
        return  # What could not be read contradicts nothing.
    if first.api.is_healthy and data.is_damaged:
        return  # It will not run again, and `excess` finds what only it has.
    yield from _check_contents(first, second, data)

    if first.api.is_healthy and is_newest:
        yield from _against_quorum(first, second, data)
        return
    if first.data is None or first.data.error:
        return
    if is_half_forced(first) or is_half_forced(second):
        return  # The removals and entries of an interrupted forced start would look like a history of their own.
    yield from _against_disk(first, first.data, second, data, is_newest=is_newest)


def _check_contents(first: HostFacts, second: HostFacts, data: DataDir) -> Iterator[str]:
    """Object to different WAL entries or database records at the same position. `data` is that of `second`."""
    both = f"{first.name} and {second.name}"
    first_data = first.on_disk
    if first_data is not None and not first_data.error:
        index = first_difference((first, first_data), (second, data))
        if index:
            yield f"{both} have committed different entries at index {index}."
    if _has_overwritten_commits(first, second, data):
        yield f"{second.name} has committed writes where the WAL of {first.name} has other entries."
    if first.name in second.unrelated_to:
        yield f"{both} have different records at the same revision."


def _has_overwritten_commits(first: HostFacts, second: HostFacts, data: DataDir) -> bool:
    fork = second.forks.get(first.name)
    if fork is None or not fork.is_conflict:
        return False
    if not fork.committed.count:
        return False  # A new leader overwrites uncommitted entries within one history.
    # The fork also counts entries that only a recovery has marked as committed, which `last_committed` leaves out.
    return fork.common_index < last_committed(second, data)


def _against_quorum(serving: HostFacts, facts: HostFacts, data: DataDir) -> Iterator[str]:
    """Compare a member that does not serve with a quorum, which must know all that the member has committed."""
    status = serving.api.status
    listed = {member.id: member for member in serving.members}
    if status is None:
        return
    name = facts.name
    own = listed.get(data.node_id or 0)
    # Within one history, a removed ID never returns.
    if removals(facts) & listed.keys():
        yield f"The data of {name} has removed a member that the running cluster still lists."
    # A restore starts the indexes again, so the leader would send it entries that its database already contains.
    if own and data.is_freshly_restored and data.last_committed < status.raft_index:
        yield f"{name} has a restored snapshot, and the running cluster is at entry {status.raft_index}."
    is_running_learner = own and own.is_learner and facts.processes
    if is_running_learner and (facts.marker or serving.marker):
        return  # It is joining while clients write, and may have been read after the leader.
    # If a stopped member has newer data than the quorum, that quorum may be a new, empty cluster.
    committed = last_committed(facts, data)
    if (data.revision or 0) > status.revision or committed > status.raft_index:
        yield (
            f"{name} is at revision {data.revision} and has committed entry {committed}. "
            f"The running cluster is at revision {status.revision}, entry {status.raft_index}."
        )
    # No entry can come from a later term than the quorum's, because a majority voted for the leader that sent it.
    # The entries of an interrupted forced start are the exception, because no leader has sent them.
    if own and data.last_term > status.raft_term and not is_half_forced(facts):
        yield f"The WAL of {name} ends in term {data.last_term}, but the running cluster is in term {status.raft_term}."


def _against_disk(
    first: HostFacts, newer: DataDir, facts: HostFacts, data: DataDir, *, is_newest: bool
) -> Iterator[str]:
    """Compare two stopped members. Only the newest WAL must contain everything that is committed."""
    if newer.last is None or newer.db is None or data.last is None:
        return
    name = facts.name
    _, own_end = data.last
    _, end = newer.last
    # An outdated member list may simply predate the removal.
    must_know_removals = is_newest and not newer.has_outdated_members
    if must_know_removals and removals(facts) & {member.id for member in newer.eventual_members}:
        yield f"The data of {name} has removed a member that the newer WAL of {first.name} still lists."
    if has_advanced(first, facts) or has_advanced(facts, first):
        yield f"One of {first.name} and {name} has removed the other, which continued without knowing of that."
    # The bootstrap entries are the same in a restored WAL and in the original, so no single entry reveals a restore.
    if data.is_freshly_restored and end > own_end:
        yield f"{name} has a restored snapshot, and the WAL of {first.name} continues to entry {end}."
    # The leader of a later term has every entry that was committed before.
    committed = min(last_committed(facts, data), own_end)
    if is_newest and committed > end:
        yield f"{name} has committed entry {committed}. The WAL of {first.name} is from a later term, but ends before it."
    # A revision bump adds about `MARGIN` revisions without any entry, and marks them as compacted. It follows a forced
    # start, so it explains the gap only to a member that was removed.
    is_bumped = data.node_id in newer.db.removed and newer.db.compact_revision - (data.revision or 0) > MARGIN // 2
    if not is_bumped and not _can_share_wal(data, newer):
        yield (
            f"{name} is at revision {data.revision} after entry {data.consistent_index}, and {first.name} at "
            f"{newer.revision} after entry {newer.consistent_index}. One WAL cannot produce both databases."
        )


class _Applied(NamedTuple):
    """How far a database has got."""

    consistent_index: int
    revision: int


def _can_share_wal(first: DataDir, second: DataDir) -> bool:
    """Return whether the entries between two databases can explain the difference between their revisions."""
    early, late = sorted(_Applied(data.consistent_index or 0, data.revision or 0) for data in (first, second))
    entries = late.consistent_index - early.consistent_index
    revisions = late.revision - early.revision
    # Each entry adds at most one revision. One more or less is tolerated, because etcd 3.5.0 to 3.5.2 could save an
    # entry's index before its revision.
    return -1 <= revisions <= entries + 1


def _has_left_out(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a forced start or a restore has made the cluster of `remover` without the member of `old`."""
    old_id = own_id(old)
    if old_id is None:  # Its WAL is unreadable, so only its URLs identify it.
        return _is_made_by_hand(remover) and remover.urls_of_members.isdisjoint(old.conf.peer_urls)
    if not _has_removed(remover, old):
        return False
    if old.api.is_healthy:  # A member that a quorum has removed does not serve.
        return True
    entries = [change for change in conf_changes(remover) if change.kind == "remove" and change.node_id == old_id]
    if entries:
        return any(change.forced for change in entries)
    # The entry of the removal was not read. A forced start still shows, because it leaves only one of the old voters.
    old_voters = voter_ids(old)
    return len(old_voters) > 1 and len(old_voters & voter_ids(remover)) <= 1


def _is_made_by_hand(facts: HostFacts) -> bool:
    """Return whether someone other than Requorum has forced or restored a host's cluster."""
    if facts.forced_by or facts.restored_by:
        return False
    return facts.forced or bool(forced_changes(facts)) or is_restored(facts)


def _has_removed(remover: HostFacts, old: HostFacts) -> bool:
    if remover.api.is_healthy and remover.api.members is not None:
        return own_id(old) not in {member.id for member in remover.api.members.members}
    return own_id(old) in removals(remover)
