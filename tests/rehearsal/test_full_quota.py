"""Repair a cluster whose database has reached its quota, and raise the quota."""

from __future__ import annotations

import random
import re
from contextlib import closing

import pytest

from lab import Lab, LabError, kubernetes, wait, writer
from lab.kubelet import MANIFESTS
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.client_load import LEASED, Load
from tests.rehearsal.conftest import Labs
from tests.rehearsal.hazards import LOST, assert_never_forced, empty, refused, write_conf
from tests.rehearsal.killed_runs import changes
from tests.rehearsal.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.restores import kill_after, run_unchanged
from tests.rehearsal.runbook_runs import Done, assert_cluster_complete, assert_outcome, left_behind, run, written

pytestmark = pytest.mark.full
QUOTA, RAISED = 8 << 20, 64 << 20
VALUE = "x" * 200_000


def fill(lab: Lab, *, keys: int) -> list[Write]:
    """Write large values to this many keys in turn until the quota is exceeded. Return the writes that must remain."""
    last: dict[str, Write] = {}
    with closing(lab.client(lab.hosts[0], 20)) as client:
        for number in range(500):
            key = f"/app/blobs/{number % keys}"
            try:
                last[key] = Write(key, VALUE, client.put(key.encode(), VALUE.encode()), client.address)
            except LabError as error:
                if "space exceeded" not in str(error):
                    raise
                last.pop(key, None)  # etcd may have applied the write that it refused.
                return list(last.values())
    raise AssertionError("the quota was never exceeded")


def out_of_space(lab: Lab, *, is_live: bool) -> list[Write]:
    """Give every member a small quota, and exceed it with live data or else with old revisions."""
    writes = written(lab, 30)
    with closing(lab.client(lab.hosts[0], 20)) as client:
        for key in (f"/app/blobs/live-{number}" for number in range(QUOTA // len(VALUE) + 2 if is_live else 0)):
            writes.append(Write(key, VALUE, client.put(key.encode(), VALUE.encode()), client.address))
    for host in lab.hosts:
        write_conf(lab, host, "ETCD_QUOTA_BACKEND_BYTES", str(QUOTA))
    in_parallel(lambda host: lab.run(host, "systemctl restart etcd"), lab.hosts)
    lab.wait_healthy()
    writes += fill(lab, keys=2)
    wait.until(lambda: "NOSPACE" in lab.etcdctl(lab.hosts[0], "alarm list").stdout, "the alarm is raised", 15)
    return writes


def metric(lab: Lab, name: str) -> list[float]:
    """Return what each running etcd reports for a metric."""
    values = []
    for host in lab.hosts:
        with closing(lab.client(host)) as client:
            lines = client._request("GET", "/metrics")[1].decode().splitlines()
        values += [float(line.split()[1]) for line in lines if line.startswith(f"{name} ")]
    return values


def assert_quota(lab: Lab, quota: int) -> None:
    assert metric(lab, "etcd_server_quota_backend_bytes") == [quota] * len(lab.hosts)


def assert_repaired(done: Done, verdict: str, *says: str) -> None:
    print(done.output)
    assert (done.exit, done.summary["verdict"]) == (0, verdict)
    assert [phrase for phrase in says if phrase not in done.flat] == []


def assert_names_history(done: Done) -> None:
    assert re.search(r"to do .* \d\d revisions +/app/blobs/0", done.flat)


def assert_complete(lab: Lab, writes: list[Write], load: Load | None = None) -> None:
    sent = [Write(one.key, one.value, one.revision, "") for one in (load.sent if load else ()) if LEASED not in one.key]
    assert_cluster_complete(lab, [*writes, *sent])
    assert left_behind(lab) == []


@pytest.mark.parametrize("release", ["bullseye", "bookworm"])
def test_old_revisions_are_dropped_with_quorum(labs: Labs, release: str) -> None:
    """etcd 3.3 does not list the alarm in its status."""
    lab = labs(release=release, past=True)
    writes = out_of_space(lab, is_live=False)
    kill_after(lab, "SaveSnapshot")
    assert_repaired(run(lab, "--abort"), "restartable", "ABORTED")
    started = metric(lab, "process_start_time_seconds")
    with Load(lab, 1, random.Random(1)) as load:
        kill_after(lab, "Defragment")
        assert_outcome(run(lab, "--abort"), exit=6, outcome="refused", verdict="restartable", says=["[abort-too-late]"])
        done = run(lab)
        assert_repaired(done, "unfinished", "drop all old revisions", "REPAIRED", "3 of 3 members")
        load.wait_for(10)
    assert_names_history(done)
    defragmented = [one.host for one in changes(done) if one.shown == "etcdctl defrag"]
    assert defragmented[2:] == [lab.hosts[metric(lab, "etcd_server_is_leader").index(1)].name]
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
    with Load(lab, 1, random.Random(1)) as load:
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
