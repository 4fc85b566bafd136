"""The executor, which is the only code that changes hosts.

For each change it journals the intent, applies the change, and journals the outcome.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import wait
from contextlib import contextmanager
from contextvars import copy_context
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from requorum.audit.journal.file import SITE_PREFIX, Journal, JournalError
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, ChangeResult, ChangeValues, ProbeWritten
from requorum.common.fetched import FETCHED
from requorum.common.threads import start_daemon
from requorum.remote import ConnectionLostError, LocalRunner, Remote, RemoteError, Result
from requorum.remote.errors import DeadlineError
from requorum.remote.recording import recorded_command
from requorum.remote.testinfra import run_for_step
from requorum.run.change import Change, ChangeFailedError, Shell, describe_failure


@dataclass(frozen=True)
class RunCommand(Change[Shell]):
    """Run a command as it is. Its effect is unknown, so it is never already applied and a plan simulates nothing."""

    command: str
    timeout: float

    @property
    def seconds(self) -> float:
        return self.timeout

    def describe(self) -> str:
        return recorded_command(self.command)

    def plan_values(self) -> dict[str, object]:
        return {"command": recorded_command(self.command)}

    def do(self, shell: Shell) -> bool:
        result = self.send(shell)
        if result.exit != 0:
            raise ChangeFailedError(describe_failure(result))
        return True

    def send(self, shell: Shell) -> Result:
        """Run the command once, and return its result whatever the exit code. Raises any error of the connection."""
        if not isinstance(shell, (Remote, LocalRunner)):
            raise TypeError(f"{shell!r} cannot run a step's command")
        return run_for_step(shell, self.command, self.timeout, change=True)


class OrphanedError(Exception):
    """The run's controller process is gone, so this worker applies no further changes."""


class ChangeStoppedError(Exception):
    """A change did not finish. It may have been applied fully, partly or not at all."""

    def __init__(self, change: Change, reason: str) -> None:
        super().__init__(reason)
        self.change, self.found = change, reason


class Model:
    """The state to which `--plan` applies its changes. This one keeps none, so the changes are only listed."""

    def apply(self, change: Change) -> None:
        """Simulate a change."""


def _send(shell: Shell, first: Change, later: Sequence[Change]) -> Iterator[bool]:
    """Apply the changes with one call, and yield for each whether it was needed."""
    if later:
        yield from first.do_with(shell, later)
    else:
        yield first.do(shell)


class Executor:
    """Apply and journal the changes of one step. Under `--plan`, simulate them.

    Example:
        with action("fence and stop etcd") as executor:
            executor.apply(operations.fence.fence_host(etcd.surveyed))
    """

    def __init__(
        self,
        shells: Mapping[str, Shell],
        journal: Journal,
        step: str,
        *,
        model: Model | None,
        alive: Callable[[], bool],
        fetched: Path | None = None,
    ) -> None:
        self._fetched = fetched
        self._shells, self._journal, self._step, self._model = shells, journal, step, model
        self._has_controller = alive
        self._is_closed = False
        self.began = False
        """At least one change has been sent to a host."""

    def close(self) -> None:
        """End the action. Any later change raises RuntimeError."""
        self._is_closed = True

    def apply(self, changes: Iterable[Change]) -> None:
        """Apply the changes in order. Each one starts only after the previous one has taken effect.

        Raises:
            ChangeStoppedError: A change failed, or its outcome is unknown.
            OrphanedError: The run's controller process is gone.
            JournalError: The intent could not be journaled. The change was not started.
        """
        for change in changes:
            if self._model is not None:
                self._require_open(change)
                self._model.apply(change)
                self._record_outcome(change, "planned")
            else:
                self._execute(change)

    def apply_together(self, changes: Iterable[Change]) -> None:
        """Like `apply`, but send a host's consecutive changes as one command where they allow that.

        All their intents are journaled first, and a killed run does not stop the host between them.
        """
        for (_, is_shared), group in groupby(changes, key=lambda change: (change.host, change.can_share_command)):
            if is_shared and self._model is None:
                self._execute(*group)
            else:
                self.apply(group)

    def apply_concurrently(self, changes: Iterable[Change], *, together: bool = False) -> None:
        """Apply the changes on all their hosts at once, and in order on each host. For `together`, see `apply_together`.

        A host stops at its first failure while the others finish. Then this raises as `apply` does, for the first host
        that failed. If it is interrupted, no further change starts.
        """
        apply = self.apply_together if together else self.apply
        by_host: dict[str, list[Change]] = {}
        for change in changes:
            by_host.setdefault(change.host, []).append(change)
        if self._model is not None or len(by_host) < 2:
            apply(change for own in by_host.values() for change in own)
            return
        try:
            results = [start_daemon(copy_context().run, apply, own) for own in by_host.values()]
            wait(results)
        except BaseException:
            self.close()
            raise
        for result in results:
            result.result()

    def attempt(self, changes: Iterable[Change]) -> str:
        """Apply the changes until one fails, and return the reason; empty if all succeeded.

        Use this for optional changes that must not block the required ones, for example on a host that may be
        unreachable. Raises OrphanedError and JournalError as `apply` does.
        """
        try:
            self.apply(changes)
        except ChangeStoppedError as stopped:
            return stopped.found
        return ""

    def run_command(self, host_name: str, command: str, seconds: float) -> Result:
        """Run a command as a change, and return its result. Under `--plan`, list it and return an empty success.

        A non-zero exit code is journaled as a failed change and returned, not raised. Raises as `apply` does.
        """
        change = RunCommand(host_name, command, seconds)
        self._require_open(change)
        if self._model is not None:
            self._record_outcome(change, "planned")
            return Result(command, 0, "", "", 0)
        self._record_intents([change])
        with self._stopping_at(change):
            result = change.send(self._shells[host_name])
        if result.exit == 0:
            self._record_result(change, "done")
        else:
            self._record_result(change, "failed", describe_failure(result))
        return result

    def _require_open(self, change: Change) -> None:
        if self._is_closed:
            raise RuntimeError(f"a change outside of the step's action: {change.describe()}")

    def _shorten(self, text: str) -> str:
        """Give the run's own files and copies their short names, because the journal may be read elsewhere."""
        if self._fetched:
            text = text.replace(f"{self._fetched}/", f"{FETCHED}/")
        return text.replace(f"{self._journal.path.parent}/", "")

    def _values_of(self, change: Change) -> ChangeValues | None:
        if self._step.startswith(SITE_PREFIX):
            return None  # A plan compares the action as a whole, and the fields of a site's own change may be secret.
        return change.compared.map(self._shorten)

    def _record_outcome(self, change: Change, result: ChangeResult, detail: str = "") -> None:
        self._journal.add(
            ChangeEnded(
                self._step,
                change.host,
                change.identity,
                self._shorten(change.describe()),
                result,
                detail,
                writes=change.writes,
                removes=change.removes,
                compared=self._values_of(change),
            )
        )

    def _execute(self, first: Change, *later: Change) -> None:
        """Apply changes of one host. If there are several, they share a command."""
        changes = (first, *later)
        self._record_intents(changes)
        results = _send(self._shells[first.host], first, later)
        for position, change in enumerate(changes):
            with self._stopping_at(change, changes[position + 1 :]):
                was_needed = next(results)
            self._record_result(change, "done" if was_needed else "held")
            for key in change.keys_tested_in_copy:
                self._journal.add(ProbeWritten(self._step, change.host, key, "done", is_in_copy=True))

    def _record_intents(self, changes: Sequence[Change]) -> None:
        self._require_open(changes[0])
        if not self._has_controller():
            raise OrphanedError(f"Process {os.getpid()} has lost its controller. It makes no further changes.")
        for change in changes:
            shown = self._shorten(change.describe())
            compared = self._values_of(change)
            self._journal.add(
                ChangeIntended(self._step, change.host, change.identity, shown, change.longest_seconds, compared)
            )
        self.began = True

    @contextmanager
    def _stopping_at(self, change: Change, later: Sequence[Change] = ()) -> Iterator[None]:
        """If the block gets no usable reply, journal that for the change and the later ones of its command, and stop."""
        try:
            yield
        except (ChangeFailedError, RemoteError) as error:
            # A deadline does not show which of several changes has hung.
            is_unknown = isinstance(error, ConnectionLostError) or (isinstance(error, DeadlineError) and bool(later))
            self._record_outcome(change, "unknown" if is_unknown else "failed", str(error))
            for unfinished in later:
                self._record_outcome(unfinished, "unknown" if is_unknown else "skipped")
            raise ChangeStoppedError(change, str(error)) from error

    def _record_result(self, change: Change, result: ChangeResult, detail: str = "") -> None:
        try:
            self._record_outcome(change, result, detail)
        except JournalError as error:
            reason = f"The change was applied, but the journal could not record that: {error}"
            raise ChangeStoppedError(change, reason) from error
