"""Live progress: one line for all the hosts on which a step ended in the same way, plus notes and long waits.

-v has a line for each step and host, and for each wait and planned change. The lines come from following the journal
file, because pytest-xdist's workers cannot print.
"""

import threading
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from requorum.audit.journal.changes import ChangeLog, ChangeReport
from requorum.audit.journal.file import Entry, Journal, JournalError, Tail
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
from requorum.audit.report.terms import display_name
from requorum.common.text import plural, title_of
from requorum.common.times import between
from requorum.plugin.output.layout import (
    LABEL_WIDTH,
    WIDTH,
    grouped,
    is_command,
    labelled,
    status_and_number,
    wrap,
)
from requorum.plugin.output.readiness import Readiness
from requorum.plugin.output.screen import Write
from requorum.run.roles import CONTROL_NODE

POLL_SECONDS = 0.1
SLOW_CHANGE_SECONDS = 1.5
"""A change that takes longer than this gets a "waiting" line."""

_STATUS = {"passed": "ok", "failed": "FAILED", "interrupted": "stopped"}
"""How outcomes are shown. The others are shown as they are."""
_DRY_RUN_STATUS = {("plan", "deferred"): "planned", ("preconditions", "passed"): "passed"}
"""The exceptions, by mode and outcome."""
SHOWN_ELSEWHERE = ("manual-task", "rolled-back", "rollback-failed", "postponed")
"""The topics of notes that appear at the end of the screen or in a failure block instead."""
_INDENT = " " * 24
"""Continuation lines start below the host name."""
LONG_WAIT_SECONDS = 10.0
"""A shorter wait appears only in the status line of a terminal."""


class Follower:
    """Prints a run's journal from its first entry as it grows, in the detail of -v.

    `--preconditions` gets one line for each precondition, instead of one for each step and host.

    Args:
        columns: the terminal's width. Without one, a step's result always stays on one line, for grep.
    """

    def __init__(
        self,
        journal: Journal,
        write: Write,
        mode: Mode,
        *,
        columns: int | None = None,
    ) -> None:
        self._tail, self._write, self._mode = Tail(journal.path), write, mode
        self._columns = columns
        self._readiness = Readiness() if mode == "preconditions" else None
        self._steps: dict[str, PlannedStep] = {}
        self._began: dict[str, str] = {}
        self._blocked = 0
        self._log = ChangeLog()
        self._first_seen: dict[int, float] = {}
        """When each change was first seen, by its record's number. The times are monotonic."""
        self._announced: set[int] = set()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._follow, name="requorum-terminal", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Print the remaining entries and stop."""
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()

    def _follow(self) -> None:
        is_last_pass = False
        while True:
            try:
                for entry in self._tail.new():
                    self._log.add(entry.record, entry.number, entry.at)
                    self._print(entry)
                self._print_slow_changes()
            except JournalError as error:
                self._write(labelled("error", "Progress cannot be shown any more.", str(error)), "failed")
                return
            if is_last_pass:
                break
            is_last_pass = self._stopping.wait(POLL_SECONDS)
        self._finish()

    def _finish(self) -> None:
        if self._blocked:
            self._write(labelled("blocked", f"{plural(self._blocked, 'later step')} did not start."), "blocked")

    def _prefix(self, status: str, at: str, step: str) -> str:
        planned = self._steps.get(step)
        number, host = (planned.number, display_name(planned.host)) if planned else ("", "")
        return f"{at[11:19]}Z {status_and_number(status, number, 11)}  {host}: "

    def _print_message(self, status: str, entry: Entry, step: str, text: str) -> None:
        self._write(wrap(text, self._prefix(status, entry.at, step), _INDENT), "")

    def _print_commands(self, status: str, at: str, step: str, commands: list[str]) -> None:
        """Print commands unbroken. The first shares the line with the prefix if it fits there."""
        prefix, indent = self._prefix(status, at, step), " " * LABEL_WIDTH
        first, *rest = commands
        lines = [prefix + first] if len(prefix + first) <= WIDTH else [prefix.rstrip(), indent + first]
        self._write("\n".join([*lines, *(indent + line for line in rest)]), "")

    def _print(self, entry: Entry) -> None:
        record = entry.record
        if self._readiness is not None and not (isinstance(record, Noted) and not record.step):
            for text, tone in self._readiness.add(record):
                self._write(text, tone)
        elif isinstance(record, Planned):
            self._steps = {step.step: step for step in record.steps}
        elif isinstance(record, StepBegan):
            self._began[record.step] = entry.at
        elif isinstance(record, WaitBegan):
            self._print_message("waiting", entry, record.step, f"{record.what} (at most {record.seconds:.0f} s)")
        elif isinstance(record, Noted) and record.step:
            if record.topic not in SHOWN_ELSEWHERE:
                self._print_message("note", entry, record.step, record.text)
        elif isinstance(record, ChangeEnded) and self._mode == "plan":
            self._print_planned_change(entry, record)
        elif isinstance(record, PhaseEnded) and record.outcome == "deferred":
            self._print_message("deferred", entry, record.step, record.found)
        elif isinstance(record, StepEnded):
            self._print_result(entry, record)

    def _print_slow_changes(self) -> None:
        for change in self._log.unresolved:
            since = self._first_seen.setdefault(change.record, time.monotonic())
            if change.record not in self._announced and time.monotonic() - since > SLOW_CHANGE_SECONDS:
                self._announced.add(change.record)
                limit = f" (at most {change.seconds:.0f} s)" if change.seconds else ""
                what = self._where(change) + title_of(change.shown) + limit
                self._print_commands("waiting", change.began, change.step, [what])

    def _print_planned_change(self, entry: Entry, record: ChangeEnded) -> None:
        first, *rest = record.shown.splitlines()
        self._print_commands("plan", entry.at, record.step, [self._where(record) + first, *rest])

    def _where(self, change: ChangeReport | ChangeEnded) -> str:
        """Return the words that name a change's host, unless that is the host of its step."""
        planned = self._steps.get(change.step)
        return "" if planned and planned.host == change.host else f"on {display_name(change.host)}: "

    def _status(self, record: StepEnded) -> str:
        if record.outcome == "interrupted" and any(change.step == record.step for change in self._log.unresolved):
            return "UNKNOWN"
        status = _STATUS.get(record.outcome, record.outcome)
        return _DRY_RUN_STATUS.get((self._mode, record.outcome), status)

    def _print_result(self, entry: Entry, record: StepEnded) -> None:
        if record.outcome == "blocked":
            self._blocked += 1
            return
        planned = self._steps.get(record.step)
        title = planned.title if planned else record.step
        took = _time_taken(self._began[record.step], entry.at) if record.step in self._began else ""
        prefix = self._prefix(self._status(record), entry.at, record.step)
        if record.outcome == "skipped":
            self._write(wrap(f"{title} ({record.reason.rstrip('.')})", prefix, _INDENT), record.outcome)
            return
        line = prefix + title + took
        if self._columns is not None and len(line) > self._columns and not is_command(title):
            # The underscore keeps the number and its unit on one line.
            line = wrap(title + took.replace(" s)", "_s)"), prefix, _INDENT).replace("_s)", " s)")
        self._write(line, record.outcome)


def _time_taken(began: str, ended: str) -> str:
    """Return a step's duration in parentheses, or nothing if the clock was set back during the step."""
    seconds = between(began, ended)
    return "" if seconds is None else f" ({seconds:.1f} s)"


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
    """Prints the notes of a recovery, and the steps that changed or verified something. The ending explains the failures.

    Args:
        status: shows what is running, in a line that the next call replaces.
        shorten: shortens the names in a list of hosts.
        lists_every_step: print the other steps too, and those of a check or a plan.
    """

    def __init__(
        self,
        journal: Journal,
        write: Write,
        mode: Mode,
        status: Callable[[str], None],
        shorten: Callable[[str], str],
        *,
        lists_every_step: bool = False,
    ) -> None:
        super().__init__(journal, write, mode)
        self._lists_every_step = lists_every_step
        self._show_status, self._shorten = status, shorten
        self.notes: list[str] = []
        """The notes of a run that changes nothing. They are printed at its end, unless there is a failure to show."""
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
        if self._readiness is not None:
            self._readiness.add(entry.record)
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
                step.changed.update(
                    [record.host], (planned.host for planned in step.hosts if planned.step == record.step)
                )
            case PhaseEnded():
                self._waits.pop(record.step, None)
            case Noted() if record.topic not in SHOWN_ELSEWHERE and self._readiness is None:
                if self._mode == "plan" and "action" in step.phases:
                    return  # It only narrates the simulation.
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
        self._blocked += record.outcome == "blocked"
        step.ended.add(record.step)
        step.results.append(record)
        if len(step.ended) == len(step.hosts):
            self._running = None
            self._print_step(step)

    def _is_listed(self, step: _Step, record: StepEnded) -> bool:
        if self._lists_every_step:
            return record.outcome != "blocked"
        if record.outcome in ("blocked", "skipped") or not self._is_live:
            return False
        if record.outcome == "interrupted" or record.host in step.changed or step.has_waited:
            return True
        return self._has_changes and (record.outcome != "passed" or "action" not in step.phases)

    def _print_step(self, step: _Step) -> None:
        self._print_notes(step)
        took = _time_taken(step.began, step.last) if self._is_live and step.results else ""
        results = []
        for end in step.results:
            if self._is_listed(step, end):
                remark = f" ({end.reason.rstrip('.')})" if end.outcome == "skipped" else took
                results.append(((self._status(end), end.outcome, remark), end.host))
        for (status, tone, remark), hosts in grouped(results).items():
            text = ", on ".join(filter(None, (step.hosts[0].title, self._shorten(_names(step, hosts)))))
            self._print_line(step, status, text + remark, tone)
        step.results.clear()

    def _print_notes(self, step: _Step) -> None:
        for text, hosts in grouped(step.notes).items():
            self._print_line(step, "note", ": ".join(filter(None, (self._shorten(_names(step, hosts)), text))), "")
        step.notes.clear()

    def _print_line(self, step: _Step, status: str, text: str, tone: str) -> None:
        if not self._is_live and status == "note":
            self.notes.append(labelled(status, text))
            return
        if not self._is_live and status == "waiting":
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
                where = "" if wait.host == CONTROL_NODE else f"{self._shorten(wait.host)}: "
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
        if self._readiness is not None:
            self.notes = [labelled("note", text) for text in self._readiness.list_notes(self._shorten)]
        if self._lists_every_step:
            super()._finish()


def _names(step: _Step, hosts: Collection[str]) -> str:
    """Return these hosts in the order of the plan. The control node is not named."""
    return ", ".join(planned.host for planned in step.hosts if planned.host in hosts and planned.host != CONTROL_NODE)
