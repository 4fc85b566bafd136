"""Recover a real control plane built by kubeadm. REQUORUM_KUBERNETES selects its version.

The last host survives. Emptied, the first host bootstraps a cluster of one with the old IDs, and the second keeps crashing.
"""

import copy
import time
from dataclasses import replace
from pathlib import Path

import pytest

from lab import Lab, checksums, kubernetes, machine, wait
from lab.api_writer import as_objects
from lab.kubelet import MANIFESTS
from requorum.etcd.bump import MARGIN
from requorum.inventory import load
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import edited
from tests.rehearsal.helpers.init_runs import init_and_follow
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.k3s_clusters import read_blocks
from tests.rehearsal.helpers.kubeadm_clusters import (
    VERSION,
    KubectlWatch,
    Objects,
    api_load,
    assert_control_plane,
    create,
    isolate,
    names_in_wal,
    process_ids,
    resume_watch,
)
from tests.rehearsal.helpers.power_loss import without_leader
from tests.rehearsal.helpers.real_oc import assert_probes_work
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    declared_lost,
    not_undone,
    run,
)

LOST, SURVIVOR = ["cp-0", "cp-1"], "cp-2"
MANIFEST = f"{MANIFESTS}/etcd.yaml"
RELIST = [("ERROR", 410)]


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(topology="kubeadm", kubernetes=VERSION)


def assert_recovered(done: Done, verdict: str | tuple[str, ...]) -> None:
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)


def newest(objects: Objects) -> int:
    return max(version for _, version in objects.values())


def boot_emptied(lab: Lab) -> None:
    """Boot the lost hosts without data, and wait until the first one looks healthy and the survivor does not."""
    route = f"blackhole {lab.host(LOST[0]).address}"  # or the survivor could win that host's first election
    lab.run(SURVIVOR, f"ip route add {route}")
    lab.boot(*LOST, wipe=True)
    kubernetes.wait_ready(lab, LOST[:1])
    lab.run(SURVIVOR, f"ip route del {route}")
    without_leader(lab, [lab.host(SURVIVOR)])


@pytest.mark.always
def test_two_of_three_nodes_lose_power_and_data_under_load(lab: Lab) -> None:
    watch = KubectlWatch(lab, SURVIVOR)
    with api_load(lab) as writes:
        writes.wait_for(100)
        wait.until(lambda: "load-0-10" in watch.names(), "kubectl prints the new objects", 30, 0.2)
        assert watch.is_running()
        isolate(lab, SURVIVOR)
        writes.wait_for(40)
        lab.power_off(*LOST)
        lost_at = time.monotonic()
        boot_emptied(lab)
        in_wal = names_in_wal(lab, SURVIVOR)
        done = run(lab)
        assert_recovered(done, "lost")
        writes.wait_for(10)

    before = as_objects(write for write in writes.acknowledged if write.began < lost_at)
    after = as_objects(write for write in writes.acknowledged if write.began >= lost_at)
    kept = {name: one for name, one in before.items() if name in in_wal}
    lost = before.keys() - in_wal
    print(
        f"Kubernetes {VERSION}: {len(before)} objects acknowledged until the loss, of which {len(kept)} in the "
        f"survivor's WAL; {len(after)} acknowledged after it; {done.seconds:.0f} s"
    )
    assert len(kept) >= 90, "the decoder finds the load's objects"
    assert lost, "the survivor lagged"
    assert done.summary["survivor"] == lab.host(SURVIVOR).name
    assert_control_plane(lab, kept | after, lost)
    assert newest(after) > MARGIN
    assert not watch.is_running() or after.keys() <= watch.names(), "kubectl's watch is stale"
    for host in lab.hosts:
        assert resume_watch(lab, host, newest(before)) == RELIST, host.short
    assert_probes_work(lab, lab.host(SURVIVOR))  # here, so that CI need not boot another control plane


def test_healthy_cluster_is_only_read_and_a_failed_member_is_replaced(lab: Lab, tmp_path: Path) -> None:
    objects, before = create(lab, SURVIVOR, "before"), lab.checksums()
    processes = [process_ids(lab, program, lab.hosts) for program in ("kube-apiserver", "kubelet")]
    # The first host's --initial-cluster lists only itself.
    keys = ("--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts"))
    checked = init_and_follow(tmp_path, "--from-host", f"root@{lab.hosts[0].address}", *keys, "-o", "found.yaml")
    assert checked.returncode == 0, checked.stdout
    assert {host.address for host in load(tmp_path / "found.yaml").etcd.hosts} == {host.address for host in lab.hosts}
    assert_outcome(run(lab), exit=0, outcome="healthy", verdict="healthy")
    assert checksums.changes(before, lab.checksums()) == []
    assert [process_ids(lab, program, lab.hosts) for program in ("kube-apiserver", "kubelet")] == processes

    failed, healthy = lab.hosts[1], [lab.hosts[0], lab.hosts[2]]
    lab.break_hosts([failed], "destroyed")
    lab.wait_healthy(healthy)
    serving = [process_ids(lab, program, healthy) for program in ("etcd", "kube-apiserver")]
    with api_load(lab) as writes:
        done = run(lab)
    assert_recovered(done, "degraded")
    assert [process_ids(lab, program, healthy) for program in ("etcd", "kube-apiserver")] == serving
    assert writes.acknowledged
    assert_control_plane(lab, objects | as_objects(writes.acknowledged))


def test_survivor_restarts_without_quorum_and_the_others_return_later(lab: Lab, tmp_path: Path) -> None:
    """The survivor's kubelet has reached no API server, and the startup probe has killed its etcd."""
    objects = create(lab, SURVIVOR, "before")
    lab.power_off(*lab.hosts)
    manifest = lab.record.upper(lab.host(SURVIVOR)) / MANIFEST.lstrip("/")
    original = manifest.read_text(encoding="utf-8")
    assert original.count("failureThreshold: 24") == 1
    manifest.write_text(original.replace("failureThreshold: 24", "failureThreshold: 2"))  # 24 take four minutes
    lab.boot(SURVIVOR)
    lab.wait_peers_listen([SURVIVOR])
    first = process_ids(lab, "etcd", [SURVIVOR])
    wait.until(lambda: process_ids(lab, "etcd", [SURVIVOR]) != first, "the startup probe kills etcd", 120, 1)

    done = run(lab, inventory=declared_lost(lab, LOST, tmp_path / "lost.yaml"))
    assert_recovered(done, "lost")
    assert "stop_failing_survivor" in done.passed_steps
    assert_control_plane(lab, objects, hosts=[SURVIVOR])
    objects |= create(lab, SURVIVOR, "meanwhile")

    lab.boot(*LOST)
    for host in LOST:
        removed = "grep -rqs 'permanently removed' /var/log/pods/*etcd*"
        wait.until(lambda h=host, c=removed: lab.run(h, c, check=False).returncode == 0, "old etcd exits", 180, 1)
        assert not lab.healthy(host)
    assert resume_watch(lab, lab.host(SURVIVOR), MARGIN // 2) == RELIST
    assert_recovered(run(lab), "unfinished")
    assert_control_plane(lab, objects)


def test_a_killed_recovery_is_aborted_and_another_is_resumed_after_a_reboot(lab: Lab, tmp_path: Path) -> None:
    objects = create(lab, SURVIVOR, "before")
    lab.power_off(*LOST)
    boot_emptied(lab)

    before = lab.checksums()
    kill(lab, after=At(step="list_only_survivor_in_manifest", change="."))
    assert process_ids(lab, "etcd", lab.hosts) == process_ids(lab, "kube-apiserver", lab.hosts) == [""] * 3
    aborted = run(lab, "--abort")
    print(aborted.output)
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    # An emptied member stays stopped, with its manifest next to the directory: it could overwrite the survivor.
    assert process_ids(lab, "etcd", LOST) == ["", ""]
    after = lab.checksums()
    for name in (lab.host(short).name for short in LOST):
        after[name][MANIFEST] = after[name].pop("/etc/kubernetes/etcd.yaml")
        after[name] = {path: sum_ for path, sum_ in after[name].items() if "/var/lib/etcd/member" not in path}
    assert not_undone(before, after, ran_on=True) == []
    lab.wait_peers_listen([SURVIVOR])

    # Only a recovery without a bump puts the flag into the manifest, where a reboot would find it.
    unbumped = edited(lab, tmp_path / "unbumped.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: false\n"))
    kill(lab, after=At(change="SetManifestForce"), inventory=unbumped)
    assert "--force-new-cluster" in lab.run(SURVIVOR, "cat /etc/kubernetes/manifests*/etcd.yaml").stdout
    lab.power_off(SURVIVOR)
    lab.boot(SURVIVOR)
    assert_recovered(run(lab), ("lost", "unfinished"))
    assert_control_plane(lab, objects)

    # Each manifest must now start its member as part of this cluster.
    lab.power_off(*lab.hosts)
    lab.boot(*lab.hosts)
    kubernetes.wait_ready(lab)
    assert_cluster_complete(lab, [])


def reboot_with_new_address(lab: Lab, directory: Path) -> Lab:
    """Give the only node another address, as DHCP would, and return a view of the lab with it."""
    [host] = lab.hosts
    new = f"{host.address.rpartition('.')[0]}.110"
    files = "/usr/lib/systemd/system/host0.service /etc/default/kubelet /etc/hosts"
    lab.run(host, f"sed -i 's/{host.address}/{new}/' {files} && sync")
    lab.power_off(host)
    with (lab.secrets / "known_hosts").open("a", encoding="ascii") as known_hosts:
        known_hosts.write(f"{new} {(lab.secrets / host.short / 'ssh_host_ed25519_key.pub').read_text('ascii')}")
    moved = copy.copy(lab)
    moved.hosts = moved.machines = (replace(host, address=new),)
    moved.inventory_path = edited(lab, directory / "moved.yaml", (host.address, new))
    machine.switch_on(lab.record, host)
    machine.wait_reachable(lab.record, moved.hosts[0])
    failed = "grep -rqs 'cannot assign requested' /var/log/pods"
    wait.until(lambda: moved.run(host.short, failed, check=False).returncode == 0, "etcd cannot bind", 90, 1)
    return moved


def test_node_with_a_new_address(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION, members=1)
    objects = create(lab, "cp-0", "before")
    old = lab.host("cp-0").address
    lab = reboot_with_new_address(lab, tmp_path)

    done = run(lab)
    assert_recovered(done, "lost")
    checked = run(lab, "checks/")
    assert_outcome(checked, exit=1, outcome="failed", verdict="healthy", problems=["kubernetes-old-address"])
    [block] = read_blocks(done.output)
    began = time.monotonic()
    lab.run("cp-0", "\n".join(["set -e", *block.lines]), timeout=400)
    wait.until(lambda: run(lab, "checks/").exit == 0, "every check passes", 240, 5)
    print(f"The printed commands took effect in {time.monotonic() - began:.0f} s.")
    assert lab.run("cp-0", f"grep -rlwF {old} /etc/kubernetes", check=False).stdout == ""
    assert "kube-system" in kubernetes.kubectl(lab, lab.hosts[0], "get", "namespaces").stdout
    assert_control_plane(lab, objects, hosts=["cp-0"])  # The backup of etcd's old certificates is meant to stay.
