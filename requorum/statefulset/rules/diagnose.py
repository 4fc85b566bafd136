"""Give the verdict on a StatefulSet.

`_plan` chooses the work. It resumes a rebuild that has begun to install its data, leaves a healthy cluster alone, and
otherwise asks `repair` and then `outage`. Any rule can end the diagnosis by raising RefusalError.
"""

from dataclasses import replace

from requorum.audit.journal.records import Mode
from requorum.common import invocation
from requorum.common.consent import Consent
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence, Problem, RefusalError, refuse_if
from requorum.common.wording import Routine, command, lines, rerun_with
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.storage.membership import quorum_of
from requorum.run.diagnosis import Diagnosis
from requorum.run.force_guard import MemberAnswer, check_force_requested
from requorum.run.loss import Loss
from requorum.run.outlook import Outlook, add_decisions
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.marker import LAST_RESTORE, Rebuild, describe_restore
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.rules.causes import advise_plan, explain_failure, find_full_volume, find_pod_cause
from requorum.statefulset.rules.fence import check_fence, fence_after_rebuild
from requorum.statefulset.rules.login import check_asked, check_restored_login
from requorum.statefulset.rules.losses import describe_loss
from requorum.statefulset.rules.members import check_members_without_pod, check_served_data, examine_members
from requorum.statefulset.rules.misplaced import check_left_behind, describe_left_behind
from requorum.statefulset.rules.names import check_dns, plan_names
from requorum.statefulset.rules.outage import plan_outage
from requorum.statefulset.rules.quota import is_full
from requorum.statefulset.rules.repair import plan_repair
from requorum.statefulset.rules.rollout import check_staged_image, protect_quorum
from requorum.statefulset.rules.traps import check_owner, check_settings, check_start_without_quorum, check_storage
from requorum.statefulset.rules.work import Inspector, Work


def diagnose_statefulset(survey: Survey, decisions: Decisions, inspector: Inspector, run: str, mode: Mode) -> Diagnosis:
    """Return the verdict with its `Work`. A refusal lists every decision that the operator has to make."""
    try:
        work = plan_names(survey, _plan(survey, decisions, inspector, run), inspector)
        refuse_if(_check_lost_stay_stopped(work, decisions, mode))
        refuse_if(_check_lost_still_listed(survey, work))
        return _describe_work(survey, work, describe_loss(survey, work, inspector))
    except RefusalError as refusal:
        problems = list(refusal.problems)
        diagnosis = replace(_describe_state(survey), settling=refusal.may_pass)

    # Plan again as if the advised flags were given. Otherwise the operator would learn of only one flag in each run.
    asked = UNDECIDED
    wanted = add_decisions(asked, problems)
    while wanted != asked:
        asked = wanted
        later = find_problems(survey, decisions | asked, inspector, run)
        problems += [problem for problem in later if problem.decisions and problem not in problems]
        wanted = add_decisions(asked, problems)

    refused = diagnosis.refused([protect_quorum(survey, problem) for problem in problems])
    needs_rebuild = any(problem.code in ("replay-would-lose-data", "no-usable-data") for problem in problems)
    if needs_rebuild and not survey.serving:
        # A member that has yet to be declared lost may come back with its data.
        refused = replace(refused, verdict=Verdict.UNPROVEN if asked.lost else Verdict.LOST)
    return add_outlook(refused, mode)


def add_outlook(refusal: Diagnosis, mode: Mode) -> Diagnosis:
    """Add the command that makes all decisions for which the problems ask, if there are any."""
    advice = Outlook(add_decisions(UNDECIDED, refusal.problems), (), ()).advice(mode)
    return replace(refusal, advice=(*refusal.advice, advice)) if advice else refusal


def find_problems(survey: Survey, decisions: Decisions, inspector: Inspector, run: str) -> list[Problem]:
    """Return why a run with these decisions would be refused."""
    try:
        _plan(survey, decisions, inspector, run)
    except RefusalError as refusal:
        return list(refusal.problems)
    return []


def _plan(survey: Survey, decisions: Decisions, inspector: Inspector, run: str) -> Work:
    """Return the mildest work that gives a healthy cluster with the requested data. Raises RefusalError."""
    # A refused login or a failed exec looks like an outage, although the cluster may be serving.
    if not survey.serving:
        _require_asked(survey, decisions, inspector)
    request = inspector.identify_request()
    rebuild = survey.rebuild
    # The old data has been moved aside, so the marker decides instead of the volumes.
    if rebuild and _is_half_installed(survey, rebuild):
        return _resume(survey, rebuild, request, decisions)
    # The operator repeats the command to resume it, which must not restore the snapshot a second time.
    if request and _is_restored_already(survey, request):
        request = ""
    if not (request or decisions.replace or find_faults(survey)):
        # Pods whose data directory has changed form an empty cluster, which looks healthy.
        refuse_if(check_left_behind(survey, inspector))
        return Work(kept=names_of(survey.serving), warnings=tuple(describe_left_behind(survey, inspector)))

    refuse_if([*check_owner(survey.workload), *check_settings(survey)])
    begun = survey.uninstalled_rebuild
    # Without its snapshot, an interrupted restore would turn into a salvage of the data that it was to replace.
    if begun and begun.request and not request:
        remedy = lines("Rerun the command that began it, or roll it back:", command(invocation.command("abort")))
        raise RefusalError([Problem("restore-unfinished", "", "A restore has begun, and has not finished.", remedy)])
    work = None
    # A restore or a begun rebuild goes ahead even if the members still serve.
    if survey.serving and not request and not begun:
        work = plan_repair(survey, decisions, inspector)
    if work is None:
        _require_asked(survey, decisions, inspector)
        work = plan_outage(survey, decisions, inspector, request, run)
        if work.rebuild and not request and not begun:
            refuse_if(check_force_requested(_list_serving(survey), work.newest_source, Consent(decisions)))
    # A member that is replaced need not answer, but the run has to verify those that it keeps.
    refuse_if(check_asked(survey, among=work.kept), may_pass=True)
    _require_login_after_rebuild(survey, work, inspector)
    refuse_if(check_staged_image(survey, work.restarted))
    # A rebuild whose members have all started stays part of the work, so that its last steps are run.
    return replace(work, rebuild=work.rebuild or rebuild)


def _list_serving(survey: Survey) -> list[MemberAnswer]:
    serving = []
    for replica in survey.serving:
        is_blank = replica.revision == 1  # An empty store has revision 1.
        members = replica.members or survey.members
        serving.append(MemberAnswer(replica.name, replica.status, is_blank, len(members.members)))
    return serving


def _check_lost_stay_stopped(work: Work, decisions: Decisions, mode: Mode) -> list[Problem]:
    """Return the pods that are declared lost but would end as members. The controller runs every pod that it can."""
    named = list(filter(Consent(decisions).keeps_stopped, work.final_members))
    if not named:
        return []
    without = replace(decisions, lost=tuple(name for name in decisions.lost if name not in named))
    summary = "It is declared lost, but its volume can be mounted, so the StatefulSet would keep running it."
    remedy = lines("To keep such a pod as a member, run:", command(invocation.instead(mode, without)))
    return [Problem("member-declared-lost", name, summary, remedy) for name in named]


def _check_lost_still_listed(survey: Survey, work: Work) -> list[Problem]:
    """Return the faults of lost pods that are still members, if the run would otherwise call the cluster healthy."""
    if _choose_verdict(survey, work) is not Verdict.HEALTHY:
        return []
    unchanged = "`--lost` removes its member only if another repair needs that."
    problems = []
    for name in work.lost:
        replica = survey.replicas[name]
        if not any(map(replica.is_listed_as, survey.members.members)):
            continue
        for problem in _explain_without_volume(survey, replica):
            problems.append(replace(problem, summary=lines(problem.summary, unchanged)))
    return problems


def _require_login_after_rebuild(survey: Survey, work: Work, inspector: Inspector) -> None:
    """Raise RefusalError if a rebuild would end with a cluster that Requorum cannot query."""
    if work.rebuild is None or work.forecast is None:
        return
    replica = survey.replicas[work.rebuild.pods[0]]
    users = work.forecast.users
    login = inspector.login(replica.name, with_password=users is not None)
    refuse_if(check_restored_login(login, replica.settings, users, is_predicted=not work.forecast.sha256))


def _require_asked(survey: Survey, decisions: Decisions, inspector: Inspector) -> None:
    """Raise RefusalError if a member could not be asked. An expired certificate is named as the cause.

    A member that is declared lost need not answer if its node runs neither a command nor a new pod.
    """
    rejecting = [replica for replica in survey.unasked if replica.obstacle is Obstacle.TLS]
    if rejecting:
        # This raises for a faulty certificate, which tells the operator more than a failed connection does.
        examine_members(survey, rejecting, decisions, inspector)
    without_exec = names_of(replica for replica in survey.unasked if replica.obstacle is Obstacle.EXEC)
    lost: tuple[str, ...] = ()
    declared = [survey.replicas[name] for name in without_exec if Consent(decisions).is_lost(name)]
    if declared:
        lost = examine_members(survey, declared, decisions, inspector).lost

    problems = []
    for problem in check_asked(survey):
        if problem.host in lost:
            continue
        # If exec fails in every pod, nothing shows that this member's own node is at fault.
        if problem.host in without_exec and len(without_exec) < len(survey.replicas):
            problem = _advise_on_lost(survey.replicas[problem.host], problem, decisions, inspector)
        problems.append(problem)
    may_pass = all(replica.obstacle and replica.obstacle.may_pass for replica in survey.unasked)
    refuse_if(problems, may_pass=may_pass)


def _advise_on_lost(replica: Replica, problem: Problem, decisions: Decisions, inspector: Inspector) -> Problem:
    """Offer `--lost` only for a member whose node has also failed to start a reader."""
    if Consent(decisions).is_lost(problem.host):
        return replace(
            problem, summary=lines(problem.summary, "`--lost` does not apply, because its volume can be read.")
        )
    obstacle = inspector.volumes([replica])[replica.name].obstacle
    if obstacle is None or obstacle.code != "volume-not-mounted":
        return problem
    decision = Decisions(lost=(problem.host,))
    advice = f"Its node starts no pods either. Only if it cannot be brought back, {rerun_with(decision)}."
    return replace(problem, evidence=Evidence.UNREACHABLE_HOST).offering(decision, advice)


def _is_half_installed(survey: Survey, rebuild: Rebuild) -> bool:
    """Return whether a rebuild has begun to exchange the data, and has not yet given every member its pod."""
    if rebuild.stage == "starting":
        # Once all pods exist, they are judged like any others, so that the reason of a failure is found.
        return any(survey.replicas[name].pod is None for name in rebuild.pods)
    return rebuild.stage != "stopping"


def _resume(survey: Survey, rebuild: Rebuild, request: str, decisions: Decisions) -> Work:
    """Return the rest of a rebuild whose snapshot is on the volumes."""
    # Some volumes may have their old files back. Old and restored members must not serve together.
    if rebuild.stage == "aborting":
        remedy = lines("Finish it:", command(invocation.command("abort")))
        raise RefusalError([Problem("abort-incomplete", "", "A rollback has begun, and has not finished.", remedy)])
    if request not in ("", rebuild.request):
        remedy = lines("Finish that one first:", command(invocation.command("recovery", restore="")))
        raise RefusalError([Problem("restore-other-snapshot", "", "A rebuild from other data is unfinished.", remedy)])
    refuse_if(check_start_without_quorum(survey))
    restored = [name for name in rebuild.pods if not Consent(decisions).is_lost(name)]
    # The restored data already lists all of the rebuild's pods as voters.
    if len(restored) < quorum_of(len(rebuild.pods)):
        summary = "Without the pods that are declared lost, the restored cluster has no quorum."
        raise RefusalError(
            [Problem("restore-host-missing", "", summary, "Bring their nodes back, and rerun without `--lost`.")]
        )
    present = {*restored, *(replacement.pod for replacement in survey.replacements)}
    start = tuple(restored)
    if rebuild.stage != "installing":  # A restored member that already runs is not stopped again.
        start = tuple(name for name in restored if not survey.replicas[name].is_running)
    joined = _list_joined(survey, rebuild)
    frees_space = False
    if rebuild.restored:
        settings = survey.replicas[rebuild.pods[0]].settings
        frees_space = is_full(rebuild.restored.size, settings, had_alarm=survey.has_alarm(NOSPACE))
    work = Work(
        rebuild=rebuild,
        start=start,
        frees_space=frees_space,
        replacements=tuple(late for late in survey.replacements if late.pod not in joined),
        kept=(*restored, *joined),
        lost=tuple(name for name in survey.replicas if name not in present),
    )
    return fence_after_rebuild(survey, work)


def _list_joined(survey: Survey, rebuild: Rebuild) -> list[str]:
    """Return the pods that did not get the snapshot, and have joined the restored cluster since."""
    if rebuild.restored is None:
        return []
    joined = []
    for replica in survey.serving:
        if replica.name in rebuild.pods:
            continue
        # It is not enough that the pod serves, because it may serve another cluster.
        if replica.status and f"{replica.status.cluster_id:x}" == rebuild.restored.cluster_id:
            joined.append(replica.name)
    return joined


def _is_restored_already(survey: Survey, request: str) -> bool:
    """Return whether the cluster comes from this request. Raises RefusalError if clients have written to it since."""
    if survey.rebuild:
        return survey.rebuild.stage == "starting" and survey.rebuild.request == request
    # A finished restore has no marker, but leaves this annotation. It counts only for the cluster that it has made.
    record, _, revision = survey.workload.annotations.get(LAST_RESTORE, "").rpartition(" at revision ")
    if record != describe_restore(request, f"{survey.members.cluster_id:x}"):
        return False
    if all(str(replica.revision) == revision for replica in survey.serving):
        return True
    forget = survey.target.command("annotate", f"statefulset/{survey.workload.name}", f"{LAST_RESTORE}-")
    remedy = lines("Only if you want to discard those writes, remove the record of that restore and rerun:", forget)
    summary = "The cluster was already restored in this way, and clients have written to it since."
    raise RefusalError([Problem("restore-already-done", "", summary, remedy)])


def _describe_state(survey: Survey) -> Diagnosis:
    """Return the verdict that the members' answers alone establish."""
    serving = names_of(survey.serving)
    if survey.is_quorum_unknown:
        names = ", ".join(replica.name for replica in survey.failed if replica.obstacle or replica.node_error)
        meaning = "It is unknown whether the cluster has quorum."
        return Diagnosis(Verdict.UNPROVEN, (Routine(f"Requorum cannot ask {names}."),), meaning=meaning)
    if survey.unasked and not serving:
        names = ", ".join(names_of(survey.unasked))
        return Diagnosis(
            Verdict.UNPROVEN, (f"Too few members serve for a quorum, even with {names}, which Requorum cannot ask.",)
        )
    if not serving:
        return Diagnosis(Verdict.UNPROVEN, (Routine("No member serves a linearizable read."),))
    # The members serve different data, and their answers do not show which is the real one.
    if len(survey.histories) > 1:
        return Diagnosis(Verdict.UNPROVEN, ())
    return _describe_quorum(survey)


def _describe_quorum(survey: Survey) -> Diagnosis:
    """Return the verdict on a cluster whose serving members agree."""
    serving = names_of(survey.serving)
    proof: list[str] = [Routine(f"These members serve linearizable reads of the same data: {', '.join(serving)}.")]
    if survey.lacks_hashes:
        proof = [
            "The members' revisions agree, but their keys were not compared, because the image has no shell to log in with. "
            f"{invocation.name('plan')} compares them from a temporary pod."
        ]
    for replica in survey.serving:
        # A member in a crash loop can happen to serve during the survey.
        if replica.pod and replica.pod.restarts > 1 and replica.pod.last_exit:
            ending = replica.pod.last_exit
            how = f"{ending.get('reason')}, exit code {ending.get('exitCode')}, at {ending.get('finishedAt')}"
            proof.append(f"{replica.name}: Its container has restarted {replica.pod.restarts} times (last: {how}).")
    verdict = Verdict.HEALTHY
    if survey.marker:
        verdict = Verdict.UNFINISHED
    elif find_faults(survey):
        verdict = Verdict.DEGRADED
    meaning = ""
    if survey.unasked:
        meaning = f"The cluster has quorum, but Requorum cannot ask {', '.join(names_of(survey.unasked))}."
    elif verdict is Verdict.DEGRADED and not survey.failed:
        meaning = "The cluster has quorum, but needs a repair."
    never_written = all(replica.revision <= 1 for replica in survey.serving)  # An empty store has revision 1.
    return Diagnosis(verdict, tuple(proof), meaning=meaning, members=serving, never_written=never_written)


def _choose_verdict(survey: Survey, work: Work) -> Verdict:
    if work.rebuild and work.stops_all:
        # The operator has chosen other data, so this rebuild is no sign of a lost quorum.
        if work.rebuild.request or survey.serving:
            return Verdict.RESTORE
        # Members that a probe keeps stopping serve now and then, which must not change the verdict.
        if work.fatal_alarm:
            return Verdict.RESTORE
        return Verdict.LOST
    # An interrupted repair whose cluster is down needs a start first, and gets that verdict.
    if survey.marker and (survey.serving or work.rebuild):
        return Verdict.UNFINISHED
    if not survey.serving:
        return Verdict.RESTARTABLE
    if work.start or work.repairs or work.moves_fence:
        return Verdict.DEGRADED
    return Verdict.HEALTHY


def _describe_work(survey: Survey, work: Work, loss: Loss) -> Diagnosis:
    state = _describe_state(survey)
    verdict = _choose_verdict(survey, work)
    reasons = [Routine(f"{replacement.pod}: {replacement.reason}") for replacement in work.replacements]
    return replace(
        state,
        verdict=verdict,
        proof=(*state.proof, *reasons, *work.warnings, *(work.forecast.notes if work.forecast else ())),
        meaning="The cluster has quorum, but needs a repair." if verdict is Verdict.DEGRADED else "",
        possible_loss=loss,
        to_start=work.start,
    ).with_plan(work)


def diagnose_without_volumes(survey: Survey) -> Diagnosis:
    """Return the verdict of a check, which creates no pod and so has only etcd's answers and the logs."""
    diagnosis = _describe_state(survey)
    if survey.is_quorum_unknown:
        return diagnosis
    if survey.marker and not survey.serving:
        return replace(
            diagnosis, verdict=Verdict.UNFINISHED, meaning="A recovery has begun, and has not finished.", down=True
        )
    # A member that is only down may have intact data. Quorum counts as lost only if the logs rule out a majority.
    unusable = [replica for replica in survey.failed if replica.log.crash or replica.log.is_rejected]
    if not survey.serving and len(survey.replicas) - len(unusable) < quorum_of(len(survey.replicas)):
        return replace(diagnosis, verdict=Verdict.LOST)
    return replace(diagnosis, down=not survey.serving)


def _explain_without_volume(survey: Survey, replica: Replica) -> list[Problem]:
    """Return why a member does not serve, as far as its pod and its log show that."""
    # This pod is meant to be down, and `check_fence` reports it.
    if replica.name in survey.fenced and replica.name not in survey.workload.pods_in_range:
        return []
    # A member that could not be asked may be serving, whatever its log says.
    if replica.obstacle:
        return [explain_failure(survey, replica)]
    # The data is not on a claim. Any other remedy could replace the pod, and delete the data with it.
    if replica.settings.data_dir and not replica.claims:
        return list(check_storage(survey, [replica]))
    # A cause outside etcd comes first, because a new member would meet it too.
    cause = find_pod_cause(survey, replica) or find_full_volume(replica, None)
    if cause:
        return [protect_quorum(survey, cause)]
    if replica.log.crash or replica.log.is_rejected:
        fault = "The other members reject this one." if replica.log.is_rejected else "etcd crashes on its data."
        summary = lines(fault, *map(command, replica.log.errors[-1:]))
        return [Problem("repair-needed", replica.name, summary, advise_plan())]
    return [replace(explain_failure(survey, replica), remedy=lines(replica.log.remedy, advise_plan()))]


def find_faults(survey: Survey) -> list[Problem]:
    """Return everything that keeps a cluster from being healthy, as far as that shows without its volumes."""
    problems = [*check_served_data(survey), *check_dns(survey), *check_fence(survey)]
    problems += check_members_without_pod(survey, survey.members.members, UNDECIDED)
    for replica in survey.failed:
        problems += _explain_without_volume(survey, replica)
    if survey.has_alarm(NOSPACE):
        summary = "A full quota has raised the NOSPACE alarm. etcd refuses writes until it is disarmed."
        problems.append(Problem("alarm-nospace", "", summary, advise_plan()))
    if survey.has_alarm(CORRUPT):
        summary = "The CORRUPT alarm is raised, so etcd refuses writes."
        problems.append(Problem("alarm-corrupt", "", summary, advise_plan()))
    if survey.marker:
        summary = f"Recovery {survey.marker.recovery} by {survey.marker.operator} is unfinished."
        problems.append(Problem("recovery-leftover", "", summary, advise_plan()))
    return problems
