"""Reduce the report of one run to its outline: member states, actions and the point of no return. No I/O.

The meaning of a step comes from its ID and from the results of its phases and changes, never from its wording.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from requorum.audit.journal.legacy import note_topic
from requorum.audit.journal.records import Action, MemberState, NoReturn, RunOutline, StateChange
from requorum.audit.report.conclusion import INTERRUPTED
from requorum.audit.report.findings import (
    find_store_before,
    list_decisions,
    list_faults,
    list_repeated_steps,
    list_task_notes,
)
from requorum.audit.report.model import Effect, NoteReport, PhaseReport, Report, StepReport


@dataclass(frozen=True, slots=True)
class Meaning:
    """What a shipped step means for the timeline."""

    label: str
    after: MemberState | None = None
    """The member's state once the step's action has succeeded."""
    during: MemberState | None = None
    """The member's state from the step's first change on."""
    changes_members: bool = False
    """The step changes the member list or starts the restored cluster, which is the point of no return."""
    on_all: bool = False
    """The step may act on several hosts at once, and applies to each host that it changes."""
    disarms: bool = False
    """The step disarms an alarm that blocks writes."""
    unverified: MemberState | None = None
    """The state in place of `after` if the step had no postcondition, because there was no quorum to wait for."""


FORCE, JOIN = "test_force_new_cluster", "test_join"
CERTIFICATES = "test_replace_certificates"

MEANINGS = {
    FORCE: Meaning("force", "forced", changes_members=True),
    "test_start_restored_cluster": Meaning("start", "serving", changes_members=True, on_all=True),
    "test_stage_snapshot": Meaning("restore", on_all=True),
    "test_install_restored_data": Meaning("replace data", on_all=True),
    JOIN: Meaning("join", "serving", "joining", changes_members=True),
    "test_remove_failed": Meaning("remove members", changes_members=True),
    "test_remove_while_voting": Meaning("remove members", changes_members=True),
    "test_retire_member": Meaning("retire", "fenced", changes_members=True),
    "test_start_members": Meaning("start", "serving", on_all=True),
    "test_start_before_restarts": Meaning("start", "started", on_all=True),
    "test_start_full_member": Meaning("start", "serving"),
    CERTIFICATES: Meaning("certificates"),
    "test_disarm_corrupt": Meaning("disarm", disarms=True),
    "test_disarm_corrupt_after_force": Meaning("disarm", disarms=True),
    "test_disarm_nospace": Meaning("disarm", disarms=True),
    "test_disarm_alarm": Meaning("disarm", disarms=True),
    "test_remove_old_members": Meaning("remove members", changes_members=True),
    "test_hold_names": Meaning("fence", "fenced", on_all=True),
    "test_stop_member": Meaning("fence", "fenced"),
    "test_fence": Meaning("fence", "fenced", on_all=True),
    "stop_for_drill": Meaning("fence", "fenced"),
    "test_fence_emptied": Meaning("fence", "fenced"),
    "test_fence_stale_member": Meaning("fence", "fenced"),
    "test_back_up_data": Meaning("back up"),
    "test_back_up_old_data": Meaning("back up"),
    "test_back_up_present_files": Meaning("back up"),
    "test_save_present_data": Meaning("snapshot"),
    "test_save_snapshot": Meaning("snapshot"),
    "test_stop_survivor": Meaning("stop", "stopped"),
    "test_stop_failing_survivor": Meaning("stop", "stopped"),
    "test_restart_without_force": Meaning("restart", "serving", "restarting"),
    "test_restart_survivor": Meaning("restart", "serving", "restarting"),
    "test_restart_with_certificates": Meaning("restart", "serving", "restarting", unverified="started"),
    "test_restart_forced_member": Meaning("restart", "serving", "restarting"),
    "test_raise_quota": Meaning("restart", "serving", "restarting"),
    "test_correct_settings": Meaning("restart", "serving", "restarting"),
    "test_raise_full_member_quota": Meaning("restart", "serving", "restarting"),
    "test_remove_member_probe": Meaning("restart", "serving", "restarting"),
    "test_bump_revision": Meaning("bump", "serving", "restarting"),
    "test_force_and_bump_copy": Meaning("bump"),
    "test_move_data_aside": Meaning("move data"),
    "test_peer_urls": Meaning("peer URLs", changes_members=True),
    "test_commit_wal": Meaning("commit WAL"),
    "test_fresh_snapshot": Meaning("snapshot"),
    "test_start_survivor": Meaning("start", "restored"),
    "test_remove_fence": Meaning("unfence", "restored"),
    "test_verify_original_state": Meaning("verify", "restored"),
}
"""By the name of the step's function, with the most important first."""

_FIRST_RELEASE = {
    "test_fence_old_peer": "test_fence_stale_member",
    "test_keep_the_tail": "test_commit_wal",
    "test_take_force_away": "test_restart_without_force",
    "test_lift_fence": "test_remove_fence",
    "test_as_found": "test_verify_original_state",
}
"""The names that some of these steps have in journals of the first release."""


def function_of(step: str) -> str:
    """Return the part of a step's ID that is the same on every host."""
    name = step.partition("[")[0]
    return _FIRST_RELEASE.get(name, name)


def outline_of(report: Report) -> RunOutline:
    run = report.run
    verdict = report.verdicts[0] if report.verdicts else None
    # A drill's first verdict only expects no loss. The survey after its stop is what establishes that.
    assessed = report.verdicts[-1] if report.exercise == "drill" else verdict
    states = tuple(sorted(_states(report), key=lambda change: change.at))

    # The point of no return is the earliest crossing that is known to have passed, or else the earliest of any kind.
    irreversible = {name for name, meaning in MEANINGS.items() if meaning.changes_members}
    irreversible |= {name for repair in report.repairs for name in repair.no_return_steps}
    crossings = [crossing for step in report.steps if (crossing := _crossing(step, irreversible))]
    crossings = sorted([*crossings, *_certificate_crossings(report, states)])
    passed = [crossing for crossing in crossings if crossing[1] == "passed"]
    at, no_return, step_name = next(iter(passed or crossings), _NO_CROSSING)

    # Each verified write, with the time at which its step began to act. Every write after the first ends a relapse.
    writes = sorted(
        (event.at, step.changes[0].began if step.changes else step.began)
        for step in report.steps
        for event in step.all_events
        if isinstance(event, NoteReport) and event.topic == "writable"
    )
    return RunOutline(
        run=run.run if run else "",
        availability="damaged" if report.chain.fault else "read",
        operator=run.operator if run else "",
        mode=run.mode if run else "",
        reason=run.reason if run else "",
        began=report.began,
        last=report.last,
        result=report.ended.result if report.ended else "" if report.chain.fault else INTERRUPTED,
        journal_records=report.chain.records,
        journal_head=report.chain.head,
        verdict=verdict.record.verdict if verdict else "",
        is_force_chosen=verdict.record.is_force_chosen if verdict else False,
        surveyed_at=verdict.at if verdict else "",
        loss=assessed.record.loss if assessed else "",
        leader_lost_at=verdict.record.leader_lost_at if verdict else "",
        writable_at=writes[0][0] if writes else "",
        relapses=tuple((began, at) for at, began in writes[1:]),
        found_past_no_return=verdict.record.past_no_return if verdict else None,
        no_return=no_return,
        no_return_at=at,
        no_return_step=step_name,
        states=states,
        actions=tuple(_actions(report)),
        alarm_until=_alarm_until(report) if verdict and verdict.record.has_alarm else "",
        faults=tuple(list_faults(report)),
        decisions=tuple(list_decisions(report)),
        backups=tuple(report.backups),
        before=find_store_before(report),
        assessed_loss=assessed.record.assessed_loss if assessed else None,
        discarded=tuple(replace(record, only=(), changed=(), deleted=()) for record in report.discarded),
        # The steps of the first release had other IDs, so no later run could close their tasks.
        tasks=tuple(note for note in list_task_notes(report) if not note_topic(note.text)),
        repeated_steps=list_repeated_steps(report),
        bump=(report.ended.bump or 0) if report.ended else 0,
    )


def _alarm_until(report: Report) -> str:
    disarming = {name for name, meaning in MEANINGS.items() if meaning.disarms}
    steps = (step for step in report.steps if function_of(step.id) in disarming)
    return max((step.ended if step.outcome == "passed" else report.last for step in steps), default=report.last)


_NO_CROSSING: tuple[str, NoReturn, str] = ("", "", "")


def _action_phase(step: StepReport) -> PhaseReport | None:
    return next((phase for phase in reversed(step.phases) if phase.kind == "action"), None)


def _crossing(step: StepReport, final: set[str]) -> tuple[str, NoReturn, str] | None:
    """Return when and how certainly one of the `final` steps passed the point of no return, with its name."""
    function, action, changes = function_of(step.id), _action_phase(step), step.effective_changes
    if function == JOIN:  # members are added through the survivor
        changes = tuple(change for change in changes if change.host != step.host)
    if not (function in final and action and changes):
        return None
    if function == FORCE:  # the earlier changes only prepare the start
        return changes[-1].began, "passed" if action.outcome == "passed" else "possible", step.name
    is_certain = changes[0].result == "done" and step.rollback is None
    return changes[0].began, "passed" if is_certain else "possible", step.name


def _certificate_crossings(report: Report, states: Sequence[StateChange]) -> Iterator[tuple[str, NoReturn, str]]:
    """Yield when a member was seen serving with new certificates, and when it ran with them and so may have served."""
    needs_force = report.verdict is not None and report.verdict.forces
    begun = sorted((step for step in report.steps if step.began), key=lambda step: step.began)
    for step in begun if report.run and report.run.mode == "recovery" else ():
        if function_of(step.id) != CERTIFICATES or not (step.effective_changes or step.outcome == "passed"):
            continue
        installed, own = step.ended or report.last, [change for change in states if change.host == step.host]
        moments = [(installed, change.state, step) for change in own if change.at <= installed][-1:]
        for change in own:
            if change.at > installed:
                moments.append(
                    (change.at, change.state, next((s for s in reversed(begun) if s.began < change.at), step))
                )
        for at, state, during in moments:
            if state == "serving" and step.outcome == "passed":
                yield at, "passed", during.name
            elif state not in ("stopped", "fenced") and not needs_force:
                yield at, "possible", during.name


def _steps_by_host(report: Report, *, with_verified: bool = False) -> Iterator[StepReport]:
    """Yield the steps. One that acts on all hosts at once is repeated for each host that it changed.

    With `with_verified`, a step that leaves its members serving is also repeated for those that needed no change.
    """
    for step in report.steps:
        meaning = MEANINGS.get(function_of(step.id))
        leaves_serving = meaning is not None and meaning.after == "serving"
        is_verified = with_verified and leaves_serving and step.outcome == "passed"
        changes = step.changes if is_verified else step.effective_changes
        hosts = dict.fromkeys(change.host for change in changes) if meaning and meaning.on_all else {}
        yield from (replace(step, host=host) for host in hosts or (step.host,))


def _states(report: Report) -> Iterator[StateChange]:
    members = report.verdict.hosts if report.verdict else ()
    for survey in report.hosts:
        if survey.record.host in members:
            yield StateChange(
                survey.at, survey.record.host, survey.record.state if survey.record.responds else "unreachable"
            )
    if report.run and report.run.mode in ("recovery", "abort"):
        for step in _steps_by_host(report, with_verified=True):
            if step.host in members:
                yield from _states_of_step(step, report.last)
        healthy = report.ended.healthy if report.ended else ()
        yield from (StateChange(report.last, host, "serving") for host in members if host in healthy)


def _states_of_step(step: StepReport, last: str) -> Iterator[StateChange]:
    meaning, action, changes = MEANINGS.get(function_of(step.id)), _action_phase(step), step.effective_changes
    if meaning is None or meaning.after is None:
        return
    if meaning.during and changes:
        yield StateChange(changes[0].began, step.host, meaning.during)
    if step.outcome == "passed":
        acted = action.ended if action and action.ended else step.ended
        if meaning.after == "fenced":  # The step ends with the slowest host, which may be long after the quorum.
            ends = [change.ended for change in changes if change.host == step.host and change.ended]
            acted = max(ends, default=acted)
        if not meaning.unverified:
            yield StateChange(acted, step.host, meaning.after)
        else:
            is_verified = any(phase.kind == "postcondition" for phase in step.phases)
            yield StateChange(step.ended, step.host, meaning.after if is_verified else meaning.unverified)
    elif step.effect is Effect.ROLLED_BACK:
        yield StateChange(step.ended or last, step.host, "stopped")
    elif changes:
        yield StateChange(step.ended or last, step.host, "unknown")


def _actions(report: Report) -> Iterator[Action]:
    for step in _steps_by_host(report):
        if not step.began or step.outcome == "not reached":
            continue
        if step.effective_changes or step.outcome in _STOPPED:
            yield Action(step.id, step.name, step.host, step.began, step.ended or report.last, step.outcome)


_STOPPED = ("failed", "interrupted")
