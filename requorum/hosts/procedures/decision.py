"""Decide what a run does, from its request and its survey.

Invariant: nothing here changes the run or a host. Each procedure is asked about a view of the run, and answers with a
diagnosis. So the same functions can tell what another request would lead to.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import cache

from requorum.common.consent import LossKind
from requorum.common.decisions import UNDECIDED
from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.hosts.diagnosis.client_hosts import add_client_hosts
from requorum.hosts.diagnosis.manual_edits import check_runbook_knows_runtime
from requorum.hosts.diagnosis.unknown_facts import check_known_for_renewal, describe_unknown_facts
from requorum.hosts.diagnosis.verdict.data_loss import with_missing_evidence, with_outvoted_hosts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.lost_hosts import check_lost_stay_stopped
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures import without_login
from requorum.hosts.procedures.joiners import leave_out_unfit
from requorum.hosts.procedures.outlook import look_ahead
from requorum.hosts.procedures.registry import (
    FOLLOW_UPS,
    Procedures,
    capabilities_of,
    repairable_faults,
    unknown_repairs,
)
from requorum.hosts.recovery.backups.fetch import check_reports_location
from requorum.hosts.recovery.run import Login, Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.offline.backups.snapshot_file import read_users
from requorum.run.causes import Repairable
from requorum.run.diagnosis import ChosenForce
from requorum.run.outlook import add_decisions


def give_verdict(run: Run) -> HostDiagnosis:
    """Return the verdict, the roles and the repairs. This is repeated for each survey until the cluster has settled."""
    run = run.with_diagnosis(None)
    procedures = Procedures(run).all
    ordinary = cache(
        lambda: (
            without_login.diagnose_start(run) or diagnose(run.inventory, run.survey, capabilities=capabilities_of(run))
        )
    )
    diagnosis = next(filter(None, (procedure.judge(ordinary) for procedure in procedures)), None) or ordinary()
    for procedure in procedures:
        diagnosis = procedure.knowing(diagnosis).diagnose(diagnosis)
    restored_revision = diagnosis.snapshot.revision if diagnosis.snapshot else 0
    loss = with_missing_evidence(diagnosis.possible_loss, run.survey, diagnosis.unknown_members, restored_revision)
    diagnosis = replace(
        diagnosis, possible_loss=with_outvoted_hosts(loss, run.inventory, run.survey, diagnosis.members)
    )
    return add_client_hosts(run.inventory, run.with_diagnosis(diagnosis).survey, run.client_hosts, diagnosis)


def decide(run: Run, verdict: HostDiagnosis, notes: Sequence[str] = ()) -> HostDiagnosis:
    """Return the diagnosis that the run acts on. `verdict` is from `give_verdict`, and `notes` end the evidence."""
    run = run.with_diagnosis(verdict)
    diagnosis, denials = _complete(run, verdict)
    diagnosis = leave_out_unfit(run, diagnosis, lambda other: _complete(other, give_verdict(other))[0])
    if run.request.renew_certificates and not diagnosis.down:
        diagnosis = diagnosis.refused(check_known_for_renewal(run.reached.values()))
    diagnosis = _refuse_missing_steps(run, diagnosis)
    diagnosis = diagnosis.refused(check_reports(run), first=True)
    diagnosis = _add_outlook(run, diagnosis, denials)
    if run.mode == "checks":
        diagnosis = diagnosis.with_plan(Repairable(repairable_faults(run.with_diagnosis(diagnosis))))
    return replace(diagnosis, proof=(*diagnosis.proof, *describe_unknown_facts(run.reached.values()), *notes))


def _complete(run: Run, verdict: HostDiagnosis) -> tuple[HostDiagnosis, list[Problem]]:
    """Return a verdict with what the login check, the platforms and the procedures add, and the failed logins."""
    auth_enabled, denials = _check_login(run.with_diagnosis(verdict))
    denials = without_login.complete_denials(run, verdict, denials)
    verdict = replace(verdict, lacks_login=without_login.can_do_without(run, verdict, denials))
    if verdict.lacks_login:
        denials = []
    diagnosis = verdict.with_plan(Login(auth_enabled)).refused(denials, first=True)
    for platform in run.platforms:
        diagnosis = platform.amend_diagnosis(run.with_diagnosis(diagnosis), diagnosis)
    return conclude(run, diagnosis), denials


def conclude(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Return a verdict with each procedure's plan and obstacles."""
    for procedure in Procedures(run).all:
        diagnosis = procedure.knowing(diagnosis).conclude(diagnosis)
    for follow_up in FOLLOW_UPS:
        diagnosis = follow_up(run.with_diagnosis(diagnosis))
    diagnosis = diagnosis.refused(check_lost_stay_stopped(run.inventory, run.survey, diagnosis))
    return _without_needless_force(run, diagnosis)


def _without_needless_force(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Withdraw the advice to name a survivor if that flag would also force an intact majority.

    The evidence is then about other hosts. It does not explain why the majority fails, so that has to be resolved first.
    """
    asked = add_decisions(UNDECIDED, diagnosis.problems)
    if not asked.survivor or run.inventory.consent.allows(LossKind.INTACT_MAJORITY):
        return diagnosis
    following = run.with_request(replace(run.request, decisions=run.inventory.decisions | asked))
    causes = give_verdict(following).plan(ChosenForce).causes
    if not causes:
        return diagnosis
    remedy = lines(
        f"Do not start etcd on {', '.join(diagnosis.other_cluster)}." if diagnosis.other_cluster else "",
        f"Resolve {causes[0].code} first. The next run then shows how to choose the data to keep.",
    )
    problems = list(causes)
    for problem in diagnosis.problems:
        if problem.decisions.survivor:
            problem = replace(problem, remedy=remedy, decisions=UNDECIDED, evidence=None)
        problems.append(problem)
    return replace(diagnosis, problems=(), advice=()).refused(problems)


def find_problems(run: Run) -> Sequence[Problem]:
    """Return why a run would refuse to act on its survey."""
    diagnosis = conclude(run, give_verdict(run))
    return (diagnosis.rollback or diagnosis).problems


def check_reports(run: Run) -> list[Problem]:
    """Return the problems with the location of the run's directory, if the control node is also an etcd host."""
    local = (facts for name, facts in run.reached.items() if run.inventory.host(name).is_local)
    return [problem for facts in local for problem in check_reports_location(facts, run.folder)]


def _check_login(run: Run) -> tuple[bool, list[Problem]]:
    diagnosis = run.current_diagnosis
    users = read_users(diagnosis.snapshot) if diagnosis.snapshot else None
    etcd = run.inventory.etcd
    return LoginCheck(etcd.auth, run.remotes, run.reached, diagnosis, users, etcd.keep_tail).run()


def _refuse_missing_steps(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Let an unknown repair or runtime replace all other problems, because their remedies do not allow for it."""
    problems = tuple(unknown_repairs(run))
    if run.mode != "checks":
        problems += tuple(check_runbook_knows_runtime(run.reached.values()))
    if not problems:
        return diagnosis
    if diagnosis.rollback:
        diagnosis = diagnosis.with_plan(replace(diagnosis.rollback, problems=problems))
    return replace(diagnosis, problems=(), advice=()).refused(problems)


def _add_outlook(run: Run, diagnosis: HostDiagnosis, denials: Sequence[Problem]) -> HostDiagnosis:
    outlook = look_ahead(
        run, (diagnosis.rollback or diagnosis).problems, lambda other: (*denials, *find_problems(other))
    )
    if not (advice := outlook.advice(run.mode)):
        return diagnosis
    if plan := diagnosis.rollback:
        return diagnosis if outlook.remaining else diagnosis.with_plan(replace(plan, continuation=advice))
    diagnosis = diagnosis.refused(outlook.later)
    return replace(diagnosis, advice=(*diagnosis.advice, advice))
