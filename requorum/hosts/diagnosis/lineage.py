"""Reconstruct membership history from each member's WAL and database, including removals and interrupted forced starts.

Invariant: a member counts as removed only if a running quorum no longer lists it, or a committed entry in another
member's data removes it. A forced start that never elected a leader has removed no member. If two members have removed
each other, neither is trusted.

A forced start (`--force-new-cluster`) removes every other member and records that in its WAL and database. This
evidence can be read whether or not etcd is running, and it outlasts every recovery marker and journal.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voter_ids_of, voters_of
from requorum.etcd.tls.certificates import is_address
from requorum.hosts.diagnosis.preflight.start_failures import advertised_url_problem
from requorum.hosts.diagnosis.restores import find_superseded, is_outdated
from requorum.hosts.diagnosis.unreachable import Survey, names_of_host, reached_hosts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, id_of
from requorum.inventory import Inventory, match_host_name
from requorum.run.unknown import UnreachableHost

# Which member is on which host


def own_id(facts: HostFacts) -> int | None:
    """Return the ID of a host's member, as it reports it or as its WAL has it; None if it is unknown."""
    if facts.api.status is not None:
        return facts.api.status.member_id
    return facts.data.node_id if facts.data is not None else None


def host_of(member: Member | DbMember, inventory: Inventory, survey: Survey, discarded: Collection[str] = ()) -> str:
    """Return the inventory name of a member's host; empty if the inventory does not list it.

    The member ID in a host's data or API takes precedence, because the URLs in its settings may be wrong. That of a
    `discarded` host is from another history, and shows nothing.
    """
    with_member = set()
    for facts in reached_hosts(survey):
        if facts.name in discarded:
            continue
        member_id = own_id(facts)
        if member_id == member.id:
            return facts.name
        if member_id is not None and not is_freshly_bootstrapped(facts):
            with_member.add(facts.name)
    return _find_host_by_address(member, inventory, survey, with_member) or _find_moved_host(
        member, survey, with_member
    )


def _find_host_by_address(
    member: Member | DbMember, inventory: Inventory, survey: Survey, with_member: Collection[str]
) -> str:
    """Return the host to which a member's URLs lead. The hosts in `with_member` have the data of other members."""
    by_name = match_host_name(member.name, inventory.host_names)
    peers = {urlsplit(url).hostname for url in member.peer_urls}
    for host in inventory.etcd.hosts:
        facts = survey[host.name]
        if not isinstance(facts, HostFacts):
            # The settings of an unreachable host are unknown, so its names and its address have to do.
            if by_name == host.name or peers & names_of_host(host.name, inventory, survey):
                return host.name
            continue
        if set(facts.conf.peer_urls) & set(member.peer_urls):
            return host.name
        # A reprovisioned host may spell its URL differently, for example by name instead of by address.
        if host.name not in with_member and peers & {host.address, host.name}:
            return host.name
    return ""


def _find_moved_host(member: Member | DbMember, survey: Survey, with_member: Collection[str]) -> str:
    """Return the emptied host that has a member's name, but has moved and no longer advertises the member's URL."""
    peers = {urlsplit(url).hostname for url in member.peer_urls}
    for facts in reached_hosts(survey):
        if facts.name in with_member or facts.conf.name != member.name:
            continue
        if facts.move and facts.move.old:
            if peers & set(facts.move.old):
                return facts.name
        elif facts.marker and facts.marker.forces:
            return facts.name  # The recovery may already have edited its settings, which then show no old address.
    return ""


def check_advertised_address(survivor: HostFacts, inventory: Inventory) -> list[Problem]:
    """Check that the survivor does not advertise another host's address while the member list has the right one.

    A recovery writes the advertised URL into the member list, and no joiner would then find the survivor.
    """
    host = inventory.host(survivor.name)
    listed = survivor.api.members or survivor.data
    if listed is None:
        return []
    own = next((member for member in listed.members if member.id == own_id(survivor)), None)
    if own is None:
        return []
    if survivor.move:
        return []  # The member has moved, so it is the list that is outdated.
    in_list = {urlsplit(url).hostname or "" for url in own.peer_urls}
    advertised = {urlsplit(url).hostname or "" for url in survivor.conf.peer_urls}
    if in_list.isdisjoint({host.name, host.address}):
        return []  # Nothing shows that the list has the right address.
    if host.address in advertised:
        return []
    if not all(map(is_address, advertised)):
        return []  # A name cannot be resolved here, and may well lead to this host.
    listening = {urlsplit(url).hostname for url in survivor.conf.get("listen-peer-urls").split(",")}
    if advertised <= listening and not any(map(is_address, in_list)):
        return []  # The listed name may stand for the address on which etcd listens, whatever address SSH uses.
    problem = advertised_url_problem(survivor, own)
    return [replace(problem, remedy=f"{problem.remedy} There is no need to restart etcd.")]


# What one member's data says


def last_committed(facts: HostFacts, data: DataDir) -> int:
    """Return the last index that the member's cluster has committed, according to this data.

    Entries that a recovery committed in this WAL alone, to prepare a forced start, do not count.
    """
    if facts.machine.saved_segment:  # A recovery saves the original segment before it raises the commit index.
        return data.consistent_index or 0
    return data.last_committed


def is_half_forced(facts: HostFacts) -> bool:
    """Return whether a forced start began on this data but never elected a leader.

    It then removed no member and accepted no write. Its WAL must never meet those of the others again, because it may
    contain different entries under the same index and term.
    """
    data = facts.data
    if data is None or data.log is None:
        return False
    if any(change.forced and change.index > data.log.commit for change in data.log.conf_changes):
        return True
    # A forced start removes the others from its database before the election. The WAL may have lost the new entries.
    alone = voter_ids_of(data.members) == {data.node_id}
    return facts.marker is not None and alone and bool(data.half_removed)


def is_freshly_bootstrapped(facts: HostFacts) -> bool:
    """Return whether etcd started on an emptied host and bootstrapped under its old IDs, with nothing written since."""
    return facts.data is not None and facts.data.unwritten and not facts.api.is_healthy


def removals(facts: HostFacts) -> frozenset[int]:
    """Return the IDs of the members that were permanently removed, according to this host's data.

    An ID is reused only after a snapshot restore, because an initial member's ID is a hash of its URLs and the cluster
    token. So a member that the data still lists is not removed, whatever the database has kept from before a restore.
    """
    data = facts.data
    if data is None or data.log is None or is_half_forced(facts):
        return frozenset()
    end = last_committed(facts, data)
    removed = {change.node_id for change in data.log.conf_changes if change.kind == "remove" and change.index <= end}
    removed |= set(data.db.removed if data.db is not None else ())
    return frozenset(removed - {member.id for member in data.members})


def dropped_by_force(data: DataDir | None) -> frozenset[int]:
    """Return the IDs that count as removed once this data is forced, in addition to the members that it lists now.

    This includes members that an interrupted forced start had begun to remove, which are neither in the member list nor
    in `removals`. An ID that appears only in the WAL was never a member: etcd rejects its removal, and a joiner never
    learns of it.
    """
    if data is None or data.log is None or data.db is None:
        return frozenset()
    in_wal = {change.node_id for change in data.log.conf_changes if change.kind == "remove"}
    in_database = {member.id for member in data.db.members}
    dropped = (in_wal & in_database) | set(data.db.removed)
    return frozenset(dropped - {data.node_id})


def can_follow(facts: HostFacts, member: Member, listed: MemberList, *, written: bool) -> bool:
    """Return whether a member, started with its present data, would follow the quorum that lists it.

    `written` says whether the quorum contains any data.
    """
    data = facts.data
    if data is None or data.error:
        return False
    if data.node_id != member.id:
        return False  # etcd takes its ID from the WAL, so it would start as another member.
    if data.unwritten and (written or data.cluster_id != listed.cluster_id):
        return False  # The host has lost the member's data, and has bootstrapped again under the same member ID.
    if data.is_only_voter and len(listed.voters) > 1:
        return False  # This copy is from when the member was the only voter, and would serve alone.
    if is_half_forced(facts):
        return False  # Its WAL may have other entries than the leader's under the same index and term.
    # It must not have run on entries that only a recovery committed, because the quorum may lack them.
    return not facts.ran_committed


def check_wal_unchanged(before: DataDir | None, now: DataDir, host: str = "") -> list[Problem]:
    """Check that a WAL still ends with the entry that the survey found.

    Without a leader nothing is appended or truncated. But emptied hosts that bootstrap a cluster under the old IDs can
    lead any member that hears them, and send it entries that no survey has seen.
    """
    if before is None or before.last == now.last:
        return []

    def end(data: DataDir) -> str:
        return "no entry" if data.last is None else f"entry {data.last[1]} of term {data.last[0]}"

    summary = f"The WAL has changed since the survey. It ended with {end(before)} and now ends with {end(now)}."
    remedy = "Rerun, so that the hosts are surveyed again."
    return [Problem("wal-changed", host, summary, remedy)]


# Which member has removed which


def find_stale_members(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Return the hosts of removed members, each with a host whose cluster removed it.

    Two members are left out if each has removed the other or a member that the other lists. Their data does not show
    which of them is the real cluster. A restore removes every member of the cluster that it replaces.
    """
    superseded = find_superseded(reached)
    reached = [facts for facts in reached if facts.name not in superseded]
    trusted_removals = []
    for remover in reached:
        for old in reached:
            if _has_removed(remover, old) and not _is_disputed(old, remover) and _has_authority(remover, old):
                trusted_removals.append((old, remover))
    removed = {old.name for old, _ in trusted_removals}
    stale = {}
    for old, remover in trusted_removals:
        # A member that only a stale member has removed may well still belong to the cluster.
        if remover.name not in removed:
            stale[old.name] = remover.name
    return stale | superseded


def removed_by(old: HostFacts, reached: Sequence[HostFacts]) -> list[str]:
    """Return the hosts whose cluster has removed the member of `old`, except those that `old` has removed in turn."""
    return [
        other.name
        for other in reached
        if other is not old and _has_removed(other, old) and not _has_removed(old, other)
    ]


def is_removed_by_recovery(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a marker on `remover` says that a recovery forces it and lists `old` as an earlier member.

    A member that joined later was not removed by that recovery: `remover` was then forced again by hand, or its disk
    contains an older copy.
    """
    old_id = own_id(old) or 0
    for marker in (remover.forced_by, remover.own_marker):
        if marker is None or not marker.forces:
            continue  # A recovery of a cluster with quorum forces no member out.
        if not marker.members:
            return True  # Markers written by early versions list no members, so they cover all.
        if old_id in marker.member_ids:
            return True
        if marker.way_back == f"{old_id:x}":
            return True  # The recovery added this member, and dropped it again by rolling back the join.
    return False


def has_advanced(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether `remover` has removed the member of `old`, while `old` committed past that index unaware of it.

    Within one history, a member that has the entry of its own removal is no longer a member. Raft's log order does not
    help here: a forced member elects itself at every start, each time in a new term.
    """
    data = remover.data
    old_data = old.data
    if data is None or data.log is None or old_data is None:
        return False
    if old_data.unwritten or is_half_forced(old):
        return False  # The entries of a fresh bootstrap or an interrupted forced start contain no client's write.
    if old_data.has_outdated_members:
        return False  # Its member list does not show whether it has learned of the removal.
    if old_data.node_id not in removals(remover):
        return False
    if old_data.node_id not in {member.id for member in old_data.members}:
        return False  # It knows of its removal.
    entries = [
        change.index
        for change in data.log.conf_changes
        if change.kind == "remove" and change.node_id == old_data.node_id
    ]
    # A removal that only the database has predates the WAL that was read. If that was the whole WAL, it predates a restore.
    removed_at = min(entries, default=data.log.begins - 1)
    if not 0 < removed_at <= last_committed(old, old_data):
        return False
    # Two clusters that already differ before the removal were never one.
    return not 0 < first_difference((remover, data), (old, old_data)) < removed_at


def first_difference(*two: tuple[HostFacts, DataDir]) -> int:
    """Return the first index at which two WALs have different committed entries; 0 if their samples agree."""
    committed = min(_last_comparable_index(facts, data) for facts, data in two)
    first, second = (data.samples for _, data in two)
    for index in sorted(first.keys() & second.keys()):
        # Uncommitted entries may differ within one history, because a new leader overwrites them.
        if index <= committed and first[index] != second[index]:
            return index
    return 0


def _last_comparable_index(facts: HostFacts, data: DataDir) -> int:
    if data.half_removed:
        # An interrupted forced start has applied its removals, so only its WAL says what is committed.
        return data.commit or 0
    return last_committed(facts, data)


def _has_removed(remover: HostFacts, old: HostFacts) -> bool:
    old_id = own_id(old)
    # Another cluster does not list the member either, but has not removed it.
    if old_id is None or _cluster_id(remover) != _cluster_id(old):
        return False
    if remover.api.is_healthy and remover.api.members is not None:
        return old_id not in {member.id for member in remover.api.members.members}
    return old_id in removals(remover)


def _is_disputed(old: HostFacts, remover: HostFacts) -> bool:
    """Return whether `old` has itself removed `remover`, or another member that `remover` lists.

    The second case is needed because `old` never knew a member that joined after a forced start.
    """
    listed: set[int] = set()
    if remover.api.is_healthy and remover.api.members is not None:
        listed.update(member.id for member in remover.api.members.members)
    if remover.data is not None:
        listed.update(member.id for member in remover.data.members)
    return _has_removed(old, remover) or bool(removals(old) & listed)


def _has_authority(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a removal by `remover` is to be trusted.

    A running cluster decides its own membership. Against another running cluster, only a recovery marker counts.
    """
    return is_removed_by_recovery(remover, old) or (remover.api.is_healthy and not old.api.is_healthy)


def _cluster_id(facts: HostFacts) -> int | None:
    if facts.api.members is not None:
        return facts.api.members.cluster_id
    return facts.data.cluster_id if facts.data is not None else None


# What earlier recoveries have left behind


def fenced_without_marker(current: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the fenced hosts that have member data and no marker, and that no host of `current` has removed.

    A recovery fences the host of a removed member before it writes a marker there, and a host that is not to rejoin
    stays fenced after the end. So there is, or was, a cluster that such a member does not belong to.
    """
    unexplained = []
    for facts in current:
        if not facts.unit.fenced or facts.marker is not None:
            continue
        data = facts.data
        if data is None or not data.has_wal or data.error or data.unwritten:
            continue  # It has no data from which an old cluster could be started by mistake.
        if any(_has_removed(other, facts) for other in current if other is not facts):
            continue  # The cluster that it does not belong to is here, which explains the fence.
        unexplained.append(facts)
    return unexplained


def drop_finished_markers(survey: Survey) -> dict[str, HostFacts | UnreachableHost]:
    """Return the survey without the markers of recoveries that ended while the marked hosts were unreachable.

    Resuming such a recovery would mistake its old backups for current ones, and its old member list for the state to
    roll back to. The same goes for a recovery that was abandoned before its forced start, because the hosts came back.
    """
    cleaned = dict(survey)
    for name, facts in survey.items():
        if isinstance(facts, HostFacts) and facts.marker is not None and _has_ended(facts, facts.marker, survey):
            cleaned[name] = replace(facts, marker=None)
    return cleaned


def _has_ended(facts: HostFacts, marker: Marker, survey: Survey) -> bool:
    """Return whether the recovery in a host's marker is over, so that no run may resume or abort it."""
    reached = reached_hosts(survey)
    if is_outdated(facts, marker, reached):
        return True
    if marker.restore is not None:
        return False  # A restore forces no survivor, so only `is_outdated` can tell its end.
    survivor = survey.get(marker.survivor)
    if not isinstance(survivor, HostFacts):
        return False  # Only the survivor can show that the recovery has ended.
    if _is_abandoned(survivor, marker, reached):
        return True
    if survivor.marker and survivor.marker.recovery == marker.recovery:
        return False  # The recovery is unfinished on the survivor too.
    if not _is_past_rollback(survivor, marker):
        return False  # An abort still needs the marker to restore this host.
    # A healthy member of the survivor's cluster keeps its marker. A run was interrupted while it removed the markers,
    # and the next run finishes the job.
    return not _is_serving_with(facts, survivor)


def _is_abandoned(survivor: HostFacts, marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether the recovery never forced, and the cluster has since regained quorum and lost it again."""
    has_elected_since = survivor.data is not None and 0 < marker.term < survivor.data.last_term
    if not has_elected_since:
        return False
    if _is_forced_since(survivor, marker):
        return False  # The forced start explains the later term.
    if survivor.api.is_healthy or survivor.serves_others:
        return False  # The quorum is still there, even if it denies Requorum's requests.
    # A fence that is still in place shows that the hosts were not simply started again.
    fenced = [facts for facts in reached if facts.unit.fenced]
    return not any(facts.marker and facts.marker.recovery == marker.recovery for facts in fenced)


def _is_forced_since(survivor: HostFacts, marker: Marker) -> bool:
    """Return whether the marker's recovery or a later one has forced the survivor. Recovery IDs sort by time."""
    return survivor.forced_by is not None and survivor.forced_by.recovery >= marker.recovery


def _is_past_rollback(survivor: HostFacts, marker: Marker) -> bool:
    """Return whether the survivor was forced or, in a recovery with quorum, whether its member list has changed."""
    if marker.forces:
        return _is_forced_since(survivor, marker)
    listed = survivor.api.members or survivor.data
    if listed is None or not listed.members:
        return False  # A list that could not be read is not known to have changed.
    return {member.id for member in listed.members} != set(map(id_of, marker.members))


def _is_serving_with(facts: HostFacts, survivor: HostFacts) -> bool:
    if not facts.api.is_healthy or not survivor.api.is_healthy or survivor.api.members is None:
        return False
    return own_id(facts) in {member.id for member in survivor.api.members.members}


@dataclass(frozen=True)
class JoinRollback:
    """An interrupted rollback of a join: the survivor is forced again to drop a second voter that failed."""

    survivor: str
    dropped: DbMember


def unfinished_join_rollback(reached: Sequence[HostFacts]) -> JoinRollback | None:
    """Return the join rollback that the survivor's marker records, if the dropped member is the only other voter.

    A third member becomes a voter only when both existing voters have that entry, so it would be in the survivor's WAL,
    committed or not. The other two could then be a quorum, and the rollback no longer applies.
    """
    for facts in reached:
        marker = facts.own_marker
        if marker is None:
            continue
        data = facts.data
        if data is None or data.error:
            continue  # Either it serves again, or its voters are unknown.
        voters = voter_ids_of((*data.eventual_members, *data.members))
        for member in voters_of(data.members):
            if f"{member.id:x}" == marker.way_back and voters == {data.node_id, member.id}:
                return JoinRollback(facts.name, member)
    return None


def is_rollback_obsolete(dropped_id: str, survivor: HostFacts | None) -> bool:
    """Return whether the member that a join rollback was to drop (ID in hex) now votes in a healthy quorum."""
    if survivor is None or not survivor.api.is_healthy or survivor.api.members is None:
        return False
    return dropped_id in {member.hex_id for member in survivor.api.members.voters}
