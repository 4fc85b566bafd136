"""Steps that run at the same time in one process keep their own state."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest

from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.journal.records import StepBegan
from requorum.hosts.recovery.run import Run
from requorum.remote.step_local import own_step
from tests.unit.builders import inventory


def test_a_command_belongs_to_the_step_of_its_thread_or_else_of_its_host(tmp_path: Path) -> None:
    run, both = Run("recovery", inventory(3), tmp_path, "r1", "eve@desk", 1, ()), Barrier(2, timeout=10)

    def step(host: str) -> tuple[str, str]:
        with own_step(), run.running(f"test[{host}]", host), ThreadPoolExecutor(1) as nested:
            both.wait()
            found = run.step_on("a"), nested.submit(run.step_on, host).result()
            both.wait()
        return found

    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(step, "ab")) == [("test[a]", "test[a]"), ("test[b]", "test[b]")]
    assert run.step_on("a") == ""


def test_an_abandoned_thread_can_record_nothing_and_so_change_nothing(tmp_path: Path) -> None:
    journal = Journal(tmp_path / "journal.jsonl")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(journal.add, StepBegan("before", "a")).result()
        journal.refuse_other_threads()
        with pytest.raises(JournalError, match="the run was interrupted"):
            pool.submit(journal.add, StepBegan("abandoned", "a")).result()
    journal.add(StepBegan("own", "a"))
    assert [entry.record for entry in journal.entries()] == [StepBegan("before", "a"), StepBegan("own", "a")]
