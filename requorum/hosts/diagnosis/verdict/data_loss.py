"""What is lost when the cluster has quorum, or when the data of an earlier recovery's survivor is gone."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import as_sentence, lines, set_lost
from requorum.etcd.api.responses import MemberList
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.hazards.blockers import forced_data_unavailable
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_unused_copies
from requorum.hosts.diagnosis.lineage import is_half_forced, removals
from requorum.hosts.diagnosis.preflight.start_failures import describe_unusable_data, lacks_usable_data
from requorum.hosts.diagnosis.unreachable import Survey, addresses_of_host, is_declared_lost, reached_hosts
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import FORCED_PATH, Marker, id_of, is_learner, urls_of
from requorum.hosts.facts.without_member import EmptiedHost, describe_lost, emptied_hosts
from requorum.inventory import Inventory
from requorum.run.loss import NO_LOSS, SINCE_FORCED, Loss
from requorum.run.unknown import UnreachableHost


@dataclass(frozen=True)
class LostSurvivor:
    host: str
    recovery: str
    forced_twice: bool
    """The recovery forced it a second time to roll back a join. Only the writes since then are lost."""
    cause: str
    """What has become of the data, in full sentences."""

    @property
    def writes(self) -> str:
        """The writes that are lost with it, as a noun phrase."""
        second = "second " if self.forced_twice else ""
        return f"writes since the {second}forced start of {self.host} by recovery {self.recovery}"

    @property
    def loss(self) -> str:
        return f"All {self.writes} are lost. {self.cause}"


@dataclass(frozen=True)
class _Membership:
    """The member list that counts now."""

    ids: frozenset[int]
    removed: frozenset[int] | None = None
    """The members that it has removed; None if it comes from the API, which does not report them."""
    cluster_id: int | None = None

    def predates_force(self, marker: Marker, survivor_addresses: Collection[str], *, default: bool) -> bool:
        """Return whether this list is from before the forced start of `marker`; `default` if the marker cannot tell.

        The forced start left one member, and IDs are never reused. So a list is older if it has a voter that was to be
        removed, or does not know of all the removals. A learner may have outlasted the forced start.
        """
        if self.predates_join_rollback(marker):
            return True
        if marker.bump is not None and marker.bump.cluster_id == self.cluster_id:  # A restore forgets the removals.
            return False
        voters = {id_of(line) for line in marker.members if not is_learner(line)}
        if len(voters) < 2:
            return default
        own = {id_of(m) for m in marker.members if any(host_of(url) in survivor_addresses for url in urls_of(m))}
        if len(self.ids & voters - own) > (0 if own else 1):
            return True
        return self.removed is not None and not voters - self.ids <= self.removed

    def predates_join_rollback(self, marker: Marker) -> bool:
        """Return whether this list has the voter that the survivor dropped when it was forced a second time."""
        return marker.way_back in {f"{member_id:x}" for member_id in self.ids}


def loss_with_quorum(
    anchor: HostFacts,
    listed: MemberList,
    reached: Sequence[HostFacts],
    *,
    unwritten: bool,
    never_joined: Sequence[str],
) -> Loss:
    """Return the loss for a cluster that has quorum. A resumed recovery knows no more about it than its first run did.

    Args:
        anchor: The healthy host whose member list, `listed`, counts.
        unwritten: Emptied hosts may have bootstrapped this cluster, and a recovery has begun or is about to. Its own
            writes will hide that.
        never_joined: The hosts of initial members that are to be removed and were never in contact with this cluster.
            A member looks like that when its emptied peers have bootstrapped the cluster again.
    """
    if unwritten:
        why = "Nothing was ever written to the running cluster through the v3 API."
        return Loss(lines(f"Unknown. {why}", "Its members may have been emptied."))
    if never_joined and anchor.api.status is not None:
        names = ", ".join(never_joined)
        position = f", which is at revision {anchor.api.status.revision}"
        text = lines(
            f"Unknown. {names} never took part in the running cluster{position}.",
            "If your cluster was at a higher revision, do not continue.",
            f"In that case emptied hosts have bootstrapped this one, and your data is only on {names}.",
        )
        return Loss(text, volatile=(position,))
    membership = _Membership(frozenset(m.id for m in listed.members))
    was_forced = any(
        not membership.predates_force(f.forced_by, _peer_addresses(f), default=False)
        for f in reached
        if f.forced_by and not is_half_forced(f)
    )
    return SINCE_FORCED if was_forced else NO_LOSS


def with_missing_evidence(loss: Loss, survey: Survey, hostless: Sequence[str] = ()) -> Loss:
    """Return the loss, but never as "None" unless every host has shown that.

    Args:
        hostless: The names of failed members whose hosts are not in the inventory.
    """
    if not loss.why_none:
        return loss
    reached = reached_hosts(survey)
    uninspected = [*(name for name, facts in survey.items() if not _is_inspected(facts)), *hostless]
    gone = [facts.name for facts in reached if not has_history(facts) and not facts.db_only_revision]
    gone += emptied_hosts(survey)
    unused_copies = [describe_unused_copies(facts) for facts in reached if facts.left_behind]
    blank_voters = find_blank_voters(reached)
    if blank_voters and (uninspected or gone or len(blank_voters) > 1):
        others = ", ".join(dict.fromkeys([*(facts.name for facts in blank_voters), *uninspected, *gone]))
        text = lines(
            f"Unknown. {names_of(blank_voters)} lost its data, and then helped to elect a leader that may have lagged.",
            f"Any write that reached only {others} is lost.",
            *unused_copies,
        )
        return replace(loss, known=text, why_none="")
    if unused_copies:
        return replace(loss, known=lines(*unused_copies), why_none="")
    return replace(loss, uninspected=tuple(uninspected))


def _is_inspected(facts: HostFacts | UnreachableHost) -> bool:
    """Return whether a host serves, has no data, or has shown how far its data goes."""
    if isinstance(facts, UnreachableHost):
        return isinstance(facts, EmptiedHost)
    data = facts.data
    return data is None or not data.error or bool(data.db or data.log or facts.forks)


def find_lost_survivors(
    inventory: Inventory, survey: Survey, current: Sequence[HostFacts], discarded: Mapping[str, str]
) -> dict[str, LostSurvivor]:
    """Return the survivors of earlier recoveries whose data is gone or damaged, by host.

    This includes an unreachable host that is declared lost and that other hosts' markers list as the survivor. It
    applies only if the member list of `current` may be from before the forced start, because every write since is then
    lost. Once other members have joined, the survivor is a member like any other.

    `discarded` has the reason for each host whose data belongs to another history.
    """
    reached, membership, found = reached_hosts(survey), _current_membership(current), dict[str, LostSurvivor]()
    for name, facts in survey.items():
        addresses = addresses_of_host(name, inventory, survey)
        if isinstance(facts, HostFacts):
            is_gone = name in discarded or (not facts.api.is_healthy and lacks_usable_data(facts))
            marker = _forcing_marker(facts, reached) if is_gone else None
            cause = discarded.get(name) or as_sentence(describe_unusable_data(facts))
            addresses |= _peer_addresses(facts)
        else:
            marker = _marker_naming(name, reached) if is_declared_lost(name, inventory, survey) else None
            cause = f"{describe_lost(facts)} Whether the forced start took place is unknown."
        if marker is not None and membership.ids and membership.predates_force(marker, addresses, default=True):
            found[name] = LostSurvivor(name, marker.recovery, membership.predates_join_rollback(marker), cause)
    return found


def unaccepted_losses(lost: Mapping[str, LostSurvivor], inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return what the operator must decide before the writes of a lost survivor are treated as lost."""
    undeclared = [survivor for survivor in lost.values() if not inventory.consent.is_lost(survivor.host)]
    if not undeclared:
        return _possible_joiners(lost, inventory, survey)
    return [
        Problem(
            "forced-data-lost",
            survivor.host,
            f"It was the survivor of a recovery, according to {FORCED_PATH} or the markers on other hosts. "
            f"{survivor.cause} The other members are older and lack all {survivor.writes}.",
            lines(
                "Put its data back, from an undamaged disk or a copy that was moved aside.",
                "Do not start etcd on the other hosts until then.",
                f"If the data is gone for good, {set_lost(survivor.host)}. All {survivor.writes} are then lost.",
            ),
            Decisions(lost=(survivor.host,)),
            Evidence.MISSING_DATA,
        )
        for survivor in undeclared
    ]


def _possible_joiners(lost: Mapping[str, LostSurvivor], inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return the unreachable hosts that may have joined a lost survivor after its forced start, and have its writes."""
    writes = " and the ".join(survivor.writes for survivor in lost.values())
    summary = f"It is unreachable, and may have joined the recovered cluster. It may have the {writes}."
    return [
        forced_data_unavailable(name, summary, inventory, survey)
        for name, facts in survey.items()
        if lost and not isinstance(facts, HostFacts) and not is_declared_lost(name, inventory, survey)
    ]


def _peer_addresses(facts: HostFacts) -> set[str]:
    return {host_of(url) for url in facts.conf.peer_urls}


def _forcing_marker(facts: HostFacts, reached: Sequence[HostFacts]) -> Marker | None:
    """Return the marker of the recovery that has forced this member, or may have.

    A recovery writes forced.json just before the forced start, so a survivor with only a recovery marker was not
    forced. If the host was reprovisioned, only the markers on other hosts are left. A recovery of a cluster with quorum
    also writes markers, but forces no member.
    """
    forced, marker = facts.forced_by, facts.marker
    if forced is None and marker is None:
        return _marker_naming(facts.name, reached)
    if forced is None or not forced.forces:
        return None
    # Until the recovery ends, only its marker records a second forced start.
    return replace(forced, way_back=marker.way_back) if marker and marker.recovery == forced.recovery else forced


def _marker_naming(survivor: str, reached: Sequence[HostFacts]) -> Marker | None:
    """Return a marker that says this host was to be forced. It does not say whether that happened."""
    markers = (f.marker for f in reached if f.marker is not None)
    return next((marker for marker in markers if marker.forces and marker.survivor == survivor), None)


def _current_membership(current: Sequence[HostFacts]) -> _Membership:
    """Return the member list of the healthy members, or else that of the newest readable WAL."""
    lists = [f.api.members for f in current if f.api.is_healthy and f.api.members is not None]
    if lists:
        return _Membership(frozenset(m.id for listed in lists for m in listed.members))
    readable = [
        (f, f.data)
        for f in current
        if f.data is not None and not f.data.error and not f.data.unwritten and not is_half_forced(f)
    ]
    newest = max(readable, key=lambda pair: pair[1].last or (0, 0), default=None)
    if newest is None:
        return _Membership(frozenset())
    facts, data = newest
    return _Membership(frozenset(m.id for m in data.members), removals(facts), data.cluster_id)
