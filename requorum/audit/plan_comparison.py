"""Compare the approved plan with what a run did, from the run's journal alone."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from requorum.audit import plan_legacy
from requorum.audit.journal.changes import ChangeLog
from requorum.audit.journal.records import (
    PROMOTION,
    SITE_ACTION,
    ChangeValues,
    HostSurveyed,
    Planned,
    PlanRecorded,
    Record,
    StepEnded,
)
from requorum.audit.plan_file import as_planned, heading, with_hidden_differences

AS_PLANNED, ALREADY_APPLIED, EARLIER = "done as planned", "already applied", "done earlier"
NOT_PENDING = "no longer pending"
"""The run did not need the change, and this control node has no journal that shows it."""
COMMIT_WAL = "test_commit_wal["
"""The step that has nothing left to do if the survivor saves its commit index after the plan, as at its next election."""
FRESH_SNAPSHOT = "test_fresh_snapshot["
"""The step whose change was made during the last join in some stored journals."""
DIFFERENT, FAILED, UNKNOWN = "done differently", "failed", "outcome unknown"
NOT_DONE, NOT_PLANNED = "not done", "not planned"

_RESULTS = {"done": AS_PLANNED, "held": ALREADY_APPLIED, "failed": FAILED, "unknown": UNKNOWN, "skipped": NOT_DONE}


@dataclass(frozen=True)
class Row:
    """A change that was planned, attempted, or both. The text of the other side is empty."""

    step: str
    host: str
    status: str
    compared: ChangeValues
    planned: str = ""
    done: str = ""

    @property
    def heading(self) -> str:
        return heading(self.planned or self.done)

    @property
    def is_applied(self) -> bool:
        """A journal shows that the planned change is in effect."""
        return self.status in (AS_PLANNED, ALREADY_APPLIED, EARLIER)

    @property
    def deviates(self) -> bool:
        """An auditor has to look at it."""
        return not self.is_applied and self.status != NOT_PENDING


@dataclass(frozen=True)
class Comparison:
    """A plan, and what became of each of its changes."""

    plan: PlanRecorded
    rows: tuple[Row, ...]
    """The planned changes in the plan's order, then those that were not planned."""

    @property
    def counts(self) -> str:
        """How many changes have each status, such as ``61 done as planned, 4 already applied``."""
        return ", ".join(f"{count} {status}" for status, count in Counter(row.status for row in self.rows).items())

    @property
    def deviations(self) -> list[Row]:
        return [row for row in self.rows if row.deviates]


def compare(journal: Iterable[Record]) -> Comparison | None:
    """Return planned against done; None if the run neither wrote a plan nor was given one."""
    records = list(journal)
    plan = next((record for record in reversed(records) if isinstance(record, PlanRecorded)), None)
    if plan is None:
        return None
    if plan.result in ("written", "differs"):
        return Comparison(plan, ())
    values = plan.compared or [plan_legacy.values_of(text) for _, _, text in plan.changes]
    rows = [Row(step, host, NOT_DONE, own, text) for (step, host, text), own in zip(plan.changes, values, strict=False)]
    others = _attempts(records, plan)
    for is_exact in (True, False):
        others = [attempt for attempt in others if not _match(rows, attempt, is_exact=is_exact)]
    if plan.result == "resumed":
        _mark_earlier(rows, plan, records)
    passed = {record.step for record in records if isinstance(record, StepEnded) and record.outcome == "passed"}
    idle = {step for step in passed if step.startswith(COMMIT_WAL)} - {row.step for row in rows if row.done}
    rows = [replace(row, status=NOT_PENDING) if row.step in idle and row.status == NOT_DONE else row for row in rows]
    unplanned = (replace(attempt, status=NOT_PLANNED) for attempt in others if attempt.status != ALREADY_APPLIED)
    return Comparison(plan, (*rows, *unplanned))


def _attempts(records: Sequence[Record], plan: PlanRecorded) -> list[Row]:
    """Return the changes that the run began. The commands inside a site action are part of that action."""
    attempts: list[Row] = []
    site_actions: set[str] = set()
    has_values = bool(plan.compared) or not plan.changes
    for change in ChangeLog(records).changes:
        if change.step in site_actions:
            continue
        text, compared = as_planned(change.shown, change.compared if has_values else None, plan.placeholders)
        attempts.append(Row(change.step, change.host, _RESULTS.get(change.result, UNKNOWN), compared, done=text))
        if compared.kind == SITE_ACTION:
            site_actions.add(change.step)
    return attempts


def _match(rows: list[Row], attempt: Row, *, is_exact: bool) -> bool:
    """Enter an attempt in the first free row with the same values, or else a similar one. Return whether there is one."""
    for index, row in enumerate(rows):
        is_early = is_exact and row.step.startswith(FRESH_SNAPSHOT) and attempt.status == AS_PLANNED
        # A promotion may have to run on the leader, which a plan cannot know.
        is_on_host = row.host == attempt.host or row.compared.kind == PROMOTION
        is_in_step = row.step == attempt.step or is_early
        if row.done or not is_on_host or not is_in_step:
            continue
        if is_exact and row.compared == attempt.compared:
            rows[index] = replace(row, host=attempt.host, status=attempt.status, done=attempt.done)
            return True
        if not is_exact and _is_similar(row, attempt):
            rows[index] = replace(
                row,
                host=attempt.host,
                status=DIFFERENT if attempt.status == AS_PLANNED else attempt.status,
                planned=with_hidden_differences(row.planned, row.compared, attempt.compared),
                done=with_hidden_differences(attempt.done, attempt.compared, row.compared),
            )
            return True
    return False


def _is_similar(row: Row, attempt: Row) -> bool:
    """Return whether an attempt is the planned change with other values: the same kind, and the same file if it has one."""
    path = row.compared.values.get("path")
    if row.compared.kind != attempt.compared.kind or path != attempt.compared.values.get("path"):
        return False
    # If the attempt found nothing to do, that says nothing about another member, directory or unit.
    return path is not None or attempt.status != ALREADY_APPLIED


def _mark_earlier(rows: list[Row], plan: PlanRecorded, records: Sequence[Record]) -> None:
    """Mark the changes that a resumed run left out because it found them unnecessary, not because it stopped."""
    steps = {step.step for record in records if isinstance(record, Planned) for step in record.steps}
    passed = {record.step for record in records if isinstance(record, StepEnded) and record.outcome == "passed"}
    unreached = {record.host for record in records if isinstance(record, HostSurveyed) and not record.reached}
    for index, row in enumerate(rows):
        is_settled = row.step in passed or (bool(steps) and row.step not in steps)
        is_out_of_reach = any(host == row.host or row.step.endswith(f"[{host}]") for host in unreached)
        if index in plan.earlier and row.status in (NOT_DONE, ALREADY_APPLIED):
            rows[index] = replace(row, status=EARLIER)
        elif row.status == NOT_DONE and is_settled and not is_out_of_reach:
            rows[index] = replace(row, status=NOT_PENDING)
