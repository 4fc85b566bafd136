"""A kubelet finishes a start that it began before the fence, so an emptied host's etcd may come back once."""

from contextlib import nullcontext
from unittest.mock import MagicMock

import pytest

from requorum.plugin.steps import waiting
from runbook.runtimes import test_static_pods

STEPS = [test_static_pods.test_remove_survivor_probe, test_static_pods.test_stop_failing_survivor]


class ActionBeganError(Exception):
    """The step's precondition has passed."""


@pytest.fixture(autouse=True)
def only_preconditions(monkeypatch):
    def poll_three_times(read, expected, timeout):
        for _ in range(3):
            value = read()
            if value == expected:
                break
        return value, timeout

    monkeypatch.setattr(waiting, "poll", poll_three_times)
    monkeypatch.setattr(test_static_pods, "precondition", lambda *_, **__: nullcontext())
    monkeypatch.setattr(test_static_pods, "action", MagicMock(side_effect=ActionBeganError))


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize(
    ("unfenced_at_each_read", "result"),
    [
        ([["emptied"], ["emptied"], []], ActionBeganError),
        ([["with-data"]] * 3, ActionBeganError),
        ([["emptied"]] * 3, AssertionError),
    ],
)
def test_the_survivor_is_stopped_only_once_the_emptied_hosts_are_fenced(step, unfenced_at_each_read, result):
    cluster = MagicMock()
    cluster.run.hosts.return_value = ["emptied"]
    cluster.unfenced.side_effect = unfenced_at_each_read
    with pytest.raises(result):
        step(MagicMock(), cluster)
