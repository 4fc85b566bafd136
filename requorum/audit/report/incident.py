"""Put the runs of an incident in order, each with its report, and find who began a new cluster. No I/O."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.audit.journal.records import Action, RunOutline
from requorum.audit.report.model import EARLIER_RUNS, EnclosedRun, Report
from requorum.audit.report.outline import FORCE, function_of, outline_of
from requorum.audit.report.overview import absence
from requorum.audit.report.recovery import Recovery
from requorum.common import invocation
from requorum.common.times import date_and_clock

_START = "test_start_restored_cluster"


@dataclass(frozen=True, slots=True)
class IncidentRun:
    number: int
    """Its position in the incident, from 1."""
    outline: RunOutline
    report: Report | None
    """None if the directory has no readable journal of it."""
    is_last: bool = False
    seal_digest: str = ""
    fault: str = ""
    """Why its evidence is incomplete, in sentences."""

    @property
    def folder(self) -> str:
        """What precedes the names of its files in the report's directory."""
        return "" if self.is_last else f"{EARLIER_RUNS}/{self.outline.run}/"

    @property
    def id_prefix(self) -> str:
        """What precedes the IDs of its sections in the page."""
        return "" if self.is_last else f"run-{self.number}-"

    @property
    def anchors(self) -> dict[str, str]:
        """The ID of each step's section in the page."""
        steps = self.report.steps if self.report else []
        return {step.id: f"{self.id_prefix}step-{number}" for number, step in enumerate(steps, start=1)}

    @property
    def command(self) -> str:
        return invocation.repeated(self.report.run.argv) if self.report and self.report.run else ""


@dataclass(frozen=True, slots=True)
class NewCluster:
    """The step that forced a new cluster, or started one from restored data."""

    run: IncidentRun
    action: Action
    sentence: str


def list_runs(report: Report, recovery: Recovery) -> list[IncidentRun]:
    """Return the runs of the incident, oldest first. The last is that of `report`."""
    copies = {copy.name: copy for copy in report.enclosed}
    runs = []
    for number, outline in enumerate(recovery.incident[:-1], start=1):
        if copy := copies.get(outline.run):
            fault = _describe(copy, outline)
            if copy.report and not outline.began:  # There was no time to outline it before the steps.
                outline = replace(outline_of(copy.report), run=copy.name)
            runs.append(IncidentRun(number, outline, copy.report, seal_digest=copy.seal_digest, fault=fault))
        else:
            reason = absence(outline) or "Its journal is not in this directory."
            extent = "It is not in the timeline or the times."
            if outline.began:
                extent = "Its steps cannot be shown, but the timeline has what was recorded about it."
            runs.append(IncidentRun(number, outline, None, fault=f"{reason} {extent}"))
    return [*runs, IncidentRun(len(runs) + 1, recovery.incident[-1], report, is_last=True)]


def _describe(copy: EnclosedRun, outline: RunOutline) -> str:
    """Return the faults of a copy. Without a seal, only a later run's outline shows that a journal was cut."""
    if copy.faults or copy.report is None:
        return " ".join(copy.faults)
    chain = copy.report.chain
    if chain.records <= outline.journal_records and chain.head != outline.journal_head:
        return "Its journal was cut or replaced after a later run had read it."
    if outline.availability == "damaged":
        return absence(outline)
    return ""


def find_new_clusters(runs: Sequence[IncidentRun], recovery: Recovery) -> list[NewCluster]:
    """Return each start of a new cluster, including one whose result is unknown."""
    starts = []
    for run in runs:
        outline = run.outline
        action = next((action for action in outline.actions if function_of(action.step) in (FORCE, _START)), None)
        if action is None:
            continue
        is_crossing = action.name == outline.no_return_step
        if action.outcome != "passed" and not is_crossing:
            continue  # The step failed before it changed anything.
        # A later survey may have settled a start whose end was not recorded.
        is_settled = recovery.no_return.state == "passed" and recovery.no_return.run == outline.run
        is_certain = action.outcome == "passed" or outline.no_return == "passed" or is_settled
        if function_of(action.step) == FORCE:
            deed = f"{'forced' if is_certain else 'began to force'} a new cluster on {action.host}"
        else:
            deed = f"{'started' if is_certain else 'began to start'} a new cluster from restored data"
        at = date_and_clock(outline.no_return_at if is_crossing else action.began)
        starts.append(NewCluster(run, action, f"{outline.operator} {deed} in run {run.number}, at {at}."))
    return starts


def order_by_work(runs: Sequence[IncidentRun], new_clusters: Sequence[NewCluster]) -> list[IncidentRun]:
    """Return the runs that have a journal: first those that began a new cluster, and last those that changed nothing."""
    beginners = {new.run.number for new in new_clusters}

    def rank(run: IncidentRun) -> tuple[bool, bool]:
        has_changed = run.report is not None and bool(run.report.effective_changes)
        return run.number not in beginners, not has_changed

    return sorted((run for run in runs if run.report), key=rank)
