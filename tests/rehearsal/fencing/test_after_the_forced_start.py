"""Removed members come back with their old data, or the survivor without its own. No second cluster may serve."""

from pathlib import Path

from lab import Lab, wait
from requorum.api import paths
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import remove_firewall
from tests.rehearsal.helpers.interruptions import At, paused
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written
from tests.rehearsal.helpers.stale_members import (
    LOST,
    OLD_KEYS,
    SURVIVOR,
    assert_rejoined,
    boot_until_rejected,
    is_running,
    power_off_and_declare_lost,
    start_old_quorum,
)

MEMBER = "/var/lib/etcd/member"


def assert_fenced(lab: Lab, hosts: list[str], unit: str = "etcd") -> None:
    for host in hosts:
        lab.run(host, f"systemctl start {unit}", check=False)
        assert not is_running(lab, host)


def test_removed_members_return_while_another_host_joins(labs: Labs, tmp_path: Path) -> None:
    """Three of five reach the survivor, learn that they were removed, and exit. The run fences them at its end."""
    lab = labs(members=5)
    joiner, *removed = (host.short for host in lab.hosts[1:])
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, [joiner, *removed])
    lab.boot(joiner, wipe=True)
    with paused(lab, At("join", "StartEtcd", joiner), inventory=inventory) as first:
        boot_until_rejected(lab, removed)
    assert_outcome(first.done, exit=0, outcome="recovered", verdict="lost")
    assert_fenced(lab, removed)
    assert_cluster_complete(lab, writes, [SURVIVOR, joiner])
    assert_rejoined(lab, run(lab, inventory=inventory), writes, lost_keys=None)


def test_an_old_quorum_that_forms_during_the_run_is_fenced_at_its_end(labs: Labs, tmp_path: Path) -> None:
    """The removed members are cut off from the survivor and accept writes. Their unit keeps their containers running."""
    lab = labs(topology="container")
    writes, inventory = power_off_and_declare_lost(lab, tmp_path)
    with paused(lab, At("fresh_snapshot", "SaveSnapshot"), inventory=inventory) as first:
        start_old_quorum(lab, LOST)
    assert_outcome(first.done, exit=0, outcome="recovered", verdict="lost")
    assert_fenced(lab, LOST, "etcd_container")
    assert_cluster_complete(lab, writes, [SURVIVOR])
    remove_firewall(lab, SURVIVOR)
    assert_rejoined(lab, run(lab, inventory=inventory), writes, lost_keys=OLD_KEYS)


def test_an_old_quorum_is_fenced_first_and_an_abort_does_not_revive_it(lab3: Lab, tmp_path: Path) -> None:
    """It forms after the recovery has ended. The next run fences it, writes its markers and is killed."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    writes += written(lab3, 20, [SURVIVOR])
    start_old_quorum(lab3, LOST)
    markers = [lab3.path_on(host, str(paths.RECOVERY_MARKER)) for host in lab3.hosts]
    with paused(lab3, At("fence_stale_member", "WriteFile"), inventory=inventory) as second:
        remove_firewall(lab3, SURVIVOR)  # The survey has seen the old quorum. The later steps need the peer ports.
        second.resume()
        wait.until(lambda: all(marker.exists() for marker in markers), "every host has a marker", 60, 0.02)
        second.kill()
    assert_fenced(lab3, LOST)

    assert_outcome(run(lab3, "--abort", inventory=inventory), exit=0, outcome="aborted", verdict="unfinished")
    assert_fenced(lab3, LOST)
    assert_cluster_complete(lab3, writes, [SURVIVOR])

    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, lost_keys=OLD_KEYS)
    lab3.run(LOST[0], "ls /var/lib/etcd/openshift-backup-requorum-*/1/member/snap/db")


def test_an_old_quorum_that_ssh_does_not_reach(lab3: Lab, tmp_path: Path) -> None:
    """It cannot be fenced. Every run fails until its hosts are powered off."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    with paused(lab3, At("fresh_snapshot", "SaveSnapshot"), inventory=inventory) as first:
        start_old_quorum(lab3, LOST)
        for host in LOST:
            lab3.run(host, "systemctl stop ssh.socket ssh")
    problems = ["stale-member-listening"]
    assert_outcome(first.done, exit=1, outcome="failed", verdict="lost", problems=problems)
    assert_outcome(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="healthy", problems=problems)
    lab3.power_off(*LOST)
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="healthy", verdict="healthy")
    assert_cluster_complete(lab3, writes, [SURVIVOR])


def test_a_lone_survivor_boots_without_its_disk(lab3: Lab, tmp_path: Path) -> None:
    """etcd must exit, not bootstrap an empty cluster that clients would write to. With the disk, it serves again."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    lab3.run(SURVIVOR, f"mv {MEMBER} /root/on-another-disk")
    lab3.power_off(SURVIVOR)
    lab3.boot(SURVIVOR)
    has_exited = "journalctl -b -u etcd | grep -q 'cannot fetch cluster info from peer urls'"
    wait.until(lambda: lab3.run(SURVIVOR, has_exited, check=False).returncode == 0, "etcd exits without its data", 60)
    assert not lab3.healthy(SURVIVOR)

    lab3.run(SURVIVOR, f"systemctl stop etcd; rm -rf {MEMBER}; mv /root/on-another-disk {MEMBER}")
    lab3.power_off(SURVIVOR)
    lab3.boot(SURVIVOR)
    assert_cluster_complete(lab3, writes, [SURVIVOR])
