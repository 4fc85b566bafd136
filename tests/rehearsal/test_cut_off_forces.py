"""A forced start that ended before its election, of a run or by hand: whom that host meets then, and who survives."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.hazards import assert_never_forced, force_without_election, put, wait_state
from tests.rehearsal.meetings import met
from tests.rehearsal.runbook_runs import (
    assert_told,
    assert_whole,
    broken,
    declared_lost,
    left_behind,
    run,
    state,
    written,
)
from tests.rehearsal.test_runtimes import FORCED
from tests.rehearsal.test_stale_members import TOLD_APART, killed

Labs = Callable[..., Lab]
LOST = ["etcd-1", "etcd-2"]
DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"

pytestmark = pytest.mark.full


def _one_lags(lab: Lab) -> list[Write]:
    """All have lost power; etcd-0 lacks the last 100 writes, and boots."""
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


@pytest.mark.parametrize(("topology", "start"), [("external", 8), ("container", FORCED["container"] + 1)])
def test_another_survivor_is_chosen_then(labs: Labs, tmp_path: Path, topology: str, start: int) -> None:
    """Killed right before the forced start, without a reboot. A host comes back with more, and is forced: two must not be."""
    lab = labs(members=5, topology=topology)
    writes = _one_lags(lab)
    first, better, *_ = [host.short for host in lab.hosts]
    inventory = declared_lost(lab, [host.short for host in lab.hosts[1:]], tmp_path / "inventory.yaml")
    killed(lab, f"test_force_new_cluster[{lab.host(first).name}] change {start}", inventory)
    lab.boot(better)

    def start_the_first() -> None:
        lab.run(first, f"{lab.runtime.start.replace('--no-block ', '')}; ! pidof etcd")

    point = f"test_force_new_cluster[{lab.host(better).name}] read 1"
    done = met(lab, point, start_the_first, tmp_path / "meet", inventory=inventory)
    says = [f"The survivor is {lab.host(better).name}", "2 of 5 members"]
    assert_told(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_whole(lab, writes, [first, better])


def _force_by_hand_that_does_not_elect(lab: Lab) -> None:
    """It has written the removal of its peers into its log when it is killed; the flag is taken away again."""
    put(lab, "etcd-0", DROP_IN, "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n")
    force_without_election(lab, "systemctl kill -s KILL etcd; systemctl restart --no-block etcd")
    lab.run("etcd-0", f"rm {DROP_IN} && systemctl daemon-reload")
    lab.run("etcd-0", "systemctl kill -s KILL etcd; systemctl stop etcd; systemctl reset-failed etcd || true")


def _begin_the_log_with_the_database(lab: Lab) -> None:
    """As docs/recover.md says: what a forced start by hand has cut off the log is in the database alone."""
    conf = "/etc/etcd/etcd.conf"
    lab.run("etcd-0", f"echo ETCD_SNAPSHOT_COUNT=1 >> {conf} && systemctl restart etcd")
    lab.run("etcd-0", f"sed -i '/^ETCD_SNAPSHOT_COUNT=1$/d' {conf} && systemctl restart etcd")
    lab.wait_healthy(["etcd-0"])


# Etcd 3.3 elects at once: there it is a force by hand like any other (test_hazards_forked.py).
in_vain = pytest.mark.parametrize("release", ["bookworm", "trixie"])


@in_vain
def test_forced_by_hand_in_vain_then_recovered_then_its_old_peers_boot(
    labs: Labs, tmp_path: Path, release: str
) -> None:
    """Its log lacks a write that its database has: no host joins without it, and the documents say what to do."""
    lab = labs(release=release)
    writes = broken(lab, LOST, "dead")
    _force_by_hand_that_does_not_elect(lab)
    inventory = declared_lost(lab, LOST, tmp_path / "inventory.yaml")
    alone = run(lab, inventory=inventory)
    assert_told(alone, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    writes += written(lab, 20, ["etcd-0"])
    lab.boot(*LOST)
    for host in LOST:
        wait_state(lab, host, "inactive")
    first = run(lab, inventory=inventory)
    says = [
        "[learner-not-ready] etcd-1.example.com: The learner is at revision ",
        "Rolled back: etcd-0.example.com accepts writes. etcd-1.example.com is no longer a member.",
        "docs/incident-guide.md",
    ]
    assert_told(first, exit=1, outcome="failed", verdict="unfinished", says=says)
    assert sorted(TOLD_APART.findall(first.output)) == [f"{host}.example.com" for host in LOST], first.output
    _begin_the_log_with_the_database(lab)
    done = run(lab, inventory=inventory)
    assert_told(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_whole(lab, writes)
    assert left_behind(lab) == []


@in_vain
def test_forced_by_hand_in_vain_and_its_old_peers_boot(labs: Labs, release: str) -> None:
    """They are a quorum, and go on writing; what the force has left in that log is nothing that anybody wrote."""
    lab = labs(release=release)
    writes = broken(lab, LOST, "dead")
    _force_by_hand_that_does_not_elect(lab)
    lab.boot(*LOST)
    lab.wait_healthy(LOST)
    writes += written(lab, 20, LOST)
    done = run(lab)
    assert_told(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_never_forced(done)
    assert_whole(lab, writes)
    assert left_behind(lab) == []
