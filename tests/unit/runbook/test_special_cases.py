"""The steps of the forced start take the branch that the situation needs. The hosts are fakes."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from runbook import test_4_single_member as steps


@pytest.fixture(autouse=True)
def without_hosts(monkeypatch):
    for phase in ("precondition", "action", "postcondition"):
        monkeypatch.setattr(steps, phase, lambda *_, **__: nullcontext(Mock()))
    for name in ("operations", "require", "wait_for", "seconds_to_load", "note"):
        monkeypatch.setattr(steps, name, MagicMock())
    monkeypatch.setattr(steps, "forced_start", Mock(find_unfenced=lambda _: [], is_restarted_later=lambda *_: False))


@pytest.mark.parametrize(
    ("keeps_flag", "is_full", "expected"),
    [
        (False, False, ["wait_until_writable", "note"]),
        (False, True, ["wait_until_healthy"]),
        (True, False, ["wait_until_writable"]),
    ],
)
def test_writes_are_announced_only_once_they_are_possible_again(monkeypatch, keeps_flag, is_full, expected):
    recorder = Mock()
    for name in ("wait_until_writable", "wait_until_healthy", "note"):
        monkeypatch.setattr(steps, name, getattr(recorder, name))
    steps.forced_start.is_flag_removed_later.return_value = keeps_flag
    steps.forced_start.is_full.return_value = is_full
    steps.test_restart_without_force(Mock(), Mock())
    assert [name for name, _, _ in recorder.mock_calls] == expected


@pytest.mark.parametrize(
    ("cluster_id", "revision", "error"),
    [(7, 1005, ""), (7, 1004, "revision is 1004, but must be at least 1005"), (8, 1005, "cluster ID is 8, and not 7")],
)
def test_a_bumped_copy_must_have_the_cluster_id_and_the_higher_revision(monkeypatch, cluster_id, revision, error):
    bump = Mock(record=SimpleNamespace(cluster_id=7, revision=5, bump=1000))
    monkeypatch.setattr(steps, "BumpCheck", lambda _: bump)
    host = Mock()
    host.etcd.processes = ()
    host.etcd.status = SimpleNamespace(cluster_id=cluster_id, revision=revision)
    with pytest.raises(AssertionError, match=error) if error else nullcontext():
        steps.test_force_new_cluster.__wrapped__(host, Mock())
