"""The result of `--preconditions`: one line for each precondition, over all hosts and assumed outages."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from requorum.audit.journal.records import Noted, PhaseEnded, Planned, PlannedStep, Record, StepEnded, StepOutcome
from requorum.plugin.output.layout import status_and_number, unique, wrap
from requorum.run.deferred import NO_PRECONDITIONS, NOT_RUN

ASSUMPTION = "Quorum is lost one day. Each member is tried as the survivor and as a joiner."

_BEST_FIRST: tuple[StepOutcome, ...] = ("passed", "deferred", "skipped", "blocked", "interrupted", "failed")
_LABELS = {"failed": "FAILED", "interrupted": "stopped"}
_INDENT = " " * 14
_UNBROKEN = "\0"
"""Stands for a space at which a line is not wrapped."""


@dataclass
class _Row:
    """One precondition, or a step that ended outside its preconditions."""

    outcomes: dict[str, StepOutcome] = field(default_factory=dict)
    """The worst outcome on each host."""
    reasons: dict[StepOutcome, str] = field(default_factory=dict)

    @property
    def outcome(self) -> StepOutcome:
        return max(self.outcomes.values(), key=_BEST_FIRST.index)

    def add(self, host: str, outcome: StepOutcome, reason: str) -> None:
        self.outcomes[host] = max(outcome, self.outcomes.get(host, outcome), key=_BEST_FIRST.index)
        self.reasons.setdefault(outcome, reason)


@dataclass
class _Result:
    """What one step found on all its hosts."""

    hosts: list[PlannedStep] = field(default_factory=list)
    ended: set[str] = field(default_factory=set)
    rows: dict[str, _Row] = field(default_factory=dict)
    notes: dict[str, list[list[str]]] = field(default_factory=dict)
    """For each host, the notes of each assumed outage, or of the real one."""
    is_assumed: bool = False

    def lines(self) -> list[tuple[str, str]]:
        lines: list[tuple[str, str]] = [
            (self._line(row.outcome, f"{text}{self._detail(row)}"), row.outcome) for text, row in self.rows.items()
        ]
        return lines + [(self._line("note", text), "") for text in self.list_notes(str)]

    def list_notes(self, shorten: Callable[[str], str]) -> list[str]:
        # A note that depends on the assumed outage describes something that has not happened.
        common = {
            host: [text for text in first if all(text in other for other in rest)]
            for host, (first, *rest) in self.notes.items()
            if self.rows or not self.is_assumed
        }
        notes = []
        for text in unique(text for texts in common.values() for text in texts):
            hosts = [host for host, texts in common.items() if text in texts]
            where = f"{shorten(', '.join(hosts))}: " if len(hosts) < len(self.hosts) else ""
            notes.append(where + text)
        return notes

    def _line(self, status: str, text: str) -> str:
        prefix = f"{status_and_number(_LABELS.get(status, status), self.hosts[0].number, 12)}  "
        return wrap(text, prefix, _INDENT).replace(_UNBROKEN, " ")

    def _detail(self, row: _Row) -> str:
        hosts = [host for host, outcome in row.outcomes.items() if outcome == row.outcome]
        if row.outcome in ("deferred", "skipped"):
            return f" ({row.reasons[row.outcome]})"
        if len(self.hosts) == 1:
            return ""
        if row.outcome != "passed":
            return f" ({', '.join(sorted(hosts))})"
        if len(hosts) == len(self.hosts):
            return f" ({len(hosts)}{_UNBROKEN}hosts)"
        return f" (only {len(hosts)} of {len(self.hosts)} hosts evaluated)"


class Readiness:
    def __init__(self, records: Iterable[Record] = ()) -> None:
        self._results: dict[tuple[float, str], _Result] = {}
        """By the step's number and title."""
        self._steps: dict[str, _Result] = {}
        """The same results, by the id of the step on each host."""
        for record in records:
            self.add(record)

    def add(self, record: Record) -> list[tuple[str, str]]:
        """Take the next record. If it ends a step on its last host, return the step's lines and their tones."""
        if isinstance(record, Planned):
            for step in record.steps:
                result = self._steps[step.step] = self._results.setdefault((step.number, step.title), _Result())
                result.hosts.append(step)
        if not isinstance(record, (Noted, PhaseEnded, StepEnded)) or record.step not in self._steps:
            return []
        result = self._steps[record.step]
        if isinstance(record, Noted):
            outages = result.notes.setdefault(record.host, [])
            result.is_assumed |= record.topic == "assumption"
            if record.topic == "assumption" or not outages:
                outages.append([])
            if record.topic not in ("assumption", "manual-task"):  # The ending lists the tasks.
                outages[-1].append(record.text)
        elif isinstance(record, PhaseEnded):
            if record.outcome != "skipped":  # the step's end has the reason
                reason = record.found.removeprefix(f"{record.text}: ")
                result.rows.setdefault(record.text, _Row()).add(record.host, record.outcome, reason)
        else:
            if not _is_explained(record, result):
                result.rows.setdefault(result.hosts[0].title, _Row()).add(record.host, record.outcome, record.reason)
            result.ended.add(record.step)
            if len(result.ended) == len(result.hosts):
                return result.lines()
        return []

    def list_notes(self, shorten: Callable[[str], str]) -> list[str]:
        """Return the notes of all steps. `shorten` shortens the names in a list of hosts."""
        return [text for result in self._results.values() for text in result.list_notes(shorten)]

    def describe_counts(self) -> str:
        """Return how many preconditions passed on all their hosts, failed on any, and were deferred."""
        counts = Counter(row.outcome for result in self._results.values() for row in result.rows.values())
        shown: list[StepOutcome] = ["passed", "failed", "deferred"]
        if counts["skipped"]:
            shown.append("skipped")
        return ", ".join(f"{counts[outcome]} {outcome}" for outcome in shown)


def _is_explained(end: StepEnded, result: _Result) -> bool:
    """Return whether the rows of a step's preconditions show how it ended on a host."""
    if end.outcome == "blocked" or end.reason in (NO_PRECONDITIONS, NOT_RUN):
        return True
    rows = [text for text, row in result.rows.items() if row.outcomes.get(end.host) == end.outcome]
    return any(end.outcome != "deferred" or end.reason.startswith(f"{text}: ") for text in rows)
