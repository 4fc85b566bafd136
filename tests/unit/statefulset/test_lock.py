"""Only one run at a time can change the StatefulSet, and a killed run does not lock it for ever."""

from contextlib import ExitStack, closing

import pytest

from requorum.remote import RemoteError
from requorum.remote.control_lock import LockedError
from requorum.statefulset.access import lock
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.lock import LockState, StatefulSetLock, setting
from tests.unit.statefulset.builders import (
    TARGET,
    marker,
    workload,
)
from tests.unit.statefulset.fake_api import FakeApi


@pytest.fixture
def api():
    return FakeApi(workload(metadata={"annotations": {"team": "shop"}}))


@pytest.fixture
def lock_of(api):
    """Return a function that gives a run its lock, without taking it."""
    with ExitStack() as cleanup:
        yield lambda run: cleanup.enter_context(closing(StatefulSetLock(Kubectl(TARGET, proxy=api), run)))


def state_of(api):
    return LockState.of(Kubectl(TARGET, proxy=api).workload())


def test_the_lock_is_taken_despite_status_updates_and_leaves_no_trace(api, lock_of):
    api.status_updates = 2
    first = lock_of("first")
    first.take(LockState(), is_breaking=False)
    assert api.annotations["requorum/lock"] == "first"
    first.close()
    assert api.annotations == {"team": "shop"}


@pytest.mark.parametrize("is_breaking", [False, True])
def test_of_two_runs_that_saw_no_lock_only_one_gets_it(api, lock_of, is_breaking):
    lock_of("first").take(LockState(), is_breaking=False)
    with pytest.raises(LockedError):
        lock_of("second").take(LockState(), is_breaking=is_breaking)
    assert state_of(api).holder == "first"


def test_a_marker_that_was_written_since_the_survey_stops_the_run(api, lock_of):
    api.annotations["requorum/recovery"] = marker().text()
    with pytest.raises(LockedError):
        lock_of("second").take(LockState(), is_breaking=False)


def test_a_run_that_has_lost_the_lock_can_neither_patch_nor_release(api, lock_of):
    first = lock_of("first")
    first.take(LockState(), is_breaking=False)
    lock_of("second").take(state_of(api), is_breaking=True)
    with pytest.raises(RemoteError, match="held by second"):
        first.patch(setting("/spec/replicas", 0))
    first.close()
    assert api.versions[-1]["spec"]["replicas"] == 3
    assert state_of(api).holder == "second"


def test_the_lock_of_a_live_run_is_not_abandoned(api, lock_of, monkeypatch):
    monkeypatch.setattr(lock, "HEARTBEAT_SECONDS", 0.02)
    lock_of("first").take(LockState(), is_breaking=False)
    assert not lock_of("second").is_abandoned(state_of(api))


def test_the_lock_of_a_killed_run_is_taken_over_whatever_its_clock_said(api, lock_of, monkeypatch):
    monkeypatch.setattr(lock, "ABANDONED_SECONDS", 0.01)
    api.annotations.update({"requorum/lock": "killed", "requorum/heartbeat": "2099-01-01T00:00:00Z"})
    second = lock_of("second")
    assert second.is_abandoned(state_of(api))
    second.take(state_of(api), is_breaking=False)
    assert state_of(api).holder == "second"
