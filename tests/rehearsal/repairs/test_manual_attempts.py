"""The operator has forced or restored members by hand, and Requorum rebuilds one cluster."""

import tarfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from lab import Lab, kubernetes, wait, writer
from lab.kubelet import MANIFESTS
from lab.load import Load, numbered_writes
from lab.parallel import in_parallel
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LOST, assert_never_forced, empty, inventory_with_survivor, put, stop
from tests.rehearsal.helpers.interrupted_steps import killed
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.stored_keys import keys_at

DROP_IN = "/etc/systemd/system/etcd.service.d/temp.conf"
IN_CONF = "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/etcd/etcd.conf"
VALUE = "only-in-one-history"


def _start_alone(lab: Lab, *hosts: str) -> None:
    in_parallel(lambda host: lab.run(host, "systemctl daemon-reload && systemctl restart etcd"), hosts)


def _restore_alone(lab: Lab, name: str) -> None:
    """Replace a stopped member's data with the snapshot on its host, as a cluster of one."""
    host = lab.host(name)
    lab.run(
        host,
        f"ETCDCTL_API=3 etcdctl snapshot restore /root/saved.db --name {host.etcd_name} --data-dir /root/restored "
        f"--initial-cluster {host.etcd_name}={host.peer_url} --initial-advertise-peer-urls {host.peer_url} && "
        "rm -r /var/lib/etcd/member && mv /root/restored/member /var/lib/etcd/ && chown -R etcd: /var/lib/etcd",
    )


def _backed_up_keys(done: Done, host: str) -> set[bytes]:
    assert done.folder is not None
    with tarfile.open(done.copies / f"{host}.example.com-data.tar.gz") as archive:
        database = archive.extractfile(next(one for one in archive if one.name.endswith("member/snap/db")))
        assert database is not None
        return set(keys_at(database.read()))


def _assert_rebuilt(lab: Lab, done: Done, verdict: str, writes: list[writer.Write]) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members are healthy"])
    assert VALUE not in done.output + done.journal.read_text(encoding="utf-8")
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_forced_member_keeps_serving_through_an_abort_and_a_resume(past3: Lab, tmp_path: Path) -> None:
    """The stopped members have nothing that it lacks, so no decision is needed."""
    writes = written(past3, 40)
    stop(past3, LOST)
    past3.run("etcd-0", IN_CONF)
    _start_alone(past3, "etcd-0")
    checked = run(past3, "checks/")
    assert all(text in checked.flat for text in ("[split-history]", "[forced-by-hand]", "repairs this")), checked.output
    says = ["2 separate histories", "The survivor has every write"]
    assert_outcome(run(past3, "--plan"), exit=0, outcome="plan", verdict="unfinished", says=says)
    with Load([numbered_writes(past3, ["etcd-0"], "/meanwhile/", timeout=30)], pause=0.1) as load:
        edit = "test_remove_manual_force[etcd-0.example.com] change 1"
        killed(past3, edit, "before")
        aborted = run(past3, "--abort")
        assert aborted.exit == 0, aborted.output
        killed(past3, edit, "after")
        assert "[abort-too-late]" in run(past3, "--abort").flat
        killed(past3, "test_restart_survivor[etcd-0.example.com] change 1", "before")
        assert load.failed == []  # The client knows only the member that restarts next.
        done = run(past3)
    assert_never_forced(done)
    _assert_rebuilt(past3, done, "unfinished", [*writes, *load.writes])


def test_every_member_was_forced_and_one_takes_a_late_write(lab3: Lab, tmp_path: Path) -> None:
    writes = written(lab3, 40)
    stop(lab3, lab3.hosts)
    lab3.run("etcd-0", IN_CONF)
    put(lab3, "etcd-1", DROP_IN, "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --force-new-cluster\n")
    lab3.run("etcd-2", "systemctl set-environment ETCD_FORCE_NEW_CLUSTER=true")
    _start_alone(lab3, "etcd-0", "etcd-1", "etcd-2")
    writes += written(lab3, 5, ["etcd-1"])
    undecided = run(lab3)
    says = ["3 separate histories", "The recommended survivor is etcd-1.example.com", "--survivor etcd-1.example.com"]
    assert_outcome(undecided, exit=6, outcome="refused", verdict="unproven", says=says)
    assert "--accept-loss" not in undecided.output

    def write_late() -> None:
        lab3.etcdctl("etcd-2", "put", "/late", VALUE)

    inventory = inventory_with_survivor(lab3, tmp_path / "inventory.yaml", "etcd-1")
    point = "test_fence_emptied[etcd-2.example.com] change 1"
    stopped = run_with_pause(lab3, point, write_late, tmp_path / "meet", inventory=inventory)
    assert stopped.exit != 0
    assert "has: /late" in stopped.flat, stopped.output
    says = ["has: /late", "--accept-loss"]
    assert_outcome(run(lab3, inventory=inventory), exit=6, outcome="refused", verdict="unproven", says=says)
    done = run(lab3, "--accept-loss", inventory=inventory)
    _assert_rebuilt(lab3, done, "unfinished", writes)
    assert b"/late" in _backed_up_keys(done, "etcd-2")


def test_snapshot_restored_on_each_host_and_the_survivor_is_stopped(labs: Callable[..., Lab]) -> None:
    lab = labs(release="trixie")
    writes, names = written(lab, 40), [host.short for host in lab.hosts]
    in_parallel(lambda name: lab.etcdctl(name, "snapshot", "save", "/root/saved.db"), names)
    stop(lab, names)
    in_parallel(lambda name: _restore_alone(lab, name), names)
    _start_alone(lab, "etcd-0", "etcd-2")
    writes += written(lab, 5, ["etcd-2"])
    stop(lab, ["etcd-2"])
    lab.run("etcd-2", IN_CONF)
    says = ["writes that etcd-0.example.com lacks", "The recommended survivor is etcd-2.example.com", "--accept-loss"]
    behind = run(lab, "--survivor", "etcd-0.example.com")
    assert_outcome(behind, exit=6, outcome="refused", verdict="unproven", says=says)
    done = run(lab, "--survivor", "etcd-2.example.com")
    _assert_rebuilt(lab, done, "restartable", writes)
    assert all(len(_backed_up_keys(done, name)) == 40 for name in names)


def test_original_without_quorum_is_kept_instead_of_a_restored_snapshot(lab3: Lab, tmp_path: Path) -> None:
    written(lab3, 40)
    lab3.etcdctl("etcd-1", "snapshot", "save", "/root/saved.db")
    writes = written(lab3, 60)
    stop(lab3, LOST)
    empty(lab3, ["etcd-2"])
    _restore_alone(lab3, "etcd-1")
    _start_alone(lab3, "etcd-1")
    put(lab3, "etcd-0", DROP_IN, "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n")  # systemd has not loaded it
    inventory = inventory_with_survivor(lab3, tmp_path / "inventory.yaml", "etcd-0")
    assert_outcome(run(lab3, "--plan", inventory=inventory), exit=0, outcome="plan", verdict="lost")
    killed(lab3, "test_restart_without_force[etcd-0.example.com] change 1", "before", inventory)
    done = run(lab3, inventory=inventory)
    _assert_rebuilt(lab3, done, "unfinished", writes)
    assert len(_backed_up_keys(done, "etcd-1")) == 40


def test_flag_is_left_in_the_manifest_of_kubeadm(labs: Callable[..., Lab]) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)
    objects = create(lab, "cp-0", "before")
    in_parallel(lambda host: lab.run(host, "systemctl stop kubelet; kill $(pidof etcd)"), lab.hosts)
    wait.until(lambda: not any(lab.run(host, "pidof etcd || true").stdout for host in lab.hosts), "etcd has ended", 60)
    lab.run("cp-0", rf"sed -i 's/^    - etcd$/&\n    - --force-new-cluster/' {MANIFESTS}/etcd.yaml")
    lab.run("cp-0", "systemctl start kubelet")
    # The API server can be ready before it reaches etcd again. A read of one object always goes to etcd.
    with closing(kubernetes.api(lab, "cp-0")) as api:
        path = f"{kubernetes.CONFIG_MAPS}/before-0"
        wait.until_passes(lambda: api.request("GET", path), "the API server reads from etcd", 180)
    objects |= create(lab, "cp-0", "after")
    done = run(lab, "--survivor", "cp-0.example.com", "--accept-loss")
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["2 separate histories"])
    assert_control_plane(lab, objects)


@pytest.mark.follows("forced-by-hand")
def test_the_advice_of_a_check_removes_a_flag_before_it_takes_effect(past3: Lab) -> None:
    for host in past3.hosts:
        past3.run(host, IN_CONF)
    follow(past3, ask(past3, "check"), "forced-by-hand")
    assert left_behind(past3) == []
