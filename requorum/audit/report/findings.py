"""Word what one run has found on the hosts, and who decided what in it. No I/O."""

from collections.abc import Iterator
from dataclasses import replace

from requorum.audit.journal.legacy import NOT_ASKED
from requorum.audit.journal.records import Confirmed, HostSurveyed, Noted, StoreMeasured
from requorum.audit.report.model import NoteReport, Report

_STATES = {
    "not-serving": "running, but not serving",
    "stopped": "not running",
    "fenced": "fenced",
    "forced": "forced, but not serving",
    "unreachable": "unreachable",
}
_DATA = {
    "intact": "data intact",
    "gone": "data gone",
    "damaged": "data damaged",
    "hidden": "data not accessible",
    "other-history": "data of another history",
}


def list_faults(report: Report) -> Iterator[tuple[str, str]]:
    """Yield the members that the first survey found failed, each with its state."""
    if report.is_member_change:
        return  # A new host has no data yet, and a retired one is meant to be stopped.
    members = report.verdict.hosts if report.verdict else ()
    first: dict[str, HostSurveyed] = {}
    for survey in report.hosts:
        first.setdefault(survey.record.host, survey.record)
    for host, record in first.items():
        state = record.state if record.responds else "unreachable"
        words = [word for word in (_STATES.get(state), _DATA.get(record.data)) if word]
        is_healthy = state == "serving" and record.data not in ("damaged", "other-history")
        if words and host in members and not is_healthy:
            yield host, f"{', '.join(words)}."


def find_store_before(report: Report) -> StoreMeasured | None:
    """Return the size of the data before the run. If that data was discarded, its list has counted the keys."""
    store = report.measured.get("before")
    if store and store.keys is None:
        for discarded in report.discarded:
            if store.host in discarded.hosts and discarded.revision:
                return replace(store, revision=discarded.revision, keys=discarded.key_count)
    return store


def list_task_notes(report: Report) -> Iterator[Noted]:
    """Yield the manual tasks that the run itself has listed."""
    for step_id, events in [("", report.survey), *((step.id, step.all_events) for step in report.steps)]:
        for event in events:
            if isinstance(event, NoteReport) and event.topic == "manual-task":
                yield Noted(step_id, event.host, event.text, event.topic, event.is_lasting, cause=event.cause)


def list_repeated_steps(report: Report) -> tuple[str, ...]:
    """Return the steps that have listed a task in an earlier run, and have passed in this one."""
    listing = {task.step for run in report.earlier for task in run.tasks}
    return tuple(step.id for step in report.steps if step.outcome == "passed" and step.id in listing)


def list_decisions(report: Report) -> Iterator[str]:
    if report.run is None:
        return
    if verdict := report.verdict:
        if verdict.decisions:
            yield f"The flags were `{' '.join(verdict.decisions)}`."
        if verdict.inventory_decisions:
            yield f"Keys in the inventory stood for `{' '.join(verdict.inventory_decisions)}`."
    if report.plan and report.plan.plan.result in ("matches", "resumed"):
        yield f"The run followed a plan that {report.plan.plan.operator} had made."
    if report.confirmation:
        yield describe_confirmation(report.confirmation.record)


def describe_confirmation(confirmed: Confirmed) -> str:
    if confirmed.how == NOT_ASKED:
        return f"Nobody was asked: {confirmed.by} started the run with {NOT_ASKED}."
    if confirmed.given:
        return f"Confirmed by {confirmed.by} ({confirmed.how})."
    return f"Not confirmed by {confirmed.by} ({confirmed.how})."
