"""Each step before the point of no return stops the run if a quorum or a member's data has returned. The hosts are fakes."""

import inspect
from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import pytest

from requorum.api import Problem, Verdict
from requorum.internal.backups import DataCopy
from requorum.plugin.steps import reads
from requorum.plugin.steps.assertions import ProblemsFoundError
from runbook import test_2_backup, test_3_remove_members, test_4_single_member

CHANGED = [Problem("verdict-changed", "", "The situation has changed.")]


def assert_stops(monkeypatch, step, **replacements):
    """Assert that a step fails with CHANGED, if these names of its module are replaced. Return its executor."""
    executor = Mock()
    step = inspect.unwrap(step)
    replacements["note_each"] = Mock()
    for phase in ("precondition", "action", "postcondition"):
        replacements[phase] = lambda *_, **__: nullcontext(executor)
    for name, value in replacements.items():
        monkeypatch.setitem(step.__globals__, name, value)
    host = MagicMock()
    host.etcd.processes = ()
    cluster = MagicMock(unfenced=list)
    cluster.diagnosis.verdict = Verdict.LOST
    with pytest.raises(ProblemsFoundError) as stopped:
        step(host, cluster)
    assert list(stopped.value.problems) == CHANGED
    return executor


def test_a_copy_with_later_writes_is_not_blamed_on_the_disk(monkeypatch):
    assert_stops(
        monkeypatch,
        test_2_backup.test_back_up_data,
        forced_start=Mock(),
        backups=Mock(read_data_copy=lambda *_: DataCopy([], 51), newest_revision=lambda *_: 50),
        check_quorum_still_lost=lambda *_: CHANGED,
    )


def test_a_member_that_has_regained_quorum_is_not_fenced(monkeypatch):
    executor = assert_stops(monkeypatch, test_3_remove_members.test_fence, check_quorum_still_lost=lambda _: CHANGED)
    assert executor.mock_calls == []


def test_a_survivor_that_has_regained_quorum_is_not_stopped(monkeypatch):
    step = test_4_single_member.test_stop_survivor
    monkeypatch.setattr(test_4_single_member.preflight, "check_verdict", lambda *_, **__: CHANGED)
    executor = assert_stops(monkeypatch, step, forced_start=Mock())
    assert executor.mock_calls == []


def test_nothing_is_forced_once_a_fenced_host_has_its_data_back(monkeypatch):
    step = test_4_single_member.test_force_new_cluster
    passing = dict.fromkeys(("find_unfenced", "check_survivor_data", "check_none_returned"), lambda _: [])
    executor = assert_stops(monkeypatch, step, forced_start=Mock(**passing, check_no_data_returned=lambda _: CHANGED))
    assert executor.mock_calls == []


@pytest.mark.parametrize("step", [test_4_single_member.test_stop_survivor, test_4_single_member.test_force_new_cluster])
def test_the_survivor_is_left_alone_while_another_host_is_not_fenced(monkeypatch, step):
    """Emptied hosts in a crash loop would bootstrap a cluster as soon as the survivor stops."""
    monkeypatch.setattr(reads, "current_step", lambda: Mock(declared_reads={}))
    monkeypatch.setattr(test_4_single_member, "precondition", lambda *_, **__: nullcontext())
    monkeypatch.setattr(test_4_single_member, "action", lambda *_, **__: pytest.fail("the action has begun"))
    host = MagicMock()
    host.etcd.processes = ()
    with pytest.raises(AssertionError, match="emptied-host"):
        inspect.unwrap(step)(host, MagicMock(unfenced=lambda: ["emptied-host"]))
