"""Interrupt a run in the middle of a change, and check its journal and reports."""

import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab import Lab, wait
from requorum.audit.journal.file import Entry, Journal, Tail
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, Planned, StepBegan, StepEnded
from tests.rehearsal.helpers.runbook_runs import HANGS, PROJECT, Done, command, environment, folders

SIGNALS: dict[str, tuple[signal.Signals, bool]] = {
    "ctrl-c": (signal.SIGINT, True),
    "sigterm": (signal.SIGTERM, False),
    "hang-up": (signal.SIGHUP, True),
    "kill-controller": (signal.SIGKILL, False),
    "kill-group": (signal.SIGKILL, True),
}
"""The ways to stop a run: the signal, and whether it goes to the whole process group or only to the controller."""


@dataclass(frozen=True, slots=True)
class Point:
    """The moment at which a step is about to apply a given change, on any host."""

    step: str
    change: int = 1
    """The number of the change within the step, from 1."""
    shown: str = ""
    """Count only the changes whose description contains this text."""

    def reached(self, entries: list[Entry]) -> bool:
        """Return whether the journal has reached this point."""
        intended = [e.record for e in entries if isinstance(e.record, ChangeIntended)]
        counted = [one for one in intended if one.step.startswith(f"{self.step}[") and self.shown in one.shown]
        return len(counted) >= self.change


@contextmanager
def started(
    lab: Lab, *arguments: str, output: Path, inventory: Path | None = None, beside: dict[str, str] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Start a run in its own process group, as a terminal does. If it is still running on exit, kill the group."""
    with output.open("wb") as stream:
        process = subprocess.Popen(
            command(lab, *arguments, inventory=inventory),
            cwd=PROJECT,
            env=environment() | (beside or {}),
            stdin=subprocess.DEVNULL,
            stdout=stream,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            # Under nohup, the run would otherwise inherit an ignored SIGHUP.
            preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL),
        )
    try:
        yield process
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def stopped(
    lab: Lab, how: str, at: Callable[[list[Entry]], bool], *arguments: str, output: Path, inventory: Path | None = None
) -> Done:
    """Start a run, signal it once `at` is true of its journal, and wait for its controller to exit.

    `how` is a key of SIGNALS.
    """
    number, whole_group = SIGNALS[how]
    before, began = folders(lab), time.monotonic()
    with started(lab, *arguments, output=output, inventory=inventory) as process:
        folder = _wait_for_directory(lab, before, process)
        _wait_for(at, folder, process, output)
        (os.killpg if whole_group else os.kill)(process.pid, number)
        process.wait(120)
        # The workers of a killed controller may still be running. The next run has to cope with them.
        return Done(process.returncode, output.read_text(encoding="utf-8"), folder, time.monotonic() - began)


def frozen(
    lab: Lab, at: Point, act: Callable[[], object], *, output: Path, inventory: Path, beside: dict[str, str]
) -> Done:
    """Pause a run with SIGSTOP at about `at`, call `act`, and let the run finish.

    The saboteur is loaded too. It supports only one point, which stays free for a later moment in the run.
    """
    before, began = folders(lab), time.monotonic()
    with started(lab, "-p", "saboteur", output=output, inventory=inventory, beside=beside) as process:
        folder = _wait_for_directory(lab, before, process)
        _wait_for(at.reached, folder, process, output)
        process.send_signal(signal.SIGSTOP)
        act()
        process.send_signal(signal.SIGCONT)
        process.wait(HANGS)
    return Done(process.returncode, output.read_text(encoding="utf-8"), folder, time.monotonic() - began)


def _wait_for_directory(lab: Lab, before: set[Path], process: subprocess.Popen[bytes]) -> Path:
    wait.until(lambda: folders(lab) != before or process.poll() is not None, "the run has a journal", 60)
    (folder,) = folders(lab) - before
    return folder


def _wait_for(at: Callable[[list[Entry]], bool], folder: Path, process: subprocess.Popen[bytes], output: Path) -> None:
    tail, seen = Tail(folder / "journal.jsonl", with_commands=True), list[Entry]()
    end = time.monotonic() + 120
    while not at(seen):
        assert process.poll() is None, f"the run ended before it could be stopped:\n{output.read_text()}"
        assert time.monotonic() < end, f"the run did not reach the point in time:\n{output.read_text()}"
        time.sleep(0.005)
        seen += tail.new()


def entries(done: Done) -> list[Entry]:
    """Return the entries of a run's journal, after verifying its hash chain."""
    return list(Journal(done.journal).entries())


def changes(done: Done) -> list[ChangeEnded]:
    """Return the changes that a run applied."""
    return [e.record for e in entries(done) if isinstance(e.record, ChangeEnded) and e.record.result == "done"]


def assert_no_overlap(first: Done, second: Done) -> None:
    """Assert that the first run journaled nothing after the second one began its first change."""
    changes = [entry for entry in entries(second) if isinstance(entry.record, ChangeIntended)]
    assert changes, "the second run changed nothing"
    late = [entry for entry in entries(first) if entry.at >= changes[0].at]
    assert late == [], f"the first run continued after {changes[0].at}: {late}"


def statuses(done: Done) -> dict[str, str]:
    """Return the status of each step in allure-results/, by step ID.

    The account, the surveys and the earlier runs of the incident are left out.
    """
    found = {}
    for path in done.report.parent.glob("allure-results/*-result.json"):
        result = json.loads(path.read_text(encoding="utf-8"))
        name = result["fullName"].rpartition(": ")[2]
        if " in run " not in name:
            found[name] = str(result["status"])
    return {step: status for step, status in found.items() if not step.startswith(("account[", "survey["))}


def assert_reported(done: Done) -> list[str]:
    """Assert that the reports of an interrupted run match its journal, and return the interrupted steps.

    Every planned step is listed. Only steps that passed are `passed`, and steps that started but did not finish are
    `broken`. The HTML report shows INTERRUPTED.
    """
    records = [entry.record for entry in entries(done)]
    planned = {step.step for record in records if isinstance(record, Planned) for step in record.steps}
    began = {record.step for record in records if isinstance(record, StepBegan)}
    ended = {record.step: record.outcome for record in records if isinstance(record, StepEnded)}
    passed = {step for step, how in ended.items() if how == "passed"}
    interrupted = sorted(step for step in began if ended.get(step, "interrupted") == "interrupted")
    reported = statuses(done)
    assert reported.keys() == planned
    assert {step for step, status in reported.items() if status == "passed"} == passed
    assert sorted(step for step, status in reported.items() if status == "broken") == interrupted
    assert {reported[step] for step in planned - began} <= {"skipped"}
    assert done.summary["class"] == "interrupted"
    assert "INTERRUPTED" in done.report.read_text(encoding="utf-8")
    return interrupted
