"""Carry what the site steps have done over to the later runs of a recovery.

Invariant: a run journals the history that it inherits, so its journal alone gives the history that it leaves.
A journal that cannot be read never stops a run. The site steps then run as if it did not exist.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from requorum.audit.journal import records
from requorum.audit.journal.file import MAX_BYTES, SITE_PREFIX, Journal, JournalError
from requorum.audit.journal.records import PlannedStep, Record, SiteHistory
from requorum.run.base_run import BaseRun
from requorum.run.verdict import Verdict
lazy from requorum.audit.report.enclosure import find_earlier_runs

_WITHOUT_WRITES = (Verdict.LOST, Verdict.RESTORE, Verdict.RESTARTABLE)


class MissingRuns(list[str]):
    """The earlier runs of the recovery whose journals this machine does not have, in `Run.local_state`."""


class UnavailableSteps(list[PlannedStep]):
    """The pending steps of the recovery that a run without site steps leaves undone, in `Run.local_state`."""


def history_of(run: BaseRun) -> SiteHistory:
    """Return what a run has inherited."""
    return run.local_state.get(SiteHistory) or SiteHistory()


def list_pending(run: BaseRun) -> tuple[PlannedStep, ...]:
    """Return the inherited steps that are pending in the run's mode. A plan and a check have those of a recovery."""
    if run.mode == "preconditions":
        return ()
    return history_of(run).pending.get("abort" if run.mode == "abort" else "recovery", ())


def recall_history(run: BaseRun, continued: Collection[str], *, is_maintenance: bool) -> SiteHistory:
    """Return what a surveyed run inherits.

    Args:
        continued: the recoveries that it continues according to the markers.
        is_maintenance: the survey shows only work on a healthy cluster. A resumed run goes by its first run instead,
            because that work may have left a member stopped. But once writes have stopped, it is an outage.
    """
    diagnosis = run.current_diagnosis
    history = _find_history(run, continued, SiteHistory(diagnosis.verdict.value, is_maintenance=is_maintenance))
    return replace(history, is_maintenance=False) if diagnosis.verdict in _WITHOUT_WRITES else history


def _find_history(run: BaseRun, continued: Collection[str], new: SiteHistory) -> SiteHistory:
    diagnosis = run.current_diagnosis
    histories = _read_histories(run.folder)
    if run.request.is_for_healthy_cluster:  # Trials belong to no recovery, and have a memory of their own.
        trial = next((history for history in histories if history.verdict == Verdict.HEALTHY.value), new)
        return replace(new, memory=trial.memory)
    if continued:
        return next((history for history in histories if set(history.recoveries) & set(continued)), new)
    latest = next(filter(_is_relevant, histories), new)
    if not run.acts:
        return latest if latest.pending and run.is_idle else new
    if diagnosis.verdict is Verdict.UNFINISHED and set(diagnosis.joiners) & set(latest.missing):
        return latest  # A host that the recovery has left out rejoins.
    has_no_marker = latest.recoveries and not latest.has_begun  # It ended before it wrote one.
    if has_no_marker and any(directory.name in latest.recoveries for directory in find_earlier_runs(run.folder)):
        return latest
    return new


def _is_relevant(history: SiteHistory) -> bool:
    """Return whether a history takes the place of the earlier ones. A trial does not, nor does a finished undelete."""
    if history.verdict == Verdict.UNDELETE.value:
        return bool(history.pending)
    return history.verdict != Verdict.HEALTHY.value


def _read_histories(own: Path) -> Iterator[SiteHistory]:
    """Yield the present history of each recovery that has run next to the directory `own`, the latest first."""
    seen: set[str] = set()
    for path in sorted(own.parent.glob("[0-9]*/journal.jsonl"), reverse=True):
        history = _advance(_read_records(path)) if path.parent != own else None
        if history and seen.isdisjoint(history.recoveries):
            seen.update(history.recoveries)
            yield history


def _read_records(path: Path) -> Iterator[Record]:
    """Yield the records of a run that may change hosts, up to any fault in its journal."""
    with suppress(OSError, JournalError):
        if path.is_file() and path.stat().st_size <= MAX_BYTES:
            for entry in Journal(path).entries(strict=True):
                if isinstance(entry.record, records.Run) and entry.record.mode not in ("recovery", "abort", "trial"):
                    return
                yield entry.record


def _advance(journal: Iterable[Record]) -> SiteHistory | None:
    """Return the history that a run leaves; None if it has neither inherited one nor changed anything."""
    mode = name = recovery = ""
    history = None
    steps: list[Record] = []
    for record in journal:
        if history is not None:
            steps.append(record)
        elif isinstance(record, records.Run):
            mode = record.mode
            name = record.run
        elif isinstance(record, records.VerdictGiven):
            recovery = record.recovery
        elif isinstance(record, SiteHistory):
            history = record
        elif isinstance(record, records.Planned):
            return None  # The run had no site steps, or is that of an earlier release.
    has_changed = any(isinstance(record, (records.ChangeIntended, records.Remembered)) for record in steps)
    if history is None or not (history.recoveries or has_changed):
        return None
    for record in steps:
        if isinstance(record, records.Remembered):
            history.memory[record.name] = record.value
        elif isinstance(record, records.ChangeEnded) and record.result == "done":
            history.has_begun |= not record.step.startswith(SITE_PREFIX)
        elif isinstance(record, records.Ended) and record.exit == 0:
            history.missing = record.missing
    history.recoveries = tuple(dict.fromkeys((*history.recoveries, recovery)))
    history.done.update(_find_done(steps, name))
    history.pending = _find_pending(history.pending, steps, mode, has_changed=has_changed)
    return history


def _find_done(steps: Iterable[Record], run: str) -> dict[str, str]:
    """Return the site steps that `once=True` does not repeat after this run, each with the reason."""
    done = {}
    for record in steps:
        if isinstance(record, records.PhaseEnded) and (record.word, record.outcome) == ("action", "passed"):
            done[record.step] = f"It runs once, and its action was completed in run {run}, which was then interrupted."
        elif isinstance(record, records.StepEnded) and record.outcome == "passed":
            done[record.step] = f"It runs once, and has passed in run {run}."
        elif isinstance(record, records.StepEnded) and record.outcome == "failed":
            done.pop(record.step, None)
    return {step: reason for step, reason in done.items() if step.startswith(SITE_PREFIX)}


def _find_pending(
    inherited: dict[str, tuple[PlannedStep, ...]], steps: Iterable[Record], mode: str, *, has_changed: bool
) -> dict[str, tuple[PlannedStep, ...]]:
    """Return the site steps that are pending after a run in this mode."""
    known = {step.step: step for step in inherited.get(mode, ())}
    closed = set()
    for record in steps:
        if isinstance(record, records.Planned) and has_changed:  # A run that was refused leaves no work of its own.
            known.update((step.step, step) for step in record.steps)
        elif isinstance(record, records.StepEnded) and record.outcome in ("passed", "skipped"):
            closed.add(record.step)
        elif isinstance(record, records.StepEnded):
            closed.discard(record.step)  # The teardown of its fixtures has failed.
        elif isinstance(record, records.Ended) and record.exit == 0:
            closed.update(known)  # What a successful run has left out no longer exists.
    unfinished = [step for step in known.values() if step.step not in closed]
    own = tuple(step for step in unfinished if step.step.startswith(SITE_PREFIX))
    pending = {**inherited, mode: own}
    # A recovery that goes on ends the abort. An abort ends the recovery once it has finished its shipped steps.
    if has_changed and mode == "recovery":
        pending.pop("abort", None)
    elif has_changed and len(own) == len(unfinished):
        pending.pop("recovery", None)
    return {mode: steps for mode, steps in pending.items() if steps}
