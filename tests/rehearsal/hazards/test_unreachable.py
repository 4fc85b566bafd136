"""Hosts that Requorum or their peers cannot reach, although they may have their data."""

import re
from pathlib import Path

import pytest

from lab import Lab, client, wait
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LOST, edited, empty, firewall, line_of, remove_firewall, stop
from tests.rehearsal.helpers.runbook_runs import assert_outcome


@pytest.mark.follows("host-still-running", "host-login-failed")
def test_hosts_that_are_alive_are_not_given_up_and_ssh_is_repaired(past3: Lab) -> None:
    stop(past3, ["etcd-0", "etcd-2"])
    past3.run("etcd-1", "systemctl stop ssh.socket ssh.service")
    past3.run("etcd-2", "echo 'sshd: ALL' >> /etc/hosts.deny")
    screen = ask(past3, "recover")
    assert "--lost etcd-1" not in screen.flat
    by_hand = {"SSH": lambda: past3.run("etcd-1", "systemctl start ssh")}
    screen = follow(past3, screen, "host-still-running", by_hand=by_hand, is_over=False)
    by_hand = {"/etc/hosts.deny": lambda: past3.run("etcd-2", "sed -i '/^sshd/d' /etc/hosts.deny")}
    follow(past3, screen, "host-login-failed", by_hand=by_hand, rerun="recover")
    past3.wait_healthy()


@pytest.mark.follows("peer-port-blocked")
def test_partitioned_member_is_not_replaced(past3: Lab) -> None:
    firewall(past3, "etcd-0", both_ways=True)
    wait.until(lambda: not past3.healthy("etcd-0"), "etcd-0 has lost its leader", 30)
    past3.wait_healthy(LOST)
    screen = ask(past3, "recover")
    assert_outcome(screen, exit=6, outcome="refused", verdict="degraded", problems=["peer-port-blocked"])
    assert screen.summary["changes_made"] == 0
    done = follow(past3, screen, "peer-port-blocked", by_hand={"firewall": lambda: remove_firewall(past3, "etcd-0")})
    assert done.summary["changes_made"] == 0


@pytest.mark.follows("host-not-declared-lost", "member-not-in-inventory", "auth-enabled")
def test_incomplete_inventory_is_completed_as_advised(
    past3: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One host is dead. The inventory lacks the emptied host and the credentials."""
    root = ("--user", f"{client.ROOT.user}:{client.ROOT.password}")
    for host in past3.hosts:  # Otherwise Requorum could log in with a member's certificate.
        past3.etcdctl("etcd-0", *root, "user", "delete", host.name)
    witnesses.witness_of(past3).start_again()
    past3.break_hosts(["etcd-1"], "dead")
    empty(past3, ["etcd-2"])
    omitted = f"    {line_of(past3, 'etcd-2')}\n"
    inventory = edited(past3, tmp_path / "inventory.yaml", (omitted, ""), ("  auth:", "  # auth:"))

    def add_host() -> None:
        edited(past3, inventory, ("  auth:", "  # auth:"))

    screen = ask(past3, "plan", inventory=inventory)
    by_hand = {f"`address: {past3.host('etcd-2').address}`": add_host}
    codes = ("host-not-declared-lost", "member-not-in-inventory")
    screen = follow(past3, screen, *codes, by_hand=by_hand, is_over=False)

    def add_login() -> None:
        monkeypatch.setenv("ETCD_ROOT_PASSWORD", client.ROOT.password)
        [line] = re.findall(r"auth: \{.*\}", screen.output)
        edited(past3, inventory, ("  auth:", f"  {line}\n  # auth:"))

    follow(past3, screen, "auth-enabled", by_hand={"auth: {": add_login})
    past3.wait_healthy(["etcd-0"])
