"""Reconstruct membership history from each member's WAL and database, including removals and interrupted forced starts.

Invariant: a member counts as removed only if a running quorum no longer lists it, or a committed entry in another
member's data removes it. A forced start that never elected a leader has removed no member. If two members have removed
each other, neither is trusted.

A forced start (`--force-new-cluster`) removes every other member and records that in its WAL and database. This
evidence can be read whether or not etcd is running, and it outlasts every recovery marker and journal.
"""

from __future__ import annotations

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
    if facts.api.status is not None:
        return facts.api.status.member_id
    return facts.data.node_id if facts.data is not None else None


def host_of(member: Member | DbMember, inventory: Inventory, survey: Survey, discarded: Collection[str] = ()) -> str:
    """Return the inventory name of a member's host; empty if the inventory does not list it.

    The member ID in a host's data or API takes precedence, because the URLs in its settings may be wrong. That of a
    `discarded` host is from another history, and shows nothing.
    """
    kept = [facts for facts in reached_hosts(survey) if facts.name not in discarded]
    for reached in kept:
        if member.id == own_id(reached):
            return reached.name
    with_member = {facts.name for facts in kept if own_id(facts) is not None and not is_freshly_bootstrapped(facts)}
    by_name = match_host_name(member.name, inventory.host_names)
    peers = {urlsplit(url).hostname for url in member.peer_urls}
    for host in inventory.etcd.hosts:
        facts = survey[host.name]
        if isinstance(facts, HostFacts):
            # A reprovisioned host may spell its URL differently, for example by name instead of by address.
            is_emptied = host.name not in with_member
            if (is_emptied and peers & {host.address, host.name}) or set(facts.conf.peer_urls) & set(member.peer_urls):
                return host.name
        elif by_name == host.name or peers & names_of_host(host.name, inventory, survey):
            return host.name
    # An emptied host that has moved, or whose settings a recovery has moved, no longer advertises the member's URL.
    for reached in reached_hosts(survey):
        if reached.name not in with_member and reached.conf.name == member.name:
            old = reached.move.old if reached.move else ()
            if peers & set(old) or (not old and reached.marker and reached.marker.forces):
                return reached.name
    return ""


def check_advertised_address(survivor: HostFacts, inventory: Inventory) -> list[Problem]:
    """Check that the survivor does not advertise another host's address while the member list has the right one.

    A recovery writes the advertised URL into the member list, and no joiner would then find the survivor. Host names
    cannot be resolved here. So if the list has a name, any address on which etcd listens is accepted, whatever address
    SSH uses: a cluster can be set up that way.
    """
    conf, host = survivor.conf, inventory.host(survivor.name)
    listed = survivor.api.members or survivor.data
    own = next((m for m in listed.members if m.id == own_id(survivor)), None) if listed else None
    if own is None or survivor.move:
        return []
    known, advertised = ({urlsplit(url).hostname or "" for url in source.peer_urls} for source in (own, conf))
    if not known & {host.name, host.address} or host.address in advertised or not all(map(is_address, advertised)):
        return []
    listening = {urlsplit(url).hostname for url in conf.get("listen-peer-urls").split(",")}
    if advertised <= listening and not any(map(is_address, known)):
        return []
    problem = advertised_url_problem(survivor, own)
    return [replace(problem, remedy=f"{problem.remedy} There is no need to restart etcd.")]


# What one member's data says


def last_committed(facts: HostFacts, data: DataDir) -> int:
    """Return the last index that the member's cluster has committed, according to this data.

    Entries that a recovery committed in this WAL alone, to prepare a forced start, do not count.
    """
    return (data.consistent_index or 0) if facts.machine.saved_segment else data.last_committed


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
    removed = {c.node_id for c in data.log.conf_changes if c.kind == "remove" and c.index <= end}
    removed |= set(data.db.removed if data.db is not None else ())
    return frozenset(removed - {m.id for m in data.members})


def dropped_by_force(data: DataDir | None) -> frozenset[int]:
    """Return the IDs that count as removed once this data is forced, in addition to the members that it lists now.

    This includes members that an interrupted forced start had begun to remove, which are neither in the member list nor
    in `removals`. An ID that appears only in the WAL was never a member: etcd rejects its removal, and a joiner never
    learns of it.
    """
    if data is None or data.log is None or data.db is None:
        return frozenset()
    in_wal = {change.node_id for change in data.log.conf_changes if change.kind == "remove"}
    known = in_wal & {member.id for member in data.db.members} | set(data.db.removed)
    return frozenset(known - {data.node_id})


def can_follow(facts: HostFacts, member: Member, listed: MemberList, *, written: bool) -> bool:
    """Return whether a member, started with its present data, would follow the quorum that lists it.

    `written` says whether the quorum contains any data. A copy from when the member was the only voter does not
    qualify: it knows of no other voter and would serve alone.
    """
    data = facts.data
    if data is None or data.error or data.node_id != member.id:
        return False
    if data.unwritten and (written or data.cluster_id != listed.cluster_id):
        return False
    alone = data.is_only_voter and len(listed.voters) > 1
    return not (alone or is_half_forced(facts) or facts.ran_committed)


def check_wal_unchanged(before: DataDir | None, now: DataDir, host: str = "") -> list[Problem]:
    """Check that a WAL still ends with the entry that the survey found.

    Without a leader nothing is appended or truncated. But emptied hosts that bootstrap a cluster under the old IDs can
    lead any member that hears them, and send it entries that no survey has seen.
    """
    if before is None or before.last == now.last:
        return []

    def end(data: DataDir) -> str:
        return "no entry" if data.last is None else f"entry {data.last[1]} of term {data.last[0]}"

    return [
        Problem(
            "wal-changed",
            host,
            f"The WAL has changed since the survey. It ended with {end(before)} and now ends with {end(now)}.",
            "Rerun, so that the hosts are surveyed again.",
        )
    ]


# Which member has removed which


def find_stale_members(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Return the hosts of removed members, each with a host whose cluster removed it.

    Two members are left out if each has removed the other or a member that the other lists. Their data does not show
    which of them is the real cluster. A restore removes every member of the cluster that it replaces.
    """
    superseded = find_superseded(reached)
    reached = [facts for facts in reached if facts.name not in superseded]
    found = [
        (old.name, remover.name)
        for remover in reached
        for old in reached
        if _has_removed(remover, old) and not _is_disputed(old, remover) and _has_authority(remover, old)
    ]
    removed = {old for old, _ in found}
    # A member that only a stale member has removed may well still belong to the cluster.
    return {old: remover for old, remover in found if remover not in removed} | superseded


def removed_by(old: HostFacts, reached: Sequence[HostFacts]) -> list[str]:
    """Return the hosts whose cluster has removed the member of `old`, except those that `old` has removed in turn."""
    return [f.name for f in reached if f is not old and _has_removed(f, old) and not _has_removed(old, f)]


def is_removed_by_recovery(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether a marker on `remover` says that a recovery forces it and lists `old` as an earlier member.

    A member that joined later was not removed by that recovery: `remover` was then forced again by hand, or its disk
    contains an older copy. A recovery of a cluster with quorum forces no member. Markers written by early versions
    list no members.
    """
    markers = [marker for marker in (remover.forced_by, remover.own_marker) if marker is not None and marker.forces]
    old_id = own_id(old) or 0
    return any(not m.members or old_id in m.member_ids or m.way_back == f"{old_id:x}" for m in markers)


def has_advanced(remover: HostFacts, old: HostFacts) -> bool:
    """Return whether `remover` has removed the member of `old`, while `old` committed past that index unaware of it.

    Within one history, a member that has the entry of its own removal is no longer a member. Raft's log order does not
    help here: a forced member elects itself at every start, each time in a new term.
    """
    data, old_data = remover.data, old.data
    if data is None or data.log is None or old_data is None:
        return False
    if old_data.unwritten or old_data.has_outdated_members or is_half_forced(old):
        return False
    if old_data.node_id not in removals(remover) & {member.id for member in old_data.members}:
        return False
    entries = [c.index for c in data.log.conf_changes if c.kind == "remove" and c.node_id == old_data.node_id]
    # A removal that only the database has predates the WAL that was read. If that was the whole WAL, it predates a restore.
    removed_at = min(entries, default=data.log.begins - 1)
    if not 0 < removed_at <= last_committed(old, old_data):
        return False
    # Two clusters that already differ before the removal were never one.
    return not 0 < first_difference((remover, data), (old, old_data)) < removed_at


def first_difference(*two: tuple[HostFacts, DataDir]) -> int:
    """Return the first index at which two WALs have different committed entries; 0 if their samples agree."""
    # An interrupted forced start may have applied its removals, so only its WAL says what is committed.
    committed = min((data.commit or 0) if data.half_removed else last_committed(facts, data) for facts, data in two)
    one, other = (data.samples for _, data in two)
    common = sorted(index for index in one.keys() & other.keys() if index <= committed)
    return next((index for index in common if one[index] != other[index]), 0)


def _has_removed(remover: HostFacts, old: HostFacts) -> bool:
    old_id = own_id(old)
    if old_id is None or _cluster_id(remover) != _cluster_id(old):
        return False
    if remover.api.is_healthy and remover.api.members is not None:
        return old_id not in {m.id for m in remover.api.members.members}
    return old_id in removals(remover)


def _is_disputed(old: HostFacts, remover: HostFacts) -> bool:
    """Return whether `old` has itself removed `remover`, or another member that `remover` lists.

    The second case is needed because `old` never knew a member that joined after a forced start.
    """
    api = remover.api
    listed = {m.id for m in api.members.members} if api.is_healthy and api.members is not None else set()
    listed |= {m.id for m in remover.data.members} if remover.data is not None else set()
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
    with_data = [
        f for f in current if f.data is not None and f.data.has_wal and not f.data.error and not f.data.unwritten
    ]
    return [
        f
        for f in with_data
        if f.unit.fenced and f.marker is None and not any(_has_removed(other, f) for other in current if other is not f)
    ]


def drop_finished_markers(survey: Survey) -> dict[str, HostFacts | UnreachableHost]:
    """Return the survey without the markers of recoveries that ended while the marked hosts were unreachable.

    The survivor shows that a recovery has ended: it was forced by that recovery or a later one, and no longer has the
    marker. Resuming such a recovery would mistake its old backups for current ones, and its old member list for the
    state to roll back to. The same goes for a recovery that was abandoned before its forced start, because the hosts
    came back.

    A healthy member of the survivor's cluster keeps its marker. In that case a run was interrupted while it removed the
    markers, and the next run finishes the job.
    """
    still_fencing = {f.marker.recovery for f in reached_hosts(survey) if f.marker and f.unit.fenced}

    def is_abandoned(survivor: HostFacts, marker: Marker) -> bool:
        """Return whether the recovery never forced, and the cluster has since regained quorum and lost it again."""
        forced = survivor.forced_by is not None and survivor.forced_by.recovery >= marker.recovery
        elected_since = survivor.data is not None and 0 < marker.term < survivor.data.last_term
        has_quorum = survivor.api.is_healthy or survivor.serves_others
        return elected_since and not forced and not has_quorum and marker.recovery not in still_fencing

    def has_ended(facts: HostFacts, marker: Marker) -> bool:
        if is_outdated(facts, marker, reached_hosts(survey)):
            return True
        survivor = survey.get(marker.survivor)
        if marker.restore is not None or not isinstance(survivor, HostFacts):
            return False
        if is_abandoned(survivor, marker):
            return True
        if survivor.marker and survivor.marker.recovery == marker.recovery:
            return False
        if not marker.forces:  # a recovery with quorum: once the member list has changed, no abort can use the marker
            listed = survivor.api.members or survivor.data
            if listed is None or {m.id for m in listed.members} in (set(), set(map(id_of, marker.members))):
                return False
        elif survivor.forced_by is None or survivor.forced_by.recovery < marker.recovery:
            return False
        shared = survivor.api.members if facts.api.is_healthy and survivor.api.is_healthy else None
        return shared is None or own_id(facts) not in {member.id for member in shared.members}

    return {
        name: replace(facts, marker=None)
        if isinstance(facts, HostFacts) and facts.marker is not None and has_ended(facts, facts.marker)
        else facts
        for name, facts in survey.items()
    }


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
        data = facts.data
        if facts.marker is None or facts.marker.survivor != facts.name or data is None or data.error:
            continue
        voters = voter_ids_of((*data.eventual_members, *data.members))
        dropped = [m for m in voters_of(data.members) if f"{m.id:x}" == facts.marker.way_back]
        if dropped and voters == {data.node_id, dropped[0].id}:
            return JoinRollback(facts.name, dropped[0])
    return None


def is_rollback_obsolete(dropped_id: str, survivor: HostFacts | None) -> bool:
    """Return whether the member that a join rollback was to drop (ID in hex) now votes in a healthy quorum."""
    if survivor is None or not survivor.api.is_healthy or survivor.api.members is None:
        return False
    return dropped_id in {m.hex_id for m in survivor.api.members.voters}
