"""Break down the time of a recovery by step."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import pairwise
from pathlib import Path

from bench.memory import Samples
from bench.timed import Timed
from lab.errors import LabError
from requorum.audit.journal.file import Entry, Journal
from requorum.audit.journal.records import CommandRan, StepBegan, StepEnded

START, SURVEY, BETWEEN, END = "(start of Python)", "(survey, plan)", "(between steps)", "(reports, exit)"


@dataclass(frozen=True, slots=True)
class Spent:
    """What one step took on one host. Steps may overlap."""

    step: str
    """The pytest ID, a phase of the bare commands, or one of START, SURVEY, BETWEEN and END."""
    start: float
    """Seconds from the start of the command."""
    seconds: float
    remote: float = 0
    """The total duration of its commands on the hosts, in seconds."""
    commands: int = 0
    memory: int = 0
    """The control node's peak bytes meanwhile; 0 without a sample."""
    etcd_memory: int = 0
    """The same for the survivor's etcd."""


def of_script(done: Timed) -> tuple[Spent, ...]:
    """Return the phases of a script that prints the Unix time and the name of each, and finally those of its end."""
    marks = [line.split(" ", 1) for line in done.output.splitlines()]
    times = [(float(at.replace(",", ".")), what) for at, what in marks]  # bash uses the locale's decimal separator
    parts = [Spent(what, at - done.began, after - at, after - at) for (at, what), (after, _) in pairwise(times)]
    return with_peaks(parts, "memory", done.memory, done.began)


def of_runbook(reports: Path, done: Timed) -> tuple[Spent, ...]:
    """Return the steps of the newest run in `reports`. Raises JournalError if its journal's hash chain is broken."""
    journals = sorted(reports.glob("*/*/journal.jsonl"))
    entries = list(Journal(journals[-1]).entries()) if journals else []
    return with_peaks(of_journal(entries, done.began, done.seconds), "memory", done.memory, done.began)


def of_journal(entries: Sequence[Entry], began: float, seconds: float) -> list[Spent]:
    """Return the steps of a run that began at a Unix time and took `seconds`. Raises LabError if none finished."""
    starts: dict[str, float] = {}
    ends: dict[str, float] = {}
    commands: dict[str, list[float]] = defaultdict(list)
    for entry in entries:
        record = entry.record
        if isinstance(record, StepBegan):
            starts[record.step] = _unix_time(entry) - began
        elif isinstance(record, StepEnded) and record.step in starts:
            ends[record.step] = _unix_time(entry) - began
        elif isinstance(record, CommandRan):
            owner = record.step if record.step in starts else BETWEEN if starts else SURVEY
            commands[owner].append(record.milliseconds / 1000)
    if not ends:
        raise LabError("the run's journal has no finished step")

    def part(name: str, start: float, took: float) -> Spent:
        return Spent(name, start, took, sum(commands[name]), len(commands[name]))

    steps = [part(name, start, ends[name] - start) for name, start in starts.items() if name in ends]
    opened, first, last = _unix_time(entries[0]) - began, steps[0].start, max(ends.values())
    idle, reached = 0.0, first
    for step in steps:
        idle += max(0.0, step.start - reached)
        reached = max(reached, step.start + step.seconds)
    before = [part(START, 0, opened), part(SURVEY, opened, first - opened)]
    return [*before, *steps, part(END, last, seconds - last), part(BETWEEN, first, idle)]


def with_peaks(parts: Iterable[Spent], field: str, samples: Samples, began: float) -> tuple[Spent, ...]:
    """Return the steps with `field` set to the peak of `samples` during each."""

    def updated(part: Spent) -> Spent:
        peak = 0 if part.step == BETWEEN else samples.peak(began + part.start, began + part.start + part.seconds)
        return replace(part, memory=peak) if field == "memory" else replace(part, etcd_memory=peak)

    return tuple(map(updated, parts))


def _unix_time(entry: Entry) -> float:
    return datetime.fromisoformat(entry.at.replace("Z", "+00:00")).timestamp()
