"""The report model: one run as a tree, built from its journal. Every report is a view of it. No I/O."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum
from itertools import groupby
from typing import Generic, Literal, TypeVar

from requorum.audit.journal.changes import ChangeReport, CommandReport
from requorum.audit.journal.records import (
    Attached,
    BackupVerified,
    Confirmed,
    Ended,
    HostSurveyed,
    KeysDiscarded,
    NoteTopic,
    PerformanceMeasured,
    Phase,
    RepairFound,
    RestoreTested,
    Run,
    RunOutline,
    SnapshotGiven,
    StepOutcome,
    StoreMeasured,
    TaskCause,
    VerdictGiven,
)
from requorum.audit.plan_comparison import Comparison
from requorum.audit.report.terms import (
    DRILL,
    MEMBER_CHANGE,
    MEMBER_CHANGE_NAME,
    REBUILD,
    RECOVERY,
    REPAIR,
    REPLAY,
    RESTORE,
    TRIAL,
    Terms,
)
from requorum.common.times import between

Recorded = TypeVar("Recorded")
Outcome = StepOutcome | Literal["not reached"]

EARLIER_RUNS = "earlier-runs"
"""The directory in a run's directory that has one for each earlier run of the incident."""


class Effect(Enum):
    """The state in which a failed step left its host. The values are for display."""

    NONE = "this step changed nothing"
    ROLLED_BACK = "the failed step was rolled back"
    UNKNOWN = "an action failed partway"
    UNVERIFIED = "changes were applied but failed verification"


@dataclass(slots=True)
class WaitReport:
    began: str
    until: str
    """When the wait ended; empty if that was not recorded."""
    what: str
    seconds: float


@dataclass(frozen=True, slots=True)
class NoteReport:
    at: str
    host: str
    text: str
    topic: NoteTopic
    is_lasting: bool = False
    code: str = ""
    cause: TaskCause = ""


@dataclass(frozen=True, slots=True)
class AttachmentReport:
    at: str
    attached: Attached


@dataclass(slots=True)
class SectionReport:
    """An `allure.step` in site code, and what happened during it."""

    title: str
    began: str
    ended: str = ""
    """Empty if its end was not recorded."""
    outcome: StepOutcome = "interrupted"
    events: list[Event] = field(default_factory=list)


Event = CommandReport | ChangeReport | WaitReport | NoteReport | AttachmentReport | SectionReport


def _flattened(events: Iterable[Event]) -> Iterator[Event]:
    for event in events:
        yield event
        if isinstance(event, SectionReport):
            yield from _flattened(event.events)


def _changes_among(events: Iterable[Event]) -> tuple[ChangeReport, ...]:
    return tuple(event for event in events if isinstance(event, ChangeReport) and not event.is_test_write)


@dataclass(slots=True)
class PhaseReport:
    """A precondition, action or postcondition, and what happened during it."""

    kind: Phase
    text: str
    began: str
    ended: str = ""
    """Empty if the phase was interrupted."""
    outcome: StepOutcome = "interrupted"
    expected: str = ""
    found: str = ""
    advice: str = ""
    codes: tuple[str, ...] = ()
    events: list[Event] = field(default_factory=list)

    @property
    def is_failure(self) -> bool:
        return self.outcome in ("failed", "interrupted")


@dataclass(slots=True)
class StepReport:
    id: str
    number: float
    title: str
    host: str
    stage: str
    description: str
    outcome: Outcome = "not reached"
    reason: str = ""
    began: str = ""
    ended: str = ""
    phases: list[PhaseReport] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    """The events outside of the step's phases."""
    record: int = 0
    """The number of the journal record that ends the step."""
    printed: dict[str, str] = field(default_factory=dict)
    """What the step printed, by stream."""
    by_hand: tuple[str, ...] = ()
    """The commands with which an operator would do the step."""

    @property
    def name(self) -> str:
        """The number and the title. A step that is not in the plan has no number."""
        return f"{self.number} · {self.title}" if self.number else self.title

    @property
    def seconds(self) -> float | None:
        """The duration; None if it is unknown (see `between`)."""
        return between(self.began, self.ended)

    @property
    def all_events(self) -> tuple[Event, ...]:
        """The events of each phase in turn, followed by those outside of the phases. Sections are unfolded."""
        return tuple(_flattened([*(event for phase in self.phases for event in phase.events), *self.events]))

    @property
    def changes(self) -> tuple[ChangeReport, ...]:
        """The changes of this step, in the order in which they began."""
        return _changes_among(self.all_events)

    @property
    def effective_changes(self) -> tuple[ChangeReport, ...]:
        return tuple(change for change in self.changes if change.has_effect)

    @property
    def failed_phase(self) -> PhaseReport | None:
        return next((phase for phase in self.phases if phase.is_failure), None)

    @property
    def rollback(self) -> NoteReport | None:
        """The note on the result of this step's rollback, if one was attempted."""
        notes = (event for event in self.all_events if isinstance(event, NoteReport))
        return next((note for note in notes if note.topic in ("rolled-back", "rollback-failed")), None)

    @property
    def effect(self) -> Effect:
        """What the failure of this step left behind.

        The failed phase alone does not decide this: a check fails in a postcondition without having changed anything.
        """
        if self.rollback and self.rollback.topic == "rolled-back":
            return Effect.ROLLED_BACK
        phase = self.failed_phase
        if phase is None or phase.kind == "precondition" or not self.effective_changes:
            return Effect.NONE
        return Effect.UNKNOWN if phase.kind == "action" else Effect.UNVERIFIED


@dataclass(frozen=True)
class Timed(Generic[Recorded]):
    at: str
    record: Recorded


@dataclass(frozen=True, slots=True)
class Gap:
    """A period of more than a minute without a record."""

    after_record: int
    began: str
    ended: str


@dataclass(frozen=True, slots=True)
class Chain:
    """The result of verifying the journal's hash chain."""

    records: int
    """The number of verified records."""
    head: str
    """The hash of the last verified record."""
    line: int = 0
    """The first line that fails verification; 0 if none does."""
    fault: str = ""
    """Why that line fails."""


@dataclass(frozen=True, slots=True)
class EnclosedRun:
    """An earlier run of the incident, as its copy in `EARLIER_RUNS` shows it."""

    name: str
    report: Report | None
    """None if its journal shows no run."""
    seal_digest: str
    """Empty if it has no seal."""
    faults: tuple[str, ...]
    """What is wrong with its evidence, in sentences."""


@dataclass(slots=True)
class Report:
    chain: Chain
    began: str = ""
    last: str = ""
    run: Run | None = None
    hosts: list[Timed[HostSurveyed]] = field(default_factory=list)
    verdicts: list[Timed[VerdictGiven]] = field(default_factory=list)
    """The verdict is determined again before forcing a new cluster and on resuming."""
    confirmation: Timed[Confirmed] | None = None
    survey: list[Event] = field(default_factory=list)
    """The events outside of the steps."""
    steps: list[StepReport] = field(default_factory=list)
    backups: list[BackupVerified] = field(default_factory=list)
    discarded: list[KeysDiscarded] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    ended: Ended | None = None
    earlier: tuple[RunOutline, ...] = ()
    """The earlier runs of the same recovery, oldest first."""
    enclosed: tuple[EnclosedRun, ...] = ()
    """The copies of those runs, and of the attempts that led to them."""
    plan: Comparison | None = None
    """Planned against done, if the run wrote a plan or was given one."""
    snapshot: SnapshotGiven | None = None
    repairs: tuple[RepairFound, ...] = ()
    measured: dict[str, StoreMeasured] = field(default_factory=dict)
    """By moment."""
    performance: PerformanceMeasured | None = None
    restore_test: RestoreTested | None = None

    @property
    def exercise(self) -> str:
        """See `VerdictGiven.exercise`."""
        return self.verdict.exercise if self.verdict else ""

    @property
    def steps_by_title(self) -> list[list[StepReport]]:
        """The steps in order, with the hosts of each together."""
        return [list(steps) for _, steps in groupby(self.steps, key=lambda step: step.name)]

    @property
    def terms(self) -> Terms:
        """The words for the procedure after which the run is named."""
        if self.run and self.run.tried_steps:
            return TRIAL
        if self.exercise == "drill":
            return DRILL.rolled_back() if self.run and self.run.mode == "abort" else DRILL
        restore = RESTORE
        if self.snapshot and (self.snapshot.to_revision or self.snapshot.copies_old_data):
            restore = REPLAY
        if self.snapshot and self.snapshot.is_rebuild:
            restore = REBUILD
        terms = restore if self.is_restore else REPAIR if any(repair.is_alone for repair in self.repairs) else RECOVERY
        if self.is_member_change:
            terms = MEMBER_CHANGE
        return terms.rolled_back() if self.run and self.run.mode == "abort" else terms

    @property
    def is_member_change(self) -> bool:
        """The run changes the members of a healthy cluster on purpose."""
        return any(repair.name == MEMBER_CHANGE_NAME for repair in self.repairs)

    @property
    def is_restore(self) -> bool:
        return self.snapshot is not None and self.snapshot.is_restore

    @property
    def verdict(self) -> VerdictGiven | None:
        return self.verdicts[-1].record if self.verdicts else None

    @property
    def changes(self) -> tuple[ChangeReport, ...]:
        """Every change of the run, in the order in which they began."""
        outside = _changes_among(self.survey)
        inside = tuple(change for step in self.steps for change in step.changes)
        return tuple(sorted(outside + inside, key=lambda change: change.record))

    @property
    def effective_changes(self) -> tuple[ChangeReport, ...]:
        return tuple(change for change in self.changes if change.has_effect)

    @property
    def listed_changes(self) -> tuple[ChangeReport, ...]:
        """The effective changes and the writes of test keys, in the order in which they began."""
        events = [*self.survey, *(event for step in self.steps for event in step.all_events)]
        listed = [event for event in events if isinstance(event, ChangeReport) and event.has_effect]
        return tuple(sorted(listed, key=lambda change: change.record))

    @property
    def unknown_changes(self) -> tuple[ChangeReport, ...]:
        """The changes that may or may not have been applied, except those that a later attempt resolved."""
        known = {(c.host, c.change): c.record for c in self.changes if c.result in ("held", "done")}
        unknown = (change for change in self.changes if change.result == "unknown")
        return tuple(change for change in unknown if known.get((change.host, change.change), 0) < change.record)

    @property
    def writable_at(self) -> str:
        """When this run made the cluster writable again, or "". It comes from a note, so a killed run has it too."""
        events = (event for step in self.steps for event in step.all_events)
        return max((e.at for e in events if isinstance(e, NoteReport) and e.topic == "writable"), default="")

    @property
    def survivor(self) -> str:
        """The survivor's host name; empty if none was chosen. A restore has none, nor has a healthy cluster."""
        is_healthy = self.verdict is not None and self.verdict.verdict == "healthy"
        if self.is_restore or (is_healthy and not self.effective_changes):
            return ""
        if self.ended and self.ended.survivor:
            return self.ended.survivor
        return self.verdict.survivor if self.verdict else ""
