"""Plan for a cluster in which no member is healthy: start the members that have their data, or else force the survivor."""

from dataclasses import replace

from requorum.audit.journal.records import ForcedLog
from requorum.common.text import plural
from requorum.common.wording import Routine, lines
from requorum.etcd.api.member_names import member_name
from requorum.etcd.storage.membership import has_quorum_without, voter_ids_of
from requorum.hosts.diagnosis.assessment.hosts import DataStatus
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.assessment.rejoined import is_about_to_serve
from requorum.hosts.diagnosis.assessment.survivor import Candidate, choose_survivor
from requorum.hosts.diagnosis.drills import is_drill_before_force
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_uninspected, has_unverified_copy
from requorum.hosts.diagnosis.hazards.old_copies import may_have_old_copy
from requorum.hosts.diagnosis.unreachable import reached_hosts
from requorum.hosts.diagnosis.verdict import evidence, moves, restart, rules
from requorum.hosts.diagnosis.verdict.members import ClassifiedMember, Hosts, MemberState, Outage, classify_outage
from requorum.hosts.diagnosis.verdict.missing_writes import find_missing
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, diagnose_single_survivor, unproven
from requorum.hosts.diagnosis.verdict.rules import all_objections, first_objection
from requorum.hosts.diagnosis.wording import acceptance
from requorum.hosts.facts.host import HostFacts
from requorum.run.damage import describe_skipped_write
from requorum.run.diagnosis import ChosenForce
from requorum.run.loss import JOIN_ROLLBACK_LOSS, SINCE_FORCED, Loss, Unread
from requorum.run.verdict import Verdict


def judge(hosts: Hosts) -> HostDiagnosis:
    """Return the diagnosis when no member is healthy. The members may still have a quorum that clients cannot reach."""
    diagnosis = _diagnose_without_quorum(hosts)
    causes = rules.quorum_at_other_url(hosts)
    if not causes:
        return diagnosis
    # An invalid certificate, a running copy of a member or a move explains why clients get no response. The run repairs
    # these, and a refusal would prevent that.
    if any(facts.certificates.renewed or facts.is_disturbed or facts.move for facts in hosts.not_stale):
        return diagnosis
    if diagnosis.has_plan(ChosenForce):
        return diagnosis  # The operator asks for a forced start all the same.
    meaning = "The cluster has quorum, but no member serves at its advertised client URL."
    proof = evidence.describe_unserved_quorum(hosts)
    return HostDiagnosis(Verdict.DEGRADED, proof, meaning=meaning, down=True, settling=True).refused(causes)


def _diagnose_without_quorum(hosts: Hosts) -> HostDiagnosis:
    rollback = hosts.join_rollback
    proof: tuple[str, ...] = ()
    if rollback is not None:
        proof = (f"{rollback.survivor} had begun to roll back the join of {member_name(rollback.dropped)}.",)
    problems = first_objection(rules.WITHOUT_QUORUM, hosts)
    if problems:
        # The v2 API may have seen an election that ended after the v3 API was asked.
        return replace(unproven(proof, problems), settling=any(facts.v2.has_quorum for facts in hosts.current))
    if rollback is not None:
        return diagnose_single_survivor(
            hosts, Verdict.LOST, rollback.survivor, JOIN_ROLLBACK_LOSS, (evidence.NO_QUORUM, *proof)
        )
    outage = classify_outage(hosts)
    if moves.prevents_restart(outage):
        return replace(_diagnose_force(outage), settling=moves.may_elect(outage))
    if len(outage.intact) >= outage.quorum and not _is_stopped_by_drill(outage):
        return _diagnose_restart(outage)
    return _diagnose_force(outage)


def _is_stopped_by_drill(outage: Outage) -> bool:
    """Return whether a drill has fenced so many of its original members that the others have no quorum, and goes on."""
    if len(outage.intact) < len(outage.voters) and is_drill_before_force(outage.hosts.reached):
        return False  # A member has really failed. That ends the drill, and the others are started.
    voter_ids = {voter.member.id for voter in outage.voters}
    stopped = 0
    for facts in outage.hosts.current:
        marker = facts.marker
        if marker is None or not marker.drill or marker.member_ids != voter_ids:
            return False  # No drill has marked this host, or the forced start has already changed the members.
        stopped += facts.fenced
    return len(voter_ids) - stopped < outage.quorum


def _diagnose_restart(outage: Outage) -> HostDiagnosis:
    """Return the diagnosis when enough voters have their data to form a quorum."""
    proof = evidence.describe_outage(outage)
    intact = [facts for facts in outage.hosts.current if facts.name in outage.intact]
    # A forced survivor is a majority by itself. An ordinary restart would skip the rest of its recovery.
    if len(intact) == 1:
        survivor = intact[0]
        recovery = _forcing_recovery(survivor, outage.hosts)
        if recovery:
            proof += (f"{survivor.name} was forced by recovery {recovery} and has to be started again.",)
            return diagnose_single_survivor(outage.hosts, Verdict.UNFINISHED, survivor.name, SINCE_FORCED, proof)

    settling = sum(map(_can_vote, intact)) >= outage.quorum
    planned = restart.plan_restart(outage, proof)
    if planned:
        planned = planned.refused(rules.retired_host_ahead(outage))
        return replace(planned, settling=settling)

    # No start can help. `check_forceable` objects unless the operator has asked for a force, in this run or before.
    problems = [*moves.cannot_listen(moves.without_moved(outage)), *restart.check_forceable(outage)]
    if not problems:
        forced = replace(_diagnose_force(outage), settling=settling)
        return _as_chosen(forced, restart.find_chosen_force(outage))
    # A problem that no flag resolves is repaired by hand, and etcd may then start before a run has fenced anything.
    if not all(problem.decisions for problem in problems):
        problems = [*restart.emptied_voter_not_stopped(outage), *rules.damaged_data(outage), *problems]
    return HostDiagnosis(Verdict.RESTARTABLE, proof, settling=settling).refused(problems)


def _can_vote(facts: HostFacts) -> bool:
    """Return whether an intact member takes part in an election as it is now."""
    if not facts.processes or facts.hung_process:
        return False
    if not facts.forced:
        return True
    # A forced process has dropped its peers. It votes only with the members that a recovery has added since.
    return facts.forced_by is not None and facts.data is not None and len(facts.data.members) > 1


def _as_chosen(diagnosis: HostDiagnosis, chosen: ChosenForce | None) -> HostDiagnosis:
    """Return the diagnosis of a forced start, marked as the operator's choice if it is that."""
    if chosen is None:
        return diagnosis
    diagnosis = diagnosis.with_plan(chosen)
    if not diagnosis.is_force_chosen:
        return diagnosis  # A rule has refused the force, so the verdict must not announce one.
    state = "The cluster has quorum." if chosen.verdict is Verdict.DEGRADED else "A majority has intact data."
    meaning = f"{state} A new cluster is forced only because of `--survivor`."
    causes = [cause.headline for cause in chosen.causes]
    return replace(diagnosis, meaning=meaning, proof=(*diagnosis.proof, *causes))


def _unread_writes(outage: Outage, survivor: Candidate) -> Unread:
    """Return what may be unaccounted for when this member is forced."""
    if any(map(has_unverified_copy, outage.hosts.current)):
        return Unread.UNKNOWN  # A copy that was put back may be older than what its member had acknowledged.
    unread = [voter for voter in outage.voters if not _is_accounted_for(voter, survivor)]
    # Even if such a voter has started after all, it cannot have committed anything without the members that were read.
    if outage.unstarted and outage.has_every_commit and all(voter.member in outage.unstarted for voter in unread):
        return Unread.NEVER_STARTED
    if unread:
        return Unread.UNKNOWN
    if _has_dropped_voters(outage):
        return Unread.UNKNOWN  # The member list no longer shows whose data is missing.
    return Unread.ALL_READ


def _has_dropped_voters(outage: Outage) -> bool:
    """Return whether an interrupted forced start has already removed the other voters from the member list."""
    return bool(outage.half_forced) and len(outage.voters) == 1


def _is_accounted_for(voter: ClassifiedMember, survivor: Candidate) -> bool:
    """Return whether a voter's writes are known. Even beside a damaged database, a whole WAL shows where they end."""
    if voter.facts is not None and may_have_old_copy(voter.facts):
        return False
    if voter.state in (MemberState.INTACT, MemberState.HALF_FORCED):
        return True
    if voter.state is not MemberState.REPLACED or voter.facts is None:
        return False  # Its data is gone or was not read.
    data = voter.facts.data
    if data is None or data.log is None or data.last is None:
        return False  # Only a WAL shows what a member has acknowledged.
    if (data.cluster_id, data.node_id) != (survivor.cluster_id, voter.member.id):
        return False  # This is the WAL of another member.
    if data.crash is not None and not data.crash.is_damaged:
        return False  # etcd crashes because its peers contradict this data, so it may be an old copy.
    if data.log.end.offset >= data.log.end.size:
        return False  # etcd keeps zeros after the records of its newest segment. Without them, the end is missing.
    if data.log.torn or data.last_committed > data.log.last_index:
        return False  # The WAL had more entries than can be read now.
    return data.last <= survivor.last_keepable


def _diagnose_force(outage: Outage) -> HostDiagnosis:
    """Return the diagnosis when too few voters are known to have their data."""
    hosts = outage.hosts
    proof = evidence.describe_outage(outage)
    problems = all_objections(rules.BEFORE_FORCE, outage)
    if problems:
        # A member that the operator now brings up or repairs must not meet an emptied voter.
        problems = [*restart.emptied_voter_not_stopped(outage), *problems]
        return unproven((*proof, Routine(f"Refusing to force a new cluster. {_describe_risk(outage)}")), problems)
    proof += (_describe_reason_to_force(outage),)
    choice = choose_survivor(
        hosts.inventory, hosts.candidates, restart.forceable_hosts(outage), is_behind=bool(hosts.excess)
    )
    proof += choice.evidence
    if choice.survivor is None:
        return unproven(proof, choice.problems)
    loss = _complete_loss(choice.loss, outage, choice.survivor)
    diagnosis = diagnose_single_survivor(hosts, Verdict.LOST, choice.survivor.name, loss, proof)
    diagnosis = replace(diagnosis, unstarted=outage.hostless, settling=_is_emptied_node_starting(outage))
    return diagnosis.refused(restart.check_survivor_starts(choice.survivor.name, hosts))


def _describe_risk(outage: Outage) -> str:
    intact = len(outage.intact)
    unknown = len(outage.having(MemberState.UNKNOWN))
    if intact < outage.quorum <= intact + unknown:
        return f"{intact} intact and {unknown} possibly running members could still form a quorum."
    return "Data that is unreadable, misplaced or on an unreachable host may hold the only copy of recent writes."


def _describe_reason_to_force(outage: Outage) -> str:
    if _has_dropped_voters(outage):
        return f"The forced start of {outage.newest.name} elected no leader, so it has to be repeated."
    if moves.prevents_restart(outage):
        return moves.describe_need_to_force(outage)
    if _is_stopped_by_drill(outage):
        return Routine("A drill has stopped a majority of the members.")
    intact = len(outage.intact)
    if intact >= outage.quorum:
        return Routine("The operator has selected a survivor, from which a new cluster is to be forced.")
    returning = f"only {intact}" if intact else "none"
    return Routine(f"Quorum needs {plural(outage.quorum, 'member')}, and {returning} can come back.")


def _complete_loss(loss: Loss, outage: Outage, survivor: Candidate) -> Loss:
    """Add what the other hosts and members may have to the loss that the survivor's own data shows."""
    hosts = outage.hosts
    ignored = describe_uninspected(reached_hosts(outage.survey), hosts.emptied, hosts.inventory, survivor.revision)
    versions = {facts.name: facts.machine.etcd_version for facts in reached_hosts(outage.survey)}
    skipped = describe_skipped_write(versions[survivor.name])
    notes = [ignored, skipped]
    if loss.extent == "none" and (ignored or skipped or outage.unverified):
        loss = replace(loss, extent="unknown")
    for member in outage.unverified:
        notes.append(
            f"If member {member.hex_id} has started after all, writes that only it has are lost, "
            f"as {acceptance(hosts.inventory)} allows."
        )
    loss = replace(loss, unread=_unread_writes(outage, survivor), notes=lines(*notes))
    forced = _find_forced_log(outage, survivor)
    if loss.unread is not Unread.UNKNOWN:
        return loss
    loss = replace(loss, is_forced_again=_has_dropped_voters(outage))
    loss = loss.with_missing(find_missing(outage, survivor, forced))
    if forced is None:
        return loss
    # Members that an earlier recovery has removed may have continued on their own.
    if loss.extent == "none" and not hosts.removed_by and not has_quorum_without(set(forced.voters), forced.read):
        why = f"Every quorum includes a member that was read, and {survivor.name} has all of their writes."
        loss = replace(loss, why_complete=why)
    return replace(loss, forced=forced)


def _find_forced_log(outage: Outage, survivor: Candidate) -> ForcedLog | None:
    """Return what the forced start keeps; None if a quorum of WALs would not show every acknowledged write."""
    hosts = outage.hosts
    if any(map(has_unverified_copy, hosts.current)) or hosts.rejoined or find_blank_voters(hosts.current):
        return None  # A voter may have forgotten what it had acknowledged.
    if outage.half_forced or survivor.last_kept != survivor.last[1]:
        return None  # The end of a WAL is cut off.
    voters = {voter.member.id for voter in outage.voters}
    for facts in hosts.current:
        if facts.data is None or facts.name not in (survivor.name, outage.newest.name):
            continue
        if facts.data.has_outdated_members or voter_ids_of(facts.data.eventual_members) != voters:
            return None  # Another set of voters may have formed a quorum.
    read = [voter.member.id for voter in outage.voters if _is_accounted_for(voter, survivor)]
    term, index = survivor.last
    return ForcedLog(survivor.cluster_id, term, index, survivor.revision, tuple(sorted(voters)), tuple(read))


def _is_emptied_node_starting(outage: Outage) -> bool:
    """Return whether to wait for a booting kubeadm node. Its cluster could take writes between the survey and the backup."""
    # A node that has another history has started already, and its data has been compared.
    other_histories = outage.hosts.having(DataStatus.OTHER_HISTORY)
    return any(
        is_about_to_serve(facts, len(outage.voters)) for facts in outage.emptied if facts.name not in other_histories
    )


def _forcing_recovery(facts: HostFacts, hosts: Hosts) -> str:
    """Return the recovery that forced this host into a cluster of one and still has to start it; empty if none."""
    # A recovery with quorum can also leave one voter, by removing the others. It has forced nothing.
    if facts.own_marker is not None and facts.own_marker.forces:
        return facts.own_marker.recovery
    # A finished recovery counts only while members that it removed are present. Otherwise this is an ordinary cluster.
    if facts.forced_by is not None and facts.name in hosts.removed_by.values():
        return facts.forced_by.recovery
    return ""
