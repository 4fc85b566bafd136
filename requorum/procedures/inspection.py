"""Survey the cluster, let the procedures diagnose it, and journal the result."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from requorum.audit.journal.records import HostSurveyed, VerdictGiven
from requorum.decisions import Decisions
from requorum.diagnosis.client_hosts import add_client_hosts
from requorum.diagnosis.preflight.capacity import CORRUPT, NOSPACE, has_alarm
from requorum.diagnosis.remembered import recall_decisions
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict, diagnose
from requorum.diagnosis.wording import as_sentence, lines
from requorum.engine.backups.fetch import check_reports_location
from requorum.engine.earlier_runs import outline_earlier_runs, read_earlier_flags
from requorum.engine.run import Run
from requorum.engine.survey.authentication import LoginCheck
from requorum.engine.survey.describe import describe_host, is_past_no_return, leader_lost_at, member_state
from requorum.engine.survey.surveyor import ReprovisionedError
from requorum.facts.host import UnreachableHost
from requorum.platforms.patroni.fixture import add_patroni
from requorum.problems import Problem
from requorum.procedures.base import Procedure
from requorum.procedures.outlook import look_ahead
from requorum.procedures.registry import Procedures, means_of, repairable_faults, unknown_repairs
from requorum.procedures.restore.facts import read_users
from requorum.procedures.restore.salvage.procedure import forget_salvage, is_restoring

LOCKED_SECONDS = 10.0
"""How long the survey waits for another run's host lock to be released, as happens shortly after that run is killed."""

BUSY_SECONDS = 90.0
"""How long the survey waits for a change that another run is still applying."""

SETTLE_SECONDS = 15.0
"""How long the survey waits for running members to elect a leader: several election timeouts."""


def examine(run: Run, breaking: str = "", *, may_go_ahead: bool = False) -> None:
    """Survey every host and diagnose the cluster. If the members may be electing a leader, wait for that.

    A run that changes hosts also waits for other runs to stop changing them, because its survey would be out of date.
    It does not wait for the run named in `breaking`, whose lock it is about to break.

    With `may_go_ahead`, the hosts that are declared lost may still be being dialled afterwards. See `_can_go_ahead`.
    """
    began, procedures = time.monotonic(), Procedures(run).all
    for procedure in procedures:
        procedure.prepare()
    while True:
        notes = _survey(run, may_go_ahead)
        run.diagnosis = _diagnose(run, procedures)
        if run.unanswered and not (run.diagnosis.verdict is Verdict.LOST and run.acts):
            may_go_ahead = False
            continue
        run.surveyed_at = time.monotonic()
        if run.surveyed_at - began >= _seconds_to_wait(run, breaking):
            break
        time.sleep(0.5)
    misplaced = _check_reports(run)
    # Another run's lock is broken only after the confirmation. The survey that follows then does this work.
    may_lock = run.lock is not None and not run.holders() and not misplaced
    if run.mode == "recovery" and may_lock and run.acts and [one for one in procedures if one.try_out()]:
        run.diagnosis = _diagnose(run, procedures)
    users = read_users(run.diagnosis.snapshot) if run.diagnosis.snapshot else None
    login = LoginCheck(run.inventory.etcd.auth, run.remotes, run.reached, run.diagnosis, users)
    run.auth_enabled, problems = login.run()
    run.diagnosis = run.diagnosis.refused(problems, first=True)
    for platform in run.platforms:
        if (state := platform.read_local(run)) is not None:
            run.local_state[platform.name] = state
        run.diagnosis = platform.amend_diagnosis(run, run.diagnosis)
    run.diagnosis = _conclude(run, procedures)
    run.diagnosis = _refuse_unknown_repairs(run)
    run.diagnosis = run.diagnosis.refused(misplaced, first=True)
    run.diagnosis = _add_outlook(run, problems)
    run.diagnosis = replace(run.diagnosis, proof=(*run.diagnosis.proof, *notes))
    if run.mode == "checks":
        run.diagnosis = replace(run.diagnosis, repairable=repairable_faults(run))
    if run.mode == "plan":
        run.make_model()


def _check_reports(run: Run) -> list[Problem]:
    local = (facts for name, facts in run.reached.items() if run.inventory.host(name).is_local)
    return [problem for facts in local for problem in check_reports_location(facts, run.folder)]


def _can_go_ahead(run: Run) -> bool:
    """Return whether a recovery from lost quorum may begin while hosts are being dialled.

    It can be rolled back until the forced start, which waits for those dials. That is not certain of site steps or of a
    resumed recovery.
    """
    is_new = not any(facts.marker for facts in run.reached.values())
    is_reversible = run.mode == "recovery" and is_new and not run.inventory.steps and not is_restoring(run)
    return is_reversible and all(name in run.survey and run.inventory.host(name).lost for name in run.unanswered)


def _survey(run: Run, may_go_ahead: bool) -> tuple[str, ...]:
    """Survey the hosts, apply the flags that their markers remember, and return notes on those.

    Raises ReprovisionedError for a blank host that is not declared lost. Only the other hosts' markers can tell, so
    such a host counts as unreachable until they have been read.
    """
    blank: dict[str, ReprovisionedError] = {}
    run.decide(run.request.decisions)
    while True:
        try:
            run.inspect_hosts()
            if run.unanswered and not (may_go_ahead and _can_go_ahead(run)):
                run.finish_dials()
            break
        except ReprovisionedError as error:
            if error.host in blank:
                raise
            blank[error.host] = error
            run.surveyor = replace(run.surveyor, lost=run.surveyor.lost | {error.host})
    run.adopt_recovery()
    restores, aborts = is_restoring(run), run.mode == "abort"
    names_member = not set(run.request.decisions.lost) <= set(run.survey)
    used = Decisions.parse(read_earlier_flags(run.folder, run.inventory.host_names) if names_member else ())
    recalled = recall_decisions(
        run.inventory, run.survey, run.own_markers, restores=restores, aborts=aborts, once_lost=used.lost
    )
    run.decide(recalled.decisions)
    if undeclared := [error for name, error in blank.items() if not run.inventory.host(name).lost]:
        raise _with_outlook(run, undeclared)
    return recalled.notes


def _with_outlook(run: Run, errors: Sequence[ReprovisionedError]) -> ReprovisionedError:
    """Return the first error, with the other blank hosts, the later problems and the command in its advice."""
    problems = [
        Problem("host-not-declared-lost", error.host, as_sentence(error.found), decisions=Decisions(lost=(error.host,)))
        for error in errors
    ]
    first, hosts = errors[0], [error.host for error in errors]
    advice = lines(*(procedure.advise_unconfigured(hosts) for procedure in Procedures(run).all))
    if run.reached or not advice:  # otherwise, declaring these hosts lost would leave none
        outlook = look_ahead(run, problems, partial(_find_problems, run))
        advice = lines(first.advice, advice, *map(str, (*problems[1:], *outlook.later)), outlook.advice(run.mode))
    return ReprovisionedError(first.host, expected=first.expected, found=first.found, advice=advice)


def _add_outlook(run: Run, login_problems: Sequence[Problem]) -> Diagnosis:
    """Add to a refusal the problems that would follow its decisions, and the command that continues."""
    found = run.current_diagnosis
    outlook = look_ahead(run, (found.rollback or found).problems, lambda: (*login_problems, *_find_problems(run)))
    if not (advice := outlook.advice(run.mode)):
        return found
    if plan := found.rollback:
        return found if outlook.remaining else replace(found, rollback=replace(plan, continuation=advice))
    found = found.refused(outlook.later)
    return replace(found, advice=(*found.advice, advice))


def _find_problems(run: Run) -> Sequence[Problem]:
    """Diagnose the present survey again, and return why the run would refuse."""
    procedures = Procedures(run).all
    run.diagnosis = _diagnose(run, procedures)
    run.diagnosis = _conclude(run, procedures)
    return (run.diagnosis.rollback or run.diagnosis).problems


def _conclude(run: Run, procedures: Sequence[Procedure]) -> Diagnosis:
    for procedure in procedures:
        run.diagnosis = procedure.conclude(run.current_diagnosis)
    return add_patroni(run)


def _diagnose(run: Run, procedures: Sequence[Procedure]) -> Diagnosis:
    run.adopt_recovery()
    forget_salvage(run)
    found = diagnose(run.inventory, run.survey, means=means_of(run))
    for procedure in procedures:
        found = procedure.diagnose(found)
    run.adopt_recovery()  # a new restore has dropped the markers of the recovery that it supersedes
    return add_client_hosts(run.inventory, run.survey, run.client_hosts, found)


def _refuse_unknown_repairs(run: Run) -> Diagnosis:
    """Let an unknown repair replace all other problems, because their remedies ignore what it has changed."""
    found, problems = run.current_diagnosis, tuple(unknown_repairs(run))
    if not problems:
        return found
    rollback = found.rollback and replace(found.rollback, problems=problems)
    return replace(found, problems=(), advice=(), rollback=rollback).refused(problems)


def _seconds_to_wait(run: Run, breaking: str) -> float:
    return max(
        SETTLE_SECONDS if run.current_diagnosis.settling else 0.0,
        LOCKED_SECONDS if run.changes and run.holders(breaking) else 0.0,
        BUSY_SECONDS if run.changes and any(facts.lock.busy for facts in run.all_reached.values()) else 0.0,
    )


def record_survey(run: Run) -> None:
    """Journal the survey, the verdict, the earlier runs of the recovery, and the procedures' own records."""
    for name, facts in run.all_hosts.items():
        is_reached = not isinstance(facts, UnreachableHost)
        run.journal.add(HostSurveyed(name, is_reached, describe_host(facts), member_state(facts)))
    record_verdict(run)
    if run.changes:
        for outline in outline_earlier_runs(run.folder, _continued(run)):
            run.journal.add(outline)
    for procedure in Procedures(run).all:
        for record in procedure.records():
            run.journal.add(record)


def _continued(run: Run) -> dict[str, str]:
    """Return the recoveries that this run continues, each with its first operator.

    A forced start whose removed hosts rejoin only now counts too, although its recovery marker is gone.
    """
    markers = run.own_markers
    if Procedures(run).leading.must_end_serving and run.current_diagnosis.verdict is Verdict.UNFINISHED:
        markers += [facts.forced_by for facts in run.reached.values() if facts.forced_by and facts.api.is_healthy]
    return {marker.recovery: marker.operator for marker in markers}


def record_verdict(run: Run) -> None:
    """Journal the verdict."""
    found = run.current_diagnosis
    serving = [facts for facts in run.reached.values() if facts.api.is_healthy]
    run.journal.add(
        VerdictGiven(
            verdict=found.verdict.value,
            proof=found.proof,
            advice=found.advice,
            survivor="" if found.restore else found.survivor,
            loss=found.loss,
            hosts=run.inventory.host_names,
            recovery=run.recovery,
            codes=tuple(dict.fromkeys(problem.code for problem in found.problems)),
            decisions=run.inventory.decisions.flags,
            never_written=found.never_written,
            has_alarm=any(has_alarm(facts, kind) for facts in serving for kind in (NOSPACE, CORRUPT)),
            leader_lost_at=leader_lost_at(run.reached.values()),
            past_no_return=any(one.is_irreversible for one in Procedures(run).repairs)
            or is_past_no_return(run.reached.get(found.survivor), list(run.reached.values())),
        )
    )
