"""`require` and the wait functions inside a step."""

import itertools
import os
import threading
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.api import action, becomes_true, precondition, require, wait_for, wait_until
from requorum.audit.journal.records import WaitBegan
from requorum.common.problems import Problem
from requorum.common.wording import LogAdvice
from requorum.hosts.facts.state import ending
from requorum.hosts.facts.state.service_log import ERRORS_COMMAND
from requorum.hosts.plugin import full_disks
from requorum.hosts.plugin.waiting import wait_for_members, wait_until_healthy
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps import waiting
from requorum.plugin.steps.failure import StepFailedError
from requorum.plugin.steps.reads import declarable, reads
from requorum.plugin.steps.step import StepContext, set_current_step
from requorum.remote import RemoteError
from tests.unit.builders import inventory, leaderless, name, stopped, survey
from tests.unit.local_shell import LocalShell, stand_in

NO_SPACE = Problem("no-space", "a", "/backup is full.", "Free space in /backup.")


@pytest.fixture(autouse=True)
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """A run whose current step is on host a. No host is contacted."""
    monkeypatch.setattr(full_disks, "find", lambda *args: full_disks.FullDisks())
    run = Run("recovery", inventory(), tmp_path, "r1", "ada@desk", os.getpid(), ())
    set_current_step(StepContext(run, "test_x[a]", "a"))
    yield run
    set_current_step(None)


def test_require_passes_without_problems() -> None:
    with precondition("there is room"):
        require([])


def test_a_declared_read_runs_meanwhile_and_fails_the_phase_that_needs_it() -> None:
    has_begun = threading.Event()

    @declarable
    def read_data(host):
        has_begun.set()
        raise RemoteError(host, expected="its data", found="no answer", advice="Rerun.")

    @reads(read_data)
    def step(host):
        with precondition("etcd is stopped"):
            assert has_begun.wait(30)
        with precondition("the data is readable"):
            read_data(host)

    with pytest.raises(StepFailedError, match="its data"):
        step(host="a")


@pytest.mark.parametrize(("acts_first", "expected"), [(False, [1, 2]), (True, [2, 3])])
def test_a_declared_read_is_used_once_and_never_after_the_action(acts_first, expected) -> None:
    counter, has_begun, answers = itertools.count(1), threading.Event(), []

    @declarable
    def count():
        number = next(counter)
        has_begun.set()
        return number

    @reads(count)
    def step():
        assert has_begun.wait(30)
        if acts_first:
            with action("change something"):
                pass
        answers.extend([count(), count()])

    step()
    assert answers == expected


def test_the_failure_block_of_require() -> None:
    with pytest.raises(StepFailedError) as failed, precondition("there is room"):
        require([NO_SPACE, NO_SPACE])
    assert failed.value.failure.block("So has the run.").splitlines() == [
        "The precondition failed on a.",
        "  expected: there is room",
        "  found:    [no-space] a: /backup is full.",
        "  changed:  This step changed nothing. So has the run.",
        "  next:     Free space in /backup.",
        "            For details, run `requorum explain no-space`.",
    ]


@pytest.mark.parametrize(("advice", "is_quoted"), [(LogAdvice("Look."), True), ("journalctl -u etcd", False)])
def test_a_failure_quotes_the_log_that_it_refers_to(
    run: Run, monkeypatch: pytest.MonkeyPatch, advice: str, is_quoted: bool
) -> None:
    log = '90 90\n1970-01-01T00:01:00Z {"level":"warn","msg":"prober failed","error":"no route"}'
    log += "\n1970-01-01T00:00:40Z error of an earlier process"
    monkeypatch.setattr(type(run.surveyor), "again", lambda *_: leaderless(0))
    fake_outputs = {ERRORS_COMMAND: SimpleNamespace(stdout=log)}
    fake_outputs[ending.COMMAND] = SimpleNamespace(stdout="")
    monkeypatch.setattr(run.remotes[name(0)], "run", lambda command, seconds: fake_outputs[command])
    run.survey = survey(stopped(0))
    set_current_step(StepContext(run, "test_x", name(0)))
    with pytest.raises(StepFailedError) as failed, precondition("it is ready", otherwise=advice):
        require([NO_SPACE])
    assert ("prober failed: no route" in failed.value.failure.found) is is_quoted
    assert "earlier process" not in failed.value.failure.found


@pytest.mark.parametrize(("later", "is_shown"), [(5, True), (-5, False)])
def test_a_failure_says_how_etcd_has_ended_since_the_survey(run, monkeypatch, later, is_shown) -> None:
    facts = stopped(0)
    found = ending.Ending(facts.machine.clock + later, signal="KILL", memory_limit=2**26)
    monkeypatch.setattr(type(run.surveyor), "ending", lambda *_: found)
    monkeypatch.setattr(type(run.surveyor), "again", lambda *_: facts)
    monkeypatch.setattr(run.remotes[name(0)], "run", lambda command, seconds: SimpleNamespace(stdout=""))
    run.survey = survey(facts)
    set_current_step(StepContext(run, "test_x", name(0)))
    with pytest.raises(StepFailedError) as failed, precondition("it is ready", otherwise=LogAdvice("Look.")):
        require([NO_SPACE])
    assert ("Its memory limit is 64 MiB" in failed.value.failure.found) is is_shown


def test_different_remedies_say_which_hosts_they_are_for() -> None:
    other = Problem("no-tool", "etcd-2", "etcdctl is missing.", "Install etcdctl.")
    with pytest.raises(StepFailedError) as failed, precondition("the hosts are ready"):
        require([replace(NO_SPACE, host="etcd-0"), replace(NO_SPACE, host="etcd-1"), other])
    assert failed.value.failure.codes == ("no-space", "no-tool")
    assert failed.value.failure.advice == "For etcd-0, etcd-1:\nFree space in /backup.\nFor etcd-2:\nInstall etcdctl."


def test_waiting_survives_an_unreachable_host_and_is_announced_once(run: Run) -> None:
    results: list[object] = [RemoteError("a", expected="a reply", found="no route", advice=""), [], ["truthy"]]

    def condition() -> object:
        result = results.pop(0)
        if isinstance(result, RemoteError):
            raise result
        return result

    wait_until(condition, timeout=20)
    assert results == []
    assert [entry.record.seconds for entry in run.journal.entries() if isinstance(entry.record, WaitBegan)] == [20]


def test_a_host_that_stays_unreachable_is_not_a_true_condition() -> None:
    def condition() -> bool:
        raise RemoteError("a", expected="a reply", found="no route", advice="")

    assert not becomes_true(condition, timeout=0)
    with pytest.raises(AssertionError, match="no route"):
        wait_until(condition, timeout=0)


def test_wait_for_shows_the_last_value() -> None:
    with pytest.raises(AssertionError, match="a, b; expected a"):
        wait_for(lambda: ["a", "b"], ["a"], timeout=0)


def test_wait_for_reports_problems_like_require() -> None:
    with pytest.raises(StepFailedError) as failed, precondition("there is room"):
        wait_for(lambda: [NO_SPACE], [], timeout=0)
    assert failed.value.failure.problems == (NO_SPACE,)


def test_a_mode_that_changes_nothing_reads_once(run: Run) -> None:
    run.mode = "checks"
    assert not becomes_true(iter([False, True]).__next__, timeout=60)


def test_a_first_read_that_takes_all_the_time_is_repeated_once() -> None:
    assert becomes_true(iter([False, True]).__next__, timeout=1e-9)
    assert not becomes_true(iter([False, False, True]).__next__, timeout=1e-9)


@pytest.mark.parametrize(
    ("grows", "healthy_at", "polls"),
    [("database", 5, 5), ("revision", 5, 5), ("nothing", 5, 2), ("revision", 99, waiting.MAX_PERIODS + 1)],
)
def test_the_wait_for_a_member_follows_its_progress(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, grows: str, healthy_at: int, polls: int
) -> None:
    monkeypatch.setattr(waiting, "FIRST_INTERVAL", 0)
    monkeypatch.setitem(run.remotes, "a", LocalShell(tmp_path / "bin"))
    snap, seen = tmp_path / "snap dir", []
    snap.mkdir()

    def is_healthy() -> bool:
        seen.append(None)
        (snap / "tmp123").write_bytes(os.urandom(len(seen) << 21 if grows == "database" else 1))
        stand_in(tmp_path / "bin", "etcdctl", f"""echo '"revision":{len(seen) if grows == "revision" else 7}'""")
        return len(seen) == healthy_at

    surveyed = SimpleNamespace(conf=SimpleNamespace(snap_dir=str(snap)))
    with nullcontext() if polls == healthy_at else pytest.raises(AssertionError):
        wait_until_healthy(SimpleNamespace(name="a", is_healthy=is_healthy, surveyed=surveyed), timeout=1e-9)
    assert len(seen) == polls


@pytest.mark.parametrize("is_catching_up", [True, False])
def test_only_an_unready_member_extends_the_wait_for_members(run, monkeypatch, is_catching_up):
    slow, revisions = run.inventory.host_names[0], iter(range(1000))
    monkeypatch.setattr(waiting, "FIRST_INTERVAL", 0)
    monkeypatch.setattr(
        "requorum.hosts.plugin.waiting.read_catch_up",
        lambda _, name: (next(revisions) if is_catching_up or name != slow else 1,),
    )
    with nullcontext() if is_catching_up else pytest.raises(AssertionError, match=slow):
        wait_for_members(SimpleNamespace(member=str), iter([*[[slow]] * 5, []]).__next__, timeout=1e-9)
