"""Make a join fail, and judge its rollback."""

from collections.abc import Callable

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.failed_starts import JOINER
from tests.rehearsal.helpers.hazards import wait_state
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)

SURVIVOR = "etcd-0"
THIRD = "etcd-2"
LOST = [JOINER, THIRD]
ROLLED_BACK = "Rolled back: "
JOIN = f"test_join[{JOINER}.example.com]"
START = f"{JOIN} change 6"
"""The change that starts etcd. Its number is the same whether the host joins as a learner or as a voter (etcd 3.3)."""


def lost(lab: Lab) -> list[Write]:
    """Destroy the data of two of the three hosts and reboot them. Return the writes."""
    return broken(lab, LOST, "destroyed")


def assert_alone(lab: Lab, writes: list[Write]) -> None:
    """Assert that the survivor is the only member and accepts writes. The new writes are appended to `writes`."""
    writes += written(lab, 5, [SURVIVOR])
    assert_cluster_complete(lab, writes, [SURVIVOR])


def assert_fenced(lab: Lab, host: str, *, data: bool) -> None:
    """Assert that etcd is stopped on a host and cannot start at boot. With `data`, its database must still exist."""
    wait_state(lab, host, "inactive" if "inactive" in state(lab, host) else "failed")
    assert "requorum-fence.conf" in lab.run(host, "systemctl show etcd -p DropInPaths").stdout
    assert not lab.run(host, "pidof etcd", check=False).stdout
    if data:
        assert lab.run(host, f"stat -c %s {lab.record.spec.data_dir}/member/snap/db").stdout.strip() != "0"


def state(lab: Lab, host: str) -> str:
    """Return the ActiveState line of the etcd unit."""
    return lab.run(host, "systemctl show etcd -p ActiveState").stdout


def assert_rerun_recovers(lab: Lab, writes: list[Write]) -> None:
    """Assert that a rerun restores full membership. The fault must have been removed."""
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def forces(done: Done) -> int:
    """Return how many times a run enabled --force-new-cluster."""
    return len([c for c in changes(done) if "requorum-force.env" in c.shown and "+ETCD_FORCE_NEW_CLUSTER" in c.shown])


def voter_dies(lab: Lab, how: str, voter: str = JOINER) -> Callable[[], object]:
    """Return a function that takes a voter down until `voter_mended`. `how` is "host" (power off) or "etcd" (kill)."""
    if how == "host":
        return lambda: lab.power_off(voter)
    return lambda: lab.run(voter, "chmod a-x /usr/bin/etcd; pkill -9 -x etcd; true")


def revive_voter(lab: Lab, how: str, voter: str = JOINER) -> None:
    """Undo `voter_dies`."""
    if how == "host":
        lab.boot(voter)
    else:
        lab.run(voter, "chmod a+x /usr/bin/etcd")
