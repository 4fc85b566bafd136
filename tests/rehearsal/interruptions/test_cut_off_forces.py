"""A forced start, by a run or by hand, is interrupted before its election. Other hosts then come back."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.hazards import assert_never_forced, force_without_election, put, wait_state
from tests.rehearsal.helpers.image_runtimes import FORCE_FLAG_CHANGE
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
    state,
    written,
)
from tests.rehearsal.helpers.stale_members import REVISIONS_NOTE, killed

Labs = Callable[..., Lab]
LOST = ["etcd-1", "etcd-2"]
DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"


def _one_lags(lab: Lab) -> list[Write]:
    """Power off all hosts, then boot only etcd-0, which lacks the last 100 writes. Return the writes."""
    first, *others = [host.short for host in lab.hosts]

    def make() -> list[Write]:
        writes = written(lab)
        lab.break_hosts([first], "dead")
        lab.wait_healthy(others)  # it may have been their leader
        writes += written(lab, 100, others)
        lab.break_hosts(others, "dead")
        lab.boot(first)
        return writes

    return state(lab, "one-lags", make)


@pytest.mark.parametrize(("topology", "start"), [("external", 8), ("container", FORCE_FLAG_CHANGE["container"] + 1)])
@pytest.mark.bump_revision(False)
def test_only_the_new_survivor_is_forced_after_a_kill(labs: Labs, tmp_path: Path, topology: str, start: int) -> None:
    """The run is killed right before the forced start, with no reboot. A host returns with more data and is forced instead.

    The first host must not be able to start with the flag as well.
    """
    lab = labs(members=5, topology=topology)
    writes = _one_lags(lab)
    first, better, *_ = [host.short for host in lab.hosts]
    inventory = declared_lost(lab, [host.short for host in lab.hosts[1:]], tmp_path / "inventory.yaml")
    killed(lab, f"test_force_new_cluster[{lab.host(first).name}] change {start}", inventory)
    lab.boot(better)

    def start_the_first() -> None:
        lab.run(first, f"{lab.runtime.start.replace('--no-block ', '')}; ! pidof etcd")

    point = f"test_force_new_cluster[{lab.host(better).name}] read 1"
    done = run_with_pause(lab, point, start_the_first, tmp_path / "meet", inventory=inventory)
    says = [f"The survivor is {lab.host(better).name}", "2 of 5 members"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab, writes, [first, better])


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


# etcd 3.3 elects a leader at once, so there this is an ordinary manual force (hazards/test_forked.py).
with_delayed_election = pytest.mark.parametrize("release", ["bookworm", "trixie"])


@with_delayed_election
@pytest.mark.bump_revision(False)  # A bump rebuilds the survivor from its database, which has the write.
def test_removed_members_return_after_an_interrupted_manual_force_and_a_recovery(
    labs: Labs, tmp_path: Path, release: str
) -> None:
    """The survivor's WAL lacks a write that its database has. No host joins without it, and the documented fix works."""
    lab = labs(release=release)
    writes = broken(lab, LOST, "dead")
    _interrupt_manual_force(lab)
    inventory = declared_lost(lab, LOST, tmp_path / "inventory.yaml")
    alone = run(lab, inventory=inventory)
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    writes += written(lab, 20, ["etcd-0"])
    lab.boot(*LOST)
    for host in LOST:
        wait_state(lab, host, "inactive")
    first = run(lab, inventory=inventory)
    says = [
        "[learner-not-ready] etcd-0.example.com: The learner is at revision ",
        "In /etc/etcd/etcd.conf, set `ETCD_SNAPSHOT_COUNT=1`. Then restart etcd",
        "Rolled back: etcd-0.example.com accepts writes. etcd-1.example.com is no longer a member.",
        "requorum explain learner-not-ready",
    ]
    assert_outcome(first, exit=1, outcome="failed", verdict="unfinished", says=says)
    assert sorted(REVISIONS_NOTE.findall(first.output)) == [f"{host}.example.com" for host in LOST], first.output
    _take_raft_snapshot(lab)
    done = run(lab, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


@with_delayed_election
def test_peers_regain_quorum_after_an_interrupted_manual_force(labs: Labs, release: str) -> None:
    """The peers accept writes again. The entries that the forced start left in etcd-0's WAL are not client writes."""
    lab = labs(release=release)
    writes = broken(lab, LOST, "dead")
    _interrupt_manual_force(lab)
    lab.boot(*LOST)
    lab.wait_healthy(LOST)
    writes += written(lab, 20, LOST)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_never_forced(done)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
