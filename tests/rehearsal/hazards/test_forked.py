"""Two histories of one cluster, after a member was forced by hand."""

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LOST, follows, force_by_hand, refused, start, stop
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, state, written


def _forced_by_hand(lab: Lab) -> list[Write]:
    """Force etcd-0 by hand, write 20 keys to it and stop it. Then let the others form their own quorum.

    Return the writes that the others must have, including 100 that etcd-0 never received.
    """

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, LOST)
        force_by_hand(lab)
        for number in range(20):
            lab.etcdctl("etcd-0", "put", f"apart/{number}", "x")
        stop(lab, ["etcd-0"])
        start(lab, LOST)
        lab.wait_healthy(LOST)
        return writes + written(lab, 100, LOST)

    return state(lab, "hazard-forced-by-hand-and-stopped", make)


@pytest.mark.follows("split-history")
def test_stopped_forced_member_next_to_the_old_quorum_is_refused(past3: Lab) -> None:
    """If started, etcd-0 would serve as a second cluster and reject the others as removed. No counter reveals this."""
    writes = _forced_by_hand(past3)
    stop(past3, LOST)  # Which WAL Raft considers newest now depends on how many elections each side has held.
    assert "[split-history]" in ask(past3, "plan").output
    start(past3, LOST)
    past3.wait_healthy(LOST)
    screen = ask(past3, "plan")
    assert "has: apart/0" in screen.flat
    assert "systemctl start" not in screen.flat
    follow(past3, screen, "split-history")
    assert_cluster_complete(past3, writes)


def test_lagging_member_forced_by_hand_is_refused(lab3: Lab) -> None:
    """It serves as a one-member cluster. The members that it removed are only stopped, and have writes that it lacks."""

    def make() -> list[Write]:
        writes = written(lab3)
        stop(lab3, ["etcd-0"])
        lab3.wait_healthy(LOST)
        writes += written(lab3, 100, LOST)
        stop(lab3, LOST)
        force_by_hand(lab3)
        return writes

    writes = state(lab3, "hazard-lagged-and-forced-by-hand", make)
    undecided = refused(lab3, "unproven", ["[split-history]", "It has every write of the others."])
    assert "--survivor etcd-0" not in undecided.flat
    behind = run(lab3, "--survivor", "etcd-0.example.com")
    assert_outcome(behind, exit=6, outcome="refused", verdict="unproven", says=["and 95 more", "--accept-loss"])
    assert "--accept-loss" not in undecided.flat
    follows(lab3, undecided, "restartable", writes)
