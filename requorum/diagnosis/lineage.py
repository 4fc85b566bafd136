"""Whose data follows on whose: who has removed whom, and forced starts that came to nothing. Pure.

A forced start removes every other member, and writes so into its log and its database. What a host's own data says of
that holds wherever the hosts' etcd runs or not, and after every mark and journal is gone.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.diagnosis.start_failures import peer_url_mismatch
from requorum.diagnosis.unreachable import Survey, declare_member_advice, is_declared_lost
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.api import Member, MemberList
from requorum.facts.certificates import is_address
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import Marker, id_of
from requorum.inventory import Inventory, owner_of

ONE_OF_TWO = "none: every write that two of two voters acknowledged is in the log of each"


def find_stale_members(reached: Sequence[HostFacts]) -> dict[str, str]:
    """The hosts of old peers, each with a host whose member has removed its member.

    Two that have removed each other, or one the other's fellow member, are left out: their data does not say which of them
    is the cluster.
    """
    found = [
        (old.name, heir.name)
        for heir in reached
        for old in reached
        if _removed(heir, old) and not _apart(old, heir) and _rightly(heir, old)
    ]
    removed = {old for old, _ in found}
    # Whoever was removed by an old peer alone may well be a member.
    return {old: heir for old, heir in found if heir not in removed}


def _rightly(heir: HostFacts, old: HostFacts) -> bool:
    """A living cluster decides for itself who is in it; against another that lives, only a recovery's own word counts."""
    return forced_apart(heir, old) or (heir.api.is_healthy and not old.api.is_healthy)


def forced_apart(heir: HostFacts, old: HostFacts) -> bool:
    """A recovery has forced the member here, or is to, and names that of `old` as one from before: its own word, on this host.

    Whoever has joined since was removed by no recovery: `heir` was forced again by hand, or its disk holds an older copy.
    One beside a quorum forces nobody. Marks of earlier versions name no members.
    """
    signs = [sign for sign in (heir.forced_by, heir.own_marker) if sign is not None and sign.forces]
    number = own_id(old) or 0
    return any(not s.members or number in s.member_ids or s.way_back == f"{number:x}" for s in signs)


def left_fenced(current: Sequence[HostFacts]) -> list[HostFacts]:
    """The hosts with a member's data that a recovery has fenced, and that bear no mark; none that `current` has removed.

    Step 11 fences the host of a removed member before step 20 signs it, and who is not to rejoin stays fenced after the
    end. So a cluster is, or was, there that such a member is no part of.
    """
    counting = [
        f for f in current if f.data is not None and f.data.has_wal and not f.data.error and not f.data.unwritten
    ]
    return [
        f
        for f in counting
        if f.unit.fenced and f.marker is None and not any(_removed(heir, f) for heir in current if heir is not f)
    ]


def drop_finished_markers(survey: Survey) -> dict[str, HostFacts | UnreachableHost]:
    """The hosts without the marks of a recovery that has ended while they were silent, as if it had struck them, too.

    Its survivor says so: it was forced by that recovery, or by a later one, and bears its mark no more. Carried on, such a
    recovery would take its old backups for this one's, and its old member list for what can be undone. So would one that was
    given up before its force, since the hosts came back. A member that answers beside the survivor keeps its mark: a run was
    cut off when it struck them, and the next one goes on with that.
    """

    fenced = {f.marker.recovery for f in survey.values() if isinstance(f, HostFacts) and f.marker and f.unit.fenced}

    def healed(survivor: HostFacts, mark: Marker) -> bool:
        """It did not come to its force, a quorum has elected a leader since, by hand, and that one is lost, too."""
        forced = survivor.forced_by is not None and survivor.forced_by.recovery >= mark.recovery
        since = survivor.data is not None and 0 < mark.term < survivor.data.last_term
        return since and not forced and not survivor.api.is_healthy and mark.recovery not in fenced

    def ended(facts: HostFacts, mark: Marker) -> bool:
        survivor = survey.get(mark.survivor)
        if not isinstance(survivor, HostFacts):
            return False
        if healed(survivor, mark):
            return True
        if survivor.marker and survivor.marker.recovery == mark.recovery:
            return False
        if not mark.forces:  # beside a quorum: with another member list no abort could use the mark any more
            listed = survivor.api.members or survivor.data
            if listed is None or {m.id for m in listed.members} in (set(), set(map(id_of, mark.members))):
                return False
        elif survivor.forced_by is None or survivor.forced_by.recovery < mark.recovery:
            return False
        beside = survivor.api.members if facts.api.is_healthy and survivor.api.is_healthy else None
        return beside is None or own_id(facts) not in {member.id for member in beside.members}

    return {
        name: replace(facts, marker=None)
        if isinstance(facts, HostFacts) and facts.marker is not None and ended(facts, facts.marker)
        else facts
        for name, facts in survey.items()
    }


def half_forced(facts: HostFacts) -> bool:
    """A forced start was begun on this data and did not elect: it removed nobody, and took no write.

    Its log must not meet the others' again: under one index and term it may hold something else.
    """
    data = facts.data
    if data is None or data.log is None:
        return False
    if any(change.forced and change.index > data.log.commit for change in data.log.conf_changes):
        return True
    # A forced start takes the others out of its database before it elects; the log may have lost what it had appended.
    alone = {member.id for member in data.members if not member.is_learner} == {data.node_id}
    return facts.marker is not None and alone and bool(data.half_removed)


def can_follow(facts: HostFacts, member: Member, listed: MemberList, *, written: bool) -> bool:
    """Started with the data that it has, this member follows the quorum that lists it; `written`: the quorum holds something.

    Not with an older copy, from when it was the only voter: nobody was taken in without it, and it would serve alone.
    """
    data = facts.data
    if data is None or data.error or data.node_id != member.id or (data.unwritten and written):
        return False
    alone = data.elects_itself and len(listed.voters) > 1
    return not (alone or half_forced(facts) or facts.ran_committed)


@dataclass(frozen=True)
class JoinRollback:
    """A way back that was begun and did not end (docs/old-peers.md): on which host, and whom it drops."""

    survivor: str
    dropped: DbMember


def unfinished_join_rollback(reached: Sequence[HostFacts]) -> JoinRollback | None:
    """The mark of the survivor says so, and its data: beside its member only the one that is dropped votes there.

    A third voter is one only once two of two have it in their logs, so the survivor's holds it, committed or not. Then
    the others may be a quorum, and this is not the way back's business any more.
    """
    for facts in reached:
        data = facts.data
        if facts.marker is None or facts.marker.survivor != facts.name or data is None or data.error:
            continue
        voters = {m.id: m for m in (*data.members_to_be, *data.members) if not m.is_learner}
        dropped = [m for m in data.members if not m.is_learner and f"{m.id:x}" == facts.marker.way_back]
        if dropped and voters.keys() == {data.node_id, dropped[0].id}:
            return JoinRollback(facts.name, dropped[0])
    return None


def is_rollback_obsolete(way_back: str, survivor: HostFacts | None) -> bool:
    """A quorum answers, and the member that the way back was to drop votes in it: it was begun, and is not to be taken."""
    if survivor is None or not survivor.api.is_healthy or survivor.api.members is None:
        return False
    return way_back in {m.hex_id for m in survivor.api.members.voters}


def forced_here(facts: HostFacts, survey: Survey) -> str:
    """The recovery that made a cluster of one of this host's member and owes it a start; empty where none does.

    Once that recovery has ended, only while old peers are about: otherwise it is a cluster like any other.
    """
    if facts.own_marker is not None and facts.own_marker.forces:
        return facts.own_marker.recovery
    old = find_stale_members([f for f in survey.values() if isinstance(f, HostFacts)])
    return facts.forced_by.recovery if facts.forced_by is not None and facts.name in old.values() else ""


def describe_wal_growth(before: DataDir | None, now: DataDir) -> str:
    """How a log has changed since it was read: without a leader nothing is appended to it, and nothing is cut off.

    Empty where it has not: it ends with the same entry. Emptied peers that found a cluster under the old IDs lead whoever
    hears them, with entries that no survey has seen (ADR 0018).
    """
    if before is None or before.last == now.last:
        return ""

    def end(data: DataDir) -> str:
        return "in no entry" if data.last is None else f"in entry {data.last[1]} of term {data.last[0]}"

    return f"its log ends {end(now)}, and the survey found it to end {end(before)}"


def is_freshly_bootstrapped(facts: HostFacts) -> bool:
    """An emptied host whose etcd has started by itself: under its old IDs, with nothing that was ever written."""
    return facts.data is not None and facts.data.unwritten and not facts.api.is_healthy


def describe_stale_member(facts: HostFacts, heir: str) -> str:
    """What a reader has to know of a host whose member was removed, after the host's name."""
    if is_freshly_bootstrapped(facts):
        held = "was emptied, and its etcd has started by itself: it holds nothing"
    elif facts.api.is_healthy and facts.api.status is not None:
        held = f"answers with others of the old cluster (revision {facts.api.status.revision}), which has a quorum of its own"
    elif facts.data is not None and not facts.data.error:
        held = f"holds old data (revision {facts.data.revision})"
    else:
        held = "holds old data"
    return f"{held}: its member was removed, as {heir} says; it has to be fenced before anything else"


def own_id(facts: HostFacts) -> int | None:
    """The ID of the member here, from its API or its data."""
    if facts.api.status is not None:
        return facts.api.status.member_id
    return facts.data.node_id if facts.data is not None else None


def host_of(member: Member | DbMember, inventory: Inventory, survey: Survey) -> str:
    """The inventory's name for the host of a member; empty where the inventory does not have it.

    What a host says of itself comes first, its data or its etcd; the URLs in its etcd.conf may be wrong.
    """
    for facts in survey.values():
        if isinstance(facts, HostFacts) and member.id == own_id(facts):
            return facts.name
    called, peers = owner_of(member.name, inventory.host_names), {urlsplit(url).hostname for url in member.peer_urls}
    for host in inventory.etcd.hosts:
        facts = survey[host.name]
        if isinstance(facts, HostFacts):
            # One that was installed anew may write its URL otherwise, by its name.
            there = own_id(facts) is None and peers & {host.address, host.name}
            if there or set(facts.conf.peer_urls) & set(member.peer_urls):
                return host.name
        elif called == host.name or peers & {host.address, host.name}:
            return host.name
    return ""


def uncommitted_voter_advice(
    facts: HostFacts | UnreachableHost, voters: Sequence[Member], inventory: Inventory, survey: Survey
) -> dict[str, str]:
    """What to do about voters whose addition is in the newest log, and not known to be committed: by their silent hosts.

    By the member's ID where the inventory does not have its host. The index of what is committed
    comes to the disk later. With them others may have been a quorum that went on.
    """
    if not isinstance(facts, HostFacts) or facts.data is None:
        return {}
    known = {member.id for member in voters}
    added = [member for member in facts.data.members_to_be if not member.is_learner and member.id not in known]
    hosts = [(member, host_of(member, inventory, survey)) for member in added]
    return {
        name or f"{member.id:x}": declare_member_advice(member, name, survey)
        for member, name in hosts
        if not isinstance(survey.get(name), HostFacts)
        and not (name and is_declared_lost(name, inventory, survey, member))
    }


def check_advertised_address(survivor: HostFacts, inventory: Inventory) -> list[str]:
    """That the survivor's etcd.conf advertises an address which is not its host's, and the member list has the right one.

    Step 46 would write it there, and no other member would find this one. Of a name nobody can tell here where it leads:
    where the list has one, an address at which etcd listens is as good (a cluster may begin so), whatever SSH connects to.
    """
    listed, here = survivor.api.members or survivor.data, inventory.host(survivor.name)
    own = next((m for m in listed.members if m.id == own_id(survivor)), None) if listed else None
    known, said = (
        {urlsplit(url).hostname or "" for url in one.peer_urls} for one in (own or survivor.conf, survivor.conf)
    )
    if own is None or not known & {here.name, here.address} or here.address in said or not all(map(is_address, said)):
        return []
    bound = {urlsplit(url).hostname for url in survivor.conf.get("ETCD_LISTEN_PEER_URLS").split(",")}
    if said <= bound and not any(map(is_address, known)):
        return []
    return [f"{peer_url_mismatch(survivor, own)} there; etcd need not be restarted for it"]


def _removed(heir: HostFacts, old: HostFacts) -> bool:
    """The member of `old` is not in the cluster of `heir` any more."""
    id_ = own_id(old)
    if id_ is None or _cluster(heir) != _cluster(old):
        return False
    if heir.api.is_healthy and heir.api.members is not None:
        return id_ not in {m.id for m in heir.api.members.members}
    return id_ in removals(heir)


def _apart(old: HostFacts, heir: HostFacts) -> bool:
    """`old` has removed the member of `heir`, or another one that it lists: who joined after a force, another one never knew."""
    listed = {m.id for m in heir.api.members.members} if heir.api.is_healthy and heir.api.members is not None else set()
    listed |= {m.id for m in heir.data.members} if heir.data is not None else set()
    return _removed(old, heir) or bool(removals(old) & listed)


def removed_by(old: HostFacts, reached: Sequence[HostFacts]) -> list[str]:
    """The hosts whose cluster has removed the member of `old` for good, whoever forced them; none that `old` has removed."""
    return [heir.name for heir in reached if heir is not old and _removed(heir, old) and not _removed(old, heir)]


def removals(facts: HostFacts) -> frozenset[int]:
    """The IDs of the members that were removed for good, as this host's data says.

    An ID is given again only by a restore: a founder's is a hash of its URLs and the token. A host whose own data lists a
    member has not removed it, whatever is left in its database of an earlier life.
    """
    data = facts.data
    if data is None or data.log is None or half_forced(facts):
        return frozenset()
    end = last_committed(facts, data)
    removed = {c.node_id for c in data.log.conf_changes if c.kind == "remove" and c.index <= end}
    removed |= set(data.db.removed if data.db is not None else ())
    return frozenset(removed - {m.id for m in data.members})


def has_advanced(heir: HostFacts, old: HostFacts) -> bool:
    """`heir` has removed the member of `old`, which has committed as much since without knowing of it.

    In one history whoever holds the entry of its own removal is no member any more. Raft's order says nothing here: a member
    that was forced elects itself at each start, and each time in a new term.
    """
    data, its = heir.data, old.data
    if data is None or data.log is None or its is None or its.unwritten or its.list_is_old or half_forced(old):
        return False
    if its.node_id not in removals(heir) & {member.id for member in its.members}:
        return False
    entries = [c.index for c in data.log.conf_changes if c.kind == "remove" and c.node_id == its.node_id]
    # One that only the database knows is of before the log as it was read; or of an earlier life, if that is all of it.
    removed_at = min(entries, default=data.log.begins - 1)
    # Two clusters that differ before it were never one, whoever has removed whom.
    return (
        0 < removed_at <= last_committed(old, its) and not 0 < first_difference((heir, data), (old, its)) < removed_at
    )


def first_difference(*two: tuple[HostFacts, DataDir]) -> int:
    """The first index at which two logs hold different entries, both as committed; 0 where the samples agree."""
    # A forced start that did not elect may have applied its removals; only its log says what is committed.
    known = min((data.commit or 0) if data.half_removed else last_committed(facts, data) for facts, data in two)
    one, other = (data.samples for _, data in two)
    common = sorted(index for index in one.keys() & other.keys() if index <= known)
    return next((index for index in common if one[index] != other[index]), 0)


def dropped_by_force(data: DataDir | None) -> frozenset[int]:
    """The IDs of those who are no members of this data once it is forced, beside whom it lists now.

    Also whom an earlier force had begun to remove, and did not elect: neither the list nor `removals` has them. An ID that
    is in the log alone was never a member's: etcd rejects its removal when it applies it, and a joiner does not know it.
    """
    if data is None or data.log is None or data.db is None:
        return frozenset()
    going = {change.node_id for change in data.log.conf_changes if change.kind == "remove"}
    known = going & {member.id for member in data.db.members} | set(data.db.removed)
    return frozenset(known - {data.node_id})


def last_committed(facts: HostFacts, data: DataDir) -> int:
    """The last entry that the member's cluster has committed, as far as its data says.

    What a recovery has committed in a log, for a cluster of one (step 41), the cluster has not.
    """
    return (data.consistent_index or 0) if facts.machine.kept_log else data.settled


def _cluster(facts: HostFacts) -> int | None:
    if facts.api.members is not None:
        return facts.api.members.cluster_id
    return facts.data.cluster_id if facts.data is not None else None
