"""A member's data disk is not mounted after a boot, and an operator mounts it later."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, wait
from tests.rehearsal.helpers.hazards import start
from tests.rehearsal.helpers.image_runtimes import given, lost_hosts, survivor_of
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
)
from tests.rehearsal.helpers.stale_members import DO_NOT_FORCE

Labs = Callable[..., Lab]
MEMBER = "/var/lib/etcd/member"
UNMOUNT = f"mv {MEMBER} /root/on-another-disk"
MOUNT = f"rm -rf {MEMBER}; mv /root/on-another-disk {MEMBER}"


@pytest.mark.parametrize("topology", ["external", "container", "static-pod"])
def test_a_lone_survivor_boots_without_its_disk(labs: Labs, tmp_path: Path, topology: str) -> None:
    """etcd must exit, not bootstrap an empty cluster that masters would write to. With the disk, it serves again."""
    lab = given(labs, topology)
    lost, survivor = lost_hosts(lab), survivor_of(lab)
    writes = broken(lab, lost, "dead")
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    assert_outcome(run(lab, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    lab.run(survivor, UNMOUNT)
    lab.power_off(survivor)
    lab.boot(survivor)
    fatal = "cannot fetch cluster info from peer urls"
    logs = {"static-pod": "master-logs etcd etcd 2>&1", "container": "journalctl -b -u etcd_container"}
    search = f"{logs.get(topology, 'journalctl -b -u etcd')} | grep -q '{fatal}'"
    wait.until(lambda: lab.run(survivor, search, check=False).returncode == 0, "etcd exits without its data", 60)
    assert not lab.healthy(lab.host(survivor))
    lab.run(survivor, MOUNT)
    lab.power_off(survivor)
    lab.boot(survivor)
    lab.wait_healthy([survivor], within=300)
    assert_cluster_complete(lab, writes, [survivor])


def test_a_fenced_host_gets_its_disk_back_right_before_the_force(labs: Labs, tmp_path: Path) -> None:
    """With that disk a quorum is possible, so nothing is forced. Following the advice restores the old cluster."""
    lab = labs()
    survivor, unmounted, unreachable = (host.short for host in lab.hosts)
    writes = broken(lab, [unmounted, unreachable], "dead")
    lab.boot(unmounted)
    lab.wait_healthy([survivor, unmounted])
    lab.run(unmounted, UNMOUNT)
    lab.power_off(unmounted)
    lab.boot(unmounted)
    inventory = declared_lost(lab, [unreachable], tmp_path / "inventory.yaml")
    point = f"test_force_new_cluster[{lab.host(survivor).name}] read 1"
    done = run_with_pause(lab, point, lambda: lab.run(unmounted, MOUNT), tmp_path / "meet", inventory=inventory)
    says = [f"{lab.host(unmounted).name} has data again", "The verdict is now: restartable", DO_NOT_FORCE]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert "etcd is running with --force-new-cluster" not in done.journal.read_text(encoding="utf-8")
    undone = run(lab, "--abort", inventory=inventory)
    assert_outcome(undone, exit=0, outcome="aborted", verdict="restartable")
    start(lab, [unmounted])  # as advised; the abort leaves it stopped, because it had no data in the survey
    lab.wait_healthy([survivor, unmounted], within=60)
    lab.boot(unreachable)
    lab.wait_healthy()
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
