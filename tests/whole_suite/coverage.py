"""Find out from the journals which steps a test has entered."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import pytest

from requorum.audit.journal.file import Entry, Journal, JournalError
from requorum.audit.journal.records import ChangeEnded, Planned, Run, StepBegan, StepEnded
lazy from tests.rehearsal.helpers.journals import step_name

REPORTS = pytest.StashKey[list[Path]]()
"""The directories with a test's runs, apart from its `tmp_path`."""


@dataclass
class Coverage:
    """What the runs of one test have done. `Result` describes the fields."""

    entered: list[list[str]] = field(default_factory=list)
    changed: list[list[str]] = field(default_factory=list)


def label_step(number: float, name: str) -> str:
    return f"{number:g} {name}"


def measure(directories: Iterable[Path], since: datetime) -> Coverage:
    """Read the journals below these directories. Older runs are left out, and so are those that only plan."""
    journals = {journal for directory in directories for journal in directory.rglob("journal.jsonl")}
    coverage = Coverage()
    for journal in sorted(journals):
        try:
            entries = list(Journal(journal).entries())
        except JournalError, OSError:
            continue  # Some tests damage a journal on purpose.
        if _is_real_run(entries, since):
            coverage.entered.append(sorted(_find_entered_steps(entries)))
            coverage.changed.append(_find_changing_steps(entries))
    return coverage


def _is_real_run(entries: list[Entry], since: datetime) -> bool:
    if not entries or not isinstance(entries[0].record, Run):
        return False
    if datetime.fromisoformat(entries[0].at) < since:
        return False
    return entries[0].record.mode != "plan"


def _find_entered_steps(entries: list[Entry]) -> set[str]:
    number_of_step = {}
    entered = set()
    # A run of the preconditions stops a step at its action, so only the steps that it completes count.
    skips_actions = False
    for entry in entries:
        match entry.record:
            case Run(mode="preconditions"):
                skips_actions = True
            case Planned(steps=steps):
                number_of_step |= {step.step: step.number for step in steps}
            case StepBegan(step=step) if not skips_actions:
                entered.add(step)
            case StepEnded(step=step, outcome="passed"):
                entered.add(step)
    return {label_step(number, step_name(step)) for step, number in number_of_step.items() if step in entered}


def _find_changing_steps(entries: list[Entry]) -> list[str]:
    steps = []
    for entry in entries:
        if isinstance(entry.record, ChangeEnded) and entry.record.result == "done":
            steps.append(step_name(entry.record.step))
    return list(dict.fromkeys(steps))
