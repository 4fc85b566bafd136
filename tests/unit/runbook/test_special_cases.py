"""The library's calls in the ordinary steps take the branch that the situation needs. The hosts are fakes."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from requorum.internal import _forced_start, _serving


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
        monkeypatch.setattr(_serving, name, getattr(recorder, name))
    monkeypatch.setattr(_serving, "postcondition", lambda *_, **__: nullcontext())
    monkeypatch.setattr(_serving, "is_flag_removed_later", lambda *_: keeps_flag)
    monkeypatch.setattr(_serving, "FreeSpace", lambda _: SimpleNamespace(members=["etcd-0"] if is_full else []))
    _serving.verify_survivor_serves(Mock(), Mock())
    assert [name for name, _, _ in recorder.mock_calls] == expected


@pytest.mark.parametrize(
    ("cluster_id", "revision", "error"),
    [(7, 1005, ""), (7, 1004, "revision 1004; expected at least 1005"), (8, 1005, "8; expected 7")],
)
def test_a_bumped_copy_must_have_the_cluster_id_and_the_higher_revision(monkeypatch, cluster_id, revision, error):
    bump = Mock(record=SimpleNamespace(cluster_id=7, revision=5, bump=1000))
    monkeypatch.setattr(_forced_start, "BumpCheck", lambda _: bump)
    for phase in ("action", "postcondition"):
        monkeypatch.setattr(_forced_start, phase, lambda *_: nullcontext(Mock()))
    for name in ("operations", "note"):
        monkeypatch.setattr(_forced_start, name, MagicMock())
    host = Mock()
    host.etcd.status = SimpleNamespace(cluster_id=cluster_id, revision=revision)
    with pytest.raises(AssertionError, match=error) if error else nullcontext():
        _forced_start.start_on_forced_copy(host, Mock())
