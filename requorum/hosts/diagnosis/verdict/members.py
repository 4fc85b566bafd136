"""Classify each host and each member once. The rules and the verdict build on these values.

`classify` gives every host of the inventory an `Assessment`. The members of the list that counts then get a
`MemberState`: from `classify_quorum` if a member is healthy, otherwise from `classify_outage`.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import cached_property

from requorum.common.consent import LossKind
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.assessment.capabilities import FREE_SPACE, NO_CAPABILITIES, REPLACE, Capabilities
from requorum.hosts.diagnosis.assessment.excess import Excess, find_excess
from requorum.hosts.diagnosis.assessment.hosts import (
    BOOTSTRAPPED,
    OTHER_HISTORY,
    Assessment,
    DataStatus,
    assess_hosts,
    find_begun_replacements,
    find_request,
    find_sound,
)
from requorum.hosts.diagnosis.assessment.survivor import Candidate, candidates
from requorum.hosts.diagnosis.assessment.versions import Disagreement, find_disagreement
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.hazards.stale_copies import drop_stale_copies
from requorum.hosts.diagnosis.lineage import (
    JoinRollback,
    can_follow,
    find_stale_members,
    host_of,
    own_id,
    unfinished_join_rollback,
)
from requorum.hosts.diagnosis.preflight.start_failures import hosts_with_alarm
from requorum.hosts.diagnosis.preflight.stopped import check_running, has_failed, is_to_start
from requorum.hosts.diagnosis.restores import find_restored_cluster
from requorum.hosts.diagnosis.unreachable import Survey, is_declared_lost, reached_hosts
from requorum.hosts.diagnosis.verdict.data_loss import LostSurvivor, find_lost_survivors
from requorum.hosts.diagnosis.verdict.unstarted import (
    accepts_connections,
    is_in_every_quorum,
    is_unannounced,
    unstarted_on_disk,
)
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import emptied_hosts
from requorum.inventory import Inventory


class MemberState(Enum):
    HEALTHY = auto()
    """It responds to a linearizable read."""
    JOINING = auto()
    """Its host is to start it, for the first time or with the data that it has. Only with quorum."""
    NEVER_STARTED = auto()
    """It was added and has never started. No host of the inventory advertises its URL, and nothing responds there."""
    INTACT = auto()
    """It does not respond, but it could be started with the data that it has."""
    HALF_FORCED = auto()
    """A forced start began on its data and never elected a leader. It can only be forced again. Only without quorum."""
    DAMAGED = auto()
    """Its data cannot be read and may have the only copy of a write. The operator has not declared it lost."""
    REPLACED = auto()
    """It has data, and may even be healthy, but it is removed. Its host joins again unless `--lost` names it."""
    NO_USABLE_DATA = auto()
    """Its host was reached, but the member cannot continue with what is there."""
    LOST = auto()
    """Its host is unreachable and declared lost, and nothing responds at its addresses."""
    UNKNOWN = auto()
    """It may be running: its host is unreachable and does not count as lost, or is not in the inventory."""


@dataclass(frozen=True)
class ClassifiedMember:
    member: Member
    host: str
    """The host's name; empty if the inventory does not list it."""
    facts: HostFacts | None
    """None if the host was not reached."""
    state: MemberState


@dataclass(frozen=True)
class Surveyed:
    """What was read from the hosts, before any data is judged."""

    inventory: Inventory
    survey: Survey
    capabilities: Capabilities

    @cached_property
    def reached(self) -> list[HostFacts]:
        return reached_hosts(self.survey)


@dataclass(frozen=True)
class Hosts(Surveyed):
    """The hosts, compared with the kept history.

    The facts of a discarded host are those of the other history. So a rule about members or their data must take its hosts
    from `kept` or `current`, and only one about machines, fences or markers from `reached`.
    """

    discarded: Collection[str]
    assessments: Mapping[str, Assessment]
    removed_by: Mapping[str, str]
    """For each stale host, a host whose cluster has removed its member."""
    lost_survivors: Mapping[str, LostSurvivor]
    """The hosts that an earlier recovery has forced and whose data is gone."""
    candidates: tuple[Candidate, ...]
    """The hosts that are not stale and whose data is readable and was ever written to, best first."""
    join_rollback: JoinRollback | None
    """A rollback of a join that an earlier run began and did not finish."""
    disagreement: Disagreement | None
    """What is done about healthy members that differ."""
    excess: tuple[Excess, ...] = ()
    """The writes that only members have which cannot start."""
    undecided_excess: tuple[Excess, ...] = ()
    """The writes in `excess` whose loss neither the operator nor an unfinished recovery has accepted."""

    def having(self, status: DataStatus) -> dict[str, Assessment]:
        return {name: assessment for name, assessment in self.assessments.items() if assessment.status is status}

    @property
    def replaced(self) -> dict[str, Assessment]:
        """The members that have data and are replaced all the same, by host."""
        return self.having(DataStatus.FAULTY)

    @property
    def rejoined(self) -> dict[str, Assessment]:
        """The hosts that count as emptied, although they have rejoined under their old IDs since."""
        return self.having(DataStatus.REJOINED)

    @property
    def stale(self) -> list[HostFacts]:
        """The hosts whose member was removed, and whose old data is still there. They count for no verdict."""
        return [facts for facts in self.reached if facts.name in self.removed_by]

    @property
    def not_stale(self) -> list[HostFacts]:
        return [facts for facts in self.reached if facts.name not in self.removed_by]

    @property
    def kept(self) -> list[HostFacts]:
        return [facts for facts in self.reached if facts.name not in self.discarded]

    @cached_property
    def current(self) -> list[HostFacts]:
        """The reached hosts that are neither discarded nor stale."""
        return [facts for facts in self.kept if facts.name not in self.removed_by]

    @property
    def emptied(self) -> set[str]:
        """The hosts that have lost their member's data, even if they have bootstrapped another cluster since."""
        bootstrapped = {name for name in self.discarded if self.assessments[name].reason == BOOTSTRAPPED}
        return bootstrapped | {facts.name for facts in self.kept if is_empty_host(facts)}

    def host_of(self, member: Member | DbMember) -> str:
        return host_of(member, self.inventory, self.survey, self.discarded)

    def has_damaged_data(self, facts: HostFacts) -> bool:
        """Return whether a host's data cannot be read. Once it is discarded or declared lost, its data counts as gone."""
        is_given_up = facts.name in self.discarded or self.inventory.consent.is_lost(facts.name)
        return facts.data is not None and bool(facts.data.error) and not is_given_up

    @property
    def healthy(self) -> list[HostFacts]:
        return [facts for facts in self.current if facts.api.is_healthy]

    @property
    def staying(self) -> list[HostFacts]:
        """The healthy hosts whose members are not going to be replaced."""
        return [facts for facts in self.healthy if facts.name not in self.replaced]


@dataclass(frozen=True)
class Quorum:
    """A cluster that has quorum, with the members that it lists."""

    hosts: Hosts
    anchor: HostFacts
    """The host whose member list counts: the survivor of a recovery if it is healthy, otherwise the leader."""
    leader: HostFacts
    """The leader's host, or the first healthy host if the leader's is not among them."""
    listed: MemberList
    members: tuple[ClassifiedMember, ...]
    is_written: bool
    """Something has been written through the v3 API."""
    has_marker: bool
    """A reached host has the marker of an unfinished recovery."""
    out_of_space: tuple[str, ...]
    """The hosts that report a NOSPACE alarm, unless the run is going to clear it."""

    def having(self, *states: MemberState) -> list[ClassifiedMember]:
        return [member for member in self.members if member.state in states]

    @property
    def member_hosts(self) -> set[str]:
        return {member.host for member in self.members if member.host}

    @property
    def failed(self) -> list[ClassifiedMember]:
        return [member for member in self.members if member.state is not MemberState.HEALTHY]

    @property
    def to_remove(self) -> list[ClassifiedMember]:
        """The members that cannot come back."""
        return self.having(
            MemberState.REPLACED, MemberState.NO_USABLE_DATA, MemberState.LOST, MemberState.NEVER_STARTED
        )

    @property
    def non_members(self) -> set[str]:
        """The reached hosts that have no member in this cluster, or will have none after the removals."""
        staying = self.member_hosts - {member.host for member in self.to_remove}
        return {facts.name for facts in self.hosts.reached if facts.name not in staying} | self.hosts.removed_by.keys()

    @property
    def joiners(self) -> set[str]:
        new = {name for name in self.non_members if may_join(self.hosts.inventory, name)}
        return new | {member.host for member in self.having(MemberState.JOINING)}


@dataclass(frozen=True)
class Outage:
    """A cluster without quorum, with the voters that its newest WAL lists."""

    hosts: Hosts
    survey: Survey
    """The survey without nearby copies of data that are known to contain nothing new."""
    stale_copies: tuple[str, ...]
    """A description of each of those copies."""
    newest: Candidate
    """The candidate whose member list counts."""
    voters: tuple[ClassifiedMember, ...]
    intact: frozenset[str]
    """The hosts that have the data of a voter, and on which it could be started."""
    half_forced: frozenset[str]
    """The hosts that have the data of a voter, and on which it can only be forced."""
    unstarted: tuple[Member, ...] = ()
    """The voters and learners whose start no data records."""
    has_every_commit: bool = False
    """Every quorum needs one of the voters whose data was read, so nothing was committed without them."""

    @property
    def hostless(self) -> tuple[Member, ...]:
        """Those of `unstarted` that have no host in the inventory, and at whose URLs nothing responds."""
        without_host = [member for member in self.unstarted if not self.hosts.host_of(member)]
        return tuple(member for member in without_host if not accepts_connections(member, self.survey))

    @property
    def unverified(self) -> tuple[Member, ...]:
        """Those of `hostless` that could have started later, and have received writes that were not read."""
        return () if self.has_every_commit else voters_of(self.hostless)

    def having(self, *states: MemberState) -> list[ClassifiedMember]:
        return [voter for voter in self.voters if voter.state in states]

    @property
    def quorum(self) -> int:
        return quorum_of(len(self.voters))

    @property
    def emptied(self) -> list[HostFacts]:
        """The hosts of voters that could vote without their data."""
        emptied = []
        for voter in self.having(MemberState.NO_USABLE_DATA, MemberState.DAMAGED, MemberState.REPLACED):
            if voter.facts is None:
                continue
            # etcd does not start on damaged data, so such a member can vote only if it is still running.
            if voter.state is MemberState.NO_USABLE_DATA or voter.facts.unit.is_running:
                emptied.append(voter.facts)
        return emptied


def may_join(inventory: Inventory, name: str) -> bool:
    if inventory.consent.keeps_stopped(name) or name in inventory.decisions.retire:
        return False
    return inventory.etcd.rejoin is None or name in inventory.etcd.rejoin


def find_emptied_joiners(inventory: Inventory, survey: Survey) -> list[str]:
    """Return the hosts that are to join once a trial start has shown their settings."""
    return [name for name in emptied_hosts(survey) if may_join(inventory, name)]


def classify(
    inventory: Inventory,
    survey: Survey,
    capabilities: Capabilities = NO_CAPABILITIES,
    discarded: Iterable[Assessment] = (),
) -> Hosts:
    """Classify the hosts. Those that are `discarded` have their assessments already, and their data does not count."""
    other_histories = {assessment.host: assessment for assessment in discarded}
    kept = [facts for facts in reached_hosts(survey) if facts.name not in other_histories]
    removed_by = find_stale_members(kept)
    current = [facts for facts in kept if facts.name not in removed_by]

    # An etcd that starts on an emptied host creates valid data without any write. That must never be the survivor.
    unwritten = {facts.name for facts in current if facts.data is not None and facts.data.unwritten}
    readable = candidates(current, keep_tail=inventory.etcd.keep_tail)
    ranked = [candidate for candidate in readable if candidate.name not in unwritten]

    # A healthy member is rejected only by a run that may replace it.
    disagreement = None
    rejected = {}
    if REPLACE in capabilities.repairs:
        for facts in current:
            request = find_request(inventory, facts.name)
            if request and facts.api.is_healthy:
                rejected[facts.name] = request
        disagreement = find_disagreement(inventory, current)
        if disagreement:
            rejected.update(disagreement.rejected)

    # A member that cannot start may have writes that the sound ones lack. It is replaced once their loss is accepted.
    sound = find_sound(inventory, survey, ranked)
    excess = find_excess(inventory, current, sound, capabilities.compare, find_begun_replacements(inventory, survey))
    ahead = [member.host for member in excess if member.is_accepted]
    own = assess_hosts(inventory, survey, current, sound, rejected, ahead)
    assessed = {assessment.host: assessment for assessment in own} | other_histories
    return Hosts(
        inventory=inventory,
        survey=survey,
        discarded=other_histories.keys(),
        assessments=assessed,
        removed_by=removed_by,
        lost_survivors=_find_lost_survivors(inventory, survey, kept, current, other_histories),
        candidates=tuple(replace(candidate, fault=assessed[candidate.name].reason) for candidate in ranked),
        join_rollback=unfinished_join_rollback(current),
        disagreement=disagreement,
        capabilities=capabilities,
        excess=tuple(excess),
        undecided_excess=tuple(member for member in excess if not member.is_accepted),
    )


def _find_lost_survivors(
    inventory: Inventory,
    survey: Survey,
    kept: list[HostFacts],
    current: list[HostFacts],
    other_histories: Mapping[str, Assessment],
) -> dict[str, LostSurvivor]:
    """Return the survivors of earlier recoveries whose writes are gone, unless that loss has been dealt with."""
    restored = find_restored_cluster(kept)
    reasons = {name: assessment.reason for name, assessment in other_histories.items()}
    lost_survivors = {}
    for name, lost in find_lost_survivors(inventory, survey, current, reasons).items():
        # A later restore has discarded those writes already. The IDs of recoveries sort by time.
        if restored and lost.recovery < restored.marker.recovery:
            continue
        # Its data was compared as another history, and the operator has accepted that loss.
        if reasons.get(name) == OTHER_HISTORY and inventory.consent.allows(LossKind.EARLIER_SURVIVOR):
            continue
        lost_survivors[name] = lost
    return lost_survivors


def classify_quorum(hosts: Hosts) -> Quorum:
    """Classify the members that the running cluster lists. At least one host must be healthy."""
    # A member that is about to be replaced speaks for the cluster only if no other is healthy.
    healthy = hosts.staying or hosts.healthy
    leader = _find_leader(healthy)
    anchor = _find_recovery_survivor(healthy) or leader
    member_lists = {facts.name: facts.api.members for facts in healthy if facts.api.members is not None}
    listed = member_lists[anchor.name]
    # An empty store is at revision 1. Without a status, nothing shows that it is empty.
    is_written = anchor.api.status is None or anchor.api.status.revision > 1
    return Quorum(
        hosts=hosts,
        anchor=anchor,
        leader=leader,
        listed=listed,
        members=tuple(_classify_member(member, hosts, listed, is_written=is_written) for member in listed.members),
        is_written=is_written,
        has_marker=_has_marker(hosts),
        out_of_space=_find_out_of_space(hosts, healthy, anchor),
    )


def _find_leader(healthy: list[HostFacts]) -> HostFacts:
    """Return the leader's host, or the first one if the leader's is not among them."""
    for facts in healthy:
        status = facts.api.status
        if status and status.leader == status.member_id:
            return facts
    return healthy[0]


def _find_recovery_survivor(healthy: list[HostFacts]) -> HostFacts | None:
    """Return the host that its marker names as the survivor, or else one that a recovery has forced."""
    for facts in healthy:
        if facts.own_marker:
            return facts
    for facts in healthy:
        if facts.forced_by:
            return facts
    return None


def _has_marker(hosts: Hosts) -> bool:
    return any(facts.marker for facts in hosts.reached)


def _find_out_of_space(hosts: Hosts, healthy: list[HostFacts], anchor: HostFacts) -> tuple[str, ...]:
    """Return the hosts with a NOSPACE alarm, unless a repair or the rest of a forced start is going to clear it."""
    if FREE_SPACE in hosts.capabilities.repairs or anchor.forced or anchor.needs_verification:
        return ()
    return tuple(hosts_with_alarm(healthy, "NOSPACE"))


def _classify_member(member: Member, hosts: Hosts, listed: MemberList, *, is_written: bool) -> ClassifiedMember:
    """Classify one member of a cluster that has quorum. The first rule that applies wins."""
    host = hosts.host_of(member)
    facts = _facts_if_reached(host, hosts.survey)
    if _is_abandoned(member, host, facts, hosts.survey):
        return ClassifiedMember(member, "", None, MemberState.NEVER_STARTED)
    if facts is None:
        state = _unreached_state(member, host, hosts)
    elif host in hosts.replaced and own_id(facts) in (None, member.id):
        # The ID matters, because a host that still has a removed member's data may already be listed as a new member.
        state = MemberState.REPLACED
    elif facts in hosts.healthy:
        state = MemberState.HEALTHY
    elif hosts.inventory.consent.keeps_stopped(host):
        state = MemberState.NO_USABLE_DATA  # This also ends a join that has begun.
    elif not member.client_urls and host not in hosts.having(DataStatus.OTHER_HISTORY):
        # A member publishes its client URLs when it first starts, so this one was only added. A host with another
        # history cannot simply start it, because etcd would continue with that history.
        state = MemberState.JOINING
    else:
        state = _classify_by_data(member, facts, hosts, listed, is_written=is_written)
    return ClassifiedMember(member, host, facts, state)


def _is_abandoned(member: Member, host: str, facts: HostFacts | None, survey: Survey) -> bool:
    """Return whether a member has never started, no host can start it, and nothing responds at its URLs."""
    return is_unannounced(member) and not _is_host_for(member, host, facts) and not accepts_connections(member, survey)


def _classify_by_data(
    member: Member, facts: HostFacts, hosts: Hosts, listed: MemberList, *, is_written: bool
) -> MemberState:
    """Return the state of a member that does not respond. It keeps its data if it can follow the leader with that."""
    if facts.name not in hosts.discarded and can_follow(facts, member, listed, written=is_written):
        # A start is not enough for these: a learner has to be promoted, and a moved member needs its new URLs.
        if _is_awaiting_recovery(facts, hosts) or member.is_learner or facts.move is not None:
            return MemberState.JOINING
        return MemberState.INTACT
    # A voter's unreadable data may have the only copy of a write. No commit depends on a learner.
    if hosts.has_damaged_data(facts) and not member.is_learner:
        return MemberState.DAMAGED
    return MemberState.NO_USABLE_DATA


def _is_awaiting_recovery(facts: HostFacts, hosts: Hosts) -> bool:
    """Return whether an unfinished recovery explains why a member is down, rather than a fault of its own."""
    # A repair writes markers too. Its resumed run must start or refuse this member, as the first run did.
    if _is_repair_unfinished(hosts) and _has_own_fault(facts, hosts):
        return False
    if facts.hung_process:
        return False  # No recovery explains a process that hangs. It has to be restarted.
    return _has_marker(hosts) or facts.unit.fenced


def _is_repair_unfinished(hosts: Hosts) -> bool:
    return any(facts.marker and facts.marker.repairs and not facts.marker.forces for facts in hosts.reached)


def _has_own_fault(facts: HostFacts, hosts: Hosts) -> bool:
    return is_to_start(facts) or has_failed(facts) or bool(check_running([facts], hosts.not_stale))


def classify_outage(hosts: Hosts) -> Outage:
    """Classify the voters that the newest WAL lists. There must be at least one candidate."""
    newest = _find_newest(hosts.candidates)
    survey = hosts.survey
    stale_copies: list[str] = []
    # If the newest WAL cannot be forced, the survivor's may end earlier, and lack what a nearby copy has.
    if not newest.refusal:
        survey, stale_copies = drop_stale_copies(survey, newest)

    voters = voters_of(newest.members)
    by_id = {candidate.node_id: candidate for candidate in hosts.candidates}
    with_data = [by_id[member.id] for member in voters if member.id in by_id and not by_id[member.id].fault]
    intact = frozenset(candidate.name for candidate in with_data if not candidate.half_forced)
    half_forced = frozenset(candidate.name for candidate in with_data if candidate.half_forced)
    data = next(facts.data for facts in hosts.current if facts.name == newest.name and facts.data is not None)
    unstarted = unstarted_on_disk(data, hosts.kept)

    classified = []
    for member in voters:
        host = hosts.host_of(member)
        facts = _facts_if_reached(host, survey)
        # A member that has a host, or at whose URL something responds, may have started after the WALs end.
        if member in unstarted and not host and not accepts_connections(member, survey):
            state = MemberState.NEVER_STARTED
        elif facts is None:
            state = _unreached_state(member, host, hosts)
        elif host in hosts.replaced:
            state = MemberState.REPLACED
        elif host in half_forced:
            state = MemberState.HALF_FORCED
        elif host in intact:
            state = MemberState.INTACT
        elif hosts.has_damaged_data(facts):
            state = MemberState.DAMAGED
        else:
            state = MemberState.NO_USABLE_DATA
        classified.append(ClassifiedMember(member, host, facts, state))

    return Outage(
        hosts=hosts,
        survey=survey,
        stale_copies=tuple(stale_copies),
        newest=newest,
        voters=tuple(classified),
        intact=intact,
        half_forced=half_forced,
        unstarted=unstarted,
        has_every_commit=is_in_every_quorum({candidate.node_id for candidate in with_data}, data),
    )


def _find_newest(ranked: Collection[Candidate]) -> Candidate:
    """Return the candidate whose member list counts. Among equal WALs, one without a fault is preferred."""
    # An interrupted forced start has appended removals that no quorum agreed to. Its list would hide the other voters.
    unforced = [candidate for candidate in ranked if not candidate.half_forced]
    return max(unforced or ranked, key=lambda candidate: (candidate.last, not candidate.fault))


def _is_host_for(member: Member, host: str, facts: HostFacts | None) -> bool:
    """Return whether the host of an unstarted member can start it, or may. etcd refuses to start under another URL."""
    if facts is None:
        return bool(host)
    return own_id(facts) == member.id or set(facts.conf.peer_urls) == set(member.peer_urls)


def _facts_if_reached(host: str, survey: Survey) -> HostFacts | None:
    facts = survey.get(host)
    return facts if isinstance(facts, HostFacts) else None


def _unreached_state(member: Member, host: str, hosts: Hosts) -> MemberState:
    lost = is_declared_lost(host, hosts.inventory, hosts.survey, member)
    return MemberState.LOST if lost else MemberState.UNKNOWN
