"""A copy that fails names a returned quorum, but only if one was observed."""

from types import SimpleNamespace

import pytest

from requorum.common.problems import Problem
from requorum.hosts.changes.service import StopEtcd
from requorum.hosts.plugin import backups
from requorum.plugin.steps.assertions import ProblemsFoundError
from requorum.remote.client import lock_lost_error
from requorum.run.change import ChangeFailedError
from requorum.run.executor import ChangeStoppedError
from tests.unit.builders import healthy, leaderless


@pytest.mark.parametrize(
    ("now", "cause", "error"),
    [
        (healthy(0), ChangeFailedError("the data has changed"), ProblemsFoundError),
        (leaderless(0), ChangeFailedError("the data has changed"), ChangeStoppedError),
        (healthy(0), lock_lost_error("a", "another run"), ChangeStoppedError),
    ],
    ids=["returned", "still-lost", "taken-over"],
)
def test_a_failed_copy_reports_a_returned_quorum(monkeypatch, now, cause, error):
    def fail(*arguments):
        raise ChangeStoppedError(StopEtcd("a"), str(cause)) from cause

    monkeypatch.setattr(backups, "copy_data", fail)
    monkeypatch.setattr(backups, "check_quorum_still_lost", lambda _, sign: [Problem("verdict-changed", "", sign)])
    host = SimpleNamespace(etcd=SimpleNamespace(surveyed=leaderless(0), read_facts=lambda name: now))
    with pytest.raises(error):
        backups.copy_data_without_quorum(None, host, None)
