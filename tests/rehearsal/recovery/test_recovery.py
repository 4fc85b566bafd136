"""Quorum is lost on lab hosts, and one command recovers the cluster with every acknowledged write."""

import re
from functools import partial
from pathlib import Path

import pytest

from lab import Lab
from lab.spec import Host
from lab.writer import Write
from tests import installs
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import edited, firewall, remove_firewall
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    chance,
    declared_lost,
    left_behind,
    run,
    run_installed,
    written,
)


def lost_hosts(lab: Lab) -> list[str]:
    """Return a random majority of the hosts. All tests get the same one, so they can share the broken state."""
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost", len(short)).sample(short, len(short) // 2 + 1))


def assert_recovered(lab: Lab, done: Done, writes: list[Write]) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    summary = done.summary
    assert summary["healthy"] == [host.name for host in lab.hosts]
    assert summary["missing"] == []
    assert summary["unknown_changes"] == []
    assert set(summary["steps"]) <= {"passed"}  # type: ignore[call-overload]
    assert summary["writable_at"]
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def within(limit: int, done: Done) -> Done:
    """Assert that the output has at most this many lines, apart from those that only a slow machine prints."""
    text = re.sub(r"^(\S+Z )?(waiting|running) .*\n( .*\n)*", "", done.output, flags=re.MULTILINE)
    assert len(text.splitlines()) <= limit, done.output
    return done


@pytest.mark.bare
def test_two_of_three_lose_power_and_data(lab3: Lab, tmp_path: Path) -> None:
    """The operator has no checkout: only the wheel, in a new virtual environment, and an empty directory."""
    venv = installs.with_dependencies(tmp_path / "venv", installs.build_wheel(tmp_path))
    (empty := tmp_path / "empty").mkdir()
    requorum = partial(run_installed, lab3, venv, empty)
    writes = broken(lab3, lost_hosts(lab3), "destroyed")
    checked = requorum("check")
    assert_outcome(checked, exit=1, outcome="failed", verdict="lost")
    assert f"requorum plan -i {lab3.inventory_path}" in checked.flat
    refused = within(30, requorum("recover", "--survivor", lab3.host(lost_hosts(lab3)[0]).name))
    assert_outcome(refused, exit=6, outcome="refused", verdict="unproven")
    assert refused.problems & {"survivor-not-eligible", "survivor-not-member"}, refused.output
    assert_outcome(within(50, requorum("plan")), exit=0, outcome="plan", verdict="lost")
    assert_recovered(lab3, within(60, requorum("recover", "-n", "2")), writes)
    assert_outcome(within(15, requorum("check")), exit=0, outcome="checks", verdict="healthy")
    assert_outcome(requorum("abort"), exit=0, outcome="aborted", verdict="healthy")
    assert sorted(path.name for path in empty.iterdir()) == ["backups", "reports"]


@pytest.mark.quick
def test_the_survivor_was_rebooted_and_serves_no_clients(past3: Lab) -> None:
    writes = broken(past3, lost_hosts(past3), "destroyed", reboot_survivor=True)
    [survivor] = {host.short for host in past3.hosts} - set(lost_hosts(past3))
    assert_explained(past3, survivor, "no-leader")
    assert_recovered(past3, run(past3), writes)


def test_three_of_five_hosts_with_unusual_settings(labs: Labs, tmp_path: Path) -> None:
    """Use sudo, another SSH port and data directory, other member names, quotes, a plain ExecStart and /mnt/backup.

    The survivors' etcd was started by hand, so the recovery must also enable it at boot.
    """
    lab = labs(
        members=5, user="ops", ssh_port=2222, data_dir="/srv/etcd", etcd_names="other", quoted=True, exec_start="plain"
    )
    lost = lost_hosts(lab)
    for host in lab.hosts:
        if host.short not in lost:
            lab.run(host, "systemctl disable etcd")
    writes = written(lab)
    lab.break_hosts(lost, "destroyed")
    inventory = edited(lab, tmp_path / "inventory.yaml", ("directory: /backup", "directory: /mnt/backup"))
    assert_recovered(lab, run(lab, "-n", "3", inventory=inventory), writes)


def test_members_with_two_peer_urls_and_closed_client_ports(lab3: Lab) -> None:
    """The survivor and one lost member have two peer URLs, which etcd sorts and etcd.conf lists in another order.

    No member reaches the client port of another, as if clients used a separate network.
    """
    two = [lab3.host(short) for short in ("etcd-0", "etcd-2")]
    for host in two:
        both = f"{second_peer_url(host)},{host.peer_url}"
        for key in ("LISTEN_PEER_URLS", "INITIAL_ADVERTISE_PEER_URLS"):
            lab3.run(host, f"sed -i 's#^ETCD_{key}=.*#ETCD_{key}={both}#' /etc/etcd/etcd.conf")
        listed = lab3.etcdctl(host, "member list").stdout.splitlines()
        [number] = [line.split(",")[0] for line in listed if host.etcd_name in line]
        lab3.etcdctl(host, f"member update {number} --peer-urls={both}")
        lab3.run(host, "systemctl restart etcd")
        lab3.wait_healthy(lab3.hosts)
    writes = written(lab3)
    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed")
    for host in lab3.hosts:
        firewall(lab3, host.short, port=2379)
    done = run(lab3)
    for host in lab3.hosts:
        remove_firewall(lab3, host.short)
    assert_recovered(lab3, done, writes)
    listed = lab3.etcdctl("etcd-0", "member list").stdout.splitlines()
    for host in two:  # the order differs: the test set the survivor's URLs, and Requorum the joiner's
        [line] = [line for line in listed if host.etcd_name in line]
        assert {host.peer_url, second_peer_url(host)} <= set(line.replace(" ", "").split(",")), line


def test_lost_hosts_are_added_when_they_are_back_as_new_machines(lab3: Lab, tmp_path: Path) -> None:
    """Hosts that are declared lost do not delay the recovery. The same command adds them later."""
    survivor, *lost = (host.short for host in lab3.hosts)
    inventory = declared_lost(lab3, lost, tmp_path / "inventory.yaml")
    writes = broken(lab3, lost, "dead")
    alone = run(lab3, inventory=inventory)
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost")
    assert alone.summary["missing"] == [lab3.host(host).name for host in lost]
    assert_cluster_complete(lab3, writes, [survivor])
    writes += written(lab3, 20, [survivor])

    lab3.boot(*lost, new=True)
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def second_peer_url(host: Host) -> str:
    return host.peer_url.replace(":2380", ":2381")
