"""Build the report model from the entries of a journal. No I/O.

Several processes write to one journal, so the entries of different steps are interleaved. Each entry names its step.
The entries of one step are in order, because one process runs it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

from requorum.audit.journal import START, Entry
from requorum.audit.model import (
    AttachmentReport,
    Chain,
    ChangeReport,
    CommandReport,
    ConfirmationReport,
    Event,
    Gap,
    NoteReport,
    Outcome,
    PhaseReport,
    Report,
    SectionReport,
    StepReport,
    SurveyReport,
    VerdictReport,
    WaitReport,
)
from requorum.audit.plan_comparison import compare
from requorum.audit.records import (
    Attached,
    BackupVerified,
    ChangeEnded,
    ChangeIntended,
    ChangeResult,
    CommandRan,
    Confirmed,
    Ended,
    FetchPending,
    HostSurveyed,
    Noted,
    Phase,
    PhaseBegan,
    PhaseEnded,
    Planned,
    PlannedStep,
    PlanRecorded,
    Record,
    RepairFound,
    Run,
    RunOutline,
    SectionBegan,
    SectionEnded,
    SnapshotGiven,
    StepBegan,
    StepEnded,
    StepOutcome,
    VerdictGiven,
    WaitBegan,
)
from requorum.audit.times import between

GAP_SECONDS = 60.0
"""A period without a record is reported if it is longer than this."""

_StepRecord = (
    PhaseBegan
    | PhaseEnded
    | CommandRan
    | ChangeIntended
    | ChangeEnded
    | WaitBegan
    | Noted
    | SectionBegan
    | SectionEnded
    | Attached
)


@dataclass(slots=True)
class _Change:
    """A change under construction. Its result is unknown until its end is read."""

    record: int
    intent: ChangeIntended | ChangeEnded
    began: str
    ended: str = ""
    result: ChangeResult = "unknown"
    detail: str = ""
    commands: list[CommandReport] = field(default_factory=list)

    def build(self) -> ChangeReport:
        intent = self.intent
        detail = self.detail or ("" if self.ended else "The change was started, but its result was not recorded.")
        return ChangeReport(
            self.record, intent.step, intent.host, intent.change, intent.shown, self.began, self.ended, self.result, detail,
            tuple(self.commands),
        )  # fmt: skip


@dataclass(slots=True)
class _Wait:
    """A wait under construction."""

    began: str
    what: str
    seconds: float
    until: str = ""

    def build(self) -> WaitReport:
        return WaitReport(self.began, self.until, self.what, self.seconds)


@dataclass(slots=True)
class _Section:
    """A section under construction. It counts as interrupted until its end is read."""

    start: SectionBegan
    began: str
    phase: _Phase | None
    """The phase that contains it. The events of a phase inside a section stay with that phase."""
    ended: str = ""
    outcome: StepOutcome = "interrupted"
    events: list[_PartialEvent] = field(default_factory=list)

    def build(self) -> SectionReport:
        return SectionReport(self.start.title, self.began, self.ended, self.outcome, _build_events(self.events))


_PartialEvent = _Change | _Wait | _Section | CommandReport | NoteReport | AttachmentReport


def _build_events(events: Iterable[_PartialEvent]) -> tuple[Event, ...]:
    return tuple(event.build() if isinstance(event, (_Change, _Wait, _Section)) else event for event in events)


@dataclass(slots=True)
class _Phase:
    """A phase under construction. It counts as interrupted until its end is read."""

    kind: Phase
    text: str
    began: str
    ended: str = ""
    outcome: StepOutcome = "interrupted"
    expected: str = ""
    found: str = ""
    advice: str = ""
    codes: tuple[str, ...] = ()
    events: list[_PartialEvent] = field(default_factory=list)

    def build(self) -> PhaseReport:
        return PhaseReport(
            self.kind, self.text, self.began, self.ended, self.outcome, self.expected, self.found, self.advice,
            self.codes, _build_events(self.events),
        )  # fmt: skip


@dataclass(slots=True)
class _Step:
    """A step under construction. The survey is collected as a step without a name."""

    began: str = ""
    ended: str = ""
    host: str = ""
    outcome: StepOutcome | None = None
    reason: str = ""
    record: int = 0
    phases: list[_Phase] = field(default_factory=list)
    events: list[_PartialEvent] = field(default_factory=list)
    changes: list[_Change] = field(default_factory=list)
    open_sections: dict[str, _Section] = field(default_factory=dict)

    @property
    def _open_phase(self) -> _Phase | None:
        return self.phases[-1] if self.phases and not self.phases[-1].ended else None

    @property
    def _open_events(self) -> list[_PartialEvent]:
        """The events of the innermost open section or phase."""
        phase = self._open_phase
        sections = (section for section in reversed(self.open_sections.values()) if section.phase is phase)
        return (next(sections, None) or phase or self).events

    def add(self, entry: Entry, record: _StepRecord) -> None:
        """Add an entry that belongs to this step."""
        events = self._open_events
        if not isinstance(record, CommandRan) and events and isinstance(last := self._last_non_command(events), _Wait):
            last.until = last.until or entry.at
        match record:
            case PhaseBegan():
                self.phases.append(_Phase(record.word, record.text, entry.at))
            case PhaseEnded():
                self._end_phase(entry, record)
            case CommandRan():
                self._add_command(entry, record, events)
            case ChangeIntended():
                self.changes.append(_Change(entry.number, record, entry.at))
                events.append(self.changes[-1])
            case ChangeEnded():
                self._end_change(entry, record, events)
            case WaitBegan():
                events.append(_Wait(entry.at, record.what, record.seconds))
            case Noted():
                events.append(NoteReport(entry.at, record.host, record.text, record.topic))
            case _:
                self._add_from_site(entry, record, events)

    def _add_from_site(
        self, entry: Entry, record: SectionBegan | SectionEnded | Attached, events: list[_PartialEvent]
    ) -> None:
        if isinstance(record, Attached):
            events.append(AttachmentReport(entry.at, record))
        elif isinstance(record, SectionBegan):
            self.open_sections[record.section] = _Section(record, entry.at, self._open_phase)
            events.append(self.open_sections[record.section])
        elif section := self.open_sections.pop(record.section, None):
            section.ended, section.outcome = entry.at, record.outcome

    def _last_non_command(self, events: list[_PartialEvent]) -> _PartialEvent | None:
        """Return the newest event that is not a command. Polling commands do not end a wait."""
        return next((event for event in reversed(events) if not isinstance(event, CommandReport)), None)

    def _add_command(self, entry: Entry, record: CommandRan, events: list[_PartialEvent]) -> None:
        command = CommandReport(
            entry.number, entry.at, record.host, record.command, record.exit, record.milliseconds, record.stdout,
            record.stderr,
        )  # fmt: skip
        open_change = next((c for c in reversed(self.changes) if not c.ended and c.intent.host == record.host), None)
        (open_change.commands if open_change else events).append(command)

    def _end_phase(self, entry: Entry, record: PhaseEnded) -> None:
        phase = self._open_phase
        if phase is None or (phase.kind, phase.text) != (record.word, record.text):
            phase = _Phase(record.word, record.text, entry.at)
            self.phases.append(phase)
        phase.ended, phase.outcome = entry.at, record.outcome
        phase.expected, phase.found, phase.advice = record.expected, record.found, record.advice
        phase.codes = record.codes

    def _end_change(self, entry: Entry, record: ChangeEnded, events: list[_PartialEvent]) -> None:
        identity = (record.change, record.host)
        change = next((c for c in self.changes if not c.ended and (c.intent.change, c.intent.host) == identity), None)
        if change is None:
            change = _Change(entry.number, record, entry.at)
            self.changes.append(change)
            events.append(change)
        change.ended, change.result, change.detail = entry.at, record.result, record.detail

    def build(self, step: PlannedStep) -> StepReport:
        outcome: Outcome = self.outcome or ("interrupted" if self.began else "not reached")
        return StepReport(
            step.step, step.number, step.title, step.host or self.host, step.stage, step.section, outcome, self.reason,
            self.began, self.ended, tuple(phase.build() for phase in self.phases), _build_events(self.events), self.record,
        )  # fmt: skip


@dataclass(slots=True)
class _Builder:
    """Collect the entries of one run."""

    run: Run | None = None
    hosts: list[SurveyReport] = field(default_factory=list)
    verdicts: list[VerdictReport] = field(default_factory=list)
    confirmed: ConfirmationReport | None = None
    planned: dict[str, PlannedStep] = field(default_factory=dict)
    steps: dict[str, _Step] = field(default_factory=dict)
    survey: _Step = field(default_factory=_Step)
    backups: list[BackupVerified] = field(default_factory=list)
    ended: Ended | None = None
    earlier: list[RunOutline] = field(default_factory=list)
    snapshot: SnapshotGiven | None = None
    repairs: tuple[RepairFound, ...] = ()

    def _step(self, name: str) -> _Step:
        return self.steps.setdefault(name, _Step()) if name else self.survey

    def add(self, entry: Entry) -> None:
        """Add an entry to the part of the report that it belongs to."""
        record = entry.record
        match record:
            case Run():
                self.run = self.run or record
            case HostSurveyed():
                self.hosts.append(SurveyReport(entry.at, record))
            case VerdictGiven():
                if self.run and record.recovery:
                    self.run = replace(self.run, recovery=record.recovery)
                self.verdicts.append(VerdictReport(entry.at, record))
            case RepairFound():
                self.repairs += (record,)
            case SnapshotGiven():
                self.snapshot = record
            case Confirmed():
                self.confirmed = ConfirmationReport(entry.at, record)
            case RunOutline():
                self.earlier.append(record)
            case PlanRecorded():
                pass  # `compare` reads it
            case Planned():
                self.planned.update((step.step, step) for step in record.steps)
            case StepBegan():
                step = self._step(record.step)
                step.began, step.host = step.began or entry.at, record.host
            case StepEnded():
                step = self._step(record.step)
                step.ended, step.host, step.outcome, step.reason = entry.at, record.host, record.outcome, record.reason
                step.record = entry.number
            case BackupVerified():
                self._add_backup(record)
            case FetchPending():
                pass
            case Ended():
                self.ended = record
            case _:
                self._step(record.step).add(entry, record)

    def _add_backup(self, record: BackupVerified) -> None:
        """Add a backup, or join the record of its archive with that of the copy on the host."""
        for at, other in enumerate(self.backups):
            if (other.host, other.place) == (record.host, record.place) and bool(other.copy) != bool(record.copy):
                fetched, on_host = (other, record) if other.copy else (record, other)
                self.backups[at] = replace(on_host, copy=fetched.copy, sha256=fetched.sha256)
                return
        self.backups.append(record)

    def build_steps(self) -> Iterator[StepReport]:
        """Yield the planned steps in order, then any unplanned steps in order of appearance."""
        for name, planned in self.planned.items():
            yield self.steps.get(name, _Step()).build(planned)
        for name, step in self.steps.items():
            if name not in self.planned:
                yield step.build(PlannedStep(name, 0, name, step.host, "not in the plan", ""))


def build_report(entries: Iterable[Entry], line: int = 0, fault: str = "") -> Report:
    """Return the report of a run from its entries, given in journal order.

    If the journal fails verification, `line` and `fault` say where and why, and `entries` are those before that line.
    """
    builder, gaps = _Builder(), []
    records: list[Record] = []
    began, previous, count, head = "", "", 0, START
    for entry in entries:
        if (between(previous, entry.at) or 0.0) > GAP_SECONDS:
            gaps.append(Gap(count, previous, entry.at))
        builder.add(entry)
        records.append(entry.record)
        began, previous, count, head = began or entry.at, entry.at, entry.number, entry.hash
    return Report(
        Chain(count, head, line, fault), began, previous, builder.run, tuple(builder.hosts), tuple(builder.verdicts),
        builder.confirmed, _build_events(builder.survey.events), tuple(builder.build_steps()), tuple(builder.backups),
        tuple(gaps), builder.ended, tuple(builder.earlier), compare(records), builder.snapshot, builder.repairs,
    )  # fmt: skip
