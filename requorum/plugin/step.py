"""A step and its three words: preconditions, one action, postconditions, in this order.

The words are plain state of the process: threads do not inherit context variables.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from types import TracebackType
from typing import Literal, TypeVar

from requorum.audit.journal import MAKE_ROOM, JournalError
from requorum.audit.records import (
    NOT_TAKEN_BACK,
    TAKEN_BACK,
    WRITABLE,
    BackupVerified,
    Noted,
    Phase,
    PhaseBegan,
    PhaseEnded,
    StepOutcome,
)
from requorum.changes.backup import sha256_of
from requorum.changes.executor import ChangeStoppedError, Executor
from requorum.diagnosis.verdict import Verdict
from requorum.engine.roles import CONTROL_NODE
from requorum.engine.run import Run
from requorum.facts.host import MissingFactError
from requorum.plugin import full_disks
from requorum.plugin.assertions import message
from requorum.plugin.full_disks import FullDisks
from requorum.remote import THIS_NODE, RemoteError

Function = TypeVar("Function", bound=Callable[..., None])
Failure = Literal["nothing changed", "state unknown", "changed, but not as required", "taken back"]
Rollback = Callable[[Executor], str]
"""What undoes a step that failed, made through the hand; it returns what was done, in words."""

ATTRIBUTE = "__requorum_step__"


@dataclass(frozen=True)
class Step:
    """What the decorator says: `on` is a role, `when` the verdicts under which the step belongs to the run.

    A step without a verdict belongs to `--abort`. `blocks`: its failure lets nothing begin that comes after it.
    `survivor_first`: the other hosts come after the survivor.
    """

    number: int
    title: str
    on: str
    when: frozenset[Verdict]
    parallel: bool
    destructive: bool
    blocks: bool
    survivor_first: bool = False


def step(
    number: int,
    title: str,
    *,
    on: str,
    when: Collection[Verdict],
    parallel: bool = False,
    destructive: bool = False,
    blocks: bool = True,
    survivor_first: bool = False,
) -> Callable[[Function], Function]:
    """Make a test function a step of the runbook.

    Steps run by `number`, each on every host of the role `on` before the next begins; `parallel` lets ``-n`` run its
    hosts at once. `destructive` marks what a run cannot take back. Where a step that does not block fails, the run goes
    on, and ends as one that failed. With `survivor_first` the others wait for the survivor.
    """

    def mark(function: Function) -> Function:
        found = Step(number, title, on, frozenset(when), parallel, destructive, blocks, survivor_first)
        setattr(function, ATTRIBUTE, found)
        return function

    return mark


class StepSkippedError(Exception):
    """The rest of a step is not for this mode. No failure."""


class StepFailedError(Exception):
    """A word of a step did not hold."""

    def __init__(self, word: Phase, failure: Failure, host: str, expected: str, found: str, advice: str) -> None:
        super().__init__(expected)
        self.word, self.failure, self.host = word, failure, host
        self.expected, self.found, self.advice = expected, found, advice

    def add(self, full: FullDisks) -> None:
        """Say which disks are full, too, where any is."""
        self.found = "\n".join(filter(None, (self.found, full.found)))
        self.advice = "\n".join(filter(None, (full.advice, self.advice)))

    def told(self, changed: str) -> str:
        """The failure for the reader at 3 a.m.; `changed` says what this run has changed so far."""
        here = {
            "nothing changed": "This step changed nothing.",
            "state unknown": "The state is UNKNOWN: what this step began may or may not have been done.",
            "changed, but not as required": "This step changed what it had to, and the result is not as required.",
            "taken back": "What this step had begun was taken back.",
        }[self.failure]
        return (
            f"{self.word} does not hold on {self.host}\n"
            f"  expected: {self.expected}\n"
            f"  found:    {_indented(self.found)}\n"
            f"  changed:  {here} {changed}\n"
            f"  next:     {_indented(self.advice)}"
        )


def _indented(text: str) -> str:
    return text.strip().replace("\n", "\n            ")


@dataclass
class Now:
    """The step that this process is in."""

    run: Run
    id: str
    host: str
    destructive: bool = False
    text: str = ""
    word: Phase | None = None
    acted: bool = False
    proved: bool = False
    deferred: str = ""
    way_back: Rollback | None = None


_now: Now | None = None


def enter(now: Now | None) -> None:
    """Begin a step in this process, or, with None, end it."""
    global _now
    _now = now


def now() -> Now:
    """The step that this process is in. Raises RuntimeError outside of a step."""
    if _now is None:
        raise RuntimeError("a word of a step was used outside of a step")
    return _now


def note(text: str) -> None:
    """Write a line into the journal, for the terminal and the report.

    `WRITABLE` is the moment of a run that made writes possible; in any other it is told as what it is.
    """
    at = now()
    if text == WRITABLE and any(facts.api.is_healthy for facts in at.run.reached.values()):
        text = "it takes writes, as the cluster did before this run"
    at.run.journal.add(Noted(at.id, at.host, text))


def record_backup(place: PurePosixPath, copy: Path | None, holds: str) -> None:
    """Write down that a backup counts: where it lies on the host, its copy here (None: not fetched), what it holds."""
    at = now()
    digest = ""
    if copy is not None:
        with copy.open("rb") as file:
            digest = sha256_of(file)
    shown = str(copy.relative_to(at.run.folder)) if copy is not None else ""
    at.run.journal.add(BackupVerified(at.id, at.host, str(place), shown, digest, holds))


class _Word:
    """One word, as a context manager."""

    word: Phase

    def __init__(self, text: str, advice: str) -> None:
        self.text, self.advice = text, advice

    def _begin(self) -> Now:
        at = now()
        if at.word is not None:
            raise RuntimeError(f"a {self.word} inside of a{'n' * (at.word == 'action')} {at.word}")
        at.text, at.word = self.text, self.word
        at.run.journal.add(PhaseBegan(at.id, at.host, self.word, self.text))
        return at

    def _end(self, outcome: StepOutcome, failed: StepFailedError | None = None, found: str = "") -> None:
        at = now()
        at.word = None
        expected, found, advice = (failed.expected, failed.found, failed.advice) if failed else ("", found, "")
        at.run.journal.add(PhaseEnded(at.id, at.host, self.word, self.text, outcome, expected, found, advice))

    def _finish(self, error: BaseException | None, failure: Failure) -> None:
        """End the word; raise StepFailed for what a reader can use, and let the rest (Ctrl-C, a bug) go up as it is."""
        if isinstance(error, _TELLABLE):
            failed = self._fail(error, failure)
            if now().run.mode != "plan" and not isinstance(error, JournalError):
                failed.add(full_disks.look(now().run, failed.host, failed.found))
            failed = self._taken_back(failed)
            with suppress(JournalError):  # the failure itself is told all the same
                self._end("failed", failed)
            raise failed from None
        self._end("passed" if error is None else "interrupted")

    def _taken_back(self, failed: StepFailedError) -> StepFailedError:
        """Take the way back that the step's action has armed; what became of it is told with the failure."""
        at = now()
        way_back, at.way_back = at.way_back, None
        if way_back is None or at.run.mode != "recovery":
            return failed
        executor = at.run.executor(at.id)
        failure: Failure = "taken back"
        try:
            told = f"{TAKEN_BACK}{way_back(executor)}"
        except _TELLABLE as error:
            why = self._fail(error, "state unknown")
            told, failure = (
                f"{NOT_TAKEN_BACK}expected {why.expected}; found {why.found}",
                why.failure,
            )
        finally:
            executor.close()
        at.run.journal.add(Noted(at.id, at.host, told))
        found = f"{failed.found.strip()}\n{told}"
        return StepFailedError(failed.word, failure, failed.host, failed.expected, found, failed.advice)

    def _fail(self, error: BaseException, failure: Failure) -> StepFailedError:
        """The failure in words."""
        host = now().host if now().host != CONTROL_NODE else THIS_NODE
        if isinstance(error, RemoteError):
            return StepFailedError(self.word, failure, error.host, error.expected, error.found, error.advice)
        if isinstance(error, ChangeStoppedError):
            expected = f"{self.text}: {error.change.describe()}"
            return StepFailedError(self.word, failure, error.change.host, expected, error.found, self.advice)
        if isinstance(error, JournalError):
            return unwritten(error, now())
        return StepFailedError(self.word, failure, host, self.text, message(error), self.advice)


_Kind = type[BaseException] | None
_TELLABLE = (AssertionError, RemoteError, ChangeStoppedError, JournalError, MissingFactError)


def unwritten(error: JournalError, at: Now) -> StepFailedError:
    """A journal that cannot be written stops a step wherever it is: nothing is changed without it."""
    failure: Failure = "state unknown" if at.acted else "nothing changed"
    expected = "a journal that can be written"
    failed = StepFailedError(at.word or "precondition", failure, THIS_NODE, expected, str(error), MAKE_ROOM)
    failed.add(full_disks.look(at.run, THIS_NODE, failed.found))
    return failed


class precondition(_Word):  # noqa: N801 (a word of the runbook's language)
    """What must hold before the step acts; `after` is the number of the step that establishes it.

    Where a mode does not act, a precondition with `after` that does not hold yet is deferred, and no failure.
    """

    word: Phase = "precondition"

    def __init__(
        self, text: str, *, after: int | None = None, otherwise: str = "correct what was found, then rerun"
    ) -> None:
        super().__init__(text, otherwise)
        self.after = after

    def __enter__(self) -> None:
        if now().acted or now().proved:
            raise RuntimeError("a precondition after the action or a postcondition")
        self._begin()

    def __exit__(self, kind: _Kind, error: BaseException | None, trace: TracebackType | None) -> bool:
        at = now()
        if isinstance(error, _TELLABLE) and self.after is not None and not at.run.changes:
            at.deferred = f"{self.text}: step {self.after} establishes it"
            self._end("deferred", found=at.deferred)
            return True
        self._finish(error, "nothing changed")
        return False


LOOK = (
    "look at the host (systemctl status etcd; journalctl -u etcd -n 50, of a static pod master-logs etcd etcd; df -h), then "
    "run the same command again"
)


class action(_Word):  # noqa: N801
    """The one part of a step that changes anything; yields the only writer.

    `way_back` is armed until the step has ended: it is taken where the action or a postcondition fails.
    """

    word: Phase = "action"

    def __init__(
        self,
        text: str,
        *,
        otherwise: str = LOOK,
        way_back: Rollback | None = None,
    ) -> None:
        super().__init__(text, otherwise)
        self.way_back = way_back

    def __enter__(self) -> Executor:
        at = now()
        if at.acted or at.proved:
            raise RuntimeError("a second action in one step, or one after a postcondition")
        if at.run.mode in ("preconditions", "checks"):
            raise StepSkippedError(self.text)
        self._begin()
        if at.destructive:  # not before: the preconditions may wait, and refuse
            note(f"the point of no return: the old cluster {'ends' if at.run.mode == 'recovery' else 'would end'} here")
        at.acted, at.way_back = True, self.way_back
        self._hand = at.run.executor(at.id)
        return self._hand

    def __exit__(self, kind: _Kind, error: BaseException | None, trace: TracebackType | None) -> None:
        self._hand.close()
        self._finish(error, "state unknown" if self._hand.began else "nothing changed")


class postcondition(_Word):  # noqa: N801
    """What must hold after the action. Not entered in modes that do not act."""

    word: Phase = "postcondition"

    def __init__(self, text: str, *, otherwise: str = LOOK) -> None:
        super().__init__(text, otherwise)

    def __enter__(self) -> None:
        at = now()
        if at.run.mode in ("plan", "preconditions"):
            raise StepSkippedError(self.text)
        self._begin()
        at.proved = True

    def __exit__(self, kind: _Kind, error: BaseException | None, trace: TracebackType | None) -> None:
        self._finish(error, "changed, but not as required" if now().acted else "nothing changed")
