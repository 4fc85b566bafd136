"""States that look like lost quorum but are not, and the reverse."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, client, network, shell, wait
from lab.parallel import in_parallel
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    change_a_value,
    edited,
    empty,
    firewall,
    follows,
    healthy,
    healthy_with_writes,
    leaves_out,
    line_of,
    plans_start,
    put,
    recovers,
    refused,
    remove_member,
    replaces_other_data,
    restarts,
    start,
    stop,
    wait_state,
    with_saved_writes,
    write_conf,
)
from tests.rehearsal.helpers.not_running import CAUSES, REPAIRED
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
)

Labs = Callable[..., Lab]


@pytest.mark.parametrize("declared", [False, True])
def test_unmounted_data_disk_is_refused(lab3: Lab, tmp_path: Path, declared: bool) -> None:
    """The directory under the mount point is not the member's data. A host that joined there would lose it at boot.

    Declaring the hosts lost gives up the unreadable data. The survivor then serves, but they may not join.
    """
    writes = healthy_with_writes(lab3)
    data = lab3.record.spec.data_dir
    script = f"""systemctl stop etcd; mv {data} /srv/disk
mkdir {data} && chown etcd: {data} && chmod 700 {data}
echo "/srv/disk {data} none bind,nofail 0 0" >> /etc/fstab; systemctl daemon-reload"""
    in_parallel(lambda host: lab3.run(host, script), LOST)
    says = [f"No file system is mounted at {data}, although one is configured", f"mount {data}"]
    if not declared:
        assert "--lost etcd" not in refused(lab3, "unproven", [*says, "[data-inaccessible]"]).flat
        return
    leaves_out(lab3, writes, LOST, says, inventory=declared_lost(lab3, LOST, tmp_path / "inventory.yaml"))
    for host in LOST:  # If the disk returns after all, its old member must not start.
        lab3.run(host, f"mount {data} && test -d {data}/member/wal")
        assert lab3.run(host, "systemctl start etcd; pidof etcd", check=False).stdout == ""


@pytest.mark.parametrize(
    "drop_in",
    [
        "EnvironmentFile=/etc/etcd/local.conf",
        "ExecStart=\nExecStart=/usr/bin/etcd --data-dir /srv/real",
    ],
    ids=["file", "flag"],
)
def test_overridden_data_directory_is_read(lab3: Lab, drop_in: str) -> None:
    """Two members are only stopped. The empty directory in their etcd.conf must not count as lost data."""
    healthy_with_writes(lab3)
    data = lab3.record.spec.data_dir
    script = f"""systemctl stop etcd; mv {data} /srv/real; mkdir {data} && chown etcd: {data} && chmod 700 {data}
echo ETCD_DATA_DIR=/srv/real > /etc/etcd/local.conf
mkdir -p /etc/systemd/system/etcd.service.d
printf '[Service]\n{drop_in}\n' > /etc/systemd/system/etcd.service.d/local.conf; systemctl daemon-reload"""
    in_parallel(lambda host: lab3.run(host, script), LOST)
    plans_start(lab3, ["3 members have their data"])


def test_healthy_member_with_different_data_is_replaced(lab3: Lab) -> None:
    """All members are healthy and at the same revision, but one value differs on etcd-2."""
    writes = healthy_with_writes(lab3)
    change_a_value(lab3, "etcd-2")
    replaces_other_data(lab3, "etcd-2", writes)


def _stop_sshd(lab: Lab, hosts: list[str]) -> None:
    for host in hosts:
        lab.run(host, "systemctl stop ssh.socket ssh.service")


def _listening_phrases(lab: Lab) -> list[str]:
    return [f"https://{lab.host(host).address}:2380 accepts connections from etcd-0.example.com" for host in LOST]


def test_host_declared_lost_whose_etcd_is_running_is_refused(lab3: Lab, tmp_path: Path) -> None:
    """The other two accept writes but are unreachable over SSH. Forcing etcd-0 would create a second cluster."""
    healthy_with_writes(lab3)
    stop(lab3, ["etcd-0"])
    _stop_sshd(lab3, LOST)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = [
        "The member is running, so it cannot count as lost",
        *_listening_phrases(lab3),
        "Fix SSH",
        "Or power the host off",
    ]
    refused(lab3, "unproven", says, inventory=inventory)
    assert lab3.healthy("etcd-1")


def test_host_declared_lost_whose_sshd_drops_connections_is_refused(lab3: Lab, tmp_path: Path) -> None:
    """These hosts have every write, so forcing the third member could lose some."""
    healthy_with_writes(lab3)
    stop(lab3, LOST)
    for host in LOST:
        lab3.run(host, "echo 'sshd: ALL' >> /etc/hosts.deny")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = ["[host-login-failed] etcd-1.example.com", "closes it before login", "/etc/hosts.deny", "power it off"]
    refused(lab3, "unproven", says, inventory=inventory)


def test_reprovisioned_host_declared_lost_does_not_block_the_recovery(lab3: Lab, tmp_path: Path) -> None:
    """It is reachable over SSH throughout, so it does not count as having come back during the run."""
    broken(lab3, LOST, "destroyed")
    stop(lab3, LOST)
    lab3.run("etcd-2", f"rm -rf /etc/etcd/etcd.conf {lab3.record.spec.data_dir}/*")
    done = run(lab3, inventory=declared_lost(lab3, ["etcd-2"], tmp_path / "inventory.yaml"))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["2 of 3 members", "etcd-2 is NOT FENCED"])


@pytest.mark.follows("host-still-running", "host-login-failed")
def test_hosts_that_are_alive_are_not_given_up_and_ssh_is_repaired(past3: Lab) -> None:
    stop(past3, ["etcd-0", "etcd-2"])
    _stop_sshd(past3, ["etcd-1"])
    past3.run("etcd-2", "echo 'sshd: ALL' >> /etc/hosts.deny")
    screen = ask(past3, "recover")
    assert "--lost etcd-1" not in screen.flat
    by_hand = {"Fix SSH": lambda: past3.run("etcd-1", "systemctl start ssh")}
    screen = follow(past3, screen, "host-still-running", by_hand=by_hand, is_over=False)
    by_hand = {"/etc/hosts.deny": lambda: past3.run("etcd-2", "sed -i '/^sshd/d' /etc/hosts.deny")}
    follow(past3, screen, "host-login-failed", by_hand=by_hand, rerun="recover")
    past3.wait_healthy()


def test_healthy_cluster_without_ssh_is_refused(lab3: Lab) -> None:
    healthy_with_writes(lab3)
    _stop_sshd(lab3, [host.short for host in lab3.hosts])
    each = [
        f"{host.name}: It is unreachable over SSH ({host.address} port 22 refuses connections" for host in lab3.hosts
    ]
    refused(lab3, "unproven", ["[no-host-reachable]", *each, "systemctl status sshd"])
    assert all(map(lab3.healthy, lab3.hosts))


@pytest.mark.follows("peer-port-blocked")
def test_partitioned_member_is_not_replaced(past3: Lab) -> None:
    firewall(past3, "etcd-0", both_ways=True)
    wait.until(lambda: not past3.healthy("etcd-0"), "etcd-0 has lost its leader", 30)
    past3.wait_healthy(LOST)
    screen = ask(past3, "recover")
    assert_outcome(screen, exit=6, outcome="refused", verdict="degraded", says=["cannot connect"])
    assert screen.summary["changes_made"] == 0
    namespace = network.namespace(past3.record, past3.host("etcd-0"))
    open_ports = ["ip", "netns", "exec", namespace, "nft", "delete table inet hazard"]
    done = follow(past3, screen, "peer-port-blocked", by_hand={"firewall": lambda: shell.run(open_ports)})
    assert done.summary["changes_made"] == 0


def test_partition_of_all_members_is_restartable(lab3: Lab) -> None:
    healthy_with_writes(lab3)
    for host in lab3.hosts:
        firewall(lab3, host.short, both_ways=True)
    wait.until(lambda: not any(map(lab3.healthy, lab3.hosts)), "no member has a leader", 30)
    refused(lab3, "restartable", ["[peer-port-blocked]", "cannot connect"])


@pytest.mark.parametrize("cause", REPAIRED)
def test_cause_is_corrected_when_a_member_with_data_does_not_run(lab3: Lab, cause: str) -> None:
    break_it, phrases = REPAIRED[cause]
    writes = healthy_with_writes(lab3)
    stop(lab3, ["etcd-2"])
    break_it(lab3)
    wait.until(lambda: not any(map(lab3.healthy, lab3.hosts)), "the quorum is lost", 30)
    restarts(lab3, writes, phrases)


@pytest.mark.parametrize("cause", CAUSES)
def test_cause_is_reported_when_a_member_with_data_does_not_run(lab3: Lab, cause: str) -> None:
    break_it, phrases = CAUSES[cause]
    healthy_with_writes(lab3)
    stop(lab3, ["etcd-2"])
    break_it(lab3)
    wait.until(lambda: not any(map(lab3.healthy, lab3.hosts)), "the quorum is lost", 30)
    if cause == "expired-server-certificate":  # Only clients are refused, so the two members keep their quorum.
        refused(lab3, "degraded", ["The cluster has quorum, but no member serves", *phrases])
    else:
        refused(lab3, "restartable", ["Do not force a new cluster", *phrases])


def test_rejected_member_addition_is_not_counted(lab3: Lab) -> None:
    """etcd commits the addition before rejecting it, so it is in every WAL. Two of four voters would be no quorum."""
    healthy_with_writes(lab3)
    add = f"member add another --peer-urls={lab3.host('etcd-1').peer_url}"

    def is_rejected() -> bool:  # for 5 s after its members connect, etcd refuses membership changes as unhealthy
        return "Peer URLs already exists" in lab3.etcdctl("etcd-0", add, check=False).stderr

    wait.until(is_rejected, "etcd rejects the URL of another member", 30)
    stop(lab3, ["etcd-0", "etcd-1"])
    empty(lab3, ["etcd-2"])
    plans_start(lab3, ["2 members have their data"])


def test_one_emptied_member_of_three_is_replaced_without_forcing(lab3: Lab) -> None:
    writes = broken(lab3, ["etcd-1"], "destroyed")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_two_emptied_members_of_five_are_replaced_without_forcing(labs: Labs) -> None:
    lab5 = labs(members=5)
    writes = broken(lab5, ["etcd-1", "etcd-3"], "destroyed")
    done = run(lab5)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["5 of 5 members"])
    assert_never_forced(done)
    assert_cluster_complete(lab5, writes)


def test_unreachable_host_that_may_have_the_newest_data_is_refused(labs: Labs) -> None:
    """It could not restore the quorum, but may have the only copy of a write. It must come up or be declared lost."""
    lab5 = labs(members=5)
    writes = broken(lab5, ["etcd-1", "etcd-2", "etcd-3"], "destroyed")
    lab5.power_off("etcd-4")
    refused(lab5, "unproven", ["rerun with `--lost etcd-4.example.com`"])
    lab5.boot("etcd-4")
    recovers(lab5, writes, [])


def test_reachable_host_declared_lost_counts_with_its_data(lab3: Lab, tmp_path: Path) -> None:
    healthy_with_writes(lab3)
    stop(lab3, LOST)
    empty(lab3, ["etcd-2"])
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = ["etcd-1.example.com: Its data is intact", "Start: etcd-1.example.com"]
    plans_start(lab3, says, inventory=inventory)


@pytest.mark.parametrize("quorum", [True, False])
def test_connection_lost_while_reading_the_wal_is_refused(lab3: Lab, tmp_path: Path, quorum: bool) -> None:
    """The stopped member is declared lost, but its data is unknown. It is not removed, and no other member is forced."""
    healthy_with_writes(lab3)
    stop(lab3, ["etcd-1"] if quorum else LOST)
    if not quorum:
        empty(lab3, ["etcd-2"])
    put(lab3, "etcd-1", "/usr/local/bin/cmp", "#!/bin/sh\npkill -KILL -f '^sshd: root'\nsleep 9\n", mode="0755")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = ["[data-not-read] etcd-1.example.com", "Rerun. If the connection is slow"]
    refused(lab3, "unproven", says, inventory=inventory)


def test_healthy_host_declared_lost_stays_a_member(lab3: Lab, tmp_path: Path) -> None:
    healthy_with_writes(lab3)
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    healthy(lab3, ["3 of 3 members"], inventory=inventory)


def test_reachable_host_declared_lost_without_data_rejoins(lab3: Lab, tmp_path: Path) -> None:
    """The members are lost but the hosts are not. Their crash-looping etcd may leave a database without a WAL."""
    writes = broken(lab3, LOST, "destroyed")
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    done = recovers(lab3, writes, ["The survivor is etcd-0.example.com"], inventory=inventory)
    assert re.search(r"etcd-1\.example\.com: Its data (is gone|has no WAL)", done.flat), done.output


def test_two_member_cluster_that_lost_one_is_recovered(lab3: Lab) -> None:
    """With two members, a quorum needs both."""
    writes = healthy_with_writes(lab3)
    remove_member(lab3, "etcd-2")
    wait_state(lab3, "etcd-2", "inactive")
    empty(lab3, ["etcd-1"])
    says = ["lists 2 voting members", "A quorum needs 2", "The survivor is etcd-0.example.com"]
    recovers(lab3, writes, says)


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

    follow(past3, screen, "auth-enabled", by_hand={"add this line": add_login})
    past3.wait_healthy(["etcd-0"])


def test_host_without_a_member_joins_without_forcing(lab3: Lab) -> None:
    """Its member was removed and its data deleted. The join is pending, and uses the existing quorum."""
    writes = healthy_with_writes(lab3)
    remove_member(lab3, "etcd-2")
    empty(lab3, ["etcd-2"])
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)


def _second_cluster(lab: Lab) -> None:
    empty(lab, ["etcd-2"])
    where = lab.host("etcd-2")
    write_conf(lab, "etcd-2", "ETCD_INITIAL_CLUSTER", f"{where.etcd_name}={where.peer_url}")
    write_conf(lab, "etcd-2", "ETCD_INITIAL_CLUSTER_TOKEN", "another")
    start(lab, ["etcd-2"])
    lab.wait_healthy(["etcd-2"])
    lab.etcdctl("etcd-2", "put", "only", "here")


def test_two_clusters_need_a_decision_whether_they_serve_or_not(lab3: Lab) -> None:
    writes = with_saved_writes(lab3, "two-clusters", lambda: _second_cluster(lab3))
    says = ["[other-cluster-bootstrapped]", "has: only.", "The data on etcd-2.example.com has", "--accept-loss"]
    refused(lab3, "unproven", says)
    stop(lab3, ["etcd-2"])
    refused(lab3, "unproven", says)
    stop(lab3, lab3.hosts)
    follows(lab3, refused(lab3, "unproven", says), "restartable", writes)
