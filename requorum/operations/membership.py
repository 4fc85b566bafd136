"""Operations on the member list, asked of a running member."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.changes import AddMember, Change, PromoteMember, RemoveMember, UpdatePeerUrls
from requorum.diagnosis.preflight import LEARNERS_FORCED
from requorum.facts.api import Member
from requorum.facts.host import HostFacts
from requorum.facts.machine import numbers_of
from requorum.parsing.urls import THIS_MACHINE, host_of


def has_learners(through: HostFacts, members: Iterable[HostFacts], since: tuple[int, ...] = LEARNERS_FORCED) -> bool:
    """Whether members can be added as learners: etcdctl, and the etcd of each member, have to know them.

    An older etcd that is asked for a learner adds a voter, and says nothing. One that reads in its log that another has
    added a learner panics, then and at each start: half upgraded, a cluster would lose its quorum. Not before 3.4.14: no
    log that tells of a learner can be forced there (`fitness.cannot_be_forced`), by the way back or by the next recovery.
    """
    versions = [numbers_of(through.machine.etcdctl_version), *map(_version, (through, *members))]
    return min(versions) >= since


def _version(facts: HostFacts) -> tuple[int, ...]:
    """That of the etcd which serves in a quorum, or of the one which is started next: the older one; empty if unknown."""
    serves = facts.api.status.version if facts.api.is_healthy and facts.api.status else ""
    return min((numbers_of(version) for version in (serves, facts.machine.etcd_version) if version), default=())


def add_learner(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """38.1.4: add a host to the cluster of these members as a learner; nothing to do where there are none."""
    return [_add(through, joiner, learner=True)] if has_learners(through, members) else []


def add_voter(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """38.1.4: add a host to the cluster as a voter, where there are no learners. It has to start at once.

    A cluster of one takes no writes from then on until it runs.
    """
    return [] if has_learners(through, members) else [_add(through, joiner, learner=False)]


def _add(through: HostFacts, joiner: HostFacts, *, learner: bool) -> AddMember:
    return AddMember(through.name, joiner.conf.name, joiner.conf.peer_urls, learner)


def promote(through: HostFacts, joiner: HostFacts, members: Iterable[HostFacts]) -> list[Change]:
    """Make a learner that has caught up a voting member; nothing to do where there are none, whoever has added them."""
    if not has_learners(through, members, (3, 4)):
        return []
    conf = joiner.conf
    clients = tuple(url for url in conf.client_urls if host_of(url) not in THIS_MACHINE)
    return [PromoteMember(through.name, conf.name, conf.peer_urls, clients)]


def remove(through: HostFacts, members: Iterable[Member]) -> list[Change]:
    """38.1.2: remove members by ID, with a quorum."""
    return [RemoveMember(through.name, m.name, m.peer_urls, m.id) for m in members]


def remove_joiner(through: HostFacts, before: HostFacts, joiner: HostFacts) -> list[Change]:
    """The way back from a join: remove what it has added, by ID.

    `before`: what the same member listed before this run. Who voted then has data that counts, and stays. Raises
    MissingFact without an answer.
    """
    voted = {m.id for m in before.api.members.voters if m.client_urls} if before.api.members else set()
    added = [m for m in through.members if set(m.peer_urls) & set(joiner.conf.peer_urls) and m.id not in voted]
    return remove(through, added)


def remove_all_but_itself(facts: HostFacts) -> list[Change]:
    """38.1.3: after a forced start, whoever is still listed beside this member. Raises MissingFact."""
    return remove(facts, [m for m in facts.members if m.id != facts.member_id])


def update_peer_urls(facts: HostFacts) -> list[Change]:
    """38.1.3: the listed peer URL becomes the advertised one; after a force it can read ``http://localhost:2380``.

    Raises MissingFact without an answer.
    """
    own = [m for m in facts.members if m.id == facts.member_id]
    return [
        UpdatePeerUrls(facts.name, facts.conf.name, facts.conf.peer_urls, m.id)
        for m in own
        if set(m.peer_urls) != set(facts.conf.peer_urls)
    ]
