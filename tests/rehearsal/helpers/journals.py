"""Read from a run's journal what a rehearsal may judge: its problem codes and its steps."""

import re
from pathlib import Path

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import (
    Ended,
    Noted,
    PerformanceMeasured,
    PhaseEnded,
    StepEnded,
    VerdictGiven,
)


def read_problem_codes(journal: Path) -> set[str]:
    """Return the codes of the refusals, failed phases, warnings and findings."""
    codes: set[str] = set()
    for entry in Journal(journal).entries():
        match entry.record:
            case VerdictGiven() | PhaseEnded() as record:
                codes.update(record.codes)
            case Noted(code=code) if code:
                codes.add(code)
            case PerformanceMeasured(findings=findings):
                codes.update(finding.code for finding in findings)
            case Ended(causes=causes):
                codes.update(re.findall(r"(?m)^\[([\w-]+)\]", "\n".join(causes)))
    return codes


def read_steps(journal: Path, outcome: str) -> set[str]:
    """Return the names of the steps that had this outcome on any host, such as `fence`."""
    records = [entry.record for entry in Journal(journal).entries()]
    ended = [record for record in records if isinstance(record, StepEnded) and record.outcome == outcome]
    return {step_name(record.step) for record in ended}


def step_name(step_id: str) -> str:
    """Return `fence` for `test_fence[etcd-1.example.com]`."""
    return step_id.partition("[")[0].removeprefix("test_")
