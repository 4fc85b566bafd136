"""Turn a survey into a verdict, a survivor and a role for each host.

Invariant: a new cluster is forced only if every host that might have newer data was either read or declared lost, and
too few voters have their data to form a quorum. Whatever cannot be established is refused. A majority is forced in only
two cases: `--survivor` asks for it because a start cannot help, or it has a quorum only through emptied voters.

The survivor is chosen in three steps. Each asks `etcd.survival`, which keeps the most data unless the operator wants otherwise.

1. `assessment.selection` keeps one history. Usually there is only one. Otherwise it is that of the named survivor, or else
   one that has every write of the others. The hosts with another history are discarded, and their data no longer counts.
2. `assessment.hosts` rules out the members of that history that cannot continue: their data is damaged, etcd crashes on
   it, it differs from that of a serving majority, or `--replace` names them. If a member that cannot start has writes that
   the others lack, the operator must choose between a salvage and their loss.
3. If the other voters serve, or are a majority that can be started, all of them keep their data. The survivor is then only
   the host through which the cluster is managed: that of an unfinished recovery, the leader, or the first to be started.
   Otherwise `assessment.survivor` chooses the voter with the newest WAL, or the named one, and a new cluster is forced
   from it. If the newest data cannot be forced, it asks for a salvage.

If an edit of the settings has cut off a majority that has its data, `undo` replaces the result with a request to undo it.

The diagnosis does no I/O, except through `Capabilities.compare`.
"""

from dataclasses import replace

from requorum.common.wording import Routine
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.assessment.capabilities import NO_CAPABILITIES, Capabilities
from requorum.hosts.diagnosis.assessment.excess import describe_excess
from requorum.hosts.diagnosis.assessment.histories import history_of
from requorum.hosts.diagnosis.assessment.hosts import DataStatus, assess_discarded, note_interference
from requorum.hosts.diagnosis.assessment.origins import is_empty_control_plane
from requorum.hosts.diagnosis.assessment.rejoined import find_rejoined_voters
from requorum.hosts.diagnosis.assessment.selection import Selection, select_history
from requorum.hosts.diagnosis.bump import find_interrupted_swap
from requorum.hosts.diagnosis.hazards.hidden_data import with_hidden_data
from requorum.hosts.diagnosis.hazards.misplaced_data import with_chosen_copy
from requorum.hosts.diagnosis.keep_stopped import stale_member_problems, stays_stopped
from requorum.hosts.diagnosis.lineage import find_stale_members
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.restores import find_resumable
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.diagnosis.verdict import evidence, moves, rules, with_quorum, without_quorum
from requorum.hosts.diagnosis.verdict.members import Hosts, Surveyed, classify
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, diagnose_single_survivor, in_order, unproven
from requorum.hosts.diagnosis.verdict.rules import first_objection
from requorum.hosts.diagnosis.verdict.undo import prefer_undo
from requorum.inventory import Inventory
from requorum.run.loss import SINCE_FORCED
from requorum.run.verdict import Verdict


def diagnose(inventory: Inventory, survey: Survey, *, capabilities: Capabilities = NO_CAPABILITIES) -> HostDiagnosis:
    """Return the diagnosis of a cluster, given what was read from each etcd host."""
    surveyed = Surveyed(inventory, _note_capabilities(survey, capabilities), capabilities)
    return prefer_undo(_diagnose(surveyed), surveyed, lambda undone: _diagnose(replace(surveyed, survey=undone)))


def _diagnose(surveyed: Surveyed) -> HostDiagnosis:
    inventory = surveyed.inventory
    capabilities = surveyed.capabilities
    early = _find_interrupted_work(surveyed) or _check_survey(surveyed)
    if early:
        return early
    selection = select_history(inventory, surveyed.reached, capabilities)
    if selection.problems:
        return _name_root_cause(_ask_for_history(selection), surveyed)
    hosts = classify(
        inventory, note_interference(surveyed.survey, selection), capabilities, assess_discarded(selection)
    )
    diagnosis = _judge(hosts)
    diagnosis = _consider_rejoined_voters(diagnosis, hosts)
    diagnosis = _check_stoppable(diagnosis, surveyed)
    diagnosis = _add_other_histories(diagnosis, surveyed, selection)
    return _name_root_cause(diagnosis, surveyed)


def _note_capabilities(survey: Survey, capabilities: Capabilities) -> Survey:
    """Note on each host whether the run can start its member, and which certificates it will have replaced by then."""
    noted = dict(survey)
    if not capabilities.repairs and not capabilities.renewed:
        return noted
    reached = reached_hosts(survey)
    has_quorum = any(facts.api.is_healthy for facts in reached)
    for facts in reached:
        data = facts.data
        renewed = capabilities.renewed.get(facts.name, ())
        # A member with an invalid certificate cannot be queried, but may still follow the quorum. Its database then
        # changes while it is read. That must not block the run that replaces the certificate.
        if renewed and has_quorum:
            data = _ignore_busy_database(data)
        certificates = replace(facts.certificates, renewed=renewed)
        noted[facts.name] = replace(
            facts, data=data, certificates=certificates, may_start=START in capabilities.repairs
        )
    return noted


def _ignore_busy_database(data: DataDir | None) -> DataDir | None:
    """Return the data as readable if etcd was writing to its database, provided that its WAL was read."""
    if data and data.busy and data.log:
        return replace(data, error="", busy=False)
    return data


def _find_interrupted_work(surveyed: Surveyed) -> HostDiagnosis | None:
    """Return the diagnosis of a restore or a swap of data that has to be finished before the data can be judged."""
    restore = find_resumable(surveyed.reached)
    # The ordinary rules take over once the restored cluster serves, or has lost so much that the restore cannot finish.
    if restore and not (restore.is_serving or restore.needs_recovery):
        return unproven((restore.describe(),), [restore.refuse_other(None)])

    # A revision bump swaps the survivor's data for a copy. In the middle of that, the rules would take the data for lost.
    bootstrapped = tuple(filter(is_empty_control_plane, surveyed.reached))
    swapping = find_interrupted_swap(surveyed.reached, [facts.name for facts in bootstrapped])
    if swapping is None:
        return None
    proof = (f"The recovery was interrupted while the data on {swapping.name} was being replaced with its copy.",)
    diagnosis = diagnose_single_survivor(surveyed, Verdict.UNFINISHED, swapping.name, SINCE_FORCED, proof)
    discarded = assess_discarded(Selection(history_of(swapping), settled=bootstrapped))
    problems = first_objection((rules.runtime_conflict, rules.unsupported_host), surveyed)
    return replace(diagnosis, assessments=tuple(discarded)).refused(problems)


def _check_survey(surveyed: Surveyed) -> HostDiagnosis | None:
    """Return a refusal if the survey may not show the members' data as it is."""
    problems = first_objection(rules.BEFORE_ASSESSMENT, surveyed)
    if not problems:
        return None
    # One command has to include the decisions that follow once the chosen copy is put back.
    later = with_chosen_copy(surveyed.inventory, surveyed.survey)
    if later:
        following = diagnose(surveyed.inventory, later, capabilities=replace(surveyed.capabilities, compare=None))
        problems += [problem for problem in following.problems if problem.decisions]
    return unproven((), problems)


def _ask_for_history(selection: Selection) -> HostDiagnosis:
    refusal = unproven(selection.describe(), selection.problems)
    return replace(refusal, assessments=tuple(assess_discarded(selection)))


def _judge(hosts: Hosts) -> HostDiagnosis:
    """Return the mildest plan that can work for the kept history, or the refusal of the first rule that objects."""
    assessed = tuple(hosts.assessments.values())
    unreplaced = tuple(assessment for assessment in assessed if assessment.status is not DataStatus.FAULTY)
    problems = first_objection(rules.EVERY_CLUSTER, hosts)
    if problems:
        return replace(unproven((), problems), assessments=unreplaced, excess=hosts.undecided_excess)
    diagnosis = with_quorum.judge(hosts) if hosts.healthy else without_quorum.judge(hosts)

    # If every member is faulty, there is no cluster to rejoin, so none is reported as being replaced.
    can_rejoin = hosts.healthy or any(not candidate.fault for candidate in hosts.candidates)
    diagnosis = replace(diagnosis, assessments=assessed if can_rejoin else unreplaced)
    diagnosis = replace(
        diagnosis, proof=(*diagnosis.proof, *map(Routine, diagnosis.replaced), *moves.describe_moves(hosts))
    )
    if diagnosis.possible_loss:  # A refusal without a plan states no loss.
        given_up = describe_excess(hosts.excess)
        diagnosis = replace(diagnosis, possible_loss=replace(diagnosis.possible_loss, given_up=given_up))
    obstacles = moves.obstacles(hosts, diagnosis.survivor, (diagnosis.survivor, *diagnosis.joiners))
    return _add_earlier_recoveries(diagnosis.refused(obstacles), hosts)


def _add_earlier_recoveries(diagnosis: HostDiagnosis, hosts: Hosts) -> HostDiagnosis:
    """Add the members that earlier recoveries have removed, and the writes that are lost with their survivors."""
    stale = hosts.stale
    losses = [survivor.loss for survivor in hosts.lost_survivors.values()]
    diagnosis = replace(
        diagnosis,
        stale_members=in_order(hosts.inventory, {*hosts.removed_by, *diagnosis.stale_members}),
        unfenced=tuple(facts.name for facts in stale if not stays_stopped(facts)),
        proof=(*diagnosis.proof, *evidence.describe_stale_members(hosts), *losses),
        possible_loss=replace(diagnosis.possible_loss, earlier=tuple(losses)),
    )
    # A run that continues fences the stale members itself.
    return diagnosis if diagnosis.may_continue else diagnosis.refused(stale_member_problems(stale), first=True)


def _consider_rejoined_voters(diagnosis: HostDiagnosis, hosts: Hosts) -> HostDiagnosis:
    """Prefer a forced start with a revision bump if emptied voters have restored the quorum. See `assessment.rejoined`."""
    rejoined = find_rejoined_voters(hosts.kept)
    if rejoined is None:
        return diagnosis
    # The second judgement below ignores the data of the rejoined hosts, and could miss what a rule has objected to.
    if diagnosis.verdict is Verdict.UNPROVEN:
        return diagnosis
    if rejoined.allows_bump(hosts.inventory):
        survey = note_interference(hosts.survey, rejoined.selection)
        discarded = (*diagnosis.having(DataStatus.OTHER_HISTORY), *rejoined.assess())
        forced = _judge(classify(hosts.inventory, survey, hosts.capabilities, discarded))
        # If the force is refused, a cluster that serves keeps its ordinary plan, and does without the bump.
        if forced.acts or not rejoined.survivor.api.is_healthy:
            # That judgement only assumes that there is no quorum, so its proof must not claim it.
            proof = (rejoined.description, *(line for line in forced.proof if line != evidence.NO_QUORUM))
            meaning = ""
            if forced.verdict is Verdict.LOST:
                meaning = "Quorum was lost, and has returned only through a member that lost its data."
            return replace(forced, proof=proof, meaning=meaning, settling=rejoined.is_electing)
    if not diagnosis.possible_loss:
        return diagnosis
    # This doubt is about the kept history. What is lost with discarded data still holds.
    loss = replace(
        diagnosis.possible_loss,
        known=rejoined.loss_without_bump,
        why_none="",
        why_complete="",
        extent="some" if diagnosis.possible_loss.extent == "some" else "unknown",
        is_past_unknown=True,
    )
    return replace(diagnosis, possible_loss=loss)


def _check_stoppable(diagnosis: HostDiagnosis, surveyed: Surveyed) -> HostDiagnosis:
    down = diagnosis.members if diagnosis.down else ()
    return diagnosis.refused(rules.check_stoppable(surveyed, down, diagnosis.others))


def _add_other_histories(diagnosis: HostDiagnosis, surveyed: Surveyed, selection: Selection) -> HostDiagnosis:
    """Add the comparison and its loss. An emptied host that returns after its removal is fenced at once, as any other."""
    if not selection.discarded:
        return diagnosis
    removers = find_stale_members(surveyed.reached)
    returned = set()
    for facts in surveyed.reached:
        # A removal counts only if the kept history has made it.
        is_removed = facts.name in removers and removers[facts.name] not in diagnosis.other_cluster
        if is_removed and facts.name in selection.bootstrapped and not stays_stopped(facts):
            returned.add(facts.name)
    inventory = surveyed.inventory
    loss = diagnosis.possible_loss
    if loss:
        loss = replace(
            loss,
            other_histories=selection.describe_loss(inventory),
            has_other_histories_writes=selection.keeps_every_write(inventory),
            has_lost_writes=any(lacks.count and not lacks.doubt for _, lacks in selection.others),
        )
    return replace(
        diagnosis,
        proof=(*selection.describe(), *diagnosis.proof),
        possible_loss=loss,
        stale_members=in_order(inventory, {*diagnosis.stale_members, *returned}),
        unfenced=in_order(inventory, {*diagnosis.unfenced, *returned}),
        is_survivor_exposed=diagnosis.survivor in selection.exposed,
    )


def _name_root_cause(diagnosis: HostDiagnosis, surveyed: Surveyed) -> HostDiagnosis:
    """Replace the findings that only follow from hidden data with that cause. A plan that does not need it stays."""
    problems = tuple(with_hidden_data(diagnosis.problems, surveyed.reached, surveyed.inventory))
    needed = {diagnosis.survivor}
    for facts in surveyed.reached:
        if facts.name in diagnosis.others and facts.machine.inaccessible:
            needed.add(facts.name)
    if diagnosis.acts and any(problem.host in needed for problem in problems):
        return unproven((), problems)  # The plan would keep what is below a mount point, or replace unseen data.
    if diagnosis.may_continue or problems == diagnosis.problems:
        return diagnosis
    return replace(diagnosis, advice=()).with_problems(problems)
