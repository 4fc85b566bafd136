"""Turn a survey into a verdict, a survivor and a role for each host.

Invariant: a new cluster is forced only if no quorum responds, too few voters have their data to form one, and every
host that might have newer data was either read or declared lost. Whatever cannot be established is refused.

An unfinished restore is refused, unless the steps of a recovery can finish it. The diagnosis then runs in one direction:

1. `assessment` decides whose data is kept, and what each host has compared with it.
2. `members` classifies the members of the kept cluster.
3. `rules` applies ordered lists of rules, each of which may refuse.
4. The plan is the mildest action that can work: start members, replace them under a quorum, or force the survivor.

The diagnosis does no I/O, except through `Means.compare`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from requorum.audit.text import plural
from requorum.diagnosis import addresses
from requorum.diagnosis.assessment.excess import Excess
from requorum.diagnosis.assessment.histories import History
from requorum.diagnosis.assessment.hosts import OTHER_HISTORY, Assessment, Standing, as_fenced, assess_discarded
from requorum.diagnosis.assessment.means import NO_MEANS, Means
from requorum.diagnosis.assessment.origins import is_empty_control_plane
from requorum.diagnosis.assessment.rejoined import find_rejoined_voters, is_about_to_serve
from requorum.diagnosis.assessment.selection import Selection, select_history
from requorum.diagnosis.bump import BumpPlan, find_interrupted_swap
from requorum.diagnosis.endpoints import pending_client_work
from requorum.diagnosis.hazards.hidden_data import with_hidden_data
from requorum.diagnosis.hazards.misplaced_data import describe_uninspected, has_unverified_copy, with_chosen_copy
from requorum.diagnosis.keep_stopped import stale_member_problems, stays_stopped
from requorum.diagnosis.patroni import PatroniPlan
from requorum.diagnosis.preflight.hosts import manual_force_flags
from requorum.diagnosis.preflight.running import is_in_quorum
from requorum.diagnosis.preflight.runtime import pending_probes
from requorum.diagnosis.preflight.stopped import START
from requorum.diagnosis.restores import RestorePlan, find_resumable
from requorum.diagnosis.rollback import RollbackPlan
from requorum.diagnosis.verdict import evidence, restart, rules
from requorum.diagnosis.verdict.data_loss import loss_with_quorum
from requorum.diagnosis.verdict.lineage import removed_by
from requorum.diagnosis.verdict.loss import JOIN_ROLLBACK_LOSS, SINCE_FORCED, Loss, Unread
from requorum.diagnosis.verdict.members import (
    ClassifiedMember,
    Hosts,
    MemberState,
    Outage,
    Quorum,
    classify,
    classify_outage,
    classify_quorum,
    may_join,
)
from requorum.diagnosis.verdict.names import Verdict as Verdict
from requorum.diagnosis.verdict.rules import all_objections, first_objection
from requorum.diagnosis.verdict.survivor import Candidate, choose_survivor
from requorum.diagnosis.verdict.unreachable import Survey, reached_hosts, shows_signs_of_life
from requorum.diagnosis.wording import Routine, acceptance, lines, member_name
from requorum.etcd.bump import Bump
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.facts.host import HostFacts
from requorum.facts.marker import RepairWork, Restore
from requorum.facts.state.api import Member, MemberList
from requorum.inventory import Inventory
from requorum.problems import Problem

Plan = TypeVar("Plan")


@dataclass(frozen=True)
class Diagnosis:
    """The verdict and everything that follows from it. Hosts are listed in the order of the inventory."""

    verdict: Verdict
    proof: tuple[str, ...]
    """The evidence for the verdict, including the headline of each problem. An entry may have several lines."""
    advice: tuple[str, ...] = ()
    """The remedy of each problem, in the order in which to follow them. An entry may have several lines."""
    meaning: str = ""
    """What the verdict means, if the usual sentence would not be true."""
    survivor: str = ""
    """The host whose data becomes the cluster or, with quorum, the host through which the cluster is managed."""
    possible_loss: Loss = field(default_factory=Loss)
    members: tuple[str, ...] = ()
    """The hosts that are in the cluster: the healthy ones or, without quorum, the survivor."""
    others: tuple[str, ...] = ()
    """The hosts on which etcd must stay stopped until they join."""
    stale_members: tuple[str, ...] = ()
    """The hosts whose member was removed and whose old data is still there."""
    unfenced: tuple[str, ...] = ()
    """Those of `stale_members` on which etcd is running or can start."""
    joiners: tuple[str, ...] = ()
    """The hosts that are to join the cluster."""
    missing: tuple[str, ...] = ()
    """The hosts that are not members and cannot join in this run."""
    left_out: tuple[Problem, ...] = ()
    """Why some hosts of `missing` cannot join, although they are reachable and the inventory allows it."""
    unknown_members: tuple[str, ...] = ()
    """The names of failed members whose hosts are not in the inventory."""
    removals: tuple[Member, ...] = ()
    """The members that the running cluster is to remove."""
    assessments: tuple[Assessment, ...] = ()
    """What each host has, compared with the kept data."""
    excess: tuple[Excess, ...] = ()
    """The writes that only members have which cannot start, if the run is refused because of them."""
    may_continue: bool = True
    """Whether the runbook may continue. If not, `problems` says why."""
    settling: bool = False
    """Enough members are running to elect a leader by themselves, so a later survey may find a quorum."""
    down: bool = False
    """No member responds, not even those in `members`."""
    problems: tuple[Problem, ...] = ()
    """Why the runbook refuses to continue."""
    never_written: bool = False
    """The running cluster was never written to through the v3 API, so its members may have been emptied."""
    unstarted: tuple[Member, ...] = ()
    """The members that were added, have never started and have no host. They are dropped, and are not missing."""
    is_survivor_exposed: bool = False
    """The survivor is running, and the leader of another history can send it entries."""
    repairs: tuple[RepairWork, ...] = ()
    """The repairs that the run makes or rolls back."""
    to_start: tuple[str, ...] = ()
    """The stopped members that keep their data, in the order of their starts. Without quorum they are in `members`."""
    lacks_login: bool = False
    """etcd requires a login, and the run has none. It only starts members."""
    plans: tuple[object, ...] = ()
    """What the procedures have found and decided: at most one value of each type. See `plan`."""

    def plan(self, kind: type[Plan]) -> Plan:
        """Return the plan of this type, or an empty one. A plan is a dataclass whose fields all have defaults."""
        return next((one for one in self.plans if isinstance(one, kind)), None) or kind()

    def has_plan(self, kind: type) -> bool:
        return any(isinstance(one, kind) for one in self.plans)

    def with_plan(self, plan: object) -> Diagnosis:
        """Return this diagnosis with a plan, which replaces any other of its type."""
        return replace(self, plans=(*(one for one in self.plans if type(one) is not type(plan)), plan))

    @property
    def restore(self) -> Restore | None:
        return self.plan(RestorePlan).restore

    @property
    def snapshot(self) -> Snapshot | None:
        return self.plan(RestorePlan).snapshot

    @property
    def bump(self) -> Bump | None:
        return self.plan(BumpPlan).decision

    @property
    def patroni(self) -> tuple[PatroniCluster, ...]:
        return self.plan(PatroniPlan).clusters

    @property
    def rollback(self) -> RollbackPlan | None:
        """What an abort will do; None in any other run."""
        return self.plan(RollbackPlan) if self.has_plan(RollbackPlan) else None

    @property
    def is_force_chosen(self) -> bool:
        """Whether a new cluster is forced only because the operator asks for it."""
        return self.verdict is Verdict.LOST and self.has_plan(restart.ChosenForce)

    @property
    def reported_verdict(self) -> Verdict:
        """The verdict to show and record. A chosen force takes the steps of LOST, although quorum is not lost."""
        return self.plan(restart.ChosenForce).verdict if self.is_force_chosen else self.verdict

    def having(self, standing: Standing) -> tuple[Assessment, ...]:
        return tuple(one for one in self.assessments if one.standing is standing)

    @property
    def loss(self) -> str:
        """What a recovery may lose, in short sentences on one or more lines."""
        return str(self.possible_loss)

    @property
    def replaced(self) -> tuple[Assessment, ...]:
        """The members that have data and are replaced all the same."""
        return self.having(Standing.FAULTY)

    @property
    def other_cluster(self) -> tuple[str, ...]:
        """The hosts that still have a history which is not kept."""
        return tuple(one.host for one in self.having(Standing.APART))

    @property
    def discarded(self) -> tuple[str, ...]:
        """Those of `other_cluster` whose data comes from this cluster, so that any client may have used it."""
        return tuple(one.host for one in self.assessments if one.reason == OTHER_HISTORY)

    @property
    def stopped_after_abort(self) -> tuple[str, ...]:
        """Those of `other_cluster` that an abort must not start."""
        return tuple(one.host for one in self.assessments if one.is_unsafe_to_start)

    @property
    def rejoined(self) -> tuple[str, ...]:
        """The hosts that were emptied and have restored a quorum. The survivor is forced anyway, for a bump."""
        return tuple(one.host for one in self.having(Standing.REJOINED))

    @property
    def acts(self) -> bool:
        """Whether there is something to do, and it may be done."""
        if self.verdict is Verdict.UNDELETE:
            return self.may_continue and bool(self.repairs)
        if self.verdict is Verdict.RESTARTABLE:
            return self.may_continue and bool(self.to_start)
        has_work = self.verdict in (Verdict.LOST, Verdict.RESTORE, Verdict.UNFINISHED, Verdict.DEGRADED)
        return self.may_continue and has_work

    def refused(self, problems: Iterable[Problem], *, first: bool = False) -> Diagnosis:
        """Return this diagnosis as a refusal, if there are new problems. With `first`, their remedies come first."""
        new = tuple(problem for problem in dict.fromkeys(problems) if problem not in self.problems)
        if not new:
            return self
        remedies = tuple(f"{p.host}: {p.remedy}" if p.host else p.remedy for p in new if p.remedy)
        return replace(
            self,
            may_continue=False,
            problems=new + self.problems if first else self.problems + new,
            proof=tuple(dict.fromkeys((*self.proof, *(problem.headline for problem in new)))),
            advice=tuple(dict.fromkeys(remedies + self.advice if first else self.advice + remedies)),
        )


def diagnose(inventory: Inventory, survey: Survey, *, means: Means = NO_MEANS) -> Diagnosis:
    """Return the diagnosis of a cluster, given what was read from each etcd host."""
    hosts = classify(inventory, _with_means(survey, means), means)
    restore = find_resumable(hosts.reached)
    if restore and not (restore.is_serving or restore.needs_recovery):
        return _unproven((restore.describe(),), [restore.refuse_other(None)])
    return _diagnose_without_snapshot(hosts)


def _with_means(survey: Survey, means: Means) -> Survey:
    """Note on each host whether the run can start its member, and which certificates it will have replaced by then."""
    found, has_quorum = dict(survey), any(facts.api.is_healthy for facts in reached_hosts(survey))
    for facts in reached_hosts(survey) if means.repairs or means.renewed else ():
        data, renewed = facts.data, means.renewed.get(facts.name, ())
        if renewed and has_quorum and data and data.busy and data.log:  # It follows the quorum, but cannot be queried.
            data = replace(data, error="", busy=False)
        certificates = replace(facts.certificates, renewed=renewed)
        found[facts.name] = replace(facts, data=data, certificates=certificates, may_start=START in means.repairs)
    return found


def _diagnose_without_snapshot(hosts: Hosts) -> Diagnosis:
    empty = Selection(settled=tuple(filter(is_empty_control_plane, hosts.reached)))
    if swapping := find_interrupted_swap(reached_hosts(as_fenced(hosts.survey, empty))):  # It only looks emptied.
        proof = (f"The recovery was interrupted while the data on {swapping.name} was being replaced with its copy.",)
        found = _roles_alone(hosts, Verdict.UNFINISHED, swapping.name, SINCE_FORCED, proof)
        found = replace(found, assessments=tuple(assess_discarded(replace(empty, kept=History((swapping,))))))
        return found.refused(first_objection((rules.runtime_conflict, rules.unsupported_host), hosts))
    if problems := first_objection(rules.BEFORE_ASSESSMENT, hosts):
        if later := with_chosen_copy(hosts.inventory, hosts.survey):  # One command has to make its decisions too.
            found = diagnose(hosts.inventory, later, means=replace(hosts.means, compare=None))
            problems += [problem for problem in found.problems if problem.decisions]
        return _unproven((), problems)
    selection = select_history(hosts.inventory, hosts.reached, hosts.means)
    discarded = assess_discarded(selection)
    if selection.problems:
        found = replace(_unproven(selection.describe(), selection.problems), assessments=tuple(discarded))
        return _with_root_cause(found, hosts)
    found = _diagnose_kept(classify(hosts.inventory, as_fenced(hosts.survey, selection), hosts.means, discarded))
    found = found.refused(rules.check_stoppable(hosts, found.members if found.down else (), found.others))
    return _with_root_cause(_add_other_histories(found, hosts, selection) if discarded else found, hosts)


def _with_root_cause(found: Diagnosis, hosts: Hosts) -> Diagnosis:
    """Replace the findings that only follow from hidden data with that cause. A plan that does not need it stays."""
    problems = tuple(with_hidden_data(found.problems, hosts.reached, hosts.inventory))
    needed = {found.survivor, *(f.name for f in hosts.reached if f.name in found.others and f.machine.inaccessible)}
    if found.acts and any(problem.host in needed for problem in problems):
        return _unproven((), problems)  # The plan would keep what is below a mount point, or replace unseen data.
    if found.may_continue or problems == found.problems:
        return found
    headlines = {problem.headline for problem in found.problems}
    proof = tuple(line for line in found.proof if line not in headlines)
    return replace(found, proof=proof, problems=(), advice=()).refused(problems)


def _add_other_histories(found: Diagnosis, hosts: Hosts, selection: Selection) -> Diagnosis:
    """Add the comparison and its loss. An emptied host that returns after its removal is fenced at once, as any other."""
    inventory, new = hosts.inventory, selection.bootstrapped
    returned = {f.name for f in hosts.stale if f.name in new and hosts.removed_by[f.name] not in found.other_cluster}
    returned -= {facts.name for facts in hosts.stale if stays_stopped(facts)}
    loss = found.possible_loss
    return replace(
        found,
        proof=(*selection.describe(), *found.proof),
        possible_loss=loss and replace(loss, other_histories=selection.describe_loss(inventory)),
        stale_members=_in_order(inventory, {*found.stale_members, *returned}),
        unfenced=_in_order(inventory, {*found.unfenced, *returned}),
        is_survivor_exposed=found.survivor in selection.exposed,
    )


def _diagnose_kept(hosts: Hosts) -> Diagnosis:
    """Return the diagnosis of the kept history. Voters that have rejoined it without data may count as emptied."""
    found, rejoined = _diagnose(hosts), find_rejoined_voters(hosts.survey)
    if rejoined is None or found.verdict is Verdict.UNPROVEN:
        return found
    if rejoined.allows_bump(hosts.inventory):
        survey, discarded = as_fenced(hosts.survey, rejoined.selection), found.having(Standing.APART)
        forced = _diagnose(classify(hosts.inventory, survey, hosts.means, (*discarded, *rejoined.assess())))
        if forced.acts or not rejoined.survivor.api.is_healthy:
            proof = (rejoined.description, *(line for line in forced.proof if line != evidence.NO_QUORUM))
            meaning = "Quorum was lost, and has returned only through a member that lost its data."
            meaning = meaning if forced.verdict is Verdict.LOST else ""
            return replace(forced, proof=proof, meaning=meaning, settling=rejoined.is_electing)
    return replace(found, possible_loss=found.possible_loss and Loss(rejoined.loss_without_bump))


def _diagnose(hosts: Hosts) -> Diagnosis:
    assessed = tuple(hosts.assessments.values())
    unreplaced = tuple(one for one in assessed if one.standing is not Standing.FAULTY)
    if problems := first_objection(rules.EVERY_CLUSTER, hosts):
        return replace(_unproven((), problems), assessments=unreplaced, excess=hosts.undecided_excess)
    found = _diagnose_with_quorum(hosts) if hosts.healthy else _diagnose_unserved(hosts)
    can_rejoin = hosts.healthy or any(not one.fault for one in hosts.candidates)
    found = replace(found, assessments=assessed if can_rejoin else unreplaced)
    found = replace(found, proof=(*found.proof, *map(str, found.replaced), *addresses.describe_moves(hosts)))
    if found.possible_loss:
        given_up = tuple(excess.loss for excess in hosts.excess)
        found = replace(found, possible_loss=replace(found.possible_loss, given_up=given_up))
    found = found.refused(addresses.obstacles(hosts, found.survivor, (found.survivor, *found.joiners)))
    return _add_earlier_recoveries(found, hosts)


def _diagnose_with_quorum(hosts: Hosts) -> Diagnosis:
    if problems := first_objection(rules.ONE_QUORUM, hosts):
        return replace(_unproven((), problems), settling=True)
    quorum = classify_quorum(hosts)
    proof = evidence.describe_quorum(quorum)
    if problems := first_objection(rules.WITH_QUORUM, quorum):
        return _unproven(proof, problems)
    roles = _roles_with_quorum(quorum, proof)
    if problems := rules.nospace_alarm(quorum):
        return replace(roles, verdict=Verdict.RESTARTABLE).refused(problems)
    problems = all_objections(rules.BEFORE_MEMBERSHIP_CHANGE, quorum)
    failed_voters = [one for one in quorum.failed if not one.member.is_learner and one.member.client_urls]
    is_resuming = quorum.has_marker and not roles.removals and not problems
    if failed_voters and not is_resuming:
        down = [one for one in failed_voters if one.facts is None or not one.facts.api.is_healthy]
        unseen = [one for one in down if shows_signs_of_life(one.host, one.member, hosts.survey)]
        proof += tuple(evidence.describe_failed_voter(one, is_unseen=one in unseen) for one in down)
        proof += evidence.describe_unserved_quorum(hosts)
        meaning = "The cluster has quorum, but a member could not be inspected." if unseen == failed_voters else ""
        return replace(roles, verdict=Verdict.DEGRADED, proof=proof, meaning=meaning).refused(problems)
    if any(not member.is_learner for member in roles.unstarted):
        return replace(roles, verdict=Verdict.DEGRADED).refused(problems)
    if pending := _pending_work(quorum, is_complete=not roles.missing):
        return replace(roles, verdict=Verdict.UNFINISHED, proof=(*proof, *pending)).refused(problems)
    return roles.refused(problems)


def _diagnose_unserved(hosts: Hosts) -> Diagnosis:
    """Return the diagnosis when no member is healthy. The members may still have a quorum that clients cannot reach."""
    found = _diagnose_without_quorum(hosts)
    causes = rules.quorum_at_other_url(hosts)
    is_repaired = any(facts.certificates.renewed or facts.is_disturbed or facts.move for facts in hosts.current)
    if not causes or is_repaired or found.has_plan(restart.ChosenForce):
        return found
    meaning = "The cluster has quorum, but no member serves at its advertised client URL."
    proof = evidence.describe_unserved_quorum(hosts)
    return Diagnosis(Verdict.DEGRADED, proof, meaning=meaning, down=True, settling=True).refused(causes)


def _diagnose_without_quorum(hosts: Hosts) -> Diagnosis:
    rollback, proof = hosts.join_rollback, tuple[str, ...]()
    if rollback is not None:
        proof = (f"{rollback.survivor} had begun to roll back the join of {member_name(rollback.dropped)}.",)
    if problems := first_objection(rules.WITHOUT_QUORUM, hosts):
        return replace(_unproven(proof, problems), settling=any(facts.v2.has_quorum for facts in hosts.current))
    if rollback is not None:
        return _roles_alone(hosts, Verdict.LOST, rollback.survivor, JOIN_ROLLBACK_LOSS, (evidence.NO_QUORUM, *proof))
    outage = classify_outage(hosts)
    if addresses.prevents_restart(outage):
        return replace(_diagnose_force(outage), settling=addresses.may_elect(outage))
    return _diagnose_restart(outage) if len(outage.intact) >= outage.quorum else _diagnose_force(outage)


def _diagnose_restart(outage: Outage) -> Diagnosis:
    """Return the diagnosis when enough voters have their data to form a quorum."""
    proof = evidence.describe_outage(outage)
    intact = [facts for facts in outage.hosts.current if facts.name in outage.intact]
    if len(intact) == 1 and (recovery := _forcing_recovery(intact[0], outage.hosts)):
        proof += (f"{intact[0].name} was forced by recovery {recovery} and has to be started again.",)
        return _roles_alone(outage.hosts, Verdict.UNFINISHED, intact[0].name, SINCE_FORCED, proof)
    # A forced process votes only for the members that have joined it.
    voting = [
        f
        for f in intact
        if f.processes and not f.hung_process and (not f.forced or (f.data and len(f.data.members) > 1 and f.forced_by))
    ]
    settling = len(voting) >= outage.quorum
    if (plan := restart.plan_restart(outage)) is not None:
        found = replace(_roles_in_restart(outage.hosts, plan, proof), settling=settling, unstarted=outage.hostless)
        problems = [*addresses.cannot_listen(addresses.without_moved(outage)), *plan.problems]
        # Once the operator has removed an obstacle, etcd may start by itself.
        return found.refused([*rules.emptied_voter_not_stopped(outage), *problems]) if problems else found
    if not (problems := [*addresses.cannot_listen(addresses.without_moved(outage)), *restart.check_forceable(outage)]):
        found = replace(_diagnose_force(outage), settling=settling)
        return _as_chosen(found, restart.find_chosen_force(outage))
    if not all(problem.decisions for problem in problems):
        problems = [*rules.emptied_voter_not_stopped(outage), *rules.damaged_data(outage), *problems]
    return Diagnosis(Verdict.RESTARTABLE, proof, settling=settling).refused(problems)


def _as_chosen(found: Diagnosis, chosen: restart.ChosenForce | None) -> Diagnosis:
    """Return the diagnosis of a forced start, marked as the operator's choice if it is that."""
    if chosen is None:
        return found
    found = found.with_plan(chosen)
    if not found.is_force_chosen:
        return found
    state = "The cluster has quorum." if chosen.verdict is Verdict.DEGRADED else "A majority has intact data."
    meaning = f"{state} A new cluster is forced only because of `--survivor`."
    return replace(found, meaning=meaning, proof=(*found.proof, *(cause.headline for cause in chosen.causes)))


def _unread_writes(outage: Outage, survivor: Candidate) -> Unread:
    """Return what may be unaccounted for when this member is forced."""
    unread = [voter for voter in outage.voters if not _is_accounted_for(voter, survivor)]
    if outage.unstarted and outage.has_every_commit and all(voter.member in outage.unstarted for voter in unread):
        return Unread.NEVER_STARTED
    has_dropped_voters = outage.half_forced and len(outage.voters) == 1
    if unread or has_dropped_voters or any(map(has_unverified_copy, outage.hosts.current)):
        return Unread.UNKNOWN
    return Unread.ALL_READ


def _is_accounted_for(voter: ClassifiedMember, survivor: Candidate) -> bool:
    """Return whether a voter's writes are known. Even beside a damaged database, a whole WAL shows where they end."""
    if voter.state in (MemberState.INTACT, MemberState.HALF_FORCED):
        return True
    data = voter.facts.data if voter.facts else None
    if voter.state is not MemberState.REPLACED or data is None or data.log is None or data.last is None:
        return False
    if (data.cluster_id, data.node_id) != (survivor.cluster_id, voter.member.id):
        return False
    is_contradicted = data.crash is not None and not data.crash.is_damaged
    has_end = data.log.end.offset < data.log.end.size  # etcd keeps zeros after the records of its newest segment.
    is_cut_short = not has_end or data.log.torn or data.last_committed > data.log.last_index
    return not is_contradicted and not is_cut_short and data.last <= survivor.last_keepable


def _diagnose_force(outage: Outage) -> Diagnosis:
    """Return the diagnosis when too few voters are known to have their data."""
    hosts, proof, intact = outage.hosts, evidence.describe_outage(outage), len(outage.intact)
    if problems := all_objections(rules.BEFORE_FORCE, outage):
        unknown = len(outage.having(MemberState.UNKNOWN))
        if intact < outage.quorum <= intact + unknown:
            reason = f"{intact} intact and {unknown} possibly running members could still form a quorum."
        else:
            reason = (
                "Data that is unreadable, misplaced or on an unreachable host may hold the only copy of recent writes."
            )
        # A member that the operator now brings up or repairs must not meet an emptied voter.
        problems = [*rules.emptied_voter_not_stopped(outage), *problems]
        return _unproven((*proof, f"Refusing to force a new cluster. {reason}"), problems)
    if outage.half_forced and len(outage.voters) == 1:  # the forced start had already removed the others
        proof += (f"The forced start of {outage.newest.name} elected no leader, so it has to be repeated.",)
    elif addresses.prevents_restart(outage):
        proof += (addresses.describe_need_to_force(outage),)
    elif intact >= outage.quorum:
        proof += (Routine("The operator has selected a survivor, from which a new cluster is to be forced."),)
    else:
        returning = f"only {intact}" if intact else "none"
        proof += (f"Quorum needs {plural(outage.quorum, 'member')}, and {returning} can come back.",)
    choice = choose_survivor(
        hosts.inventory, hosts.candidates, restart.forceable_hosts(outage), is_behind=bool(hosts.excess)
    )
    proof += choice.evidence
    if choice.survivor is None:
        return _unproven(proof, choice.problems)
    uninspected = describe_uninspected(reached_hosts(outage.survey), hosts.inventory, choice.survivor.revision)
    unverified = (
        f"If member {member.hex_id} has started after all, writes that only it has are lost, "
        f"as {acceptance(hosts.inventory)} allows."
        for member in outage.unverified
    )
    unread = _unread_writes(outage, choice.survivor)
    leader_loss = "" if any(map(is_in_quorum, hosts.current)) else choice.loss.notes
    loss = replace(choice.loss, unread=unread, notes=lines(leader_loss, uninspected, *unverified))
    return replace(
        _roles_alone(hosts, Verdict.LOST, choice.survivor.name, loss, proof),
        unstarted=outage.hostless,
        settling=any(
            is_about_to_serve(f, len(outage.voters))
            for f in outage.emptied
            if f.name not in hosts.having(Standing.APART)
        ),
    ).refused(restart.check_survivor_starts(choice.survivor.name, hosts))


def _add_earlier_recoveries(found: Diagnosis, hosts: Hosts) -> Diagnosis:
    stale = hosts.stale
    losses = [survivor.loss for survivor in hosts.lost_survivors.values()]
    found = replace(
        found,
        stale_members=_in_order(hosts.inventory, {*hosts.removed_by, *found.stale_members}),
        unfenced=tuple(facts.name for facts in stale if not stays_stopped(facts)),
        proof=(*found.proof, *evidence.describe_stale_members(hosts), *losses),
        possible_loss=replace(found.possible_loss, earlier=tuple(losses)),
    )
    # A run that continues fences the stale members itself.
    return found if found.may_continue else found.refused(stale_member_problems(stale), first=True)


def _pending_work(quorum: Quorum, *, is_complete: bool) -> list[str]:
    """Return what is left to do in a cluster with quorum. `is_complete`: every host is a member or about to join."""
    hosts, joiners = quorum.hosts, quorum.joiners
    dropped = [one.member for one in quorum.having(MemberState.NEVER_STARTED)]
    listed = replace(quorum.listed, members=tuple(m for m in quorum.listed.members if m not in dropped))
    pending = pending_on_hosts(hosts.reached, joiners, quorum.member_hosts, listed)
    pending += [f"Learner {member.hex_id} has to be removed." for member in dropped]
    pending += addresses.pending_updates(quorum)
    pending += pending_client_work(hosts.inventory, hosts.survey, listed, whole=is_complete)
    stale = hosts.stale
    pending += [f"{f.name}: It has to be fenced." for f in stale if not f.fenced and f.name not in joiners]
    if is_complete:
        forced = [facts for facts in hosts.reached if facts.has_removable_force_marker]
        pending += [f"{facts.name}: The record of its forced start has to be removed." for facts in forced]
        pending += pending_probes(hosts.reached)
    return pending


def _forcing_recovery(facts: HostFacts, hosts: Hosts) -> str:
    """Return the recovery that forced this host into a cluster of one and still has to start it; empty if none.

    A finished recovery counts only while members that it removed are present. Otherwise this is an ordinary cluster.
    """
    if facts.own_marker is not None and facts.own_marker.forces:
        return facts.own_marker.recovery
    return facts.forced_by.recovery if facts.forced_by is not None and facts.name in hosts.removed_by.values() else ""


def _roles_with_quorum(quorum: Quorum, proof: tuple[str, ...]) -> Diagnosis:
    """Return the roles and the loss for a cluster with quorum, under the provisional verdict HEALTHY."""
    inventory, reached = quorum.hosts.inventory, quorum.hosts.reached
    healthy, joiners = {facts.name for facts in quorum.hosts.staying}, quorum.joiners
    removals = tuple(one.member for one in quorum.to_remove)
    to_start = restart.stopped_members(quorum)
    unstarted = tuple(one.member for one in quorum.having(MemberState.NEVER_STARTED))
    is_recovery = quorum.has_marker or any(f.forced_by for f in reached) or not all(m.is_learner for m in removals)
    loss = loss_with_quorum(
        quorum.anchor,
        quorum.listed,
        reached,
        unwritten=not quorum.is_written and is_recovery,
        never_joined=[one.host for one in quorum.to_remove if one.member.name and not one.member.client_urls],
    )
    return Diagnosis(
        verdict=Verdict.HEALTHY,
        proof=proof,
        survivor=quorum.anchor.name,
        possible_loss=loss,
        members=_in_order(inventory, healthy),
        others=_in_order(inventory, quorum.outsiders),
        joiners=_in_order(inventory, joiners),
        missing=_in_order(inventory, set(inventory.host_names) - healthy - joiners - set(to_start)),
        to_start=to_start,
        unknown_members=tuple(
            member_name(one.member) for one in quorum.failed if not one.host and one.member not in unstarted
        ),
        removals=removals,
        never_written=not quorum.is_written,
        unstarted=unstarted,
    )


def _roles_alone(hosts: Hosts, verdict: Verdict, survivor: str, loss: Loss, proof: tuple[str, ...]) -> Diagnosis:
    """Return a diagnosis in which the survivor starts as a cluster of one and the other hosts join it."""
    inventory = hosts.inventory
    others = {facts.name for facts in hosts.reached} - {survivor}
    joiners = {name for name in others if may_join(inventory, name)}
    return Diagnosis(
        verdict=verdict,
        proof=proof,
        survivor=survivor,
        possible_loss=loss,
        members=(survivor,),
        others=_in_order(inventory, others),
        joiners=_in_order(inventory, joiners),
        missing=_in_order(inventory, set(inventory.host_names) - joiners - {survivor}),
        down=True,
    )


def _roles_in_restart(hosts: Hosts, plan: restart.Restart, proof: tuple[str, ...]) -> Diagnosis:
    """Return a diagnosis in which the members with data form their quorum again, and the others are then replaced."""
    inventory, count = hosts.inventory, len(plan.members)
    members = [facts for facts in hosts.reached if facts.name in plan.members]
    have = "1 member has its data" if count == 1 else f"{count} members have their data"
    return Diagnosis(
        verdict=Verdict.RESTARTABLE,
        proof=(*proof, f"{have}, which is enough for a quorum. Do not force a new cluster."),
        survivor=plan.survivor,
        possible_loss=plan.loss,
        plans=(restart.RestartPlan(plan.ahead),),
        members=_in_order(inventory, plan.members),
        to_start=plan.to_start,
        others=_in_order(inventory, plan.others),
        joiners=_in_order(inventory, plan.joiners),
        missing=_in_order(inventory, set(inventory.host_names) - plan.members - plan.joiners),
        removals=plan.removals,
        stale_members=tuple(f.name for f in hosts.reached if f.name in plan.others and removed_by(f, members)),
        down=True,
    )


def _unproven(proof: tuple[str, ...], problems: Sequence[Problem]) -> Diagnosis:
    return Diagnosis(Verdict.UNPROVEN, proof, may_continue=False).refused(problems)


def _in_order(inventory: Inventory, names: Collection[str]) -> tuple[str, ...]:
    return tuple(host.name for host in inventory.etcd.hosts if host.name in names)


def pending_on_hosts(
    reached: Sequence[HostFacts], joiners: Collection[str], member_hosts: Collection[str], listed: MemberList
) -> list[str]:
    """Return one line for each thing that an earlier recovery, or the outage itself, has left to do."""
    pending = [f"{name}: It has to rejoin the cluster." for name in sorted(joiners)]
    pending += [f"Member {member_name(m)} is a learner and has to be promoted." for m in listed.members if m.is_learner]
    for facts in reached:
        name, marker = facts.name, facts.marker
        if facts.unit.fenced and (name in joiners or name in member_hosts):  # any other host is meant to stay fenced
            pending.append(f"{name}: It is still fenced.")
        if facts.unit.forced:
            pending.append(f"{name}: --force-new-cluster is still enabled.")
        elif facts.forced and marker:
            pending.append(f"{name}: etcd was started with --force-new-cluster and has to be restarted.")
        pending += [
            f"{name}: --force-new-cluster is enabled, but not by Requorum ({where})."
            for where in manual_force_flags(facts)
        ]
        if marker:
            pending.append(f"{name}: Recovery {marker.recovery}, started by {marker.operator}, is unfinished.")
    return pending
