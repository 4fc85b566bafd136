"""Interrupt a run at a named point: kill it, cut its connection, signal it, or pause it to act on the lab.

Until then, the run takes the same path as an operator's. A point that the run never reaches fails the test.

Example:
    kill(lab, after=At("fence", "StopEtcd", "etcd-1"))
    with paused(lab, At("join", "StartEtcd")) as run:
        lab.power_off("etcd-1")
    assert run.done.exit == 1
"""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from lab import Lab, wait
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.runbook_runs import (
    HANGS,
    PROJECT,
    Done,
    command,
    environment,
    folders,
    for_saboteur,
    leaked_values,
)

SIGNALS = {
    "ctrl-c": (signal.SIGINT, "group"),
    "sigterm": (signal.SIGTERM, "controller"),
    "hang-up": (signal.SIGHUP, "group"),
    "kill-controller": (signal.SIGKILL, "controller"),
    "kill-group": (signal.SIGKILL, "group"),
}
"""The ways to stop a run: the signal, and whether it goes to the whole process group or only to the controller."""


@dataclass(frozen=True, slots=True)
class At:
    """The first moment of a run that matches all the given fields.

    The hosts of a step work concurrently, so the point says nothing about how far the other hosts have come in that step.

    Attributes:
        step: the name of the step's function without `test_`, or `background_fetch`.
        change: a regular expression for the start of "ClassName description". It also matches within a shared command.
            Without it, the point is the first command of the step, which may be a read.
        host: the host of the step or that of the change, with or without its domain.
    """

    step: str = ""
    change: str = ""
    host: str = ""


class SabotagedRun:
    """A run with the saboteur, in a process group of its own, as a terminal would start it."""

    def __init__(self, lab: Lab, at: At, meeting: Path, reports: Path | None) -> None:
        self._lab = lab
        self._at = at
        self._meeting = meeting
        self._reports = reports
        self._earlier_folders = folders(lab, reports)
        self._folder: Path | None = None
        self._process: subprocess.Popen[bytes] | None = None
        self._done: Done | None = None
        self.has_ended = False

    @property
    def done(self) -> Done:
        """The finished run."""
        assert self._done is not None, "the run has not ended yet"
        return self._done

    @property
    def pid(self) -> int:
        """The process ID of the controller, which is also the ID of the process group."""
        assert self._process is not None, "the run has not started yet"
        return self._process.pid

    @property
    def folder(self) -> Path | None:
        """The run's directory, if it has one yet."""
        if self._folder is None:
            new_folders = folders(self._lab, self._reports) - self._earlier_folders
            assert len(new_folders) <= 1, f"one run created several directories: {new_folders}"
            self._folder = next(iter(new_folders), None)
        return self._folder

    @property
    def output(self) -> str:
        """What the run has printed so far."""
        return (self._meeting / "output").read_text(encoding="utf-8")

    @property
    def kinds_of_change(self) -> set[str]:
        """The class names of the changes that the run has come to so far."""
        return set((self._meeting / "kinds").read_text(encoding="utf-8").split())

    def has_reported(self, event: str) -> bool:
        """Return whether the saboteur has reported `reached`, `begun` or `ended` for the point."""
        return (self._meeting / event).exists()

    def wait_for(self, event: str) -> None:
        """Wait until the saboteur reports `reached`, `begun` or `ended`. Fail if the run ends without that."""
        wait.until(
            lambda: self.has_reported(event) or self.has_ended, f"the run reaches {self._at}", HANGS, every=0.005
        )
        assert self.has_reported("reached"), f"the run ended without reaching {self._at}:\n{self.output}"
        assert self.has_reported(event), f"no command has {event} on a host at {self._at}:\n{self.output}"

    def resume(self) -> None:
        """Let a paused run continue."""
        (self._meeting / "go").touch()

    def kill(self) -> None:
        """Kill the process group, unless the run has ended."""
        if self._process is not None and self._process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)

    def execute(self, words: list[str], variables: dict[str, str]) -> None:
        """Run the command line to its end, under the lab's witness if it has one."""
        began = time.monotonic()
        try:
            ended = witnesses.watch(self._lab, words, lambda: self._run_process(words, variables))
            assert self.folder is None or leaked_values(self._lab, self.folder) == []
            self._done = Done(ended.returncode, ended.stdout, self.folder, time.monotonic() - began)
        finally:
            self.has_ended = True

    def _run_process(self, words: list[str], variables: dict[str, str]) -> subprocess.CompletedProcess[str]:
        # The output goes to a file, because the workers of a killed controller would keep a pipe open.
        with (self._meeting / "output").open("wb") as stream:
            self._process = subprocess.Popen(
                ["env", "--default-signal=HUP,INT", *words],  # A background job would pass on that it ignores them.
                cwd=PROJECT,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=stream,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        try:
            return subprocess.CompletedProcess(words, self._process.wait(HANGS), self.output)
        finally:
            self.kill()


@contextmanager
def _sabotaged(
    lab: Lab,
    at: At,
    fault: dict[str, str],
    arguments: Sequence[str],
    inventory: Path | None,
    beside: Mapping[str, str] | None,
    reports: Path | None,
) -> Iterator[SabotagedRun]:
    """Start a run, and enter the block when it has reached the point. After the block, wait for the run's end."""
    words = command(lab, *arguments, "-p", "saboteur", inventory=inventory, reports=reports)
    with tempfile.TemporaryDirectory(prefix="saboteur-") as meeting, ThreadPoolExecutor(max_workers=1) as pool:
        variables = environment() | for_saboteur(asdict(at) | fault | {"meet": meeting})
        if "-q" in arguments:
            variables["PYTEST_ADDOPTS"] = ""
        Path(meeting, "output").touch()
        run = SabotagedRun(lab, at, Path(meeting), reports)
        execution = pool.submit(run.execute, words, variables | dict(beside or {}))
        try:
            run.wait_for("reached")
            _ = run.folder  # The block may start other runs, so the directory is identified now.
            yield run
            run.resume()
            execution.result()
        finally:
            run.kill()


def kill(
    lab: Lab,
    *arguments: str,
    before: At | None = None,
    after: At | None = None,
    inventory: Path | None = None,
    beside: Mapping[str, str] | None = None,
    reports: Path | None = None,
) -> Done:
    """Run the runbook, and kill it with SIGKILL at one point. The other arguments are those of `runbook_runs.run`.

    Args:
        before: the intent of this change is in the journal, but the change is not sent. The earlier changes of its
            command are applied.
        after: this change is applied, but its result is not in the journal. The later changes of its command are not sent.
    """
    at = before or after
    if at is None or (before and after):
        raise TypeError("give either `before` or `after`")
    fault = {"how": "before" if before else "after"}
    with _sabotaged(lab, at, fault, arguments, inventory, beside, reports) as run:
        pass
    assert run.done.exit == -signal.SIGKILL, f"the run was not killed at {at}:\n{run.done.output}"
    return run.done


def cut(
    lab: Lab,
    at: At,
    *arguments: str,
    inventory: Path | None = None,
    beside: Mapping[str, str] | None = None,
    reports: Path | None = None,
) -> Done:
    """Run the runbook, and close the connection while the command of the point is running. The run goes on.

    If the change is not the first of a shared command, the host applies the earlier changes, and none from this one on.
    """
    with _sabotaged(lab, at, {"how": "cut"}, arguments, inventory, beside, reports) as run:
        run.wait_for("begun")
    return run.done


def signalled(
    lab: Lab,
    how: str,
    at: At,
    *arguments: str,
    inventory: Path | None = None,
    beside: Mapping[str, str] | None = None,
    reports: Path | None = None,
) -> Done:
    """Run the runbook, and signal it while the command of the point is running. `how` is a key of SIGNALS.

    This returns when the controller has exited. Its workers may still be running.
    """
    number, receiver = SIGNALS[how]
    fault = {"how": "signal", "signal": str(number.value), "to": receiver}
    with _sabotaged(lab, at, fault, arguments, inventory, beside, reports) as run:
        run.wait_for("begun")
    return run.done


@contextmanager
def paused(
    lab: Lab,
    at: At,
    *arguments: str,
    inventory: Path | None = None,
    beside: Mapping[str, str] | None = None,
    reports: Path | None = None,
) -> Iterator[SabotagedRun]:
    """Run the runbook, and hold it right before the point while the block runs. Afterwards, `done` is the finished run.

    During the pause, the run starts no command on any host. The block may call `resume` or `kill` to end it early.
    """
    with _sabotaged(lab, at, {"how": "pause"}, arguments, inventory, beside, reports) as run:
        yield run
