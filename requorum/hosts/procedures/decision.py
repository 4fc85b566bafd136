"""Decide what a run does, from its request and its survey.

Invariant: nothing here changes the run or a host. Each procedure is asked about a view of the run, and answers with a
diagnosis. So the same functions can tell what another request would lead to.

The diagnosis passes through these stages. Each may refuse, and may otherwise change what is listed here.

    `give_verdict`, after each survey
    1. `Procedure.give_own_verdict`   A restore or an undelete replaces the ordinary verdict, the survivor and the roles.
    2. `Procedure.diagnose`           Each repair adds its work, which usually turns `healthy` into `unfinished`.
                                      The certificates' repair can also lift a refusal and choose another survivor.
                                      The recovery can put back the survivor of an approved plan.
    3. The guard, the loss and        A plan that stops a cluster which takes writes needs a flag, or becomes `unproven`.
       client hosts                   The loss is completed, and the kept data is compared with the newest backup.
                                      A client host can make the verdict `unfinished` or `unproven`.

    `decide`, once the cluster has settled
    4. The login                      The run can turn out to need no login.
    5. The platforms                  A pending edit turns `healthy` into `unfinished`.
    6. `Procedure.conclude`           Plans are added, also by `FOLLOW_UPS`. The verdict and the survivor stay as they are.
    7. Unfit joiners                  Stages 1 to 6 are repeated without them, and that result can replace everything.
    8. The last checks, the outlook   They can replace the problems and the advice, but not the verdict.

Within a stage, the procedures are asked in the order of `Procedures.all`. `registry.py` gives the reasons for it.
`inspection.examine` calls both functions, and the hooks that act on hosts.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import NamedTuple

from requorum.common.consent import LossKind
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.common.trial import UnreadDataError, as_trial
from requorum.common.wording import lines
from requorum.hosts.diagnosis.client_hosts import add_client_hosts
from requorum.hosts.diagnosis.edit_trial import try_edit
from requorum.hosts.diagnosis.observations import list_observations
from requorum.hosts.diagnosis.unknown_facts import check_known_for_renewal, describe_unknown_facts
from requorum.hosts.diagnosis.verdict.data_loss import with_missing_evidence, with_outvoted_hosts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.kept_data import list_kept_data
from requorum.hosts.diagnosis.verdict.lost_hosts import check_lost_stay_stopped
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.diagnosis.verdict.serving import spare_serving_cluster
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures import without_login
from requorum.hosts.procedures.base import Procedure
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
from requorum.run.advice import Trial
from requorum.run.backup_ahead import consider_backups, put_backup_first
from requorum.run.causes import Repairable
from requorum.run.diagnosis import ChosenForce
from requorum.run.outlook import add_decisions


class _CheckedLogin(NamedTuple):
    diagnosis: HostDiagnosis
    denials: list[Problem]
    """The failed logins for which `diagnosis` refuses."""


def give_verdict(run: Run) -> HostDiagnosis:
    """Return the verdict, the roles and the repairs. This is repeated for each survey until the cluster has settled."""
    run = run.with_diagnosis(None)  # The previous survey's diagnosis must not influence this one.
    procedures = Procedures(run).all
    diagnosis = _give_first_verdict(run, procedures)
    for procedure in procedures:
        diagnosis = procedure.with_diagnosis(diagnosis).diagnose(diagnosis)
    diagnosis = spare_serving_cluster(diagnosis, list(run.reached.values()), run.inventory.consent)
    # The loss depends on the members that are kept, which a repair may have changed.
    diagnosis = _complete_loss(run, diagnosis)
    diagnosis = _consider_backups(run, diagnosis)
    survey = run.with_diagnosis(diagnosis).survey  # A restore brings its own view of the survey.
    return add_client_hosts(run.inventory, survey, run.client_hosts, diagnosis)


def decide(run: Run, verdict: HostDiagnosis, notes: Sequence[str] = ()) -> HostDiagnosis:
    """Return the diagnosis that the run acts on. `verdict` is from `give_verdict`, and `notes` end the evidence."""
    run = run.with_diagnosis(verdict)
    login = _check_login(run, verdict)
    diagnosis = _add_plans(run, login.diagnosis)
    # This may start afresh. A check above this line is lost then, unless `_plan_afresh` repeats it.
    diagnosis = leave_out_unfit(run, diagnosis, _plan_afresh)

    if run.request.renew_certificates and not diagnosis.down:
        diagnosis = diagnosis.refused(check_known_for_renewal(run.reached.values()))
    # This may drop all problems so far. One that has to be reported in any case is added below it.
    diagnosis = _refuse_unknown_repairs(run, diagnosis)
    diagnosis = diagnosis.refused(check_reports(run), first=True)

    # The outlook tells how to get past the problems, so it needs all of them.
    diagnosis = advise(run, diagnosis, login.denials)
    if run.mode == "checks":
        diagnosis = diagnosis.with_plan(Repairable(repairable_faults(run.with_diagnosis(diagnosis))))
    observations = list_observations(run.reached.values(), diagnosis.problems)
    unknown = describe_unknown_facts(run.reached.values())
    return replace(diagnosis, proof=(*diagnosis.proof, *observations, *unknown, *notes))


def _give_first_verdict(run: Run, procedures: Sequence[Procedure]) -> HostDiagnosis:
    """Return the verdict of the first procedure that has its own, or else the ordinary one."""

    @cache  # A restore may need it several times, or not at all.
    def ordinary() -> HostDiagnosis:
        start_without_login = without_login.diagnose_start(run)
        return start_without_login or diagnose(run.inventory, run.survey, capabilities=capabilities_of(run))

    for procedure in procedures:
        if own_verdict := procedure.give_own_verdict(ordinary):
            return own_verdict
    return ordinary()


def _complete_loss(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Add the hosts that may have further writes to the possible loss, unless the kept members must have those too."""
    restored_revision = diagnosis.snapshot.revision if diagnosis.snapshot else 0
    loss = with_missing_evidence(diagnosis.possible_loss, run.survey, diagnosis.unknown_members, restored_revision)
    loss = with_outvoted_hosts(loss, run.inventory, run.survey, diagnosis.members)
    return replace(diagnosis, possible_loss=loss)


def _consider_backups(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Refuse a plan that lacks writes of the newest backup, and advise no flag that leads to such a plan."""
    if run.mode == "abort":
        return diagnosis

    def plan_with(flags: Decisions) -> HostDiagnosis:
        return give_verdict(run.with_request(replace(run.request, decisions=run.inventory.decisions | flags)))

    consent = run.inventory.consent
    if diagnosis.problems:
        return put_backup_first(diagnosis, run.newest_backups, consent, plan_with)
    return consider_backups(diagnosis, list_kept_data(diagnosis, run.reached), run.newest_backups, run.request, consent)


def _check_login(run: Run, diagnosis: HostDiagnosis) -> _CheckedLogin:
    """Record whether etcd needs a login. Refuse if that fails, unless the run only starts members and can do without."""
    view = run.with_diagnosis(diagnosis)
    snapshot = diagnosis.snapshot
    users = read_users(snapshot) if snapshot and snapshot.local_path else None  # A replay may only be predicted.
    etcd = view.inventory.etcd
    auth_enabled, denials = LoginCheck(etcd.auth, view.remotes, view.reached, diagnosis, users, etcd.keep_tail).run()
    denials = without_login.complete_denials(run, diagnosis, denials)
    lacks_login = without_login.can_do_without(run, diagnosis, denials)
    if lacks_login:
        denials = []
    diagnosis = replace(diagnosis, lacks_login=lacks_login).with_plan(Login(auth_enabled))
    return _CheckedLogin(diagnosis.refused(denials, first=True), denials)


def _add_plans(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Add what the platforms and the procedures plan. A platform can still change the verdict, so it comes first."""
    for platform in run.platforms:
        diagnosis = platform.amend_diagnosis(run.with_diagnosis(diagnosis), diagnosis)
    return conclude(run, diagnosis)


def _plan_afresh(run: Run) -> HostDiagnosis:
    """Return the result of stages 1 to 6 for another view of the run."""
    login = _check_login(run, give_verdict(run))
    return _add_plans(run, login.diagnosis)


def conclude(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Return a verdict with each procedure's plan and obstacles."""
    for procedure in Procedures(run).all:
        diagnosis = procedure.with_diagnosis(diagnosis).conclude(diagnosis)
    for follow_up in FOLLOW_UPS:
        diagnosis = follow_up(run.with_diagnosis(diagnosis))
    # This checks the finished plan, so that no procedure can start a host that `--lost` names.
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
    """Return why a run would refuse to act on its survey, according to stages 1 to 3 and 6."""
    diagnosis = conclude(run, give_verdict(run))
    return (diagnosis.rollback or diagnosis).problems


def check_reports(run: Run) -> list[Problem]:
    """Return the problems with the location of the run's files, if the control node is also an etcd host."""
    local = (facts for name, facts in run.reached.items() if run.inventory.host(name).is_local)
    problems = []
    for facts in local:
        problems += check_reports_location(facts, run.folder) or check_reports_location(facts, run.backup_folder)
    return problems


def _refuse_unknown_repairs(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Let an unknown repair replace all other problems, because their remedies do not allow for it."""
    problems = tuple(unknown_repairs(run))
    if not problems:
        return diagnosis
    if diagnosis.rollback:
        diagnosis = diagnosis.with_plan(replace(diagnosis.rollback, problems=problems))
    return replace(diagnosis, problems=(), advice=()).refused(problems)


def advise(run: Run, diagnosis: HostDiagnosis, denials: Sequence[Problem]) -> HostDiagnosis:
    """Return a refusal with its outlook, and without the advice that fails. The outlook's advice is tried too."""

    def diagnose_again(request: Request) -> Sequence[Problem]:
        other = run.with_request(request)
        other.mode = "plan"  # A check alone would neither salvage nor repair.
        verdict = give_verdict(other)
        # For a refusal, the later stages would search the hosts for snapshots.
        return verdict.problems or conclude(other, verdict).problems

    trial = Trial(run.request, run.inventory, diagnose_again)
    return trial.review(_add_outlook(run, trial.review(_try_edits(run, diagnosis)), denials))


def _try_edits(run: Run, diagnosis: HostDiagnosis) -> HostDiagnosis:
    """Return a refusal without the advice to edit a setting, if the diagnosis would stay the same."""

    def diagnose_edited(facts: HostFacts) -> Sequence[Problem]:
        other = run.with_diagnosis(None)
        other.survey = {**run.survey, facts.name: facts}
        with as_trial(), suppress(UnreadDataError):
            return give_verdict(other).problems
        return ()

    problems = []
    for problem in diagnosis.problems:
        facts = run.reached.get(problem.host)
        problems.append(try_edit(problem, facts, diagnose_edited) if facts else problem)
    return diagnosis if tuple(problems) == diagnosis.problems else diagnosis.with_problems(problems)


def _add_outlook(run: Run, diagnosis: HostDiagnosis, denials: Sequence[Problem]) -> HostDiagnosis:
    """Add to a refusal what the operator would meet after giving the flags that it asks for."""

    def find_later_problems(other: Run) -> Sequence[Problem]:
        return (*denials, *find_problems(other))  # `find_problems` does not check the login.

    rollback = diagnosis.rollback
    outlook = look_ahead(run, (rollback or diagnosis).problems, find_later_problems)
    advice = outlook.advice(run.mode)
    if not advice:
        return diagnosis
    if rollback:
        return diagnosis if outlook.remaining else diagnosis.with_plan(replace(rollback, continuation=advice))
    diagnosis = diagnosis.refused(outlook.later)
    return replace(diagnosis, advice=(*diagnosis.advice, advice))
