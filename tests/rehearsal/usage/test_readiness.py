"""`--preconditions` on a healthy cluster finds what would stop a recovery, and the checks report what they could not read."""

import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import edited, firewall, put, stop, take_port
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, broken, run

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
    assert f"{done.summary['steps']['passed']} passed, " in done.output.splitlines()[-1], done.output  # type: ignore[index]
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
        "preconditions: 12 passed, 0 failed, 17 deferred",
    ]
    assert_outcome(evaluated(lab3), exit=0, outcome="preconditions", verdict="healthy", says=says)

    database = f"{lab3.record.spec.data_dir}/member/snap/db"
    lab3.run("etcd-2", f"chown root: {database}")  # etcd has it open, and would not start again
    assert_outcome(run(lab3, "checks/"), exit=1, outcome="failed", verdict="healthy", says=["[data-permissions]"])
    lab3.run("etcd-2", f"chown etcd: {database}")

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


@pytest.mark.follows("backup-no-space", "etcdctl-missing", "clock-skew", "backup-missing")
def test_the_advice_of_a_check_makes_a_cluster_ready(past3: Lab, tmp_path: Path) -> None:
    """The hosts share the kernel's clock, so a wrapper of `date` stands for a wrong one."""
    inventory = edited(past3, tmp_path / "inventory.yaml", (str(past3.record.backups), str(tmp_path / "backups")))
    follow(past3, ask(past3, "check", inventory=inventory), "backup-missing")

    past3.run("etcd-0", "mkdir -p /backup && mount -t tmpfs -o size=1m tmpfs /backup")
    by_hand = {"enlarge it": lambda: past3.run("etcd-0", "mount -o remount,size=2g /backup")}
    follow(past3, ask(past3, "check"), "backup-no-space", by_hand=by_hand)

    past3.run("etcd-2", "mv /bin/date /bin/date.real")
    put(past3, "etcd-2", "/bin/date", '#!/bin/sh\nexec /bin/date.real -d "2 minutes" "$@"\n', mode="0755")
    by_hand = {"Correct": lambda: past3.run("etcd-2", "mv /bin/date.real /bin/date")}
    follow(past3, ask(past3, "check"), "clock-skew", by_hand=by_hand)

    stop(past3, ["etcd-1"])
    past3.run("etcd-1", "mv /usr/bin/etcdctl /root/")
    by_hand = {"Install": lambda: past3.run("etcd-1", "mv /root/etcdctl /usr/bin/")}
    follow(past3, ask(past3, "recover"), "etcdctl-missing", by_hand=by_hand)


@pytest.mark.follows("unit-masked", "port-in-use", "data-no-space")
def test_the_advice_of_a_refusal_lets_stopped_members_start(past3: Lab) -> None:
    stop(past3, past3.hosts)
    for host in ("etcd-0", "etcd-2"):
        past3.run(host, "systemctl mask etcd")
    take_port(past3, "etcd-1", 2380)
    data = past3.record.spec.data_dir

    def on_small_disks(script: str) -> None:
        for host in ("etcd-1", "etcd-2"):
            past3.run(host, script)

    on_small_disks(
        f"cp -a {data}/member /root/ && mount -t tmpfs -o size=300m,mode=700 tmpfs {data} && chown etcd: {data} && "
        f"mv /root/member {data}/ && ! cat /dev/zero > {data}/fill"
    )
    by_hand: dict[str, dict[str, Callable[[], object]]] = {
        "port-in-use": {"Stop that program": lambda: past3.run("etcd-1", "systemctl stop other")},
        "data-no-space": {"enlarge it": lambda: on_small_disks(f"mount -o remount,size=1g {data}")},
        "unit-masked": {},
    }
    screen = ask(past3, "recover")
    while by_hand:  # A screen has the advice for one cause.
        code = re.findall(r"^cause +\[([a-z-]+)\]", screen.output, re.MULTILINE)[0]
        work = by_hand.pop(code)
        screen = follow(past3, screen, code, by_hand=work, is_over=not by_hand)
