"""Plan for a cluster in which no member is healthy: start the members that have their data, or else force the survivor."""

from __future__ import annotations

from dataclasses import replace

from requorum.common.text import plural
from requorum.common.wording import Routine, lines
from requorum.etcd.api.member_names import member_name
from requorum.hosts.diagnosis.assessment.hosts import Standing
from requorum.hosts.diagnosis.assessment.rejoined import is_about_to_serve
from requorum.hosts.diagnosis.assessment.survivor import Candidate, choose_survivor
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_uninspected, has_unverified_copy
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.unreachable import reached_hosts
from requorum.hosts.diagnosis.verdict import evidence, moves, restart, rules
from requorum.hosts.diagnosis.verdict.members import ClassifiedMember, Hosts, MemberState, Outage, classify_outage
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, roles_alone, unproven
from requorum.hosts.diagnosis.verdict.rules import all_objections, first_objection
from requorum.hosts.diagnosis.wording import acceptance
from requorum.hosts.facts.host import HostFacts
from requorum.run.diagnosis import ChosenForce
from requorum.run.loss import JOIN_ROLLBACK_LOSS, SINCE_FORCED, Unread
from requorum.run.verdict import Verdict


def judge(hosts: Hosts) -> HostDiagnosis:
    """Return the diagnosis when no member is healthy. The members may still have a quorum that clients cannot reach."""
    found = _diagnose_without_quorum(hosts)
    causes = rules.quorum_at_other_url(hosts)
    is_repaired = any(facts.certificates.renewed or facts.is_disturbed or facts.move for facts in hosts.not_stale)
    if not causes or is_repaired or found.has_plan(ChosenForce):
        return found
    meaning = "The cluster has quorum, but no member serves at its advertised client URL."
    proof = evidence.describe_unserved_quorum(hosts)
    return HostDiagnosis(Verdict.DEGRADED, proof, meaning=meaning, down=True, settling=True).refused(causes)


def _diagnose_without_quorum(hosts: Hosts) -> HostDiagnosis:
    rollback, proof = hosts.join_rollback, tuple[str, ...]()
    if rollback is not None:
        proof = (f"{rollback.survivor} had begun to roll back the join of {member_name(rollback.dropped)}.",)
    if problems := first_objection(rules.WITHOUT_QUORUM, hosts):
        return replace(unproven(proof, problems), settling=any(facts.v2.has_quorum for facts in hosts.current))
    if rollback is not None:
        return roles_alone(hosts, Verdict.LOST, rollback.survivor, JOIN_ROLLBACK_LOSS, (evidence.NO_QUORUM, *proof))
    outage = classify_outage(hosts)
    if moves.prevents_restart(outage):
        return replace(_diagnose_force(outage), settling=moves.may_elect(outage))
    return _diagnose_restart(outage) if len(outage.intact) >= outage.quorum else _diagnose_force(outage)


def _diagnose_restart(outage: Outage) -> HostDiagnosis:
    """Return the diagnosis when enough voters have their data to form a quorum."""
    proof = evidence.describe_outage(outage)
    intact = [facts for facts in outage.hosts.current if facts.name in outage.intact]
    if len(intact) == 1 and (recovery := _forcing_recovery(intact[0], outage.hosts)):
        proof += (f"{intact[0].name} was forced by recovery {recovery} and has to be started again.",)
        return roles_alone(outage.hosts, Verdict.UNFINISHED, intact[0].name, SINCE_FORCED, proof)
    # A forced process votes only for the members that have joined it.
    voting = [
        f
        for f in intact
        if f.processes and not f.hung_process and (not f.forced or (f.data and len(f.data.members) > 1 and f.forced_by))
    ]
    settling = len(voting) >= outage.quorum
    if planned := restart.plan_restart(outage, proof):
        return replace(planned, settling=settling)
    if not (problems := [*moves.cannot_listen(moves.without_moved(outage)), *restart.check_forceable(outage)]):
        found = replace(_diagnose_force(outage), settling=settling)
        return _as_chosen(found, restart.find_chosen_force(outage))
    if not all(problem.decisions for problem in problems):
        problems = [*restart.emptied_voter_not_stopped(outage), *rules.damaged_data(outage), *problems]
    return HostDiagnosis(Verdict.RESTARTABLE, proof, settling=settling).refused(problems)


def _as_chosen(found: HostDiagnosis, chosen: ChosenForce | None) -> HostDiagnosis:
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


def _diagnose_force(outage: Outage) -> HostDiagnosis:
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
        problems = [*restart.emptied_voter_not_stopped(outage), *problems]
        return unproven((*proof, f"Refusing to force a new cluster. {reason}"), problems)
    if outage.half_forced and len(outage.voters) == 1:  # the forced start had already removed the others
        proof += (f"The forced start of {outage.newest.name} elected no leader, so it has to be repeated.",)
    elif moves.prevents_restart(outage):
        proof += (moves.describe_need_to_force(outage),)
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
        return unproven(proof, choice.problems)
    reached = reached_hosts(outage.survey)
    uninspected = describe_uninspected(reached, hosts.emptied, hosts.inventory, choice.survivor.revision)
    unverified = (
        f"If member {member.hex_id} has started after all, writes that only it has are lost, "
        f"as {acceptance(hosts.inventory)} allows."
        for member in outage.unverified
    )
    unread = _unread_writes(outage, choice.survivor)
    leader_loss = "" if any(map(is_in_quorum, hosts.not_stale)) else choice.loss.notes
    loss = replace(choice.loss, unread=unread, notes=lines(leader_loss, uninspected, *unverified))
    return replace(
        roles_alone(hosts, Verdict.LOST, choice.survivor.name, loss, proof),
        unstarted=outage.hostless,
        settling=any(
            is_about_to_serve(f, len(outage.voters))
            for f in outage.emptied
            if f.name not in hosts.having(Standing.APART)
        ),
    ).refused(restart.check_survivor_starts(choice.survivor.name, hosts))


def _forcing_recovery(facts: HostFacts, hosts: Hosts) -> str:
    """Return the recovery that forced this host into a cluster of one and still has to start it; empty if none.

    A finished recovery counts only while members that it removed are present. Otherwise this is an ordinary cluster.
    """
    if facts.own_marker is not None and facts.own_marker.forces:
        return facts.own_marker.recovery
    return facts.forced_by.recovery if facts.forced_by is not None and facts.name in hosts.removed_by.values() else ""
