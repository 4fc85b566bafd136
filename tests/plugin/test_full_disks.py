"""If a full disk may have caused a failure, the failure names the disk and says to free space first."""

import errno
import os
from dataclasses import dataclass
from pathlib import Path
from threading import Barrier

import pytest

from requorum.api import Problem, postcondition, precondition, require
from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.journal.records import PhaseEnded
from requorum.hosts.plugin import full_disks
from requorum.hosts.recovery.run import Run
from requorum.inventory import load
from requorum.plugin.steps.failure import StepFailedError
from requorum.plugin.steps.step import StepContext, journal_failure, set_current_step
from requorum.remote import CONTROL_NODE_LABEL, temp_directory
from requorum.remote.probes import disk


@dataclass
class Result:
    stdout: str


class Host:
    """A fake connection. It returns the output of `stat` only once every host has been asked."""

    def __init__(self, stdout: str, asked: Barrier) -> None:
        self.stdout = stdout
        self.asked = asked

    def run(self, script: str, *, seconds: float) -> Result:
        self.asked.wait(seconds)
        return Result(self.stdout)


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    file = tmp_path / "inventory.yaml"
    file.write_text("cluster: small\netcd: {hosts: {a: {address: 127.0.0.1}, b: {address: 127.0.0.2}}}\n")
    found = Run("recovery", load(file), tmp_path, "run", "op@here", os.getpid(), ())
    monkeypatch.setattr(full_disks, "_paths", lambda run: {"a": ["/backup"], "b": ["/backup", "/etc"]})
    both = Barrier(2)
    outputs = {"a": "9000 4096 99 99 /backup\n", "b": "0 4096 99 99 /backup\n0 4096 99 99 /etc\n"}
    found.remotes = {name: Host(text, both) for name, text in outputs.items()}  # type: ignore[misc]
    return found


def test_a_full_disk_on_any_host_is_named(run: Run) -> None:
    found = full_disks.find(run, "a", "False == True")
    assert found.description == "The disk for /backup, /etc on b is full."
    assert found.advice.startswith("First free disk space on b.")


def test_a_disk_that_was_full_only_briefly_is_reported(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(full_disks, "_paths", lambda run: {})
    assert full_disks.find(run, "a", "cp: No space left on device").description == "A disk on a was full."


def test_disks_with_free_space_are_not_mentioned(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(full_disks, "_paths", lambda run: {})
    assert full_disks.find(run, "a", "False == True") == full_disks.FullDisks()


def test_the_disk_of_the_reports_is_checked_too(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(full_disks, "_paths", lambda run: {})
    monkeypatch.setattr(full_disks, "measure_locally", lambda directory: disk.Room(0))
    assert full_disks.find(run, "a", "x").description == f"The disk for {run.folder} on {CONTROL_NODE_LABEL} is full."


def test_a_failed_phase_shows_and_journals_the_full_disk(run: Run) -> None:
    set_current_step(StepContext(run, "test_x[a]", "a"))
    try:
        with pytest.raises(StepFailedError) as failed, postcondition("it writes", otherwise="look at the host"):
            raise AssertionError("it does not")
    finally:
        set_current_step(None)
    assert failed.value.failure.found == "it does not\nThe disk for /backup, /etc on b is full."
    assert failed.value.failure.advice.splitlines()[1:] == ["look at the host"]
    ended = [entry.record for entry in Journal(run.journal.path).entries() if isinstance(entry.record, PhaseEnded)]
    assert [record.found for record in ended] == [failed.value.failure.found]


def test_a_full_temporary_directory_is_blamed_on_the_control_node(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """The directory has free space again by the time the phase has failed."""
    monkeypatch.setattr(full_disks, "_paths", lambda run: {})
    set_current_step(StepContext(run, "test_x[a]", "a"))
    try:
        with (
            pytest.raises(StepFailedError) as failed,
            precondition("it reads", otherwise="give the tail up"),
            temp_directory(),
        ):
            raise OSError(errno.ENOSPC, "No space left on device")
    finally:
        set_current_step(None)
    assert (failed.value.failure.host, failed.value.failure.found.splitlines()[1:]) == (
        CONTROL_NODE_LABEL,
        [f"A disk on {CONTROL_NODE_LABEL} was full."],
    )
    assert "TMPDIR" in failed.value.failure.advice
    assert "tail" not in failed.value.failure.advice


@pytest.mark.parametrize("passes", [True, False])
def test_an_unwritable_journal_does_not_hide_the_failure(
    run: Run, monkeypatch: pytest.MonkeyPatch, passes: bool
) -> None:
    """The operator gets a complete failure block whether or not the phase itself passed."""

    def full(record: object) -> None:
        raise JournalError("the journal cannot be written: No space left on device")

    def phase() -> None:
        with postcondition("it writes"):
            monkeypatch.setattr(run.journal, "add", full)
            assert passes, "it does not"

    at = StepContext(run, "test_x[a]", "a")
    set_current_step(at)
    try:
        with pytest.raises((StepFailedError, JournalError)) as raised:
            phase()
        error = raised.value
        failed = journal_failure(error, at) if isinstance(error, JournalError) else error.failure  # as the runner does
    finally:
        set_current_step(None)
    block = failed.block("This run made 3 changes.")
    assert ("the journal is writable" if passes else "it does not") in block
    assert all(label in block for label in ("expected:", "changed:", "next:"))


def test_a_refusal_for_lack_of_space_keeps_its_own_advice(run: Run) -> None:
    set_current_step(StepContext(run, "test_x[b]", "b"))
    try:
        with pytest.raises(StepFailedError) as failed, postcondition("there is room"):
            require([Problem("data-no-space", "b", "It is full.", "Enlarge it.")])
    finally:
        set_current_step(None)
    assert failed.value.failure.advice == "Enlarge it."
