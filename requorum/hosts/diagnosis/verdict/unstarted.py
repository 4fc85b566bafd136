"""Members that were added and have never started, usually because of a wrong URL in `etcdctl member add`.

Invariant: such a member is dropped without its host only if no record shows a start, nothing listens at its URL, and it
cannot have a write that the inspected members lack. A member announces its name and client URLs through Raft when it
starts, so a quorum knows of every start. Without quorum the WALs must show it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import has_quorum_without, voter_ids_of
from requorum.hosts.diagnosis.unreachable import Survey, known_members, reached_hosts
from requorum.hosts.facts.host import HostFacts


def is_unannounced(member: Member | DbMember) -> bool:
    return not member.name and not member.client_urls


def has_unplaced_member(reached: Sequence[HostFacts]) -> bool:
    own = {url for facts in reached for url in (*facts.conf.peer_urls, *(facts.move.listed if facts.move else ()))}
    return any(not own.issuperset(member.peer_urls) for member in known_members(reached))


def accepts_connections(member: Member | DbMember, survey: Survey) -> bool:
    return any(set(member.peer_urls) & set(facts.listening_peer_urls) for facts in reached_hosts(survey))


def unstarted_on_disk(newest: DataDir, reached: Sequence[HostFacts]) -> tuple[Member, ...]:
    """Return the members of `newest` whose start no host's data records, including those of uncommitted additions.

    The database of etcd 3.5 may lack the names of members that have started. There the WAL must reach back to the
    addition, because the announcement would follow it.
    """
    if newest.log is None or newest.db is None or newest.has_outdated_members:
        return ()
    everything = [facts.data for facts in reached if facts.data is not None]
    started = {data.node_id for data in everything} | {id_ for data in everything for id_ in data.announced}
    started |= {m.id for data in everything for m in data.members if not is_unannounced(m)}
    added = {c.node_id for c in newest.log.conf_changes if c.kind.startswith("add") and c.index >= newest.log.begins}
    listed = {member.id: member for member in (*newest.members, *newest.eventual_members)}
    return tuple(
        Member(m.id, "", m.peer_urls, (), m.is_learner)
        for m in listed.values()
        if is_unannounced(m) and m.id not in started and (m.id in added or newest.db.term is None)
    )


def unstarted_members(survey: Survey, host: str) -> tuple[Member, ...]:
    """Return the members that have never started, according to the quorum of a host or else to its data."""
    facts = survey.get(host)
    if not isinstance(facts, HostFacts):
        return ()
    if facts.api.is_healthy:
        return tuple(filter(is_unannounced, facts.members))
    return unstarted_on_disk(facts.data, reached_hosts(survey)) if facts.data is not None else ()


def is_in_every_quorum(inspected: Collection[int], newest: DataDir) -> bool:
    """Return whether every quorum includes one of these members, so that their WALs contain every committed entry.

    That must be true before and after an uncommitted membership change. With several, the lists between are unknown.
    """
    lists = [voter_ids_of(newest.members), voter_ids_of(newest.eventual_members)]
    if len(lists[0] ^ lists[1]) > 1:
        return False
    return not any(has_quorum_without(voters, inspected) for voters in lists)


def describe_unstarted(member: Member) -> str:
    kind = "Learner" if member.is_learner else "Member"
    return f"{kind} {member.hex_id} was added at {', '.join(member.peer_urls)} and has never started."
