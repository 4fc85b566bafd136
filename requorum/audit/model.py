"""The story of one run, told from its journal: a frozen tree that every report is a view of. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from requorum.audit.records import (
    NOT_TAKEN_BACK,
    TAKEN_BACK,
    WRITABLE,
    BackupVerified,
    ChangeResult,
    Confirmed,
    Ended,
    HostSurveyed,
    Phase,
    Run,
    StepOutcome,
    VerdictGiven,
)
from requorum.audit.text import title_of
from requorum.audit.times import between

Outcome = StepOutcome | Literal["not reached"]


@dataclass(frozen=True, slots=True)
class CommandReport:
    """One command; `record` is its number in the journal, `at` when it ended, `exit` None where no answer came."""

    record: int
    at: str
    host: str
    command: str
    exit: int | None
    milliseconds: int
    stdout: str
    stderr: str


@dataclass(frozen=True, slots=True)
class ChangeReport:
    """One change with the commands that made it. An intent without an outcome has the result ``unknown``."""

    record: int
    step: str
    host: str
    change: str
    shown: str
    began: str
    ended: str
    result: ChangeResult
    detail: str
    commands: tuple[CommandReport, ...]

    @property
    def title(self) -> str:
        """The change in one line: the file that it edits, or the beginning of its command."""
        return title_of(self.shown) or self.change

    @property
    def touched(self) -> bool:
        """Whether the host is, or may be, other than before."""
        return self.result in ("done", "failed", "unknown")


@dataclass(frozen=True, slots=True)
class WaitReport:
    """A wait for `what`, at most `seconds`; `until` is empty where its end is not recorded."""

    began: str
    until: str
    what: str
    seconds: float


@dataclass(frozen=True, slots=True)
class NoteReport:
    """Something that a reader should know."""

    at: str
    host: str
    text: str


Event = CommandReport | ChangeReport | WaitReport | NoteReport


@dataclass(frozen=True, slots=True)
class PhaseReport:
    """A precondition, an action or a postcondition, with what happened in it. No `ended`: interrupted."""

    word: Phase
    text: str
    began: str
    ended: str
    outcome: StepOutcome
    expected: str
    found: str
    advice: str
    events: tuple[Event, ...]


@dataclass(frozen=True, slots=True)
class StepReport:
    """One step on one host. `events` are those outside of its words, `record` is the number of its end in the journal."""

    id: str
    number: int
    title: str
    host: str
    stage: str
    section: str
    outcome: Outcome
    reason: str
    began: str
    ended: str
    words: tuple[PhaseReport, ...]
    events: tuple[Event, ...]
    record: int

    @property
    def name(self) -> str:
        """``40 · Force a new cluster on the survivor``; a step that no plan names has no number."""
        return f"{self.number} · {self.title}" if self.number else self.title

    @property
    def seconds(self) -> float | None:
        """How long it took; None where that is not known (see `between`)."""
        return between(self.began, self.ended)

    @property
    def all_events(self) -> tuple[Event, ...]:
        """What happened in the step, word after word, then what happened outside of them."""
        return tuple(event for word in self.words for event in word.events) + self.events

    @property
    def changes(self) -> tuple[ChangeReport, ...]:
        """The changes of this step, in the order in which they began."""
        return tuple(event for event in self.all_events if isinstance(event, ChangeReport))

    @property
    def broken_word(self) -> PhaseReport | None:
        """The word that failed or was interrupted; None where there is none."""
        return next((word for word in self.words if word.outcome in ("failed", "interrupted")), None)

    @property
    def way_back(self) -> str:
        """What became of the way back, where this step failed and had one; empty where it had none."""
        notes = (event.text for event in self.all_events if isinstance(event, NoteReport))
        return next((text for text in notes if text.startswith((TAKEN_BACK, NOT_TAKEN_BACK))), "")

    @property
    def means(self) -> str:
        """What the failure of this step means: by what was done, since a check fails in a postcondition, too, and never acts."""
        if self.way_back.startswith(TAKEN_BACK):
            return "taken back"
        word = self.broken_word
        if word is None or word.word == "precondition" or not any(change.touched for change in self.changes):
            return "this step changed nothing"
        return "state unknown" if word.word == "action" else "changed, but not as required"


@dataclass(frozen=True, slots=True)
class SurveyReport:
    """What the survey found on a host, and when."""

    at: str
    host: HostSurveyed


@dataclass(frozen=True, slots=True)
class VerdictReport:
    """A verdict, and when it was given; it is given again before the force and at a resume."""

    at: str
    verdict: VerdictGiven


@dataclass(frozen=True, slots=True)
class ConfirmationReport:
    """The operator's word, and when it was given."""

    at: str
    confirmed: Confirmed


@dataclass(frozen=True, slots=True)
class Gap:
    """A stretch of more than a minute in which nothing was recorded."""

    after_record: int
    began: str
    ended: str


@dataclass(frozen=True, slots=True)
class Chain:
    """How well the journal holds: the records read, the hash of the last; `fault`: why it stops holding at `line`."""

    records: int
    head: str
    line: int = 0
    fault: str = ""


@dataclass(frozen=True, slots=True)
class Report:
    """One run. `survey` is what happened outside of the steps."""

    chain: Chain
    began: str
    last: str
    run: Run | None
    hosts: tuple[SurveyReport, ...]
    verdicts: tuple[VerdictReport, ...]
    confirmed: ConfirmationReport | None
    survey: tuple[Event, ...]
    steps: tuple[StepReport, ...]
    backups: tuple[BackupVerified, ...]
    gaps: tuple[Gap, ...]
    ended: Ended | None

    @property
    def changes(self) -> tuple[ChangeReport, ...]:
        """Every change of the run, in the order in which they began."""
        outside = tuple(event for event in self.survey if isinstance(event, ChangeReport))
        inside = tuple(change for step in self.steps for change in step.changes)
        return tuple(sorted(outside + inside, key=lambda change: change.record))

    @property
    def touched(self) -> tuple[ChangeReport, ...]:
        """The changes after which a host is, or may be, other than before."""
        return tuple(change for change in self.changes if change.touched)

    @property
    def unknown(self) -> tuple[ChangeReport, ...]:
        """The changes of which nobody knows whether they happened; one that was looked at later is known."""
        known = {(c.host, c.change): c.record for c in self.changes if c.result in ("held", "done")}
        unknown = (change for change in self.changes if change.result == "unknown")
        return tuple(change for change in unknown if known.get((change.host, change.change), 0) < change.record)

    @property
    def writable_at(self) -> str:
        """When this run made writes possible again; empty where it did not. A run that was killed noted it down, too."""
        events = (event for step in self.steps for event in step.all_events)
        return max((e.at for e in events if isinstance(e, NoteReport) and e.text.startswith(WRITABLE)), default="")

    @property
    def survivor(self) -> str:
        """The survivor's host name; empty where none was chosen."""
        if self.ended and self.ended.survivor:
            return self.ended.survivor
        return self.verdicts[-1].verdict.survivor if self.verdicts else ""
