"""Pair the journal's intents with their results. The terminal, the outcome and the reports all read this model. No I/O."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from requorum.audit.journal.records import ChangeEnded, ChangeIntended, ChangeResult, ChangeValues, Record
from requorum.audit.journal.titles import Titles
from requorum.common.text import title_of


@dataclass(frozen=True, slots=True)
class CommandReport:
    record: int
    """Its record number in the journal."""
    at: str
    """When it ended."""
    host: str
    command: str
    exit: int | None
    """The exit status; None if it never arrived."""
    milliseconds: int
    stdout: str
    stderr: str


@dataclass(slots=True)
class ChangeReport:
    """One change and the commands that applied it. If only its intent is recorded, the result is ``unknown``."""

    record: int
    step: str
    host: str
    change: str
    shown: str
    began: str
    ended: str = ""
    result: ChangeResult = "unknown"
    detail: str = "The change was started, but its result was not recorded."
    seconds: float = 0
    """How long it may take; 0 for no limit."""
    commands: list[CommandReport] = field(default_factory=list)
    title: str = ""
    """What the change does, in one line."""
    is_test_write: bool = False
    """It is the write of a test key, which is listed with the changes but does not count as one."""
    compared: ChangeValues | None = None

    @property
    def short_command(self) -> str:
        """The change in one line: the file that it edits, or the start of its command."""
        return title_of(self.shown) or self.change

    @property
    def has_effect(self) -> bool:
        """Whether the change altered the host, or may have."""
        return self.result in ("done", "failed", "unknown")


class ChangeLog:
    """The changes in the records that were added so far."""

    def __init__(self, records: Iterable[Record] = ()) -> None:
        self.changes: list[ChangeReport] = []
        """Every attempt, in the order in which they began."""
        self.running: list[ChangeReport] = []
        """The attempts whose end has not been read."""
        self._unresolved: dict[tuple[str, str, str], ChangeReport] = {}
        self._titles = Titles()
        for record in records:
            self.add(record)

    @property
    def unresolved(self) -> list[ChangeReport]:
        """The changes whose latest attempt in a step is running, or has ended with an unknown result."""
        return list(self._unresolved.values())

    def add(self, record: Record, number: int = 0, at: str = "") -> None:
        """Take the next record, with its number and time if they are known."""
        if not isinstance(record, (ChangeIntended, ChangeEnded)):
            return
        key = record.step, record.host, record.change
        running = (begun for begun in self.running if (begun.step, begun.host, begun.change) == key)
        change = next(running, None) if isinstance(record, ChangeEnded) else None
        if change is None:  # an intent, or a simulated change, which has only a result
            change = ChangeReport(number, *key, record.shown, at, compared=record.compared)
            change.title = self._titles.name_change(record.step, record.host, record.shown) or record.change
            self.changes.append(change)
        if isinstance(record, ChangeIntended):
            change.seconds, self._unresolved[key] = record.seconds, change
            self.running.append(change)
            return
        change.ended, change.result, change.detail = at, record.result, record.detail
        self.running = [begun for begun in self.running if begun is not change]
        if record.result != "unknown":
            self._unresolved.pop(key, None)
