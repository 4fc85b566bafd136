"""Quorum is lost on lab hosts, and one command recovers the cluster with every acknowledged write."""

import re
import shlex
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from lab import Lab, checksums
from lab.spec import Host
from lab.writer import Write
from tests import installs
from tests.rehearsal.helpers.hazards import firewall
from tests.rehearsal.helpers.meetings import remove_firewall, run_with_pause
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    chance,
    declared_lost,
    keep,
    left_behind,
    run,
    run_installed,
    state,
    written,
)

Labs = Callable[..., Lab]


def lost_hosts(lab: Lab) -> list[str]:
    """Return a random majority of the hosts. All tests get the same one, so they can share the broken state."""
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost", len(short)).sample(short, len(short) // 2 + 1))


def assert_recovered(lab: Lab, done: Done, writes: list[Write]) -> None:
    number = len(lab.hosts)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[f"{number} of {number} members"])
    summary = done.summary
    assert summary["healthy"] == [host.name for host in lab.hosts]
    assert summary["missing"] == []
    assert summary["unknown_changes"] == []
    assert set(summary["steps"]) <= {"passed"}  # type: ignore[call-overload]
    assert summary["writable_at"]
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def recovered(lab: Lab) -> list[Write]:
    """Bring the lab into the state after a recovery, and return the writes."""

    def make() -> list[Write]:
        writes = broken(lab, lost_hosts(lab), "destroyed")
        assert run(lab).exit == 0
        return writes

    return state(lab, "recovered", make)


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
    advice = f"requorum plan -i {lab3.inventory_path}"
    assert_outcome(requorum("check"), exit=1, outcome="failed", verdict="lost", says=[advice])
    refused = within(30, requorum("recover", "--survivor", lab3.host(lost_hosts(lab3)[0]).name))
    assert_outcome(refused, exit=6, outcome="refused", verdict="unproven", says=["[survivor-"])
    assert_outcome(within(50, requorum("plan")), exit=0, outcome="plan", verdict="lost", says=["`abort` rolls back"])
    assert_recovered(lab3, within(60, requorum("recover", "-n", "2")), writes)
    assert_outcome(within(15, requorum("check")), exit=0, outcome="checks", verdict="healthy")
    assert_outcome(requorum("abort"), exit=0, outcome="aborted", verdict="healthy")
    assert sorted(path.name for path in empty.iterdir()) == ["backups", "reports"]
    keep(lab3, "recovered", writes)


@pytest.mark.quick
def test_the_survivor_was_rebooted_and_serves_no_clients(past3: Lab) -> None:
    writes = broken(past3, lost_hosts(past3), "destroyed", reboot_survivor=True)
    [survivor] = {host.short for host in past3.hosts} - set(lost_hosts(past3))
    assert_explained(past3, survivor, "no-leader")
    assert_recovered(past3, run(past3), writes)


def test_hosts_with_non_default_settings(labs: Labs, tmp_path: Path) -> None:
    """Use sudo, another SSH port and data directory, other member names, quotes, a plain ExecStart and /mnt/backup.

    By default the lab logs in as root and starts etcd through `/bin/bash -c`.
    """
    lab = labs(user="ops", ssh_port=2222, data_dir="/srv/etcd", etcd_names="other", quoted=True, exec_start="plain")
    writes = broken(lab, lost_hosts(lab), "destroyed")
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(lab.inventory_path.read_text().replace("directory: /backup", "directory: /mnt/backup"))
    assert_recovered(lab, run(lab, inventory=inventory), writes)
    conf = lab.run(lost_hosts(lab)[0], "cat /etc/etcd/etcd.conf").stdout
    assert "ETCD_DATA_DIR=" in conf


@pytest.mark.system("5 members, 3 lost")
def test_three_of_five_with_workers(labs: Labs) -> None:
    lab = labs(members=5)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab, "-n", "3"), writes)


@pytest.mark.parametrize("release", ["bookworm", "bullseye", "trixie"])
@pytest.mark.parametrize("rebooted", [False, True], ids=["", "rebooted"])
def test_a_wal_that_begins_with_a_snapshot(labs: Labs, release: str, rebooted: bool) -> None:
    """This is true of every long-running cluster. The survivor starts from the snapshot, and joiners receive one."""
    lab = labs(release=release)
    for host in lab.hosts:
        lab.run(host, "echo ETCD_SNAPSHOT_COUNT=50 >> /etc/etcd/etcd.conf; systemctl restart etcd")
        lab.wait_healthy()
    writes = written(lab)
    for host in lab.hosts:
        assert ".snap" in lab.run(host, f"ls {lab.record.spec.data_dir}/member/snap").stdout
    lab.break_hosts(lost_hosts(lab), "destroyed", reboot_survivor=rebooted)
    assert_recovered(lab, run(lab), writes)


def test_no_member_reaches_the_client_port_of_another(lab3: Lab) -> None:
    """Clients use a separate network, or connect only to their own host."""
    writes = broken(lab3, lost_hosts(lab3), "destroyed")
    for host in lab3.hosts:
        firewall(lab3, host.short, port=2379)
    done = run(lab3)
    for host in lab3.hosts:
        remove_firewall(lab3, host.short)
    assert_recovered(lab3, done, writes)


def test_the_store_is_compacted_while_hosts_join(lab3: Lab, tmp_path: Path) -> None:
    """Masters compact every five minutes. This test does so several times a second."""
    lost = lost_hosts(lab3)
    writes = broken(lab3, lost, "destroyed")
    survivor = next(host for host in lab3.hosts if host.short not in lost)
    ctl = (
        f"{lab3.runtime.etcdctl} --endpoints {survivor.client_url} --cacert /etc/etcd/ca.crt --cert /etc/etcd/peer.crt"
    )
    put = f"{ctl} --key /etc/etcd/peer.key put compactor x -w json | grep -o '\"revision\":[0-9]*' | cut -d: -f2"
    compact = f"while :; do {ctl} --key /etc/etcd/peer.key compact $(($({put}) - 3)); sleep 0.3; done"
    begin = lambda: lab3.run(survivor, f"systemd-run --unit=compactor bash -c {shlex.quote(compact)}")  # noqa: E731
    done = run_with_pause(lab3, f"test_join[{lab3.host(lost[0]).name}] change 6", begin, tmp_path / "meet")
    lab3.run(survivor, "systemctl stop compactor")
    assert lab3.etcdctl(survivor, "get compactor").stdout
    assert_recovered(lab3, done, writes)


def test_four_of_seven(labs: Labs) -> None:
    lab = labs(members=7)
    writes = broken(lab, lost_hosts(lab), "destroyed")
    assert_recovered(lab, run(lab), writes)


@pytest.mark.parametrize("back", ["wiped", "new"])
def test_two_stay_dead_and_come_back_later(past3: Lab, tmp_path: Path, back: str) -> None:
    """Hosts that are declared lost do not delay the recovery. The same command adds them when they are back."""
    lost = lost_hosts(past3)
    survivor = next(host.short for host in past3.hosts if host.short not in lost)
    inventory = declared_lost(past3, lost, tmp_path / "inventory.yaml")
    writes = broken(past3, lost, "dead")
    alone = run(past3, inventory=inventory)
    sentence = f"1 of 3 members are healthy. Run the same command when {', '.join(lost)} are back."
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=[sentence])
    assert alone.summary["missing"] == [past3.host(one).name for one in lost]
    assert_cluster_complete(past3, writes, [survivor])
    writes += written(past3, 20, [survivor])

    again = run(past3, inventory=inventory)  # the lost hosts are still off
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy", says=[sentence])

    checked = run(past3, "checks/", inventory=inventory)
    assert_outcome(checked, exit=1, outcome="failed", verdict="healthy", says=["declared lost", "remove its entry"])

    past3.boot(*lost, wipe=back == "wiped", new=back == "new")
    done = run(past3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(past3, writes)
    assert left_behind(past3) == []


def test_restarts_and_reboots_after_a_recovery(lab3: Lab) -> None:
    """A leftover --force-new-cluster would destroy the cluster at one of these starts."""
    writes = recovered(lab3)
    assert left_behind(lab3) == []
    for host in lab3.hosts:
        lab3.run(host, "systemctl restart etcd")
        lab3.wait_healthy()
    for host in lab3.hosts:
        lab3.reboot(host)
        lab3.wait_healthy()
    lab3.reboot(*lab3.hosts)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_run_again_on_the_recovered_cluster(lab3: Lab) -> None:
    writes = recovered(lab3)
    before = lab3.checksums()
    done = run(lab3)
    assert checksums.changes(before, lab3.checksums()) == []
    says = ["3 of 3 members are healthy. There is nothing to do. Nothing was changed."]
    assert_outcome(done, exit=0, outcome="healthy", verdict="healthy", says=says)
    assert done.summary["changes_made"] == 0
    assert_cluster_complete(lab3, writes)


def test_initial_cluster_differs_from_the_member_list(lab3: Lab) -> None:
    """An extra entry fails the check, and a missing one gets a note. The runbook acts on neither."""
    recovered(lab3)
    first, last = lab3.hosts[0], lab3.hosts[2]
    lab3.run(first, "sed -i '/^ETCD_INITIAL_CLUSTER=/s|$|,old=https://192.0.2.9:2380|' /etc/etcd/etcd.conf")
    lab3.run(
        last, f"sed -i '/^ETCD_INITIAL_CLUSTER=/s|=.*|={last.name}=https://{last.address}:2380|' /etc/etcd/etcd.conf"
    )
    checked = run(lab3, "checks/")
    assert_outcome(checked, exit=1, outcome="failed", verdict="healthy", says=[
        f"FAILED   33  {first.name}", "lists old (https://192.0.2.9:2380), which is not a member",
        f"does not list the member {first.name}", f"ok       33  {last.name}",
    ])  # fmt: skip
    assert run(lab3).summary["verdict"] == "healthy"


def test_an_etcd_conf_that_cannot_be_read_is_refused(lab3: Lab) -> None:
    """The service keeps running with the settings it has loaded. test_runtimes.py covers static pods."""
    lost = lost_hosts(lab3)
    survivor = next(host for host in lab3.hosts if host.short not in lost)
    broken(lab3, lost, "destroyed")
    lab3.run(survivor, "sed -i '2i nonsense' /etc/etcd/etcd.conf")
    before = lab3.checksums()
    done = run(lab3)
    assert done.exit == 6, done.output
    assert "/etc/etcd/etcd.conf, line 2: expected NAME=VALUE or a comment, found '[redacted]'" in done.flat
    assert survivor.name in done.output
    assert "Traceback" not in done.output
    assert checksums.changes(before, lab3.checksums()) == []


def test_members_with_two_peer_urls(lab3: Lab) -> None:
    """The survivor and one lost member have two. etcd sorts the URLs, and etcd.conf lists them in another order."""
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
    done = run(lab3)
    assert_recovered(lab3, done, writes)
    listed = lab3.etcdctl("etcd-0", "member list").stdout.splitlines()
    for host in two:  # the order differs: the test set the survivor's URLs, and Requorum the joiner's
        [line] = [line for line in listed if host.etcd_name in line]
        assert {host.peer_url, second_peer_url(host)} <= set(line.replace(" ", "").split(",")), line


def second_peer_url(host: Host) -> str:
    return host.peer_url.replace(":2380", ":2381")
