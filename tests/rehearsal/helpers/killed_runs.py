"""Read and check the journal and the reports of a run, which may have been interrupted."""

import json

from requorum.audit.journal.file import Entry, Journal
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, Planned, StepBegan, StepEnded
from tests.rehearsal.helpers.runbook_runs import Done


def entries(done: Done) -> list[Entry]:
    """Return the entries of a run's journal, after verifying its hash chain."""
    return list(Journal(done.journal).entries())


def changes(done: Done) -> list[ChangeEnded]:
    """Return the changes that a run applied."""
    return [e.record for e in entries(done) if isinstance(e.record, ChangeEnded) and e.record.result == "done"]


def assert_no_overlap(first: Done, second: Done) -> None:
    """Assert that the first run journaled nothing after the second one began its first change."""
    changes = [entry for entry in entries(second) if isinstance(entry.record, ChangeIntended)]
    assert changes, "the second run changed nothing"
    late = [entry for entry in entries(first) if entry.at >= changes[0].at]
    assert late == [], f"the first run continued after {changes[0].at}: {late}"


def statuses(done: Done) -> dict[str, str]:
    """Return the status of each step in allure-results/, by step ID.

    The account, the surveys and the earlier runs of the incident are left out.
    """
    found = {}
    for path in done.report.parent.glob("allure-results/*-result.json"):
        result = json.loads(path.read_text(encoding="utf-8"))
        name = result["fullName"].rpartition(": ")[2]
        if " in run " not in name:
            found[name] = str(result["status"])
    return {step: status for step, status in found.items() if not step.startswith(("account[", "survey["))}


def assert_reported(done: Done) -> list[str]:
    """Assert that the reports of an interrupted run match its journal, and return the interrupted steps.

    Every planned step is listed. Only steps that passed are `passed`, and steps that started but did not finish are
    `broken`. The HTML report shows INTERRUPTED.
    """
    records = [entry.record for entry in entries(done)]
    planned = {step.step for record in records if isinstance(record, Planned) for step in record.steps}
    began = {record.step for record in records if isinstance(record, StepBegan)}
    ended = {record.step: record.outcome for record in records if isinstance(record, StepEnded)}
    passed = {step for step, how in ended.items() if how == "passed"}
    interrupted = sorted(step for step in began if ended.get(step, "interrupted") == "interrupted")
    reported = statuses(done)
    assert reported.keys() == planned
    assert {step for step, status in reported.items() if status == "passed"} == passed
    assert sorted(step for step, status in reported.items() if status == "broken") == interrupted
    assert {reported[step] for step in planned - began} <= {"skipped"}
    assert done.summary["class"] == "interrupted"
    assert "INTERRUPTED" in done.report.read_text(encoding="utf-8")
    return interrupted
