"""A step and its phases: preconditions, at most one action, and postconditions, in that order."""

import inspect
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import Future, wait
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from io import StringIO
from pathlib import Path, PurePosixPath
from types import TracebackType
from typing import Any, NoReturn, TypeVar, cast

import pytest

from requorum.audit.journal.file import JOURNAL_REMEDY, JournalError
from requorum.audit.journal.records import (
    BackupVerified,
    Noted,
    NoteTopic,
    Phase,
    PhaseBegan,
    PhaseEnded,
    StepOutcome,
    TaskCause,
)
from requorum.common.files import sha256_of
from requorum.common.problems import Problem
from requorum.common.text import abridge
from requorum.common.wording import AfterLoss, Lasting, WithoutBump, as_sentence
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import sentence, unique
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.site.actions import SiteAction
from requorum.plugin.site.errors import SITE_ERRORS, SiteError, describe_error, locate_error, redact_site_text
from requorum.plugin.site.groups import find_unreachable
from requorum.plugin.steps.assertions import ProblemsFoundError, assertion_message
from requorum.plugin.steps.definition import ATTRIBUTE, DECLARATION, Declaration, Step
from requorum.plugin.steps.failure import Effect, Failure, StepFailedError
from requorum.remote import CONTROL_NODE_LABEL, RemoteError
from requorum.remote.errors import LastingError
from requorum.remote.step_local import StepLocal
from requorum.remote.testinfra import commands_go_to
from requorum.run.base_run import BaseRun
from requorum.run.deferred import NEEDS_LOST_QUORUM, NOT_RUN, SIMULATED, DeferredError
from requorum.run.executor import ChangeStoppedError, Executor, OrphanedError
from requorum.run.performance.findings import with_code
from requorum.run.roles import CONTROL_NODE
from requorum.run.unknown import MissingFactError
from requorum.run.verdict import Verdict

Function = TypeVar("Function", bound=Callable[..., None])
Rollback = Callable[[Executor], str]
"""Undoes a failed step with the given executor, and returns a description of what it did."""

NOT_COMPARED = "The members could not be compared."
"""Begins the reason of a check that `skip_comparison` has ended."""
FIX_AND_RERUN = "Fix what was found, then run the same command again."
INSPECT_HOST = (
    "Beyond what is shown above, the cause is not known. "
    "Correct any fault that it shows, and run the same command again."
)
"""The advice for a failed change, unless a cause has been observed. It guesses none."""

_ErrorType = type[BaseException] | None
_EXPECTED_ERRORS = (AssertionError, RemoteError, ChangeStoppedError, JournalError, MissingFactError)
_CHANGE_LINES = 15
"""A failure shows this much of its change, which may be a site's whole script. The report has the rest."""
"""Errors that get a failure block. Anything else is an interruption or a bug, and propagates unchanged."""


def step(
    number: float | str | None = None,
    title: str | None = None,
    *,
    before: str | None = None,
    after: str | None = None,
    on: str | None = None,
    when: Collection[Verdict] | None = None,
    parallel: bool = False,
    destructive: bool = False,
    blocks: bool = True,
    survivor_first: bool = False,
    once: bool = False,
    last: bool = False,
    maintenance: bool = False,
    stage: str = "",
    read_only: bool = False,
    needs_login: bool = True,
    by_hand: str = "",
) -> Callable[[Function], Function]:
    """Make a test function a step of the runbook.

    A shipped step gives `number`, `title`, `on` and `when`. For a site step, docs/reference/step-api.md has the defaults.

    Args:
        number: its position and its label, and nothing else. A step finishes on all its hosts before the next one starts.
        title: what the terminal and the report call it. Without a number, it may be the first argument.
        before: instead of a number, the name of the shipped step that a site step precedes.
        after: instead of a number, the name of the shipped step that a site step follows.
        on: the role whose hosts it runs on. A site step may also name a group of the inventory.
        when: the verdicts under which it runs. A step with none runs only with `--abort`.
        parallel: run on all its hosts at once.
        destructive: its action cannot be undone.
        blocks: a failure blocks the later steps. If false, the run continues and ends as failed.
        survivor_first: finish on the survivor before starting on the other hosts.
        once: after this site step has passed on a host, no later run of the same recovery repeats it there.
        last: instead of a position, this site step runs at the end of a confirmed run, whatever has happened.
        maintenance: this site step also runs in work on a healthy cluster, and not only in an outage.
        stage: its heading in the report, for a shipped step outside the numbered files that may be the first of a stage.
        read_only: a shipped step that changes nothing, so it may run before the confirmation. Annotate its fixtures.
        needs_login: leave this shipped step out of a run that starts members without etcd's credentials.
        by_hand: the shell commands with which an operator would do a shipped step, one on each line.

    Example:
        @step("Notify the team", before="force_new_cluster")
    """
    if callable(number):
        raise TypeError('@step needs arguments, as in @step("Title", before="force_new_cluster")')
    if isinstance(number, str) and title is None:
        position, title = None, number
    else:
        position = cast("float | None", number)

    def decorate(function: Function) -> Function:
        declared = Declaration(
            position, title, before, after, on, when, parallel, blocks, survivor_first, once, last, maintenance
        )
        setattr(function, DECLARATION, declared)
        if position is not None and title is not None and on is not None and isinstance(when, Collection):
            definition = Step(
                position,
                title,
                on,
                frozenset(when),
                parallel,
                destructive,
                blocks,
                survivor_first,
                stage,
                read_only,
                needs_login,
                function.__name__,
                by_hand=tuple(inspect.cleandoc(by_hand).splitlines()),
            )
            setattr(function, ATTRIBUTE, definition)
        return function

    return decorate


class StepSkippedError(Exception):
    """The rest of the step does not run in this mode. This is not a failure."""


@dataclass
class StepContext:
    run: BaseRun
    id: str
    host: str
    destructive: bool = False
    text: str = ""
    """The description of the latest phase."""
    phase: Phase | None = None
    """The phase in progress, if any."""
    action_began: bool = False
    postcondition_began: bool = False
    deferred: str = ""
    """Why a precondition was deferred, if one was."""
    is_partial: bool = False
    """The step has an action or a postcondition that this mode does not carry out."""
    printed: dict[str, StringIO] = field(default_factory=dict)
    """What the step has printed, by stream."""
    rollback: Rollback | None = None
    reads: list[Future[Any]] = field(default_factory=list)
    """What `read_ahead` has begun."""
    declared_reads: dict[Callable[..., object], Callable[[], object]] = field(default_factory=dict)
    """For each function in the step's `reads` that it has not called yet, what waits for the result."""
    is_site: bool = False
    """The step is site code."""
    is_read_only: bool = False
    """The step is a site's check, in which an action is a mistake."""

    @property
    def reason_to_defer(self) -> str:
        """Why the step has not passed although nothing has failed; empty if all of it has run."""
        if self.is_partial and not self.deferred:
            return SIMULATED if self.run.mode == "plan" else NOT_RUN
        return self.deferred

    def redact(self, text: str) -> str:
        """Return a text of this step as it may be shown and recorded. Requorum's own steps put no secret in one."""
        return redact_site_text(text) if self.is_site else text

    def is_failure(self, error: BaseException | None) -> bool:
        """Return whether an error gets a failure block. In site code, a bug does too."""
        if self.is_site and isinstance(error, SITE_ERRORS):
            return not isinstance(error, (StepFailedError, StepSkippedError, OrphanedError, pytest.exit.Exception))
        return isinstance(error, _EXPECTED_ERRORS)


_current: StepLocal[StepContext | None] = StepLocal(None)


def set_current_step(context: StepContext | None) -> None:
    """Start a step, or end it with None."""
    _current.set(context)


def current_step() -> StepContext:
    """Return the step that the caller is part of. Raises RuntimeError outside a step."""
    if (context := _current.get()) is None:
        raise RuntimeError("the step API was used outside a step: run steps with `pytest runbook/ --inventory FILE`")
    return context


_TASK_CAUSES: dict[type[str], TaskCause] = {AfterLoss: "lost-writes", WithoutBump: "reused-revisions"}


def note(text: str, topic: NoteTopic = "") -> None:
    """Add a note to the journal, and so to the terminal and the report.

    Args:
        text: the message.
        topic: "manual-task" lists the note at the end of the run as work left to the operator. "writable" marks the
            moment at which the cluster accepts writes again; it is ignored if the cluster had quorum before this run.
    """
    context = current_step()
    if topic == "writable" and (reworded := hooks_of(context.run).reword_writable(text)):
        text = reworded
        topic = ""
    cause = _TASK_CAUSES.get(type(text), "")
    is_lasting = isinstance(text, Lasting)
    context.run.journal.add(Noted(context.id, context.host, context.redact(text), topic, is_lasting, cause=cause))


def note_each(lines: Iterable[str | Problem], topic: NoteTopic = "") -> None:
    """Add a note for each line or problem. Empty lines are skipped."""
    for line in filter(None, lines):
        if isinstance(line, Problem) and line.host == current_step().host and not topic:
            note(str(replace(line, host="")))  # A plain note is already shown with the step's host.
        else:
            note(line if isinstance(line, str) else str(line), topic)


def warn(problem: Problem) -> None:
    """Note a problem that fails no step, with its code."""
    context = current_step()
    text = context.redact(f"Warning: {with_code(problem)}")
    context.run.journal.add(Noted(context.id, context.host, text, code=problem.code))


def skip(reason: str) -> NoReturn:
    """End the step as skipped, because it cannot be evaluated or does not apply. Later steps still run."""
    raise pytest.skip.Exception(reason)


def skip_comparison(reason: str) -> NoReturn:
    """End a check as skipped because it could not compare the members' data. The checks then do not exit with 0."""
    skip(f"{NOT_COMPARED} {as_sentence(reason)}")


def needs_lost_quorum() -> None:
    """Defer the current precondition if the cluster is healthy. Call this first in one that only an outage can meet."""
    current_step().run.defer_if_assumed()


def record_backup(place: PurePosixPath, copy: Path | None, holds: str) -> None:
    """Record a verified backup in the journal.

    Args:
        place: its path on the host.
        copy: its copy in the run's `backup_folder` on the control node, or None if it was not fetched.
        holds: a description of what it was verified to contain.
    """
    context = current_step()
    digest = relative = ""
    if copy is not None:
        with copy.open("rb") as file:
            digest = sha256_of(file)
        relative = context.run.copies.name_of(copy)
    context.run.journal.add(BackupVerified(context.id, context.host, str(place), relative, digest, holds))


def journal_failure(error: JournalError, context: StepContext) -> Failure:
    """Return the failure for an unwritable journal. It stops a step at any point: no change is made unrecorded."""
    effect: Effect = "state unknown" if context.action_began else "nothing changed"
    phase = context.phase or "precondition"
    failure = Failure(phase, effect, CONTROL_NODE_LABEL, "the journal is writable", (str(error),), (JOURNAL_REMEDY,))
    return cluster_of(context.run).explain(failure, with_log=False)


def _remedies(problems: Collection[Problem]) -> tuple[str, ...]:
    """Return the distinct remedies. If the problems are on several hosts, each remedy lists the hosts it is for."""
    if len({problem.host for problem in problems}) == 1 or len({problem.remedy for problem in problems}) == 1:
        return unique(problem.remedy for problem in problems)
    remedies = []
    for remedy in unique(problem.remedy for problem in problems):
        hosts = unique(problem.host for problem in problems if problem.remedy == remedy)
        is_clear = all(host in remedy.partition("\n")[0] for host in hosts)
        remedies.append(remedy if is_clear else f"For {', '.join(hosts)}:\n{remedy}")
    return tuple(remedies)


def _redact_failure(failure: Failure) -> Failure:
    """Return the failure of a site step, any of whose texts may quote a secret."""
    problems = []
    for problem in failure.problems:
        summary = redact_site_text(problem.summary)
        problems.append(replace(problem, summary=summary, remedy=redact_site_text(problem.remedy)))
    return replace(
        failure,
        expected=redact_site_text(failure.expected),
        details=tuple(map(redact_site_text, failure.details)),
        next_steps=tuple(map(redact_site_text, failure.next_steps)),
        problems=tuple(problems),
    )


class _Phase:
    """The part that the three phases share. Each is a context manager."""

    phase: Phase
    default_advice = INSPECT_HOST

    def __init__(self, text: str, *, otherwise: str = "") -> None:
        self.text, self.otherwise = text, otherwise

    def _begin(self) -> StepContext:
        context = current_step()
        if context.phase is not None:
            raise RuntimeError(f"phases cannot be nested: {self.phase} inside {context.phase}")
        self.text = context.redact(self.text)
        context.text, context.phase = self.text, self.phase
        context.run.journal.add(PhaseBegan(context.id, context.host, self.phase, self.text))
        return context

    def _end(self, outcome: StepOutcome, failure: Failure | None = None, reason: str = "") -> None:
        context = current_step()
        context.phase = None
        record = PhaseEnded(context.id, context.host, self.phase, self.text, outcome, "", reason, "")
        if failure is not None:
            record = replace(
                record,
                expected=failure.expected,
                found=failure.found,
                advice=failure.advice,
                codes=failure.codes,
                exited=tuple(problem.host for problem in failure.problems if problem.code == "member-exits"),
            )
        context.run.journal.add(record)

    def _finish(self, error: BaseException | None, effect: Effect) -> None:
        """End the phase. Raises StepFailedError if `error` is an expected one."""
        if isinstance(error, pytest.skip.Exception):
            self._end("skipped")
            return
        if error is None or not current_step().is_failure(error):
            self._end("passed" if error is None else "interrupted")
            return
        run = current_step().run
        wait(current_step().reads)  # Their commands belong to this step's record.
        failure = self._failure(error, effect)
        if run.mode != "plan" and not isinstance(error, JournalError):
            failure = cluster_of(run).explain(failure, with_log=True)
        failure = self._roll_back(failure)
        with suppress(JournalError):  # the failure still reaches the terminal
            self._end("failed", failure)
        raise StepFailedError(failure) from None

    def _roll_back(self, failure: Failure) -> Failure:
        """Run the rollback of the step's action, if it has one, and add the result to the failure."""
        context = current_step()
        rollback, context.rollback = context.rollback, None
        if rollback is None or context.run.mode != "recovery":
            return failure
        executor = context.run.executor(context.id)
        effect: Effect = "rolled back"
        topic: NoteTopic = "rolled-back"
        try:
            with commands_go_to(executor.run_command):
                result = context.redact(f"Rolled back: {sentence(rollback(executor))}")
        except BaseException as error:
            if not context.is_failure(error):
                raise
            cause = action("roll back this step's changes")._failure(error, "state unknown")
            result = f"THE ROLLBACK DID NOT FINISH.\nExpected: {sentence(cause.expected)}\nFound: {cause.found}"
            effect, topic = cause.effect, "rollback-failed"
            problems = (*failure.problems, *cause.problems)
            failure = replace(failure, problems=problems, next_steps=(*_remedies(cause.problems), *failure.next_steps))
            if cause.problems:
                result = "\n".join(["THE ROLLBACK DID NOT FINISH.", f"It was stopped by: {', '.join(cause.codes)}."])
        finally:
            executor.close()
        context.run.journal.add(Noted(context.id, context.host, result, topic))
        return replace(failure, effect=effect, details=(*failure.details, result))

    def _failure(self, error: BaseException, effect: Effect) -> Failure:
        failure = self._describe_failure(error, effect)
        return _redact_failure(failure) if current_step().is_site else failure

    def _describe_failure(self, error: BaseException, effect: Effect) -> Failure:
        context = current_step()
        host = context.host if context.host != CONTROL_NODE else CONTROL_NODE_LABEL
        advice = (self.otherwise or (FIX_AND_RERUN if context.is_site else self.default_advice),)
        if isinstance(error, ChangeStoppedError) and isinstance(error.__cause__, LastingError):
            error = error.__cause__
        if unreachable := find_unreachable(error, context.run.inventory):
            return Failure(self.phase, effect, host, self.text, (), _remedies(unreachable), unreachable)
        if isinstance(error, RemoteError):
            return Failure(self.phase, effect, error.host, error.expected, (error.found,), (error.advice,))
        if isinstance(error, ChangeStoppedError):
            change = "".join(f"\n  {line}" for line in abridge(error.change.describe().splitlines(), _CHANGE_LINES))
            return Failure(self.phase, effect, error.change.host, f"{self.text}:{change}", (error.found,), advice)
        if isinstance(error, JournalError):
            return journal_failure(error, context)
        if isinstance(error, ProblemsFoundError):
            waited = (f"Waited {error.waited:.0f} s.",) if error.waited else ()
            next_steps = unique([*_remedies(error.problems), self.otherwise]) or advice
            return Failure(self.phase, effect, host, self.text, waited, next_steps, error.problems)
        if context.is_site:
            details = unique([describe_error(error), locate_error(error, context.run.inventory.steps)])
            # The text of an action, or the title of a step, is no condition.
            is_condition = isinstance(self, (precondition, postcondition))
            expected = self.text if is_condition else f'"{self.text}" succeeds'
            return Failure(self.phase, effect, host, expected, details, advice)
        return Failure(self.phase, effect, host, self.text, (assertion_message(error),), advice)


def fail_outside_phases(title: str, error: BaseException) -> None:
    """Raise StepFailedError for an error that a site step raised outside its phases, as if a phase had failed."""
    context, phase = current_step(), _Phase(title)
    phase.phase = "postcondition" if context.action_began else "precondition"
    phase._finish(error, "changed, but not as required" if context.action_began else "nothing changed")


class precondition(_Phase):  # noqa: N801 (used like a function)
    """Something that must be true before the step changes anything.

    Args:
        text: the condition, shown as "expected" if it fails.
        after: the number of the step that makes it true. Modes that change nothing defer it instead of failing.
        otherwise: what to do if it fails, in addition to the remedies of any problems.
    """

    phase: Phase = "precondition"
    default_advice = FIX_AND_RERUN

    def __init__(self, text: str, *, after: float | None = None, otherwise: str = "") -> None:
        super().__init__(text, otherwise=otherwise)
        self.after = after

    def __enter__(self) -> None:
        if current_step().action_began or current_step().postcondition_began:
            raise RuntimeError("a precondition must come before the action and the postconditions")
        self._begin()

    def __exit__(self, kind: _ErrorType, error: BaseException | None, trace: TracebackType | None) -> bool:
        context = current_step()
        if reason := self._reason_to_defer(error, context):
            context.deferred = f"{self.text}: {reason}"
            self._end("deferred", reason=context.deferred)
            return True
        self._finish(error, "nothing changed")
        return False

    def _reason_to_defer(self, error: BaseException | None, context: StepContext) -> str:
        # A variable is unset if an earlier precondition was deferred before it could assign it.
        is_unset = isinstance(error, UnboundLocalError) and bool(context.deferred) and bool(context.run.assumed)
        cannot_be_evaluated = is_unset or isinstance(error, DeferredError)
        is_unmet = isinstance(error, _EXPECTED_ERRORS) and not context.run.changes
        if self.after is not None and (is_unmet or cannot_be_evaluated):
            return f"step {self.after} establishes it"
        if not cannot_be_evaluated:
            return ""
        return NEEDS_LOST_QUORUM if is_unset else str(error)


class action(_Phase):  # noqa: N801 (used like a function)
    """The only phase that changes anything. It yields the executor, which is valid only inside the block.

    Args:
        text: what it does.
        otherwise: what to do if it fails, in addition to the remedies of any problems.
        rollback: runs if the action or a postcondition of this step fails.
    """

    phase: Phase = "action"

    def __init__(self, text: str, *, otherwise: str = "", rollback: Rollback | None = None) -> None:
        super().__init__(text, otherwise=otherwise)
        self.rollback = rollback
        self._body = ExitStack()
        self._site: SiteAction | None = None

    def __enter__(self) -> Executor:
        context = current_step()
        if context.action_began or context.postcondition_began:
            raise RuntimeError("a step has one action, and it must come before the postconditions")
        if context.is_read_only:
            raise SiteError("A check must change nothing. An action needs @step, in runbook/.")
        context.is_partial = not context.run.changes
        # A change of an assumed outage cannot be simulated, because it depends on facts that only a real one has.
        if context.run.mode in ("preconditions", "checks") or (context.run.assumed and not context.is_site):
            raise StepSkippedError(self.text)
        self._begin()
        if context.is_site:
            self._begin_site_action(context)
        if context.destructive:  # announced only now, because the preconditions may still wait and then fail
            ends = "ends" if context.run.mode == "recovery" else "would end"
            note(f"Point of no return: the old cluster {ends} here.")
        context.action_began, context.rollback = True, self.rollback
        self._executor = context.run.executor(context.id)
        self._body.enter_context(commands_go_to(self._executor.run_command))
        return self._executor

    def _begin_site_action(self, context: StepContext) -> None:
        """Journal the body as one change. A plan lists it and ends the step, so that the body never runs."""
        self._site = SiteAction(context.run, context.id, context.host, self.text)
        if not context.run.changes:
            self._site.end("planned")
            self._end("passed")
            raise StepSkippedError(self.text)
        self._site.begin()

    def __exit__(self, kind: _ErrorType, error: BaseException | None, trace: TracebackType | None) -> None:
        self._body.close()
        self._executor.close()
        if self._site and (error is None or isinstance(error, pytest.skip.Exception)):
            self._site.end("done")
        elif self._site and error and current_step().is_failure(error):  # after an interruption, it stays unknown
            with suppress(JournalError):  # the failure still reaches the terminal
                self._site.end("failed", describe_error(error))
        effect: Effect = "stopped" if isinstance(error, ProblemsFoundError) and not self._site else "state unknown"
        self._finish(error, effect if self._executor.began or self._site else "nothing changed")


class postcondition(_Phase):  # noqa: N801 (used like a function)
    """Something that must be true after the action. `--plan` and `--preconditions` skip it.

    Args:
        text: the condition, shown as "expected" if it fails.
        otherwise: what to do if it fails, in addition to the remedies of any problems.
    """

    phase: Phase = "postcondition"

    def __enter__(self) -> None:
        context = current_step()
        if context.run.mode in ("plan", "preconditions"):
            context.is_partial = True
            raise StepSkippedError(self.text)
        self._begin()
        context.postcondition_began = True

    def __exit__(self, kind: _ErrorType, error: BaseException | None, trace: TracebackType | None) -> None:
        self._finish(error, "changed, but not as required" if current_step().action_began else "nothing changed")
