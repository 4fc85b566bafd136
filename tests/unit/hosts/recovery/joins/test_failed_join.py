"""The rollback of a failed join removes the joiner while there is quorum, and forces the survivor again only otherwise."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from requorum.hosts.plugin import failed_join


def roll_back(monkeypatch, health, errors):
    """Return what the rollback has done, and its account of that.

    `health` is the survivor's, each time it is asked. `errors` has the error of each action that fails when attempted.
    """
    actions = []

    def attempt(action):
        actions.append(action)
        return errors.get(action, "")

    operations = SimpleNamespace(
        membership=SimpleNamespace(remove_joiner=lambda *_: "remove"),
        fence=SimpleNamespace(fence_host=lambda _: "fence"),
    )
    monkeypatch.setattr(failed_join, "operations", operations)
    monkeypatch.setattr(failed_join, "becomes_true", lambda condition, timeout: condition())
    monkeypatch.setattr(failed_join, "wait_until_writable", lambda _: actions.append("write"))
    monkeypatch.setattr(failed_join, "_disarm_for_removed_member", Mock())
    monkeypatch.setattr(failed_join, "_force_again", lambda *_: actions.append("force"))
    cluster = Mock(is_member=lambda _: False)
    cluster.survivor.is_healthy.side_effect = health
    account = failed_join.roll_back_join(Mock(), cluster, SimpleNamespace(attempt=attempt, apply=actions.append))
    return actions, account


@pytest.mark.parametrize(
    ("health", "errors", "expected"),
    [
        pytest.param([True], {}, "remove write fence", id="a learner"),
        pytest.param([False], {}, "force", id="a voter that is down"),
        pytest.param([True, False], {"remove": "unhealthy"}, "remove remove fence force", id="a crash loop of two"),
        pytest.param(
            [True, True], {"remove": "unhealthy"}, "remove remove fence remove write fence", id="a crash loop of three"
        ),
    ],
)
def test_the_survivor_is_forced_again_only_without_quorum(monkeypatch, health, errors, expected):
    actions, _ = roll_back(monkeypatch, health, errors)
    assert actions == expected.split()


def test_a_joiner_whose_host_is_down_is_removed_and_reported_as_unfenced(monkeypatch):
    actions, account = roll_back(monkeypatch, [True], {"fence": "no route to host"})
    assert actions == ["remove", "write", "fence"]
    assert "no route to host" in account
