"""`--preconditions` on a healthy cluster finds what would stop a recovery, and the checks report what they could not read."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from tests.rehearsal.ansible_inventories import Inventories
from tests.rehearsal.conftest import Labs
from tests.rehearsal.hazards import firewall
from tests.rehearsal.runbook_runs import Done, assert_outcome, broken, run

WITH_MASTERS = ("static-pod", "colocated")
NEW_CONNECTIONS = "tcp flags & (syn | ack) == syn drop"
"""A firewall rule that leaves the members' open connections alone, so that the cluster stays healthy."""


def evaluated(lab: Lab, *arguments: str, inventory: Path | None = None) -> Done:
    """Run `--preconditions`. Assert that it changed nothing, and that its counts are those of its lines."""
    before = lab.checksums()
    done = run(lab, "--preconditions", *arguments, inventory=inventory)
    print(done.output)
    changes = checksums.changes(before, lab.checksums())
    if lab.record.spec.topology in WITH_MASTERS:  # the leading controller renews its lock in etcd
        changes = [line for line in changes if ": etcd revision:" not in line]
    assert changes == []
    assert done.summary["changes_made"] == 0
    lines = Counter(re.findall(r"^(passed|FAILED|deferred) +[\d.]+  ", done.output, re.MULTILINE))
    counts = f"{lines['passed']} passed, {lines['FAILED']} failed, {lines['deferred']} deferred"
    assert f"preconditions: {counts}" in done.flat, done.output
    assert f" {counts} in " in done.output.splitlines()[-1], done.output
    return done


def test_a_healthy_cluster_is_ready_until_it_has_obstacles(lab3: Lab) -> None:
    says = [
        "passed 12 the host can be changed safely (3 hosts)",
        "passed 12 no script that starts etcd would delete its data (3 hosts)",
        "passed 51 the survivor accepts the host's peer certificate (3 hosts)",
        "deferred 30 quorum has not returned since the survey (needs lost quorum)",
        "deferred 41 etcd is stopped on the survivor (step 40 establishes it)",
        "deferred 42 no fenced host has regained its data (needs lost quorum)",
        "passed 58.5 every other member is healthy, so this one can restart (3 hosts)",
        "preconditions: 11 passed, 0 failed, 17 deferred",
    ]
    assert_outcome(evaluated(lab3), exit=0, outcome="preconditions", verdict="healthy", says=says)

    lab3.run("etcd-0", "mkdir -p /backup && mount -t tmpfs -o size=1m tmpfs /backup")
    lab3.run("etcd-1", 'mv "$(command -v unshare)" /root/')
    lab3.run("etcd-2", "chmod 0 /etc/etcd/ca.crt")  # etcd reads it only when it starts
    firewall(lab3, "etcd-1", NEW_CONNECTIONS)
    says = [
        "[backup-no-space] etcd-0.example.com",
        "You can instead set `backup.directory`",
        "[sandbox-tools-missing] etcd-1.example.com",
        "[certificate-unreadable] etcd-2.example.com",
        "[peer-port-blocked]",
        "The cluster is healthy, but a recovery could be refused here.",
    ]
    assert_outcome(evaluated(lab3, "-n3"), exit=6, outcome="refused", verdict="healthy", says=says)


@pytest.mark.full
@pytest.mark.parametrize("topology", WITH_MASTERS)
def test_a_healthy_cluster_with_clients_is_ready(labs: Labs, tmp_path: Path, topology: str) -> None:
    has_flannel = topology == "colocated"
    lab = labs(topology=topology, flannel=has_flannel)
    masters.wait_ready(lab)
    if has_flannel:
        flannel.wait_ready(lab)
    names = "".join(f"{host.name}\n" for host in lab.hosts)
    inventories = Inventories(lab, tmp_path, "hosts", f"[etcd]\n{names}".encode())
    done = evaluated(lab, inventory=inventories.requorum)
    says = ["passed 15", "passed 16", "passed 17" if has_flannel else "deferred 23"]
    assert_outcome(done, exit=0, outcome="preconditions", verdict="healthy", says=says)
    inventories.assert_unchanged()
    checked = run(lab, "checks/", inventory=inventories.requorum)
    print(checked.output)
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy", says=["Every check passed.", "0 skipped"])


@pytest.mark.full
def test_checks_skip_what_they_cannot_read(lab3: Lab, tmp_path: Path) -> None:
    two = "".join(f"{host.name}\n" for host in lab3.hosts[:2])
    inventories = Inventories(lab3, tmp_path, "hosts", f"[masters]\n{two}[etcd:children]\nmasters\n".encode())
    checked = run(lab3, "checks/", inventory=inventories.requorum)
    print(checked.output)
    says = ["etcd-2.example.com is a member but is not in [etcd]", "1 failed, 0 skipped"]
    assert_outcome(checked, exit=1, outcome="failed", verdict="healthy", says=says)

    inventories.ansible.write_text("$ANSIBLE_VAULT;1.1;AES256\n3031\n", encoding="utf-8")
    checked = run(lab3, "checks/", inventory=inventories.requorum)
    print(checked.output)
    says = ["cannot be interpreted: it is encrypted", "No check failed, but 1 of", "0 failed, 1 skipped"]
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy", says=says)

    broken(lab3, ["etcd-1", "etcd-2"], "dead")
    checked = run(lab3, "checks/", "-n3")
    print(checked.output)
    says = [
        "etcd-1.example.com: The certificates are valid (the host is unreachable)",
        "The members have the same data (no member is healthy)",
        "The host reaches the others (etcd-1.example.com, etcd-2.example.com could not be included)",
    ]
    assert_outcome(checked, exit=1, outcome="failed", verdict="unproven", says=says)
