"""Decide how a run ended: its result class, its exit code and its answer. See docs/reference/exit-codes.md."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import pytest

from requorum.audit.journal.changes import ChangeLog, ChangeReport
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import (
    Ended,
    Noted,
    PhaseEnded,
    Planned,
    PlannedStep,
    RunOutline,
    StepBegan,
    StepEnded,
)
from requorum.audit.journal.tasks import list_inherited_tasks
from requorum.common.problems import BUG_REPORT
from requorum.common.text import plural, title_of
from requorum.common.wording import WorkLeft
from requorum.etcd.tls.certificates import NO_CERTIFICATES
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import unique
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.steps.step import NOT_COMPARED
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis
from requorum.run.performance.findings import Performance
from requorum.run.verdict import Verdict
lazy from requorum.audit.report.builder import build_report
lazy from requorum.audit.report.tasks import find_obsolete_tasks

DONE, FAILED, INTERRUPTED, NONE_CHOSEN, REFUSED = 0, 1, 2, 5, 6

UNCHANGED = "Nothing was changed."
RERUN = "Run the same command again."
FIX = "Fix the cause, then run the same command again."
STOPPED_SERVING = "The cluster has stopped serving. Clients cannot write."
NEVER_WRITTEN_WARNING = "The v3 store is empty. If this cluster should contain data, restore a snapshot with --restore."

_SERVING = (Verdict.HEALTHY, Verdict.UNFINISHED, Verdict.DEGRADED, Verdict.UNDELETE)


@dataclass
class Tally:
    """What a run's journal says has happened so far."""

    failed: list[PlannedStep] = field(default_factory=list)
    skipped: list[tuple[PlannedStep, str]] = field(default_factory=list)
    """The skipped steps, each with its reason."""
    passed: int = 0
    blocked: int = 0
    interrupted: int = 0
    left_out: int = 0
    """Planned steps that have no result in the journal, apart from the last steps."""
    last: list[PlannedStep] = field(default_factory=list)
    """The site steps with `last=True` that have no result yet."""
    changed: int = 0
    """Changes that were applied, or were attempted and failed."""
    unknown: int = 0
    """Changes that were started and have no known result."""
    unknown_changes: list[str] = field(default_factory=list)
    """Their titles."""
    simulated: list[ChangeReport] = field(default_factory=list)
    """The changes that `--plan` would apply."""
    writable_at: str = ""
    """When this run made the cluster writable, if it did."""
    manual_tasks: list[str] = field(default_factory=list)
    inherited_tasks: list[str] = field(default_factory=list)
    """The tasks of the recovery's earlier runs that are still open."""
    exited: set[str] = field(default_factory=set)
    """The hosts on which a step found that etcd keeps exiting."""


def tally(journal: Journal) -> Tally:
    """Count what has happened. Raises JournalError if the journal's hash chain is broken."""
    total, log = Tally(), ChangeLog()
    unfinished: dict[str, PlannedStep] = {}
    earlier: list[RunOutline] = []
    passed_steps = []
    for entry in journal.entries(with_commands=False):
        record = entry.record
        log.add(record)
        if isinstance(record, Planned):
            unfinished.update((step.step, step) for step in record.steps)
        elif isinstance(record, StepEnded):
            step = unfinished.pop(record.step, None) or PlannedStep(record.step, 0, record.step, record.host, "", "")
            if record.outcome == "failed":
                total.failed.append(step)
            elif record.outcome == "skipped":
                total.skipped.append((step, record.reason))
            elif record.outcome == "passed":
                passed_steps.append(record.step)
            total.blocked += record.outcome == "blocked"
            total.interrupted += record.outcome == "interrupted"
        elif isinstance(record, Noted) and record.topic == "writable":
            total.writable_at = entry.at
        elif isinstance(record, Noted) and record.topic == "manual-task":
            total.manual_tasks.append(record.text)
        elif isinstance(record, RunOutline):
            earlier.append(record)
        elif isinstance(record, PhaseEnded):
            total.exited.update(record.exited)
    total.passed = len(passed_steps)
    total.inherited_tasks = list_inherited_tasks(earlier, passed_steps)
    total.changed = sum(change.result in ("done", "failed") for change in log.changes)
    total.simulated = [change for change in log.changes if change.result == "planned"]
    total.last = [step for step in unfinished.values() if step.is_last]
    total.left_out = len(unfinished) - len(total.last)
    total.unknown = len(log.unresolved)
    total.unknown_changes = [title_of(change.shown) for change in log.unresolved]
    return total


def end_of(journal: Journal, step: str) -> StepEnded | None:
    """Return the record of a step's end, if there is one. Raises JournalError."""
    ends = (entry.record for entry in journal.entries() if isinstance(entry.record, StepEnded))
    return next((end for end in ends if end.step == step), None)


def has_begun(journal: Journal, step: str) -> bool:
    """Return whether the journal records the start of a step. Raises JournalError."""
    return any(isinstance(entry.record, StepBegan) and entry.record.step == step for entry in journal.entries())


def describe_step_changes(journal: Journal, step: str) -> str:
    """Return what an interrupted step had changed. Raises JournalError."""
    records = [entry.record for entry in journal.entries() if getattr(entry.record, "step", None) == step]
    log = ChangeLog(records)
    if log.unresolved:
        return "\n  ".join(
            ["It is unknown whether this was applied:", *(title_of(change.shown) for change in log.unresolved)]
        )
    if applied := sum(change.result not in ("held", "unknown", "skipped") for change in log.changes):
        return f"This step had applied {plural(applied, 'change')}. None was left half done."
    began = any(isinstance(record, StepBegan) for record in records)
    return "This step had changed nothing." if began else "This step had not started and changed nothing."


def describe_run_changes(journal: Journal) -> str:
    """Return what the run has changed so far, for a failure block. Raises JournalError."""
    total = tally(journal)
    applied = f"This run has applied {plural(total.changed, 'change')}"
    if total.unknown:
        return f"{applied}. The result of {total.unknown} more is unknown. See the report."
    return f"{applied}. See the report." if total.changed else "This run has changed nothing so far."


def outcome(run: BaseRun, final: Diagnosis | None, *, stopped: bool, refused: str = "", status: int = 0) -> Ended:
    """Return the last record of a run. Its answer has one fact per line, the most important first.

    Args:
        final: the diagnosis at the end, or None if the final survey did not take place.
        stopped: pytest was interrupted.
        refused: why no step was started, if that is so.
        status: pytest's own exit status.
    """
    total, first, procedure = tally(run.journal), run.diagnosis, cluster_of(run).procedures.leading
    serving = list_serving(final) if final is not None else ()
    too_slow = first.plan(Performance).too_slow if first and not total.changed else frozenset()
    # The final survey may have seen a member between two of its exits.
    healthy = tuple(name for name in serving if name not in total.exited and name not in too_slow)
    missing: tuple[str, ...] = ()
    if final is not None:
        retired: set[str] = set()
        if final.verdict is Verdict.HEALTHY:  # Otherwise such a host may still be a member, which has failed.
            retired = set(run.inventory.decisions.retire) - set(final.members)
        expected = [name for name in run.inventory.host_names if name not in retired]
        missing = (*(name for name in expected if name not in healthy), *final.unknown_members)
    count = [f"{len(healthy)} of {len(healthy) + len(missing)} members are healthy."] if healthy else []
    awaits: list[str] = []
    may_have_changed = total.changed or total.unknown
    success = "recovered" if total.changed else "healthy"
    if refused and not stopped and may_have_changed:  # A refusal promises that nothing has changed.
        result, code, answer = "failed", FAILED, [refused]
    elif refused and stopped:
        result, code, answer = "interrupted", INTERRUPTED, [refused]
    elif refused:
        result, code, answer = "refused", REFUSED, [refused]
    elif unsuccessful := _unsuccessful(run, total, stopped=stopped, status=status, count=count):
        result, code, answer = unsuccessful
    elif is_down_after_rollback(run, final):
        result, code, answer = "failed", FAILED, ["The hosts were rolled back, but the cluster does not serve."]
    elif ending := procedure.ending():
        (result, answer), code = ending, DONE
    elif status == pytest.ExitCode.NO_TESTS_COLLECTED:
        result, code = run.mode, NONE_CHOSEN
        answer = ["None of the selected steps applies to this cluster in its current state.", UNCHANGED]
    elif run.mode == "checks" and total.skipped and not total.passed:
        result, code, answer = run.mode, NONE_CHOSEN, ["Every selected check was skipped.", UNCHANGED]
    elif run.mode == "checks" and any(reason.startswith(NOT_COMPARED) for _, reason in total.skipped):
        result, code = run.mode, NONE_CHOSEN
        answer = ["No check failed, but it is unknown whether the members have the same data.", UNCHANGED]
    elif run.mode == "checks" and _is_skipped_for_fault(first, total):
        result, code = run.mode, NONE_CHOSEN
        answer = ["No check failed, but some were skipped, and the cluster has a fault.", UNCHANGED]
    elif not run.changes:
        if run.mode == "plan" and not run.acts and first is not None and first.missing:
            awaits = cluster_of(run).describe_awaited(first, first.missing)
        result, code = run.mode, DONE
        answer = [*(awaits or [_dry_run(run, total)]), UNCHANGED, *_remarks(run)]
        answer += _empty_store_warning(first)
    elif final is None:
        result, code = success, DONE
        answer = ["Every step passed, but the final survey failed.", RERUN]
    elif not _is_serving(final):
        reasons = [problem.headline for problem in final.problems] or final.proof[:1]
        result, code = "failed", FAILED
        answer = [f"Every step passed, but the final verdict is {final.reported_verdict.value}.", *reasons, RERUN]
    else:
        result, code = success, DONE
        awaits = cluster_of(run).describe_awaited(final, missing)
        answer = [*count, *awaits, *_remarks(run)]
        if not total.changed:
            has_work = awaits or any(isinstance(line, WorkLeft) for line in answer)
            answer += [UNCHANGED if has_work else f"There is nothing to do. {UNCHANGED}", *_empty_store_warning(final)]
    if final is not None and (dangers := hooks_of(run).describe_dangers(final)):
        if code == DONE:  # A danger turns a success into a failure.
            result, code, answer = "failed", FAILED, count
        answer = [*dangers, *answer]
    if code != DONE and has_stopped_serving(run, final):
        answer = [STOPPED_SERVING, *answer]
    inherited_tasks = [] if result == "aborted" else total.inherited_tasks  # A rollback ends the recovery's tasks.
    bump = run.bump.amount if result == "recovered" and run.bump else None
    return Ended(
        result=result,
        exit=code,
        verdict=first.reported_verdict.value if first else "",
        survivor=procedure.survivor,
        healthy=healthy,
        missing=missing,
        writable_at=total.writable_at,
        answer="\n".join(answer),
        awaits="\n".join(awaits),
        by_hand=without_obsolete(unique([*inherited_tasks, *total.manual_tasks]), run.journal, bump or 0),
        bump=bump,
    )


def without_obsolete(tasks: Sequence[str], journal: Journal, bump: int) -> tuple[str, ...]:
    """Return the tasks that still apply once the journal's run has ended with this bump. Raises JournalError."""
    if not tasks:
        return ()
    obsolete = find_obsolete_tasks(build_report(journal.entries()), bump)
    return tuple(task for task in tasks if task not in obsolete)


def _is_skipped_for_fault(diagnosis: Diagnosis | None, total: Tally) -> bool:
    """Return whether a fault may be why a check was skipped, whichever check it is."""
    if diagnosis is None or all(reason == NO_CERTIFICATES for _, reason in total.skipped):
        return False
    return diagnosis.verdict is not Verdict.HEALTHY or bool(diagnosis.problems or diagnosis.missing)


def is_down(final: Diagnosis) -> bool:
    """Return whether a diagnosis at the end of a run shows that no member serves."""
    return (final.down or final.verdict is Verdict.LOST) and not final.serving


def is_down_after_rollback(run: BaseRun, final: Diagnosis | None) -> bool:
    """Return whether an abort that had to bring the cluster back has not done so."""
    procedure = cluster_of(run).procedures.leading
    return procedure.terms.is_rollback and procedure.awaits_quorum and final is not None and is_down(final)


def has_served(run: BaseRun) -> bool:
    """Return whether the cluster served when this run began, or has done so since. Raises JournalError."""
    if cluster_of(run).has_serving_member() or tally(run.journal).writable_at:
        return True
    return run.request.drill and run.recovery == run.name  # Its survey is from after the stop.


def has_stopped_serving(run: BaseRun, final: Diagnosis | None) -> bool:
    """Return whether the survey at the end shows that the cluster has gone down during this run. Raises JournalError."""
    if final is None or final is run.diagnosis:
        return False  # The hosts were not surveyed again.
    return is_down(final) and has_served(run)


def list_serving(diagnosis: Diagnosis) -> tuple[str, ...]:
    """Return the members that serve clients."""
    return diagnosis.members if _is_serving(diagnosis) else ()


def _is_serving(diagnosis: Diagnosis) -> bool:
    return diagnosis.verdict in _SERVING and not diagnosis.down


def _unsuccessful(
    run: BaseRun, total: Tally, *, stopped: bool, status: int, count: Sequence[str]
) -> tuple[str, int, list[str]] | None:
    """Return the result class, exit code and answer of a run whose steps did not all pass; otherwise None."""
    failed = total.failed or status == pytest.ExitCode.TESTS_FAILED  # a full disk can keep a failure out of the journal
    if status == pytest.ExitCode.INTERNAL_ERROR:
        return "internal error", status, ["A bug in Requorum stopped the run. Please report it.", BUG_REPORT]
    if status == pytest.ExitCode.USAGE_ERROR:
        return "refused", status, ["The run was refused because of a mistake in its input.", UNCHANGED]
    if stopped or total.interrupted:
        return "interrupted", INTERRUPTED, [f"{RERUN} It will inspect the hosts and resume."]
    if failed and run.mode == "checks":
        return "failed", FAILED, ["A check failed.", UNCHANGED]
    is_only_on_groups = {step.host for step in total.failed} <= set(run.inventory.group_host_names)
    if total.failed and run.checks_readiness and is_only_on_groups:
        return "refused", REFUSED, ["The cluster is healthy, but a site step could fail in a recovery.", UNCHANGED]
    if failed and run.checks_readiness:
        return "refused", REFUSED, ["The cluster is healthy, but a recovery could be refused here.", UNCHANGED]
    if failed and not total.changed and not total.unknown:
        explanations = (procedure.explain_refusal() for procedure in cluster_of(run).procedures.all)
        why = next(filter(None, explanations), "It is not safe to continue.")
        return "refused", REFUSED, [why, UNCHANGED]
    if failed and cluster_of(run).procedures.leading.must_end_serving and not total.blocked and count:
        return "failed", FAILED, [*count, "A step failed, and the other steps continued.", FIX]
    if failed:
        return "failed", FAILED, ["A step failed, and the run did not finish.", FIX]
    if total.left_out or total.blocked:
        skipped = f"{plural(total.left_out + total.blocked, 'planned step')} did not run."
        return "failed", FAILED, [skipped, "If a pytest plugin skips tests, disable it."]
    return None


def _dry_run(run: BaseRun, total: Tally) -> str:
    """Return what a successful run that changes nothing has shown."""
    incomplete = sum(reason != NO_CERTIFICATES for _, reason in total.skipped)
    if run.mode == "checks" and incomplete:
        return f"No check failed, but {incomplete} of {total.passed + len(total.skipped)} did not complete."
    if run.mode == "checks" and total.skipped:
        return "Every check that applies passed."
    if run.mode == "checks":
        return "Every check passed."
    if run.checks_readiness:
        left_out = hooks_of(run).describe_unevaluated()
        return f"Every precondition that can be evaluated on a healthy cluster is met.{left_out}"
    if not run.acts:
        return "There is nothing to do."
    if run.mode == "preconditions" and total.skipped:
        return "No precondition failed, but not every step was evaluated."
    if run.mode == "preconditions":
        return "Every precondition is met now, or will be met by an earlier step."
    targets = cluster_of(run).describe_targets({change.host for change in total.simulated})
    noun = cluster_of(run).procedures.leading.terms.noun
    return f"A {noun} would apply {plural(len(total.simulated), 'change')} on {targets}."


def _remarks(run: BaseRun) -> list[str]:
    return [line for procedure in cluster_of(run).procedures.all for line in procedure.remarks()]


def _empty_store_warning(diagnosis: Diagnosis | None) -> list[str]:
    """Return a warning for a healthy cluster that was never written to: all its members may have been emptied."""
    is_empty = diagnosis is not None and diagnosis.verdict is Verdict.HEALTHY and diagnosis.never_written
    return [NEVER_WRITTEN_WARNING] if is_empty else []
