"""`--preconditions` on a healthy cluster finds what would stop a recovery, and the advice for it works."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import edited, firewall, put, stop, take_port
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run

NEW_CONNECTIONS = "tcp flags & (syn | ack) == syn drop"
"""A firewall rule that leaves the members' open connections alone, so that the cluster stays healthy."""


def evaluate(lab: Lab, *arguments: str) -> Done:
    """Run `--preconditions`, and assert that it changes nothing."""
    before = lab.checksums()
    done = run(lab, "--preconditions", *arguments)
    assert checksums.changes(before, lab.checksums()) == []
    assert done.summary["changes_made"] == 0
    return done


def test_a_healthy_cluster_is_ready_until_it_has_obstacles(lab3: Lab) -> None:
    assert_outcome(evaluate(lab3), exit=0, outcome="preconditions", verdict="healthy")

    database = f"{lab3.record.spec.data_dir}/member/snap/db"
    lab3.run("etcd-2", f"chown root: {database}")  # etcd has it open, and would not start again
    assert_outcome(run(lab3, "checks/"), exit=1, outcome="failed", verdict="healthy", problems=["data-permissions"])
    lab3.run("etcd-2", f"chown etcd: {database}")

    lab3.run("etcd-0", "mkdir -p /backup && mount -t tmpfs -o size=1m tmpfs /backup")
    lab3.run("etcd-1", 'mv "$(command -v unshare)" /root/')
    lab3.run("etcd-2", "chmod 0 /etc/etcd/ca.crt")  # etcd reads it only when it starts
    firewall(lab3, "etcd-1", NEW_CONNECTIONS)
    codes = ["backup-no-space", "sandbox-tools-missing", "certificate-unreadable", "peer-port-blocked"]
    assert_outcome(evaluate(lab3, "-n3"), exit=6, outcome="refused", verdict="healthy", problems=codes)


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
