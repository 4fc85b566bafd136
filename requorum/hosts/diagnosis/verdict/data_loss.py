"""What is lost when the cluster has quorum, or when the data of an earlier recovery's survivor is gone."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import as_sentence, lines, rerun_with
from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import MemberList
from requorum.hosts.diagnosis import lineage
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_unused_copies
from requorum.hosts.diagnosis.hazards.old_copies import as_voter
from requorum.hosts.diagnosis.hazards.other_recoveries import forced_data_unavailable
from requorum.hosts.diagnosis.hazards.retired_hosts import list_leftovers, list_newer_copies
from requorum.hosts.diagnosis.lineage import is_half_forced, removals
from requorum.hosts.diagnosis.preflight.start_failures import describe_unusable_data, lacks_usable_data
from requorum.hosts.diagnosis.unreachable import Survey, addresses_of_host, is_declared_lost, reached_hosts
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import FORCED_PATH, Marker, id_of, is_learner, urls_of
from requorum.hosts.facts.without_member import EmptiedHost, describe_lost, emptied_hosts
from requorum.inventory import Inventory
from requorum.run.loss import NO_LOSS, SINCE_FORCED, Loss
from requorum.run.old_copies import find_doubt, with_doubt
from requorum.run.outvoted import describe_outvoted, is_outvoted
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
        # A bump has restored this cluster after the forced start. A restore forgets the removals, so it would look older.
        if marker.bump is not None and marker.bump.cluster_id == self.cluster_id:
            return False
        old_voters = {id_of(line) for line in marker.members if not is_learner(line)}
        if len(old_voters) < 2:
            return default  # The marker names no voter that was to be removed.

        survivor_ids = set()
        for line in marker.members:
            if any(host_of(url) in survivor_addresses for url in urls_of(line)):
                survivor_ids.add(id_of(line))
        still_listed = self.ids & old_voters
        if survivor_ids and still_listed - survivor_ids:
            return True  # It has a voter that was to be removed.
        if not survivor_ids and len(still_listed) > 1:
            return True  # It is unknown which of them is the survivor, but only one can be.

        if self.removed is None:
            return False
        # An old voter that is neither listed nor removed had not even been added when this list was current.
        return bool(old_voters - self.ids - self.removed)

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
        return Loss(lines(why, "Its members may have been emptied."), is_past_unknown=True)
    if never_joined and anchor.api.status is not None:
        names = ", ".join(never_joined)
        position = f", which is at revision {anchor.api.status.revision}"
        text = lines(
            f"{names} never took part in the running cluster{position}.",
            "If your cluster was at a higher revision, do not continue.",
            f"In that case emptied hosts have bootstrapped this one, and your data is only on {names}.",
        )
        return Loss(text, volatile=(position,), is_past_unknown=True)
    membership = _Membership(frozenset(member.id for member in listed.members))
    for facts in reached:
        if facts.forced_by is None:
            continue
        if is_half_forced(facts):
            continue  # That forced start elected no leader, so the running cluster does not come from it.
        # The record is written before the forced start. If the old members still serve, their cluster has lost nothing.
        if not membership.predates_force(facts.forced_by, _peer_addresses(facts), default=False):
            return SINCE_FORCED
    return NO_LOSS


def with_missing_evidence(loss: Loss, survey: Survey, hostless: Sequence[str] = (), restored_revision: int = 0) -> Loss:
    """Return the loss, but never as "None" unless every host has shown that.

    Args:
        hostless: The names of failed members whose hosts are not in the inventory.
        restored_revision: The revision of the snapshot that is to be restored, if there is one.
    """
    if not loss:
        return loss
    uninspected = [*(name for name, facts in survey.items() if not _is_inspected(facts)), *hostless]
    loss = replace(loss, uninspected=tuple(uninspected))
    retired = list_leftovers(survey, restored_revision)
    leftovers = [describe_unused_copies(facts) for facts in retired]
    if retired and loss.extent in ("none", "unknown"):
        newer = [copy.extra for facts in retired for copy in list_newer_copies(facts, survey) if copy.extra]
        if loss.why_none:
            newer = []  # A quorum has every acknowledged write, and the copy's last ones may have failed.
        lost_keys = max((len(extra.keys) + extra.more_keys for extra in newer), default=0)
        loss = replace(loss, extent="some" if newer else "unknown", lost_keys=lost_keys, why_complete="")
    if not loss.why_none:
        return replace(loss, notes=lines(loss.notes, *leftovers)) if leftovers else loss
    reached = reached_hosts(survey)
    gone = [facts.name for facts in reached if not has_history(facts) and not facts.db_only_revision]
    gone += emptied_hosts(survey)
    unused_copies = [describe_unused_copies(facts) for facts in reached if facts.left_behind] + leftovers
    blank_voters = find_blank_voters(reached)
    # A committed write was on a majority. If only one member has forgotten it, the data of another would have shown it.
    lacks_second_copy = uninspected or gone or len(blank_voters) > 1
    if blank_voters and lacks_second_copy:
        others = ", ".join(dict.fromkeys([*(facts.name for facts in blank_voters), *uninspected, *gone]))
        text = lines(
            f"{names_of(blank_voters)} lost its data, and then helped to elect a leader that may have lagged.",
            f"Any write that reached only {others} is lost.",
            *unused_copies,
        )
        return replace(loss, known=text, why_none="", is_past_unknown=True)
    if unused_copies:
        return replace(loss, known=lines(*unused_copies), why_none="")
    if any(facts.api.is_healthy for facts in reached):
        return loss
    return with_doubt(loss, find_doubt(list(map(as_voter, reached)), len(survey) + len(hostless)))


def with_outvoted_hosts(loss: Loss, inventory: Inventory, survey: Survey, kept: Collection[str]) -> Loss:
    """Return the result of `with_missing_evidence` as "None" if the `kept` hosts have every write of the unread ones."""
    majority = [facts for facts in reached_hosts(survey) if facts.name in kept]
    if not (loss.why_none and loss.uninspected and majority) or loss.is_salvaged:
        return loss
    announced: set[int] = set()
    for facts in majority:
        if facts.on_disk is None:
            continue  # The survey has skipped its disk, because the WAL is too long to begin with a vote.
        if facts.on_disk.log is None:
            return loss  # It may have voted without its data.
        announced |= facts.on_disk.announced
    for facts in majority:
        listed = facts.api.members if facts.api.is_healthy else facts.data
        members = listed.members if listed else ()
        by_name = {lineage.host_of(member, inventory, survey) or member_name(member): member for member in members}
        if not is_outvoted({name: by_name.get(name) for name in loss.uninspected}, members, announced):
            return loss
    return replace(loss, why_complete=describe_outvoted(loss.uninspected))


def _is_inspected(facts: HostFacts | UnreachableHost) -> bool:
    """Return whether a host serves, has no data, or has shown how far its data goes."""
    if isinstance(facts, UnreachableHost):
        return isinstance(facts, EmptiedHost)
    data = facts.data
    if data is None or not data.error:
        return True
    # Damaged data counts if some part of it could still be compared with the other members.
    return bool(data.db or data.log or facts.forks)


def find_lost_survivors(
    inventory: Inventory, survey: Survey, current: Sequence[HostFacts], discarded: Mapping[str, str]
) -> dict[str, LostSurvivor]:
    """Return the survivors of earlier recoveries whose data is gone or damaged, by host.

    This includes an unreachable host that is declared lost and that other hosts' markers list as the survivor. It
    applies only if the member list of `current` may be from before the forced start, because every write since is then
    lost. Once other members have joined, the survivor is a member like any other.

    `discarded` has the reason for each host whose data belongs to another history.
    """
    membership = _current_membership(current)
    if not membership.ids:
        return {}  # There is no older data to fall back to.
    reached = reached_hosts(survey)
    lost_survivors = {}
    for name, facts in survey.items():
        addresses = addresses_of_host(name, inventory, survey)
        if isinstance(facts, HostFacts):
            is_gone = name in discarded or (not facts.api.is_healthy and lacks_usable_data(facts))
            if not is_gone:
                continue
            marker = _forcing_marker(facts, reached)
            cause = discarded.get(name) or as_sentence(describe_unusable_data(facts))
            addresses |= _peer_addresses(facts)
        elif is_declared_lost(name, inventory, survey):
            marker = _marker_naming(name, reached)
            cause = f"{describe_lost(facts)} Whether the forced start took place is unknown."
        else:
            continue  # It may still have its data. `other_recovery` refuses until that is known.
        # If the marker cannot tell, the loss is assumed, so that the operator is asked.
        if marker is not None and membership.predates_force(marker, addresses, default=True):
            forced_twice = membership.predates_join_rollback(marker)
            lost_survivors[name] = LostSurvivor(name, marker.recovery, forced_twice, cause)
    return lost_survivors


def unaccepted_losses(lost: Mapping[str, LostSurvivor], inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return what the operator must decide before the writes of a lost survivor are treated as lost."""
    undeclared = [survivor for survivor in lost.values() if not inventory.consent.gives_up_unreadable(survivor.host)]
    if not undeclared:
        return _possible_joiners(lost, inventory, survey)
    return [_ask_about_lost_survivor(survivor) for survivor in undeclared]


def _ask_about_lost_survivor(survivor: LostSurvivor) -> Problem:
    replace_it = Decisions(replace=(survivor.host,))  # With `--lost`, the host would not rejoin.
    return Problem(
        "forced-data-lost",
        survivor.host,
        f"It was the survivor of a recovery, according to {FORCED_PATH} or the markers on other hosts. "
        f"{survivor.cause} The other members are older and lack all {survivor.writes}.",
        lines(
            "Put its data back, from an undamaged disk or a copy that was moved aside.",
            "Do not start etcd on the other hosts until then.",
            f"If the data is gone for good, {rerun_with(replace_it)}. All {survivor.writes} are then lost.",
        ),
        replace_it,
        Evidence.MISSING_DATA,
    )


def _possible_joiners(lost: Mapping[str, LostSurvivor], inventory: Inventory, survey: Survey) -> list[Problem]:
    """Return the unreachable hosts that may have joined a lost survivor after its forced start, and have its writes."""
    if not lost:
        return []
    writes = " and the ".join(survivor.writes for survivor in lost.values())
    summary = f"It is unreachable, and may have joined the recovered cluster. It may have the {writes}."
    return [
        forced_data_unavailable(name, summary, inventory, survey)
        for name, facts in survey.items()
        if not isinstance(facts, HostFacts) and not is_declared_lost(name, inventory, survey)
    ]


def _peer_addresses(facts: HostFacts) -> set[str]:
    return {host_of(url) for url in facts.conf.peer_urls}


def _forcing_marker(facts: HostFacts, reached: Sequence[HostFacts]) -> Marker | None:
    """Return the marker of the recovery that has forced this member, or may have."""
    forced = facts.forced_by
    marker = facts.marker
    if forced is None and marker is None:
        # If the host was reprovisioned, only the markers on other hosts are left.
        return _marker_naming(facts.name, reached)
    if forced is None:
        return None  # A recovery writes forced.json just before the forced start, so it did not get that far.
    if not forced.forces:
        return None  # The forced data was discarded, and the host has rejoined as a new member.
    # Until the recovery ends, only its marker records a second forced start.
    if marker and marker.recovery == forced.recovery:
        return replace(forced, way_back=marker.way_back)
    return forced


def _marker_naming(survivor: str, reached: Sequence[HostFacts]) -> Marker | None:
    """Return a marker that says this host was to be forced. It does not say whether that happened."""
    for facts in reached:
        marker = facts.marker
        # A recovery of a cluster with quorum also names a survivor, but forces no member.
        if marker is not None and marker.may_have_forced and marker.survivor == survivor:
            return marker
    return None


def _current_membership(current: Sequence[HostFacts]) -> _Membership:
    """Return the member list of the healthy members, or else that of the newest readable WAL."""
    lists = [facts.api.members for facts in current if facts.api.is_healthy and facts.api.members is not None]
    if lists:
        ids: set[int] = set()
        for listed in lists:
            ids.update(member.id for member in listed.members)
        return _Membership(frozenset(ids))

    readable = []
    for facts in current:
        data = facts.data
        if data is None or data.error:
            continue
        if data.unwritten:
            continue  # An emptied host has taken this list from its settings.
        if is_half_forced(facts):
            continue  # No cluster has ever had the list that an interrupted forced start leaves.
        readable.append((facts, data))
    if not readable:
        return _Membership(frozenset())
    host, newest = max(readable, key=lambda host_and_data: host_and_data[1].last or (0, 0))
    return _Membership(frozenset(member.id for member in newest.members), removals(host), newest.cluster_id)
