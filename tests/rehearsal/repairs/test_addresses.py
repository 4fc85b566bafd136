"""Hosts get other addresses on the lab's bridge. The cluster is recovered onto those, with every write."""

import copy
from collections.abc import Callable, Sequence
from dataclasses import astuple, replace
from pathlib import Path

import pytest

from lab import Lab, flannel, pki, wait
from tests.rehearsal.helpers.hazards import plans_start, refused, reissue_certificates, start, stop
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]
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


def changes_of_address(lab: Lab, moved: Lab, names: Sequence[str]) -> list[str]:
    return [f"Its address has changed from {lab.host(n).address} to {moved.host(n).address}." for n in names]


def assert_on_new_addresses(moved: Lab, before: Lab) -> None:
    """Assert that the member list has the hosts' present addresses, and that no setting has an old one."""
    listed = [line.split(", ")[3:5] for line in moved.etcdctl("etcd-0", "member list").stdout.splitlines()]
    assert sorted(listed) == sorted([host.peer_url, host.client_url] for host in moved.hosts)
    gone = {host.address for host in before.hosts} - {host.address for host in moved.hosts}
    patterns = " ".join(f"-e //{address}:2379 -e //{address}:2380" for address in gone)
    for host in moved.hosts:
        assert moved.run(host, f"grep -rlsIF {patterns} /etc /opt /usr/local/bin", check=False).stdout == ""
    assert left_behind(moved) == []


def kill(moved: Lab, point: str) -> None:
    done = sabotaged(moved, {"point": point, "how": "after"})
    assert done.returncode == -9, done.stdout


def test_old_settings_are_refused_without_the_ca_then_aborted_and_resumed(past3: Lab, tmp_path: Path) -> None:
    writes = written(past3)
    stop(past3, ["etcd-0"])
    writes += written(past3, 20, ["etcd-1", "etcd-2"])  # the first host of the inventory lacks these
    stop(past3, ALL)
    moved = move(past3, ALL, tmp_path)
    says = changes_of_address(past3, moved, ALL)

    moved.run("etcd-0", "mv /etc/etcd/ca /root/ca")
    lacking = [f"with {host.address} in the SAN" for host in moved.hosts]
    refused(
        moved, "lost", [*says, "Its new address is missing from /etc/etcd/server.crt and /etc/etcd/peer.crt", *lacking]
    )
    moved.run("etcd-0", "mv /root/ca /etc/etcd/ca")

    files = "sha256sum /etc/etcd/*.*; systemctl show etcd -p ActiveState -p DropInPaths"
    before = [moved.run(host, files).stdout for host in moved.hosts]
    plan = run(moved, "--plan")
    assert_outcome(plan, exit=0, outcome="plan", verdict="lost", says=[*says, "no write is unaccounted for"])
    killed = sabotaged(moved, {"step": "test_issue_certificates", "change": "InstallCertificates", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert [moved.run(host, files).stdout for host in moved.hosts] != before
    assert_outcome(run(moved, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert [moved.run(host, files).stdout for host in moved.hosts] == before

    kill(moved, "test_write_new_address[etcd-1.example.com] change 2")
    done = run(moved, "-n", "2")
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members are healthy"])
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, past3)

    stop(moved, ALL)  # the old addresses are still in the survivor's WAL
    assert "address has changed" not in plans_start(moved, ["Do not force a new cluster."]).flat


def test_two_moved_while_running_and_clients_follow(labs: Labs, tmp_path: Path) -> None:
    lab, two = labs(flannel=True), ("etcd-1", "etcd-2")
    flannel.wait_ready(lab)
    writes = written(lab)
    moved = move(lab, two, tmp_path)
    for name in two:
        moved.run(
            name, f"sed -i '/^FLANNEL_OPTIONS/s/{lab.host(name).address}/{moved.host(name).address}/' {flannel.CONF}"
        )
    wait.until(lambda: not moved.healthy("etcd-0"), "quorum is lost", 30)
    done = run(moved)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=changes_of_address(lab, moved, two))
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab)
    endpoints = moved.run("etcd-2", f"grep ^FLANNEL_ETCD= {flannel.CONF}").stdout.split("'")[1]  # it lists addresses
    assert sorted(endpoints.split(",")) == sorted(host.client_url for host in moved.hosts)


@pytest.mark.bump_revision(False)
def test_resumes_after_the_forced_start_with_any_source_of_settings(labs: Labs, tmp_path: Path) -> None:
    lab = labs(layout="mixed")
    writes = written(lab)
    for host in lab.hosts:
        lab.run(host, f"systemctl stop {host.layout.unit}")
    moved = move(lab, ALL, tmp_path)
    for host in moved.hosts:  # the operator's own CA issues these
        assert host.certificates is not None
        names, made = f"IP:{host.address},IP:127.0.0.1", tmp_path / host.short
        pki.make_certificate(lab.secrets / "ca", made, 300 + host.index, host.name, names, "serverAuth,clientAuth")
        for path in set(astuple(host.certificates)[1:]):
            is_key = "PRIVATE KEY" in lab.run(host, f"head -n 1 {path}").stdout
            lab.run(host, f"cat > {path}", stdin=made.with_suffix(".key" if is_key else ".crt").read_text("ascii"))
    survivor = run(moved, "--plan").summary["survivor"]
    kill(moved, f"test_restart_without_force[{survivor}] change 1")
    assert_outcome(run(moved), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members are healthy"])
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab)


@pytest.mark.parametrize("edit", [False, True], ids=["old settings", "new settings"])
def test_one_moved_member_keeps_its_data(lab3: Lab, tmp_path: Path, edit: bool) -> None:
    writes = written(lab3)
    stop(lab3, ["etcd-2"])
    moved = move(lab3, ["etcd-2"], tmp_path, edit=edit)
    moved.wait_healthy(["etcd-0", "etcd-1"])
    if edit:  # it calls its peers and follows them, although they cannot call it
        start(moved, ["etcd-2"])
        moved.wait_healthy()
    ids = "member list | cut -d, -f1"
    before = moved.etcdctl("etcd-0", ids).stdout
    says = changes_of_address(lab3, moved, ["etcd-2"])
    assert_outcome(run(moved), exit=0, outcome="recovered", verdict="unfinished" if edit else "degraded", says=says)
    assert moved.etcdctl("etcd-0", ids).stdout == before
    assert_cluster_complete(moved, writes)
    assert_on_new_addresses(moved, lab3)


def edit_peer_urls(lab: Lab, names: Sequence[str], substitution: str) -> None:
    for name in names:
        lab.run(name, f"sed -Ei '/^ETCD_(LISTEN|INITIAL_ADVERTISE)_PEER_URLS/{substitution}' {CONF}")


def member_ids(lab: Lab) -> str:
    return lab.etcdctl("etcd-0", "member list | cut -d, -f1").stdout


def test_other_ports_are_adopted_without_a_forced_start(lab3: Lab) -> None:
    before = member_ids(lab3)
    written(lab3)
    edit_peer_urls(lab3, ["etcd-2"], "s/:2380/:2390/")
    assert run(lab3, "--plan").summary["verdict"] == "healthy"  # etcd has not read these settings yet
    stop(lab3, ALL)
    edit_peer_urls(lab3, ["etcd-0", "etcd-1"], r"s/(https.*):2380/&,\1:2390/")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="restartable", says=["Its peer URL has changed"])
    assert lab3.etcdctl("etcd-0", "member list").stdout.count(":2390") == 3
    stop(lab3, ["etcd-1"])
    edit_peer_urls(lab3, ["etcd-1"], "s/:23/:24/g")
    start(lab3, ["etcd-1"])
    lab3.wait_healthy()
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["Its peer URL has changed"])
    assert ":2490" in lab3.etcdctl("etcd-0", "member list").stdout
    assert member_ids(lab3) == before


def test_peers_give_up_tls(lab3: Lab) -> None:
    written(lab3)
    edit_peer_urls(lab3, ALL, "s/https:/http:/")
    assert run(lab3, "--plan").summary["verdict"] == "healthy"
    stop(lab3, ALL)
    for name in ALL:
        lab3.run(name, f"sed -i /^ETCD_PEER_/d {CONF}")
    start(lab3, ALL)
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["Its peer URL has changed"])
    assert lab3.etcdctl("etcd-0", "member list").stdout.count("http://") == 3
    lab3.wait_healthy()
