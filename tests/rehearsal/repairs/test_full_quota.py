"""Repair a cluster whose database has reached its quota, and raise the quota."""

import random
import re
from contextlib import closing

import pytest

from lab import Lab, kubernetes, wait, writer
from lab.kubelet import MANIFESTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LOST, assert_never_forced, empty, refused
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.loads import mixed_load
from tests.rehearsal.helpers.quotas import (
    QUOTA,
    RAISED,
    VALUE,
    assert_complete,
    assert_quota,
    assert_repaired,
    fill,
    metric,
    out_of_space,
)
from tests.rehearsal.helpers.restores import kill_after, run_unchanged
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run


def assert_names_history(done: Done) -> None:
    assert re.search(r"to do .* \d\d revisions +/app/blobs/0", done.flat)


@pytest.mark.parametrize("release", ["bullseye", "bookworm"])
def test_old_revisions_are_dropped_with_quorum(labs: Labs, release: str) -> None:
    """etcd 3.3 does not list the alarm in its status."""
    lab = labs(release=release, past=True)
    writes = out_of_space(lab, is_live=False)
    kill_after(lab, "SaveSnapshot")
    assert_repaired(run(lab, "--abort"), "restartable", "ABORTED")
    started = metric(lab, "process_start_time_seconds")
    with mixed_load(lab, 1, random.Random(1)) as load:
        kill_after(lab, "Defragment")
        assert_outcome(run(lab, "--abort"), exit=6, outcome="refused", verdict="restartable", says=["[abort-too-late]"])
        done = run(lab)
        assert_repaired(done, "unfinished", "drop all old revisions", "REPAIRED", "3 of 3 members")
        load.wait_for(10)
    assert_names_history(done)
    defragmented = [one.host for one in changes(done) if one.shown.startswith("etcdctl defrag")]
    assert len(defragmented) == 3
    assert defragmented[-1] != lab.hosts[metric(lab, "etcd_server_is_leader").index(1)].name
    assert metric(lab, "process_start_time_seconds") == pytest.approx(started, abs=2)
    assert max(metric(lab, "etcd_mvcc_db_total_size_in_bytes")) < QUOTA / 4
    assert_never_forced(done)
    assert_complete(lab, writes, load)


@pytest.mark.parametrize("members", [3, 1])
def test_live_data_needs_a_larger_quota(labs: Labs, members: int) -> None:
    """The run is killed while a member is stopped, and is resumed without the flag."""
    lab = labs(members=members, past=True)
    writes = out_of_space(lab, is_live=True)
    print(
        refused(lab, "unfinished", ["[quota-full]", "keys /app/blobs/", "30 keys /rehearsal/", "--quota 64MiB"]).output
    )
    assert_repaired(run_unchanged(lab, "--plan", "-v", "--quota", "64MiB"), "unfinished", f"={RAISED}")
    kill_after(lab, "StopEtcd", "--quota", "64MiB")
    done = run(lab)
    assert_repaired(done, "unfinished" if members > 1 else "restartable", "REPAIRED")
    assert_never_forced(done)
    assert_quota(lab, RAISED)
    assert_complete(lab, writes)


def test_space_is_freed_after_a_forced_start(lab3: Lab) -> None:
    writes = out_of_space(lab3, is_live=False)
    empty(lab3, LOST)
    done = run(lab3)
    assert_repaired(done, "lost", "drop all old revisions", "RECOVERED", "3 of 3 members")
    assert "not fully compared" not in done.flat
    assert_names_history(done)
    assert_quota(lab3, QUOTA)
    assert_complete(lab3, writes)


def test_a_new_member_replays_more_history_than_its_quota_holds(lab3: Lab) -> None:
    """The survivor has no Raft snapshot, so it sends its whole WAL instead of its defragmented database."""
    with closing(lab3.client(lab3.hosts[0], 20)) as client:
        for _ in range(2 * QUOTA // len(VALUE)):
            client.put(b"/app/history", VALUE.encode())
    writes = out_of_space(lab3, is_live=False)
    empty(lab3, LOST)
    assert_repaired(run(lab3), "lost", "RECOVERED", "3 of 3 members")
    assert max(metric(lab3, "etcd_mvcc_db_total_size_in_bytes")) < QUOTA / 4
    assert_quota(lab3, QUOTA)
    assert_complete(lab3, writes)


def test_quota_is_raised_after_a_forced_start(lab3: Lab) -> None:
    """The run is killed before the alarm is disarmed."""
    writes = out_of_space(lab3, is_live=True)
    empty(lab3, LOST)
    refused(lab3, "lost", ["[quota-full]", "keys /app/blobs/", "--quota 64MiB"])
    assert_repaired(run_unchanged(lab3, "--plan", "-v", "--quota", "64MiB"), "lost", f"={RAISED}")
    kill_after(lab3, "Defragment", "--quota", "64MiB")
    assert_repaired(run(lab3), "unfinished", "RECOVERED", "3 of 3 members")
    assert_quota(lab3, RAISED)
    assert_complete(lab3, writes)


def test_quota_of_a_healthy_cluster_is_raised_in_any_layout(labs: Labs) -> None:
    lab = labs(layout="mixed", release="trixie")
    with mixed_load(lab, 1, random.Random(1)) as load:
        load.wait_for(10)
        assert_repaired(run(lab, "--quota", "9GiB"), "unfinished", "REPAIRED")
        load.wait_for(10)
    assert_quota(lab, 9 << 30)
    with closing(lab.client("etcd-0")) as client:
        assert len(client.read_all(revision=2)) == 1, "the history is kept"
    assert_complete(lab, [], load)
    assert_repaired(run(lab, "--quota", "1GiB"), "healthy", "never lowers")


def test_full_quota_on_kubeadm(labs: Labs) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)
    objects, flag = create(lab, "cp-0", "before"), f"quota-backend-bytes={QUOTA}"
    script = f"""sed 's/^\\( *- \\)etcd$/&\\n\\1--{flag}/' {MANIFESTS}/etcd.yaml > /etc/kubernetes/new
mv /etc/kubernetes/new {MANIFESTS}/etcd.yaml"""
    lab.run("cp-0", script)  # One member is enough to raise the alarm. The others have no such flag.
    wait.until(lambda: flag in lab.run("cp-0", "pgrep -ax etcd", check=False).stdout, "the pod is replaced", 150, 1)
    lab.wait_healthy()
    kubernetes.wait_ready(lab, ["cp-0"])
    writes = fill(lab, keys=500)
    assert_repaired(run(lab, "--quota", "4GiB"), "unfinished", "REPAIRED", "ClusterConfiguration")
    assert_quota(lab, 4 << 30)
    assert writer.missing(writes, writer.read_all(lab, "cp-1")) == []
    assert_control_plane(lab, objects)


@pytest.mark.follows("alarm-nospace", "quota-full")
def test_the_advice_of_a_check_raises_a_quota_that_live_data_fills(past3: Lab) -> None:
    writes = out_of_space(past3, is_live=True)
    follow(past3, ask(past3, "check"), "alarm-nospace", "quota-full")
    assert_quota(past3, RAISED)
    assert_complete(past3, writes)
