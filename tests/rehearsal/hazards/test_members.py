"""Stale members, learners and members that have never started."""

from pathlib import Path

from lab import Lab, wait, writer
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    empty,
    inventory_with_survivor,
    recovers,
    refused,
    remove_member,
    stale_member_running,
)
from tests.rehearsal.helpers.learners import keep_learner_in_raft_snapshot
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, with_auth
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written


def test_stale_survivor_is_used_only_with_accept_loss(labs: Labs, tmp_path: Path) -> None:
    """A stopped member has newer data than the running one. The recovery loses exactly the writes that differ.

    The inventory also has credentials, which do no harm in a cluster without authentication.
    """
    lab5 = labs(members=5)
    writes = stale_member_running(lab5)[:-LATER]
    inventory = inventory_with_survivor(lab5, tmp_path / "inventory.yaml", "etcd-4")
    refused(lab5, "unproven", ["survivor-behind"], inventory=inventory)
    inventory = with_auth(lab5, tmp_path, BY_PASSWORD)
    done = run(lab5, "--survivor", "etcd-4.example.com", "--accept-loss", inventory=inventory, beside=EXPORTED)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab5, writes)
    assert len(writer.read_all(lab5, "etcd-4")) == len(writes)


def test_learner_that_outlasts_the_forced_start_is_replaced(lab3: Lab) -> None:
    """No other learner can be added while it is listed, so it is removed and rejoins."""
    writes = keep_learner_in_raft_snapshot(lab3)
    empty(lab3, ["etcd-1"])
    done = recovers(lab3, writes)
    assert "etcdctl member remove" in done.journal.read_text(encoding="utf-8"), "the learner was not removed"


def test_member_that_was_added_with_a_wrong_port_and_cost_the_quorum_is_dropped(lab3: Lab) -> None:
    """The cluster had one member. The second never starts, so one of two voters is left."""
    writes = written(lab3)
    for host in LOST:
        remove_member(lab3, host)
        empty(lab3, [host])
    add = f"member add typo --peer-urls https://{lab3.host('etcd-1').address}:2830"
    wait.until(lambda: lab3.etcdctl("etcd-0", add, check=False).returncode == 0, "the member is added", 30)
    wait.until(lambda: not lab3.healthy("etcd-0"), "etcd-0 has lost its quorum", 30)
    assert recovers(lab3, writes).summary["missing"] == []
