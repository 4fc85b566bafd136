"""Each step before the point of no return stops the run if a quorum or a member's data has returned. The hosts are fakes."""

from contextlib import nullcontext
from unittest.mock import MagicMock, Mock

import pytest

from requorum.api import Problem, Verdict
from requorum.plugin.steps.assertions import ProblemsFoundError
from runbook import test_2_backup, test_3_remove_members, test_4_single_member

CHANGED = [Problem("verdict-changed", "", "The situation has changed.")]


def assert_stops(monkeypatch, step, **replacements):
    """Assert that a step fails with CHANGED, if these names of its module are replaced. Return its executor."""
    executor = Mock()
    replacements |= {"read_ahead": lambda read: read, "note_each": Mock()}
    for phase in ("precondition", "action", "postcondition"):
        replacements[phase] = lambda *_, **__: nullcontext(executor)
    for name, value in replacements.items():
        monkeypatch.setitem(step.__globals__, name, value)
    host = MagicMock()
    host.etcd.processes = ()
    cluster = MagicMock(unfenced=list, check_survivor_data=list)
    cluster.diagnosis.verdict = Verdict.LOST
    with pytest.raises(ProblemsFoundError) as stopped:
        step(host, cluster)
    assert list(stopped.value.problems) == CHANGED
    return executor


def test_a_copy_with_later_writes_is_not_blamed_on_the_disk(monkeypatch):
    assert_stops(
        monkeypatch,
        test_2_backup.test_back_up_data,
        begin_bumped_copy=Mock(),
        copy_data_without_quorum=Mock(),
        check_copy_complete=lambda *_: [],
        read_revision=lambda *_: 51,
        newest_revision=lambda *_: 50,
        check_quorum_still_lost=lambda *_: CHANGED,
    )


def test_a_member_that_has_regained_quorum_is_not_fenced(monkeypatch):
    executor = assert_stops(monkeypatch, test_3_remove_members.test_fence, check_quorum_still_lost=lambda _: CHANGED)
    assert executor.mock_calls == []


def test_a_survivor_that_has_regained_quorum_is_not_stopped(monkeypatch):
    step = test_4_single_member.test_stop_survivor
    executor = assert_stops(monkeypatch, step, forced_start=Mock(), check_verdict=lambda *_, **__: CHANGED)
    assert executor.mock_calls == []


def test_nothing_is_forced_once_a_fenced_host_has_its_data_back(monkeypatch):
    step = test_4_single_member.test_force_new_cluster
    executor = assert_stops(
        monkeypatch, step, check_none_returned=lambda _: [], check_no_data_returned=lambda _: CHANGED
    )
    assert executor.mock_calls == []


@pytest.mark.parametrize("step", [test_4_single_member.test_stop_survivor, test_4_single_member.test_force_new_cluster])
def test_the_survivor_is_left_alone_while_another_host_is_not_fenced(monkeypatch, step):
    """Emptied hosts in a crash loop would bootstrap a cluster as soon as the survivor stops."""
    monkeypatch.setattr(test_4_single_member, "read_ahead", lambda read: read)
    monkeypatch.setattr(test_4_single_member, "precondition", lambda *_, **__: nullcontext())
    monkeypatch.setattr(test_4_single_member, "action", lambda *_, **__: pytest.fail("the action has begun"))
    host = MagicMock()
    host.etcd.processes = ()
    with pytest.raises(AssertionError, match="emptied-host"):
        step(host, MagicMock(unfenced=lambda: ["emptied-host"]))
