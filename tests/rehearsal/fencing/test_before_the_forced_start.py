"""Hosts that were declared lost boot with their old data before the forced start. No new cluster is forced beside them."""

from pathlib import Path

import pytest

from lab import Lab, writer
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.hosts.launchers.facts.service import FORCE_ENVIRONMENT
from tests.rehearsal.helpers.hazards import assert_never_forced, firewall, force_without_election, remove_firewall
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.stale_members import LOST, SURVIVOR, is_running, with_uncommitted_writes

LAST_CHECKS = At("force_new_cluster")
"""The survivor is stopped and its WAL is committed. The step has yet to look for the unreachable hosts."""
BEFORE_FORCED_START = At("force_new_cluster", "StartEtcd")


def assert_old_cluster_is_whole(lab: Lab, writes: list[Write]) -> None:
    """Assert that the old cluster is at full membership, and that no host has data or a WAL segment set aside."""
    assert_cluster_complete(lab, writes)
    for host in lab.hosts:
        assert not lab.run(host, "ls -d /var/lib/etcd/openshift-backup*", check=False).stdout
    assert left_behind(lab) == []


def assert_stopped_before_force(done: Done) -> None:
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", problems=["verdict-changed"])
    assert done.failed_steps == {"force_new_cluster"}, done.output
    assert not done.summary["point_of_no_return"]


def assert_wal_restored(done: Done, step: str) -> None:
    assert [change for change in changes(done) if step_name(change.step) == step and ".wal." in change.shown]


def test_the_survivor_rejoins_its_old_peers_with_its_original_wal(lab3: Lab, tmp_path: Path) -> None:
    """They form a quorum without it, and write other entries where the recovery has committed the survivor's."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)
    with paused(lab3, LAST_CHECKS, inventory=inventory) as first:
        lab3.boot(*LOST)
        lab3.wait_healthy(LOST)
        writes += written(lab3, 40, LOST)
    assert_stopped_before_force(first.done)
    assert not is_running(lab3, SURVIVOR)

    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished")
    assert_never_forced(again)
    assert_wal_restored(again, "join")
    assert_old_cluster_is_whole(lab3, writes)


def test_the_survivor_starts_with_its_original_wal_if_one_peer_returns(lab3: Lab, tmp_path: Path) -> None:
    """The two have a quorum together, but the recovery has committed entries that the peer lacks."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)
    peer = LOST[0]
    with paused(lab3, LAST_CHECKS, inventory=inventory) as first:
        lab3.boot(peer)
    assert_stopped_before_force(first.done)
    assert not is_running(lab3, SURVIVOR)

    again = run(lab3, inventory=inventory)
    assert_outcome(again, exit=0, outcome="recovered", verdict="restartable")
    assert "force_new_cluster" not in again.passed_steps
    assert_wal_restored(again, "start_members")
    for host in (SURVIVOR, peer):
        assert writer.missing(writes, writer.read_all(lab3, host)) == []
    assert not lab3.run(SURVIVOR, "ls -d /var/lib/etcd/openshift-backup*", check=False).stdout


def test_a_host_that_dropped_packets_responds_right_before_the_force(lab3: Lab, tmp_path: Path) -> None:
    """Its etcd is stopped, so only SSH shows that it is back. The run has workers, and can be aborted."""
    writes = broken(lab3, LOST, "stopped")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    for host in LOST:
        firewall(lab3, host, port=22)
    with paused(lab3, LAST_CHECKS, "-n", "2", inventory=inventory) as first:
        remove_firewall(lab3, LOST[0])
    remove_firewall(lab3, LOST[1])
    assert_stopped_before_force(first.done)

    assert_outcome(run(lab3, "--abort"), exit=0, outcome="aborted", verdict="restartable")
    in_parallel(lambda host: lab3.run(host, "systemctl start etcd"), LOST)
    assert_old_cluster_is_whole(lab3, writes)


@pytest.mark.bump_revision(False)
def test_a_reboot_does_not_start_a_survivor_that_is_about_to_be_forced(lab3: Lab, tmp_path: Path) -> None:
    """Its WAL is committed and the flag is configured. Once the old peers are back, an abort lets it rejoin them."""
    writes, inventory = with_uncommitted_writes(lab3, tmp_path)
    kill(lab3, before=BEFORE_FORCED_START, inventory=inventory)
    lab3.power_off(SURVIVOR)
    lab3.boot(SURVIVOR, *LOST)
    lab3.wait_healthy(LOST)
    assert not is_running(lab3, SURVIVOR)
    assert_outcome(run(lab3, "--abort", inventory=inventory), exit=0, outcome="aborted", verdict="unfinished")
    assert_old_cluster_is_whole(lab3, writes)


@pytest.mark.bump_revision(False)
def test_an_interrupted_forced_start_loses_to_newer_data(lab3: Lab, tmp_path: Path) -> None:
    """A lagging survivor loses power after the forced start, before its election. It has appended no client write.

    It must not start at boot: its failed elections raised its term, so it would beat a member that has more data.
    """
    writes = broken(lab3, [SURVIVOR], "dead")
    lab3.wait_healthy(LOST)
    writes += written(lab3, 100, LOST)
    lab3.break_hosts(LOST, "dead")
    lab3.boot(SURVIVOR)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    kill(lab3, before=BEFORE_FORCED_START, inventory=inventory)
    lab3.run(SURVIVOR, f"sed -i /^ETCD_ELECTION_TIMEOUT=/d {FORCE_ENVIRONMENT}")  # or it elects in 0.1 s
    force_without_election(lab3, "systemctl start --no-block etcd")
    lab3.break_hosts([SURVIVOR], "dead")
    lab3.boot(SURVIVOR, LOST[0])
    assert not is_running(lab3, SURVIVOR)

    done = run(lab3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert done.summary["survivor"] == lab3.host(LOST[0]).name
    assert_cluster_complete(lab3, writes, [SURVIVOR, LOST[0]])
