"""Survey the cluster, store the decision on the run, and journal both."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace

from requorum.audit.journal.records import HostSurveyed
from requorum.common.decisions import Decisions
from requorum.common.parsing.backup_names import is_data_copy
from requorum.common.problems import Evidence, Problem
from requorum.common.threads import read_each
from requorum.common.wording import Detailed, as_sentence, lines, set_lost
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_extra_writes
from requorum.hosts.diagnosis.preflight.capacity import has_alarm
from requorum.hosts.diagnosis.remembered import find_lost_in_markers, recall_decisions
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import KUBEADM_JOIN, HostWithoutMember, emptied_hosts
from requorum.hosts.procedures.decision import check_reports, decide, find_problems, give_verdict
from requorum.hosts.procedures.maintenance import is_maintenance
from requorum.hosts.procedures.outlook import look_ahead
from requorum.hosts.procedures.overtaken import end_overtaken_repairs
from requorum.hosts.procedures.performance import correct_activities, correct_positions, list_given_up, measure_members
from requorum.hosts.procedures.preview import list_variables
from requorum.hosts.procedures.registry import Procedures, accept_changed_hosts, check_backups
from requorum.hosts.procedures.settings import AlignSettings
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.checkpoint import take_hosts_checkpoint
from requorum.hosts.survey.damage import inspect_member, needs_early_inspection
from requorum.hosts.survey.describe import (
    data_state,
    describe_host,
    describe_store,
    is_past_no_return,
    leader_lost_at,
    member_state,
)
from requorum.hosts.survey.errors import Attempt, IdleHostError, ReprovisionedError, UndiscoveredError
from requorum.hosts.survey.questions import collect_questions, may_be_reprovisioned
from requorum.hosts.survey.retired import as_retired
from requorum.inventory.amend import advise_hosts_block, advise_retirement
from requorum.run.diagnosis import SETTLE_SECONDS, Exercise
from requorum.run.earlier_runs import outline_earlier_runs, read_earlier_flags
from requorum.run.open_recoveries import link_earlier_runs
from requorum.run.performance.assessment import add_performance
from requorum.run.performance.findings import Performance, Relief
from requorum.run.performance.procedure import describe_defragmentation
from requorum.run.site_history import MissingRuns, UnavailableSteps, history_of, list_pending, recall_history
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

LOCKED_SECONDS = 10.0
"""How long the survey waits for another run's host lock to be released, as happens shortly after that run is killed."""

BUSY_SECONDS = 90.0
"""How long the survey waits for a change that another run is still applying."""


class UnansweredError(UndiscoveredError):
    """Every question and every failure of discovery. `found` is in sentences that name their hosts."""


def examine(run: Run, *, may_go_ahead: bool = False) -> None:
    """Survey every host and diagnose the cluster. If members may be about to serve, wait for that.

    A run that changes hosts also waits for other runs to stop changing them, because its survey would be out of date.
    It does not wait for the run that `--break-lock` names, whose lock it is about to break.

    With `may_go_ahead`, the hosts that are declared lost may still be being dialled afterwards. See `_can_go_ahead`.
    """
    run.look_for_backups()
    for procedure in Procedures(run).all:
        procedure.prepare()
    run.local_state.put(Relief())  # What an earlier survey has measured must not decide this one's verdict.
    notes = _survey_until_settled(run, may_go_ahead)
    performance = measure_members(run)
    corrections = (correct_activities(run, performance), correct_positions(run, performance))
    relief = run.local_state.put(performance.relief or Relief())
    if any(corrections) or relief.compacts:
        run.adopt(give_verdict(run))
    if _may_use_sandbox(run) and any(procedure.survey_copies() for procedure in Procedures(run).all):
        run.adopt(give_verdict(run))
    _inspect_kept_data(run)
    verdict = give_verdict(run) if _replay_wal(run) else run.current_diagnosis
    for platform in run.platforms:
        if (state := platform.read_local(run)) is not None:
            run.local_state.put(state)
    run.adopt(decide(run, verdict, notes))
    for procedure in Procedures(run).all:
        if refusal := procedure.refuse_if_unstable():
            run.adopt(refusal)
    if run.gives_all_clear:
        run.adopt(run.current_diagnosis.refused(check_backups(run)))
    if _is_idle(run, performance):
        _offer_settings(run, verdict, notes)
    run.adopt(add_performance(run, run.current_diagnosis, performance, list_given_up(run, run.current_diagnosis)))
    if run.mode == "plan":
        run.make_model()


def _is_idle(run: Run, performance: Performance) -> bool:
    """Return whether the run would end with nothing to do, and with no finding that a restart could make worse."""
    if run.current_diagnosis.verdict is not Verdict.HEALTHY or not run.current_diagnosis.may_continue:
        return False
    if run.request.is_for_healthy_cluster or performance.relief or performance.size.failures:
        return False
    return not performance.speed.failures and not performance.on_slow_disks


def _offer_settings(run: Run, verdict: HostDiagnosis, notes: Sequence[str]) -> None:
    """Let the run correct settings that differ, unless it would then refuse."""
    offer = AlignSettings(run).offer(verdict)
    if offer.repairs and (diagnosis := decide(run, offer, notes)).acts:
        run.adopt(diagnosis)


def _survey_until_settled(run: Run, may_go_ahead: bool) -> tuple[str, ...]:
    """Return the notes of the last survey. The run gets each survey's verdict, to report if it ends before the decision."""
    began = time.monotonic()
    seen_in_quorum: set[str] = set()
    while True:
        notes = _survey(run, may_go_ahead)
        run.adopt(give_verdict(run))
        if run.unanswered and not (run.current_diagnosis.verdict is Verdict.LOST and run.acts):
            may_go_ahead = False
            continue
        run.surveyed_at = time.monotonic()
        # One survey of busy hosts can use up the whole wait, and the quorum can return in the middle of it. Its first
        # answers are then out of date. So each member that is new in the quorum allows one more survey.
        newcomers = _find_in_quorum(run.reached) - seen_in_quorum
        seen_in_quorum |= newcomers
        may_be_outdated = run.current_diagnosis.settling and bool(newcomers)
        if not may_be_outdated and run.surveyed_at - began >= _seconds_to_wait(run):
            return notes
        time.sleep(0.5)


def _find_in_quorum(reached: Mapping[str, HostFacts]) -> set[str]:
    """Return the hosts whose members have shown a quorum, to the survey's first request or to a later probe."""
    names = set()
    for name, facts in reached.items():
        if facts.api.is_healthy or (facts.running and facts.running.has_quorum):
            names.add(name)
    return names


def _inspect_kept_data(run: Run) -> None:
    """Inspect the small data with which members are to start. Damage changes the verdict, which may then keep other data."""
    while run.mode != "abort" and not run.is_restoring:
        diagnosis = run.current_diagnosis
        kept = {diagnosis.survivor, *diagnosis.members, *diagnosis.to_start}
        names = [name for name, facts in run.reached.items() if name in kept and needs_early_inspection(facts)]
        inspected = read_each(names, lambda name: inspect_member(run.remotes[name], run.reached[name]))
        run.survey = {**run.survey, **inspected}
        if not any(facts.database_damage for facts in inspected.values()):
            return
        run.adopt(give_verdict(run))


def _may_use_sandbox(run: Run) -> bool:
    # Another run's lock is broken only after the confirmation. The survey that follows then does this work.
    may_lock = run.lock is not None and not locks.holders(run) and not check_reports(run)
    return run.mode == "recovery" and may_lock and not run.request.is_for_healthy_cluster


def _replay_wal(run: Run) -> bool:
    """Let the procedures work on copies, and return whether the verdict is out of date."""
    if not run.acts or not _may_use_sandbox(run):
        return False
    results = [procedure.replay_wal() for procedure in Procedures(run).all]
    return any(results)


def _can_go_ahead(run: Run) -> bool:
    """Return whether a recovery from lost quorum may begin while hosts are being dialled.

    It can be rolled back until the forced start, which waits for those dials. That is not certain of site steps or of a
    resumed recovery.
    """
    is_resumed = any(facts.marker for facts in run.reached.values())
    if run.mode != "recovery" or run.is_restoring:
        return False
    if is_resumed or run.inventory.steps or run.request.drill:
        return False
    return all(name in run.survey and run.inventory.consent.is_lost(name) for name in run.unanswered)


def _survey(run: Run, may_go_ahead: bool) -> tuple[str, ...]:
    """Survey the hosts, apply the flags that their markers remember, and return notes on those.

    Raises UnansweredError, except for hosts without a running etcd that are declared lost. The declaration may be only in
    the other hosts' markers, so such a host counts as lost until they have been read.
    """
    idle: dict[str, IdleHostError] = {}
    run.decide(run.request.decisions)
    while True:
        try:
            run.inspect_hosts()
            if not (run.unanswered and may_go_ahead and _can_go_ahead(run)):
                run.finish_dials()
            retired = _find_retired_earlier(run)
            if not retired:
                break
            run.surveyor = replace(run.surveyor, lost=run.surveyor.lost.union(retired))
        except UndiscoveredError as error:
            attempts = error.attempts or {error.host: error}
            for name, attempt in attempts.items():
                if isinstance(attempt, IdleHostError) and name not in idle and _may_be_lost(attempt, attempts):
                    idle[name] = attempt
                elif isinstance(attempt, UndiscoveredError):
                    raise _ask(run, {**attempts, **idle}) from None
            run.surveyor = replace(run.surveyor, lost=run.surveyor.lost.union(idle))
    end_overtaken_repairs(run)
    run.adopt_recovery()
    restores = run.is_restoring
    aborts = run.mode == "abort"
    names_member = not set(run.request.decisions.lost) <= set(run.survey)
    used = Decisions.parse(read_earlier_flags(run.folder, run.inventory.host_names) if names_member else ())
    recalled = recall_decisions(
        run.inventory, run.survey, run.own_markers, restores=restores, aborts=aborts, once_lost=used.lost
    )
    run.decide(recalled.decisions)
    if aborts:
        accept_changed_hosts(run)
    undeclared = {name: error for name, error in idle.items() if not run.inventory.consent.is_lost(name)}
    emptied = [name for name in emptied_hosts(run.survey) if not run.inventory.consent.is_lost(name)]
    is_only_emptied = emptied and not run.reached
    if undeclared or is_only_emptied:
        errors = list(undeclared.values())
        outlook = ""
        has_data = any(_has_leftover_data(run, error.host) for error in errors)
        is_blank = not has_data and all(may_be_reprovisioned(error, run.surveyor.hints) for error in errors)
        if is_blank and _is_every_member_serving(run):
            outlook = _advise_after_removal(run, errors)
        elif is_blank and not is_only_emptied:
            outlook = _advise_going_without(run, errors)
        raise _ask(run, {**run.survey, **undeclared}, outlook)
    return recalled.notes


def _find_retired_earlier(run: Run) -> list[str]:
    """Return the hosts that an unfinished recovery has declared lost, and that the survey has to treat as retired."""
    if not any(facts.marker for facts in run.reached.values()):
        return []
    remembered = find_lost_in_markers(run.survey) - run.surveyor.lost
    return [name for name, facts in run.reached.items() if name in remembered and as_retired(facts)]


def _may_be_lost(error: IdleHostError, attempts: Mapping[str, Attempt]) -> bool:
    """Return whether a marker may remember that the host is lost, or the refusal is going to offer that."""
    if isinstance(error, ReprovisionedError):
        return True
    reached = [facts for facts in attempts.values() if isinstance(facts, HostFacts)]
    return any(facts.marker or error.has_no_definition for facts in reached)


def _has_leftover_data(run: Run, name: str) -> bool:
    """Return whether a host without a member has data. An earlier recovery's copy counts only if it may be needed."""
    facts = run.survey.get(name)
    if not isinstance(facts, HostWithoutMember):
        return False
    if facts.left_behind or not any(member.has_data for member in run.reached.values()):
        return bool(facts.folders)
    return not all(map(is_data_copy, facts.folders))


def _ask(run: Run, attempts: Mapping[str, Attempt], outlook: str = "") -> UnansweredError:
    """Return the refusal that has every question, and one block of YAML with which to answer them."""
    wanted = {}
    for name, attempt in attempts.items():
        if not (isinstance(attempt, UnreachableHost) and run.inventory.consent.is_lost(name)):
            wanted[name] = attempt
    questions = collect_questions(run.surveyor, wanted)
    errors = [attempt for attempt in wanted.values() if isinstance(attempt, UndiscoveredError)]
    on_losing = [] if outlook else [_advise_on_losing(run, error) for error in errors]
    block = ""
    if questions.suggested:
        block = lines(
            "Rerun this command after the following edit.", advise_hosts_block(run.inventory, questions.suggested)
        )
    advice = lines(*on_losing, "Otherwise:" if any(on_losing) else "", questions.advise(), block, outlook)
    if block and outlook and run.reached:  # Requorum recognizes the other hosts, so an answer is hardly needed.
        advice = Detailed(advice)
        advice.brief = lines(
            "If etcd is to run there, check its address, or install etcd and leave it stopped.", outlook
        )
        advice.code = "etcd-not-found"
    return UnansweredError(
        ", ".join(questions.causes),
        expected="an etcd member and its settings",
        found=questions.describe_causes(),
        advice=advice,
    )


def _advise_on_losing(run: Run, error: UndiscoveredError) -> str:
    """Return what `--lost` would do for a host that still has data, or why it has had no effect.

    This is no command to paste, because the host may only be started in a way that Requorum does not know.
    """
    name = error.host
    if error.processes and run.inventory.consent.is_lost(name):
        return (
            f"{name} cannot count as lost while etcd is running on it, as process {min(error.processes)}. "
            "If it is not to be a member any more, stop that etcd or power the host off, and rerun this command."
        )
    facts = run.survey.get(name)
    if not (isinstance(facts, HostWithoutMember) and facts.folders and run.reached):
        return ""
    extra = " ".join(describe_extra_writes(copy, with_keys=True) for copy in facts.left_behind)
    if extra:
        outcome = f"{extra} That run shows how to keep them."
    else:
        outcome = f"The other members have every write that is in {', '.join(facts.folders)}."
    return f"If {name} was retired, {set_lost(name)} to go on without it. {outcome}"


def _is_every_member_serving(run: Run) -> bool:
    """Return whether the cluster lists only members that serve on reached hosts, and the run has no other purpose."""
    if run.is_restoring or any(facts.marker for facts in run.reached.values()):
        return False
    serving = set()
    listed: set[int] = set()
    for facts in run.reached.values():
        if not (facts.api.is_healthy and facts.api.status and facts.api.members):
            return False
        serving.add(facts.api.status.member_id)
        listed.update(member.id for member in facts.api.members.members)
    return bool(listed) and listed == serving


def _advise_after_removal(run: Run, errors: Sequence[IdleHostError]) -> str:
    """Return how to finish if blank hosts have no member any more. Declaring them lost again would change nothing."""
    hosts = [error.host for error in errors]
    return lines(
        f"The cluster is serving, and lists no member of {', '.join(hosts)}.",
        KUBEADM_JOIN if any(error.facts.is_reset_node for error in errors) else "",
        advise_retirement(run.inventory, hosts),
        "" if run.mode == "checks" else "To do other work in the meantime, add `--lost` for each such host.",
    )


def _advise_going_without(run: Run, errors: Sequence[IdleHostError]) -> str:
    """Return how to go on without hosts that were reprovisioned: the later problems, and the command."""
    problems = [
        Problem(
            "host-not-declared-lost",
            error.host,
            as_sentence(error.found),
            decisions=Decisions(lost=(error.host,)),
            evidence=Evidence.MISSING_DATA,
        )
        for error in errors
    ]
    hosts = [error.host for error in errors]
    advice = lines(*(procedure.advise_unconfigured(hosts) for procedure in Procedures(run).all))
    if run.reached or not advice:  # otherwise, declaring these hosts lost would leave none
        outlook = look_ahead(run, problems, find_problems)
        offers = dict.fromkeys(error.advice.removeprefix(error.host_remedy).strip() for error in errors)
        advice = lines(*offers, advice, *map(str, outlook.later), outlook.advice(run.mode))
    return advice


def _seconds_to_wait(run: Run) -> float:
    return max(
        SETTLE_SECONDS if run.current_diagnosis.settling else 0.0,
        LOCKED_SECONDS if run.changes and locks.holders(run, run.request.break_lock) else 0.0,
        BUSY_SECONDS if run.changes and any(facts.lock.busy for facts in run.all_reached.values()) else 0.0,
    )


def record_survey(run: Run) -> None:
    """Journal the survey, the verdict, the earlier runs of the recovery, and the procedures' own records."""
    for name, facts in run.all_hosts.items():
        is_reached = not isinstance(facts, UnreachableHost)
        is_without_member = isinstance(facts, HostWithoutMember)
        data = data_state(facts, run.current_diagnosis.other_cluster)
        state = member_state(facts)
        run.journal.add(HostSurveyed(name, is_reached, describe_host(facts), state, is_without_member, data))
    continued = _continued(run) if run.changes or run.mode == "plan" else {}  # A plan states the same loss.
    link_earlier_runs(run, continued)
    if run.inventory.steps:
        history = run.local_state.put(recall_history(run, _continued(run), is_maintenance=is_maintenance(run)))
        if list_pending(run) and run.is_idle and run.mode != "checks":  # No marker is left of that recovery.
            run.recovery = history.recoveries[-1]
            continued = {run.recovery: ""}
    elif continued:  # An earlier run may have had the steps of a typed `runbook/`.
        pending = recall_history(run, continued, is_maintenance=False).pending
        run.local_state.put(UnavailableSteps(pending.get(run.mode if run.mode == "abort" else "recovery", ())))
    outlines = outline_earlier_runs(run.folder, continued)
    run.local_state.put(MissingRuns(outline.run for outline in outlines if outline.availability == "missing"))
    if outlines:
        run.diagnosis = replace(
            run.current_diagnosis, possible_loss=run.current_diagnosis.possible_loss.recall(outlines)
        )
    record_verdict(run)
    if run.changes:
        for outline in outlines:
            run.journal.add(outline)
        if run.inventory.steps:
            run.journal.add(history_of(run))
        diagnosis = run.current_diagnosis
        if not continued and (store := describe_store(run.reached, "" if diagnosis.restore else diagnosis.survivor)):
            run.journal.add(store)
    for procedure in (describe_defragmentation(run) or Procedures(run)).all:
        for record in procedure.records():
            run.journal.add(record)


def _continued(run: Run) -> dict[str, str]:
    """Return the recoveries that this run continues, each with its first operator.

    A forced start whose removed hosts rejoin only now counts too, although its recovery marker is gone.
    """
    markers = run.own_markers
    if not Procedures(run).leading.terms.is_rollback and run.current_diagnosis.verdict is Verdict.UNFINISHED:
        markers += [facts.forced_by for facts in run.reached.values() if facts.forced_by and facts.api.is_healthy]
    return {marker.recovery: marker.operator for marker in markers}


def record_verdict(run: Run) -> None:
    diagnosis = run.current_diagnosis
    serving = [facts for facts in run.reached.values() if facts.api.is_healthy]
    checkpoint = take_hosts_checkpoint("check", run.began_at, serving, run.remotes) if run.mode == "checks" else None
    is_alarm_raised = any(has_alarm(facts, kind) for facts in serving for kind in (NOSPACE, CORRUPT))
    run.journal.add(
        replace(
            run.make_verdict_record(checkpoint, has_alarm=is_alarm_raised),
            verdict=diagnosis.reported_verdict.value,
            is_force_chosen=diagnosis.is_force_chosen or (run.is_drill and diagnosis.has_plan(Exercise)),
            exercise="drill" if run.is_drill else diagnosis.plan(Exercise).name,
            variables=tuple(list_variables(run)) if diagnosis.plan(Exercise).name == "preview" else (),
            survivor="" if diagnosis.restore else diagnosis.survivor,
            inventory_decisions=run.inventory.written.decisions.flags,
            leader_lost_at=leader_lost_at(run.reached.values()),
            past_no_return=any(repair.is_irreversible for repair in Procedures(run).repairs)
            or is_past_no_return(run.reached.get(diagnosis.survivor), list(run.reached.values())),
        )
    )
