"""Kill runs in steps that the kill matrix does not reach: those for a cluster with quorum, and for static pods."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, masters, pods
from tests.rehearsal.helpers.hazards import wait_state
from tests.rehearsal.helpers.interrupted_steps import killed
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
)

Labs = Callable[..., Lab]

pytestmark = pytest.mark.parametrize("how", ["before", "after"])


@pytest.mark.parametrize(
    "point", ["test_save_snapshot[etcd-0.example.com] change 1", "test_remove_failed[etcd-0.example.com] change 1"]
)
def test_killed_while_replacing_a_member(lab3: Lab, tmp_path: Path, point: str, how: str) -> None:
    """A rerun resumes. If the kill came after the change, the rerun is on another control node."""
    writes = broken(lab3, ["etcd-2"], "destroyed")
    lab3.lead("etcd-0")
    killed(lab3, point, how)
    done = run(lab3, reports=tmp_path / "elsewhere" if how == "after" else None)
    is_removed = point.startswith("test_remove_failed") and how == "after"
    verdict = "unfinished" if is_removed else "degraded"
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_killed_while_backing_up_stale_data(lab3: Lab, tmp_path: Path, how: str) -> None:
    """The data belongs to a member that was removed while its host was down."""
    inventory = declared_lost(lab3, ["etcd-2"], tmp_path / "inventory.yaml")
    writes = broken(lab3, ["etcd-2"], "dead")
    assert run(lab3, inventory=inventory).exit == 0
    lab3.boot("etcd-2")
    wait_state(lab3, "etcd-2", "inactive")
    killed(lab3, "test_back_up_old_data[etcd-2.example.com] change 1", how, inventory)
    done = run(lab3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert lab3.run("etcd-2", "ls /backup/etcd-data-*/member/snap/db").stdout
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_killed_while_restoring_a_liveness_probe(labs: Labs, how: str) -> None:
    """If the kill came after the edit, the pod restarts during the rerun."""
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    manifest = f"sha256sum /{pods.FOLDER}/etcd.yaml"
    before = [lab.run(host, manifest).stdout for host in lab.hosts]
    writes = broken(lab, [host.short for host in lab.hosts[1:]], "destroyed")
    killed(lab, f"test_restore_probe[{lab.hosts[0].name}] change 1", how)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert [lab.run(host, manifest).stdout for host in lab.hosts] == before
