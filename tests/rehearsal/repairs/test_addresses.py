"""Hosts get other addresses on the lab's bridge. The cluster is recovered onto those, with every write."""

import copy
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from lab import Lab, network, shell
from tests.rehearsal.helpers.hazards import LOST, plans_start, reissue_certificates, start, stop
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.quotas import assert_repaired, out_of_space
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

ALL = ("etcd-0", "etcd-1", "etcd-2")
CONF = "/etc/etcd/etcd.conf"


def move(lab: Lab, names: Sequence[str], directory: Path, *, edit: bool = False) -> Lab:
    """Give these hosts other addresses, and return a view of the lab with those addresses and an inventory for them.

    Host names follow, as if DNS had been updated. With `edit`, so do etcd's settings and certificates.
    """
    old = {name: lab.host(name).address for name in names}
    new = {name: f"{address.rpartition('.')[0]}.{110 + lab.host(name).index}" for name, address in old.items()}
    for name in names:
        lab.run(name, f"ip address del {old[name]}/24 dev host0 && ip address add {new[name]}/24 dev host0")
    sed = "sed -i " + " ".join(rf"-e 's/\b{old[name]}\b/{new[name]}/g'" for name in names)
    for host in lab.hosts:
        lab.run(host, f"{sed} /etc/hosts {CONF * edit}")
    moved = copy.copy(lab)
    moved.hosts = moved.machines = tuple(replace(host, address=new.get(host.short, host.address)) for host in lab.hosts)
    inventory, known_hosts = lab.inventory_path.read_text(encoding="utf-8"), lab.secrets / "known_hosts"
    for name in names:
        inventory = inventory.replace(f"address: {old[name]}}}", f"address: {new[name]}}}")
        key = (lab.secrets / name / "ssh_host_ed25519_key.pub").read_text(encoding="ascii")
        known_hosts.write_text(f"{known_hosts.read_text(encoding='ascii')}{new[name]} {key}", encoding="ascii")
        if edit:
            reissue_certificates(moved, name)
    moved.inventory_path = directory / "moved.yaml"
    moved.inventory_path.write_text(inventory, encoding="utf-8")
    return moved


def member_ids(lab: Lab) -> str:
    return lab.etcdctl("etcd-0", "member list | cut -d, -f1").stdout


def assert_on_new_addresses(moved: Lab, before: Lab) -> None:
    """Assert that the member list has the hosts' present addresses, and that no setting has an old one."""
    listed = [line.split(", ")[3:5] for line in moved.etcdctl("etcd-0", "member list").stdout.splitlines()]
    assert sorted(listed) == sorted([host.peer_url, host.client_url] for host in moved.hosts)
    gone = {host.address for host in before.hosts} - {host.address for host in moved.hosts}
    patterns = " ".join(f"-e //{address}:2379 -e //{address}:2380" for address in gone)
    for host in moved.hosts:
        assert moved.run(host, f"grep -rlsIF {patterns} /etc /opt /usr/local/bin", check=False).stdout == ""
    assert left_behind(moved) == []


def test_a_cluster_on_new_addresses_is_recovered_after_an_abort(past3: Lab, tmp_path: Path) -> None:
    writes = written(past3, 20)
    stop(past3, ["etcd-0"])
    writes += written(past3, 20, ["etcd-1", "etcd-2"])  # The first host of the inventory lacks these.
    stop(past3, ALL)
    moved = move(past3, ALL, tmp_path)

    files = "sha256sum /etc/etcd/*.*; systemctl show etcd -p ActiveState -p DropInPaths"
    before = [moved.run(host, files).stdout for host in moved.hosts]
    kill(moved, after=At(step="issue_certificates", change="InstallCertificates"))
    assert [moved.run(host, files).stdout for host in moved.hosts] != before
    assert_outcome(run(moved, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert [moved.run(host, files).stdout for host in moved.hosts] == before

    assert_outcome(run(moved, "-n", "2"), exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, past3)

    stop(moved, ALL)
    plans_start(moved)  # The old addresses are still in the survivor's WAL, but they are no reason to force again.


def test_a_moved_member_with_new_settings_is_listed_anew(lab3: Lab, tmp_path: Path) -> None:
    """It calls its peers and follows them, although they cannot call it."""
    writes = written(lab3, 20)
    before = member_ids(lab3)
    stop(lab3, ["etcd-2"])
    moved = move(lab3, ["etcd-2"], tmp_path, edit=True)
    start(moved, ["etcd-2"])
    moved.wait_healthy()

    assert_outcome(run(moved), exit=0, outcome="recovered", verdict="unfinished")
    assert member_ids(moved) == before
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab3)


def test_moved_members_that_the_quorum_needs_restart_one_at_a_time(lab3: Lab, tmp_path: Path) -> None:
    """They still listen on their lost addresses. The leader has a quorum only because they call it from the new ones."""
    writes = written(lab3, 20)
    before = member_ids(lab3)
    stop(lab3, LOST)  # Otherwise they would write to their dead connections for minutes.
    moved = move(lab3, LOST, tmp_path)
    for name in LOST:
        reissue_certificates(moved, name)  # etcd accepts a peer only if its certificate has the source address.
        namespace = network.namespace(lab3.record, lab3.host(name))  # A host cannot write to its /proc/sys.
        shell.run(["ip", "netns", "exec", namespace, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind"])
    start(moved, LOST)
    moved.wait_healthy(["etcd-0"], within=60)

    done = run(moved)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert "restart_on_new_address" in done.passed_steps
    assert member_ids(moved) == before
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab3)


def test_a_moved_member_of_a_full_cluster_starts_before_the_defragmentation(lab3: Lab, tmp_path: Path) -> None:
    """If it started afterwards, its full database would raise the alarm again."""
    writes = out_of_space(lab3, is_live=False)
    before = member_ids(lab3)
    stop(lab3, ["etcd-2"])
    moved = move(lab3, ["etcd-2"], tmp_path)
    moved.wait_healthy(["etcd-0", "etcd-1"])

    assert_repaired(run(moved), "degraded", "write_new_address", "start_full_member", "disarm_nospace")
    assert moved.etcdctl("etcd-2", "alarm list").stdout == ""
    assert member_ids(moved) == before
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab3)
