"""Change the member list. `through` is the running member on whose host etcdctl is called."""

from collections.abc import Collection, Iterable

from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.etcd.api.responses import Member
from requorum.etcd.versions import capabilities, numbers_of
from requorum.hosts.changes.membership import (
    AddMember,
    DisarmCorrupt,
    HandOverLeadership,
    PromoteMember,
    RemoveMember,
    UpdatePeerUrls,
)
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.facts.host import HostFacts
from requorum.run.change import Change


def has_learners(through: HostFacts, members: Iterable[HostFacts], *, forceable: bool = True) -> bool:
    """Return whether learners can be used: etcdctl and every member's etcd must support them.

    An older etcd that is asked to add a learner silently adds a voter. One that replicates the addition of a learner panics,
    then and at every start, so a half-upgraded cluster would lose quorum. `forceable` requires 3.4.14, as earlier releases
    cannot force a new cluster on a WAL that mentions a learner. A join rollback or the next recovery would fail.
    """
    versions = [numbers_of(through.machine.etcdctl_version), *map(_version, (through, *members))]
    can = capabilities(min(versions))
    return can.forces_with_learner if forceable else can.has_learners


def _version(facts: HostFacts) -> tuple[int, ...]:
    """Return the older of the serving version and the version that would start next; empty if neither is known."""
    serving = facts.api.status.version if facts.api.is_healthy and facts.api.status else ""
    return min((numbers_of(version) for version in (serving, facts.machine.etcd_version) if version), default=())


def add_learner(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """Add a host as a learner. Does nothing if these members do not support learners."""
    return [_add(through, joiner, learner=True)] if has_learners(through, members) else []


def add_voter(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """Add a host as a voter, if these members do not support learners.

    Start it at once: a single-member cluster accepts no writes until the new voter is running.
    """
    return [] if has_learners(through, members) else [_add(through, joiner, learner=False)]


def _add(through: HostFacts, joiner: HostFacts, *, learner: bool) -> AddMember:
    return AddMember(through.name, joiner.conf.name, joiner.conf.peer_urls, learner)


def promote(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """Promote a learner that has caught up, including one added manually. Does nothing before etcd 3.4."""
    if not has_learners(through, members, forceable=False):
        return []
    conf = joiner.conf
    clients = tuple(url for url in conf.client_urls if host_of(url) not in THIS_MACHINE)
    return [PromoteMember(through.name, conf.name, conf.peer_urls, clients)]


def remove(through: HostFacts, members: Iterable[Member]) -> list[Change]:
    """Remove members by ID. This needs quorum."""
    return [RemoveMember(through.name, m.name, m.peer_urls, m.id) for m in members]


def hand_over_leadership(facts: HostFacts, successor: HostFacts) -> list[Change]:
    """Move the leadership away from a healthy member. Does nothing before etcd 3.3, which hands it over only as it stops."""
    can = capabilities(min(_version(facts), numbers_of(facts.machine.etcdctl_version) or _version(facts)))
    return [HandOverLeadership(facts.name, facts.member_id, successor.member_id)] if can.moves_leader else []


def disarm_corrupt(through: HostFacts) -> list[Change]:
    """Disarm the CORRUPT alarm. The remaining members must have been compared."""
    return [DisarmCorrupt(through.name)]


def remove_joiner(through: HostFacts, before: HostFacts, joiner: HostFacts) -> list[Change]:
    """Roll back a join by removing the member that it added.

    `before` is `through` as surveyed. A member that was a started voter then has valid data, and stays.
    Raises MissingFactError if the member list is unknown.
    """
    voter_ids = {m.id for m in before.api.members.voters if m.client_urls} if before.api.members else set()
    added = [m for m in through.members if set(m.peer_urls) & set(joiner.conf.peer_urls) and m.id not in voter_ids]
    return remove(through, added)


def remove_all_but_itself(facts: HostFacts) -> list[Change]:
    """Remove the members that are still listed after a forced start. Raises MissingFactError if the list is unknown."""
    return remove(facts, [m for m in facts.members if m.id != facts.member_id])


def correct_peer_urls(through: HostFacts, moved: Collection[HostFacts]) -> list[Change]:
    """List a member, and those whose hosts have moved, with the peer URLs that they advertise."""
    return [*release_peer_urls(through, moved), *update_peer_urls(through), *update_moved_members(through, moved)]


def update_peer_urls(facts: HostFacts) -> list[Change]:
    """Set the member's listed peer URLs to the advertised ones. A forced start can leave `http://localhost:2380` there.

    Raises MissingFactError if the member list is unknown.
    """
    own = [m for m in facts.members if m.id == facts.member_id]
    return [
        UpdatePeerUrls(facts.name, facts.conf.name, facts.conf.peer_urls, m.id)
        for m in own
        if set(m.peer_urls) != set(facts.conf.peer_urls)
    ]


def release_peer_urls(through: HostFacts, moved: Collection[HostFacts]) -> list[Change]:
    """Give a placeholder to each moved member that is listed with another one's new URL, since etcd lists a URL only once.

    That URL does not lead to the member, so no connection is lost. Raises MissingFactError as above.
    """
    wanted = {own_id(facts): set(facts.conf.peer_urls) for facts in moved}
    return [
        UpdatePeerUrls(through.name, m.name, (f"http://127.0.0.1:{port}",), m.id)
        for port, m in enumerate(through.members, 1)
        if m.id in wanted and any(urls & set(m.peer_urls) for other, urls in wanted.items() if other != m.id)
    ]


def update_moved_members(through: HostFacts, hosts: Iterable[HostFacts]) -> list[Change]:
    """Give the other listed members whose hosts have moved their new peer URLs. Raises MissingFactError as above."""
    moved = {
        own_id(facts): facts.conf for facts in hosts if facts.move and facts.move.new and facts.name != through.name
    }
    return [
        UpdatePeerUrls(through.name, m.name, moved[m.id].peer_urls, m.id)
        for m in through.members
        if m.id in moved and m.id != through.member_id and set(m.peer_urls) != set(moved[m.id].peer_urls)
    ]
