"""Live progress in the brief form: one line for all the hosts on which a step ended in the same way."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from requorum.audit.journal.file import Entry, Journal
from requorum.audit.journal.records import (
    ChangeEnded,
    ChangeIntended,
    Mode,
    Noted,
    PhaseBegan,
    PhaseEnded,
    Planned,
    PlannedStep,
    StepBegan,
    StepEnded,
    WaitBegan,
)
from requorum.audit.text import title_of
from requorum.engine.roles import CONTROL_NODE
from requorum.plugin.output.layout import LABEL_WIDTH, grouped, labelled, status_and_number, wrap
from requorum.plugin.output.screen import Write
from requorum.plugin.output.terminal import SHOWN_ELSEWHERE, Follower, duration

LONG_WAIT_SECONDS = 10.0
"""A shorter wait appears only in the status line of a terminal."""


@dataclass
class _Step:
    """What is known of a step on all its hosts, and has not been printed yet."""

    hosts: list[PlannedStep] = field(default_factory=list)
    began: str = ""
    last: str = ""
    phases: set[str] = field(default_factory=set)
    changed: set[str] = field(default_factory=set)
    """The hosts that made or received a change. The step on one host may change the others too."""
    ended: set[str] = field(default_factory=set)
    results: list[StepEnded] = field(default_factory=list)
    notes: list[tuple[str, str]] = field(default_factory=list)
    """Each text, with its host."""
    has_waited: bool = False


@dataclass
class _Wait:
    host: str
    what: str
    since: float
    is_announced: bool = False


class BriefFollower(Follower):
    """Prints every note, and the steps that changed or verified something. The last block explains the failures.

    Args:
        status: shows what is running, in a line that the next call replaces.
    """

    def __init__(
        self, journal: Journal, write: Write, mode: Mode, status: Callable[[str], None], *, refusals: bool = False
    ) -> None:
        super().__init__(journal, write, mode, refusals=refusals)
        self._show_status = status
        self._by_title: dict[tuple[float, str], _Step] = {}
        self._by_id: dict[str, _Step] = {}
        self._waits: dict[str, _Wait] = {}
        self._running: _Step | None = None
        self._is_live = mode in ("recovery", "abort")
        self._has_changes = False

    def _print(self, entry: Entry) -> None:
        record = entry.record
        if isinstance(record, Planned):
            for planned in record.steps:
                self._by_id[planned.step] = self._by_title.setdefault((planned.number, planned.title), _Step())
                self._by_id[planned.step].hosts.append(planned)
        step = self._by_id.get(getattr(record, "step", ""))
        if step is None:
            super()._print(entry)
        else:
            step.began, step.last = step.began or entry.at, entry.at
            self._add(step, entry)

    def _add(self, step: _Step, entry: Entry) -> None:
        match record := entry.record:
            case StepBegan():
                self._running = step
            case PhaseBegan():
                step.phases.add(record.word)
            case WaitBegan():
                self._begin_wait(record, record.what)
            case ChangeIntended():
                self._has_changes = True
                self._begin_wait(record, f"`{title_of(record.shown)}`")
            case ChangeEnded():
                self._waits.pop(record.step, None)
                step.changed.update([record.host], (one.host for one in step.hosts if one.step == record.step))
            case PhaseEnded():
                self._waits.pop(record.step, None)
            case Noted() if record.topic not in SHOWN_ELSEWHERE:
                step.notes.append((record.text, record.host))
                if len(step.hosts) == 1:
                    self._print_notes(step)
            case StepEnded():
                self._end(step, record)

    def _begin_wait(self, record: WaitBegan | ChangeIntended, what: str) -> None:
        limit = f" (at most {record.seconds:.0f} s)" if record.seconds else ""
        self._waits[record.step] = _Wait(record.host, what + limit, time.monotonic())

    def _end(self, step: _Step, record: StepEnded) -> None:
        self._waits.pop(record.step, None)
        step.ended.add(record.step)
        step.results.append(record)
        if len(step.ended) == len(step.hosts):
            self._running = None
            self._print_step(step)

    def _is_listed(self, step: _Step, record: StepEnded) -> bool:
        if record.outcome in ("blocked", "skipped") or self._mode == "checks":
            return False
        if self._mode == "plan":
            may_act = record.outcome == "deferred" and "action" in step.phases
            return may_act or (record.outcome == "passed" and record.host in step.changed)
        if self._mode == "preconditions":
            return record.outcome != "passed" or "precondition" in step.phases
        if record.outcome == "interrupted" or record.host in step.changed or step.has_waited:
            return True
        return self._has_changes and (record.outcome != "passed" or "action" not in step.phases)

    def _print_step(self, step: _Step) -> None:
        self._print_notes(step)
        took = duration(step.began, step.last) if self._is_live and step.results else ""
        results = [
            (("planned", "") if self._mode == "plan" else (self._status(end), end.outcome), end.host)
            for end in step.results
            if self._is_listed(step, end)
        ]
        for (status, tone), hosts in grouped(results).items():
            text = ", on ".join(filter(None, (step.hosts[0].title, _names(step, hosts))))
            self._print_line(step, status, text + took, tone)
        step.results.clear()

    def _print_notes(self, step: _Step) -> None:
        for text, hosts in grouped(step.notes).items():
            self._print_line(step, "note", ": ".join(filter(None, (_names(step, hosts), text))), "")
        step.notes.clear()

    def _print_line(self, step: _Step, status: str, text: str, tone: str) -> None:
        if self._mode == "checks":
            self._write(labelled(status, text), tone)
            return
        clock = f"{step.last[11:19]}Z".ljust(LABEL_WIDTH) if self._is_live else ""
        self._write(wrap(text, f"{clock}{status_and_number(status, step.hosts[0].number, 12)}  "), tone)

    def _print_slow_changes(self) -> None:
        for name, wait in self._waits.items():
            if not wait.is_announced and time.monotonic() - wait.since > LONG_WAIT_SECONDS:
                step = self._by_id[name]
                wait.is_announced = step.has_waited = True
                self._print_notes(step)
                where = "" if wait.host == CONTROL_NODE else f"{wait.host}: "
                self._print_line(step, "waiting", where + wait.what, "")
        if self._running is None:
            self._show_status("")
        else:
            waits = [wait.what for wait in self._waits.values() if time.monotonic() - wait.since > 1]
            self._show_status(": ".join([f"{'running':{LABEL_WIDTH}}{self._running.hosts[0].title}", *waits[:1]]))

    def _finish(self) -> None:
        self._show_status("")
        for step in self._by_title.values():  # an interrupted step may not have ended on every host
            self._print_step(step)


def _names(step: _Step, hosts: Collection[str]) -> str:
    """Return these hosts in the order of the plan. The control node is not named."""
    return ", ".join(one.host for one in step.hosts if one.host in hosts and one.host != CONTROL_NODE)
