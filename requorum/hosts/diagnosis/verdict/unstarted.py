"""Members that were added and have never started, usually because of a wrong URL in `etcdctl member add`.

Invariant: such a member is dropped without its host only if no record shows a start, nothing listens at its URL, and it
cannot have a write that the inspected members lack. A member announces its name and client URLs through Raft when it
starts, so a quorum knows of every start. Without quorum the WALs must show it.
"""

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
    """Return whether some member has a peer URL that belongs to no reached host. The survey probes such URLs."""
    own_urls: set[str] = set()
    for facts in reached:
        own_urls.update(facts.conf.peer_urls)
        if facts.move:  # The member list still has the URLs from before the move.
            own_urls.update(facts.move.listed)
    return any(not own_urls.issuperset(member.peer_urls) for member in known_members(reached))


def accepts_connections(member: Member | DbMember, survey: Survey) -> bool:
    return any(set(member.peer_urls) & set(facts.listening_peer_urls) for facts in reached_hosts(survey))


def unstarted_on_disk(newest: DataDir, reached: Sequence[HostFacts]) -> tuple[Member, ...]:
    """Return the members of `newest` whose start no host's data records, including those of uncommitted additions."""
    if newest.log is None or newest.db is None:
        return ()  # The part that is unreadable may record a start.
    if newest.has_outdated_members:
        return ()  # So may the entries between the database and the WAL that was read.

    started = _find_started(reached)
    added_in_wal = set()
    for change in newest.log.conf_changes:
        if change.kind.startswith("add") and change.index >= newest.log.begins:
            added_in_wal.add(change.node_id)
    is_3_5_or_later = newest.db.term is not None

    listed = {member.id: member for member in (*newest.members, *newest.eventual_members)}
    unstarted = []
    for member in listed.values():
        if not is_unannounced(member) or member.id in started:
            continue
        # The database of etcd 3.5 may lack the names of members that have started. There the WAL must reach back to the
        # addition, because the announcement would follow it.
        if is_3_5_or_later and member.id not in added_in_wal:
            continue
        unstarted.append(Member(member.id, "", member.peer_urls, (), member.is_learner))
    return tuple(unstarted)


def _find_started(reached: Sequence[HostFacts]) -> set[int | None]:
    """Return the IDs of the members that have data of their own, or whose announcement is in a WAL or a member list."""
    started: set[int | None] = set()
    for facts in reached:
        if facts.data is None:
            continue
        started.add(facts.data.node_id)
        started.update(facts.data.announced)
        started.update(member.id for member in facts.data.members if not is_unannounced(member))
    return started


def unstarted_members(survey: Survey, host: str) -> tuple[Member, ...]:
    """Return the members that have never started, according to the quorum of a host or else to its data."""
    facts = survey.get(host)
    if not isinstance(facts, HostFacts):
        return ()
    if facts.api.is_healthy:
        return tuple(filter(is_unannounced, facts.members))
    return unstarted_on_disk(facts.data, reached_hosts(survey)) if facts.data is not None else ()


def is_in_every_quorum(inspected: Collection[int], newest: DataDir) -> bool:
    """Return whether every quorum includes one of these members, so that their WALs contain every committed entry."""
    # A membership change that is uncommitted here may have been committed elsewhere, so both lists count.
    before = voter_ids_of(newest.members)
    after = voter_ids_of(newest.eventual_members)
    if len(before ^ after) > 1:
        return False  # With several changes, the lists between them are unknown.
    return not has_quorum_without(before, inspected) and not has_quorum_without(after, inspected)


def describe_unstarted(member: Member) -> str:
    kind = "Learner" if member.is_learner else "Member"
    return f"{kind} {member.hex_id} was added at {', '.join(member.peer_urls)} and has never started."
