"""The hosts change between an interruption and the rerun, or the interruption leaves a state of its own kind."""

from collections.abc import Callable
from pathlib import Path, PurePosixPath

import pytest

from lab import Lab, writer
from lab.writer import Write
from requorum.hosts.launchers.facts.service import FENCE
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    empty,
    force_without_election,
    joins_later,
    put,
    recovers,
    start,
    wait_state,
    write_conf,
)
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)

Labs = Callable[..., Lab]
DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"


def test_killed_while_replacing_a_member(lab3: Lab, tmp_path: Path) -> None:
    """The cluster has quorum, and the failed member has been removed. The rerun is on another control node."""
    writes = broken(lab3, ["etcd-2"], "destroyed")
    kill(lab3, after=At("remove_failed", "RemoveMember"))
    done = run(lab3, reports=tmp_path / "elsewhere")
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_leftover_fence_on_a_healthy_member_is_removed(lab3: Lab) -> None:
    """A run was killed while fencing, and the quorum has returned. The fence would keep the member down after a reboot.

    systemd has not loaded the fence, so only the file shows it.
    """
    folder = str(PurePosixPath(FENCE).parent)
    lab3.run("etcd-2", f"mkdir -p {folder} && printf '[Unit]\\nAssertPathExists=/fenced\\n' > {FENCE}")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished")
    assert left_behind(lab3) == []


@pytest.mark.bump_revision(False)  # With a bump, the survivor's etcd never has the flag.
def test_voter_added_manually_after_the_forced_start(lab3: Lab) -> None:
    """The run is killed right after the forced start. A crash of the survivor removes no member, before or after the rerun."""
    writes = broken(lab3, LOST, "destroyed")
    kill(lab3, before=At("restart_without_force", "RemoveFile"))

    empty(lab3, ["etcd-1"])
    member_name = lab3.run("etcd-1", "sed -n s/^ETCD_NAME=//p /etc/etcd/etcd.conf").stdout.strip().strip('"')
    added = lab3.etcdctl("etcd-0", f"member add {member_name} --peer-urls={lab3.host('etcd-1').peer_url}").stdout
    for line in added.splitlines():
        if line.startswith("ETCD_INITIAL_CLUSTER"):
            variable, _, value = line.partition("=")
            write_conf(lab3, "etcd-1", variable, value)
    lab3.run("etcd-1", f"rm -f {FENCE}; systemctl daemon-reload; systemctl start etcd")
    both = ["etcd-0", "etcd-1"]
    lab3.wait_healthy(both)
    writes += written(lab3, 50, both)
    _crash(lab3, writes, both)

    joins_later(lab3, writes)
    _crash(lab3, writes, [host.short for host in lab3.hosts])


def _crash(lab: Lab, writes: list[Write], members: list[str]) -> None:
    """Kill the survivor's etcd, and assert that all members and writes are still there once systemd has restarted it."""
    lab.run("etcd-0", "kill -9 $(systemctl show etcd -p MainPID --value)")
    lab.wait_healthy(members)
    assert len(lab.etcdctl("etcd-0", "member list").stdout.splitlines()) == len(members)
    assert writer.missing(writes, writer.read_all(lab, "etcd-0")) == []


def test_the_survivor_is_emptied_after_a_host_has_joined(lab3: Lab) -> None:
    """The emptied survivor's etcd.conf lists only itself, and its etcd exits. With state `new` it bootstraps a cluster.

    That cluster is healthy, but the host that had joined has every write.
    """
    writes = broken(lab3, LOST, "destroyed")
    kill(lab3, before=At("join", "AddMember", "etcd-2"))
    empty(lab3, ["etcd-0"])
    start(lab3, ["etcd-0"])
    wait_state(lab3, "etcd-0", "failed", within=60)
    empty(lab3, ["etcd-0"])
    write_conf(lab3, "etcd-0", "ETCD_INITIAL_CLUSTER_STATE", "new")
    start(lab3, ["etcd-0"])
    lab3.wait_healthy(["etcd-0"])
    done = recovers(lab3, writes)
    assert done.summary["survivor"] == lab3.host("etcd-1").name


def _interrupt_manual_force(lab: Lab) -> None:
    """Force etcd-0 by hand, kill it once it has written its peers' removal to the WAL, and remove the flag."""
    put(lab, "etcd-0", DROP_IN, "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n")
    force_without_election(lab, "systemctl kill -s KILL etcd; systemctl restart --no-block etcd")
    lab.run("etcd-0", f"rm {DROP_IN} && systemctl daemon-reload")
    lab.run("etcd-0", "systemctl kill -s KILL etcd; systemctl stop etcd; systemctl reset-failed etcd || true")


def _take_raft_snapshot(lab: Lab) -> None:
    """Follow the advice for `learner-not-ready`, so that joiners receive the database. It has writes that the WAL lacks."""
    conf = "/etc/etcd/etcd.conf"
    lab.run("etcd-0", f"echo ETCD_SNAPSHOT_COUNT=1 >> {conf} && systemctl restart etcd")
    lab.run("etcd-0", f"sed -i '/^ETCD_SNAPSHOT_COUNT=1$/d' {conf} && systemctl restart etcd")
    lab.wait_healthy(["etcd-0"])


@pytest.mark.bump_revision(False)  # A bump rebuilds the survivor from its database, which has the write.
def test_removed_members_return_after_an_interrupted_manual_force_and_a_recovery(lab3: Lab, tmp_path: Path) -> None:
    """The survivor's WAL lacks a write that its database has. No host joins without it, and the printed fix works."""
    writes = broken(lab3, LOST, "dead")
    _interrupt_manual_force(lab3)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    writes += written(lab3, 20, ["etcd-0"])
    lab3.boot(*LOST)
    for host in LOST:
        wait_state(lab3, host, "inactive")

    failed = run(lab3, inventory=inventory)
    assert_outcome(failed, exit=1, outcome="failed", verdict="unfinished", problems=["learner-not-ready"])
    assert "ETCD_SNAPSHOT_COUNT=1" in failed.output
    assert_cluster_complete(lab3, writes, ["etcd-0"])

    _take_raft_snapshot(lab3)
    joins_later(lab3, writes, inventory=inventory)


def test_peers_regain_quorum_after_an_interrupted_manual_force(lab3: Lab) -> None:
    """The peers accept writes again. The entries that the forced start left in etcd-0's WAL are not client writes."""
    writes = broken(lab3, LOST, "dead")
    _interrupt_manual_force(lab3)
    lab3.boot(*LOST)
    lab3.wait_healthy(LOST)
    writes += written(lab3, 20, LOST)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@pytest.mark.bump_revision(False)  # With a bump, the survivor's etcd never has the flag.
def test_only_the_new_survivor_is_forced_after_a_kill(labs: Labs, tmp_path: Path) -> None:
    """The run is killed right before the forced start, with no reboot. A host returns with more data and is forced instead.

    The first host must not be able to start with the flag as well.
    """
    lab = labs(members=5)
    lagging, *others = [host.short for host in lab.hosts]
    returning = others[0]
    writes = written(lab)
    lab.break_hosts([lagging], "dead")
    lab.wait_healthy(others)  # It may have been their leader.
    writes += written(lab, 100, others)
    lab.break_hosts(others, "dead")
    lab.boot(lagging)
    inventory = declared_lost(lab, others, tmp_path / "inventory.yaml")
    kill(lab, before=At("force_new_cluster", "StartEtcd", lagging), inventory=inventory)
    lab.boot(returning)

    with paused(lab, At("force_new_cluster", host=returning), inventory=inventory) as second:
        lab.run(lagging, "systemctl start etcd; ! pidof etcd")

    assert_outcome(second.done, exit=0, outcome="recovered", verdict="lost")
    assert second.done.summary["survivor"] == lab.host(returning).name
    assert_cluster_complete(lab, writes, [lagging, returning])
