"""The CORRUPT alarm with and without a quorum."""

from contextlib import closing

import pytest

from lab import Lab, wait
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    change_a_value,
    healthy_with_writes,
    stop,
)
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.quotas import assert_complete, assert_repaired
from tests.rehearsal.helpers.runbook_runs import run


def raise_corrupt(lab: Lab) -> None:
    """Raise the alarm as etcd's periodic check does, and leave a refused deletion of all keys in the WAL."""
    with closing(lab.client("etcd-0", 20)) as client:
        client._post("/maintenance/alarm", {"action": "ACTIVATE", "memberID": "1", "alarm": "CORRUPT"})
    assert "corrupt cluster" in lab.etcdctl("etcd-0", "del --prefix /", check=False).stderr
    wait.until(lambda: all("CORRUPT" in lab.etcdctl(h, "alarm list").stdout for h in lab.hosts), "all have it", 15)


@pytest.mark.bump_revision(True)
def test_a_member_of_the_stopped_majority_is_forced(past3: Lab) -> None:
    """The bump rebuilds the database. Neither it nor the forced start may apply a deletion that the alarm has refused."""
    writes = healthy_with_writes(past3)
    change_a_value(past3, "etcd-0")
    raise_corrupt(past3)
    assert_explained(past3, "etcd-0", "members-diverged")
    past3.lead("etcd-1")
    past3.run("etcd-0", "systemctl stop etcd")
    past3.run("etcd-2", "systemctl kill -s STOP etcd")
    past3.etcdctl("etcd-1", "--command-timeout=1s del --prefix /", check=False)  # It stays uncommitted.
    stop(past3, ["etcd-1"])
    stop(past3, ["etcd-2"])
    done = run(past3, "--survivor", "etcd-1.example.com", "--accept-loss")
    assert_repaired(done, "lost", "disarm_corrupt_after_force")
    assert_complete(past3, writes)


@pytest.mark.follows("alarm-corrupt")
def test_the_advice_of_a_check_replaces_the_leader_that_differs(past3: Lab) -> None:
    writes = healthy_with_writes(past3)
    change_a_value(past3, "etcd-2")
    past3.lead("etcd-2")
    raise_corrupt(past3)
    done = follow(past3, ask(past3, "check"), "alarm-corrupt")
    assert {"hand_over_leadership", "disarm_corrupt"} <= done.passed_steps
    assert_complete(past3, writes)
