"""Emptied hosts on which etcd starts by itself."""

import pytest

from lab import Lab
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    assert_never_forced,
    bootstrap_cluster,
    change_a_value,
    empty,
    healthy,
    restarts,
    start,
    stop,
    with_saved_writes,
    write_conf,
)
from tests.rehearsal.helpers.interruptions import At, paused
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, run, written


def _bootstrapped(lab: Lab) -> list[Write]:
    return with_saved_writes(lab, "bootstrapped", lambda: bootstrap_cluster(lab, LOST))


def _recover_while_emptied_hosts_take(lab: Lab, key: str) -> Done:
    """Let the emptied hosts start after the survey, as on a machine that is still booting, and write the key there."""
    stop(lab, LOST)
    with paused(lab, At(step="write_marker")) as recovery:
        start(lab, LOST)
        lab.wait_healthy(LOST)
        lab.etcdctl(LOST[0], "put", key, "value")
        for host in LOST:
            lab.etcdctl(host, "defrag")  # This commits the write to the database file.
    return recovery.done


@pytest.mark.always
def test_hosts_whose_empty_control_plane_starts_after_the_survey_join(lab3: Lab) -> None:
    writes = _bootstrapped(lab3)
    done = _recover_while_emptied_hosts_take(lab3, "/registry/serviceaccounts/default/default")
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)


def test_a_users_write_to_emptied_hosts_after_the_survey_is_not_discarded(lab3: Lab) -> None:
    _bootstrapped(lab3)
    done = _recover_while_emptied_hosts_take(lab3, "/orders/1")
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", problems=["verdict-unexpected"])
    assert done.failed_steps == {"stop_survivor"}
    assert "--accept-loss" in done.flat
    assert "force_new_cluster" not in done.passed_steps
    for host in LOST:
        lab3.run(host, f"grep -q /orders/1 {lab3.record.spec.data_dir}/member/snap/db")


@pytest.mark.follows("data-damaged", "no-usable-data")
def test_damaged_member_is_replaced_and_its_backup_restores_an_emptied_cluster(past3: Lab) -> None:
    stop(past3, ["etcd-2"])
    past3.run("etcd-2", "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 count=12 conv=notrunc")
    follow(past3, ask(past3, "check"), "data-damaged")
    empty(past3, past3.hosts)
    screen = ask(past3, "recover")
    assert (screen.exit, screen.summary["changes_made"]) == (6, 0)
    follow(past3, screen, "no-usable-data")


def test_emptied_voter_is_fenced_before_members_are_started(lab3: Lab) -> None:
    """With etcd-0 it would form a quorum, and overwrite the writes that only etcd-1 has."""
    writes = written(lab3)
    stop(lab3, ["etcd-0"])
    writes += written(lab3, LATER, LOST)
    lab3.run("etcd-1", "systemctl disable --now etcd")  # The run must also enable it again.
    empty(lab3, ["etcd-2"])
    start(lab3, ["etcd-2"])
    lab3.wait_peers_listen([lab3.host("etcd-2")])
    restarts(lab3, writes)


def test_emptied_member_that_rejoined_under_its_old_id_is_replaced_once_a_value_differs(lab3: Lab) -> None:
    """A new leader does not know what the member had, and sends it everything. Only the hashes show a difference."""
    writes = written(lab3)
    empty(lab3, ["etcd-2"])
    write_conf(lab3, "etcd-2", "ETCD_INITIAL_CLUSTER_STATE", "existing")
    for host in ("etcd-0", "etcd-1"):
        lab3.run(host, "systemctl restart etcd")
    start(lab3, ["etcd-2"])
    lab3.wait_healthy()
    assert "same_data" in healthy(lab3).passed_steps

    change_a_value(lab3, "etcd-2")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
