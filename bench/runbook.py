"""Run the runbook on a lab as an operator would, break down its time, and time `--collect-only`."""

from __future__ import annotations

import statistics
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.timed import PROJECT, Timed, timed
from lab import Lab
from lab.errors import LabError
from requorum.audit.journal import Journal
from requorum.audit.records import CommandRan, StepBegan, StepEnded

BEFORE, BETWEEN, REST = "(survey, plan)", "(between steps)", "(start of Python, reports)"
NO_TESTS = 5


@dataclass(frozen=True, slots=True)
class Spent:
    """What one step took on one host.

    Attributes:
        step: the pytest ID, or one of BEFORE, BETWEEN and REST.
        seconds: the step's duration.
        remote: the total duration of its commands on the hosts, in seconds.
        commands: the number of those commands.
    """

    step: str
    seconds: float
    remote: float
    commands: int


def recover(lab: Lab, reports: Path, project: Path = PROJECT, options: Sequence[str] = ()) -> Timed:
    """Run `pytest runbook/` on the lab, one host at a time. Raises LabError if the recovery fails."""
    inventory = ["--inventory", str(lab.inventory_path), "--reports", str(reports)]
    return timed([sys.executable, "-m", "pytest", "runbook/", *inventory, *options], folder=project)


def outline_seconds(lab: Lab, times: int = 5) -> tuple[float, float]:
    """Return the median seconds of `pytest --collect-only` on runbook/ and on an empty directory."""
    with TemporaryDirectory(prefix="rq-bench-") as name:
        folder = Path(name)
        (folder / "empty").mkdir()
        (folder / "empty/pytest.ini").write_text("[pytest]\naddopts = -p no:cacheprovider\n", encoding="utf-8")
        pytest = [sys.executable, "-m", "pytest", "--collect-only", "-q"]
        inventory = ["--inventory", str(lab.inventory_path), "--reports", str(folder / "reports")]
        ours, theirs = [], []
        for _ in range(times):
            theirs.append(timed(pytest, exits=NO_TESTS, folder=folder / "empty").seconds)
            ours.append(timed([*pytest, "runbook/", *inventory]).seconds)
    return statistics.median(ours), statistics.median(theirs)


def spent(reports: Path, wall: float) -> list[Spent]:
    """Break down the newest run in `reports` by step, from its journal. `wall` is the run's total time in seconds.

    This works for serial runs only. Raises LabError if no journal has a finished step, and JournalError if the
    journal's hash chain is broken.
    """
    journals = sorted(reports.glob("*/*/journal.jsonl"))
    entries = list(Journal(journals[-1]).entries()) if journals else []
    found: list[Spent] = []
    first: datetime | None = None
    last = begun = datetime.min
    outside: list[CommandRan] = []
    inside: list[CommandRan] = []
    for entry in entries:
        at = datetime.fromisoformat(entry.at.replace("Z", "+00:00"))
        if isinstance(entry.record, StepBegan):
            if first is None:
                first, outside, inside = at, inside, []
            begun, inside = at, []
        elif isinstance(entry.record, CommandRan):
            inside.append(entry.record)
        elif isinstance(entry.record, StepEnded) and first is not None:
            found.append(Spent(entry.record.step, (at - begun).total_seconds(), _remote(inside), len(inside)))
            last = at
    if first is None or not found:
        raise LabError(f"no journal in {reports} has a finished step")
    start = datetime.fromisoformat(entries[0].at.replace("Z", "+00:00"))
    before = (first - start).total_seconds()
    between = (last - first).total_seconds() - sum(one.seconds for one in found)
    # The rest is Python's startup before the first record, and writing the reports after the last step.
    rest = wall - (last - start).total_seconds()
    survey = max((one.milliseconds for one in outside), default=0) / 1000  # all hosts at once
    return [
        Spent(BEFORE, before, survey, len(outside)),
        *found,
        Spent(BETWEEN, between, 0, 0),
        Spent(REST, rest, 0, 0),
    ]


def _remote(commands: list[CommandRan]) -> float:
    return sum(one.milliseconds for one in commands) / 1000
