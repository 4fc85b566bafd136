"""Recover the etcd of a real Patroni cluster. No two primaries may ever accept writes, and no committed row may be lost."""

import json
import shutil
import time
from pathlib import Path

import pytest

from lab import Lab, wait
from lab.parallel import in_parallel
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import edited, empty, firewall, stop
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, PASSWORD, ROOT, enable_auth, with_auth
from tests.rehearsal.helpers.meetings import remove_firewall
from tests.rehearsal.helpers.patroni_clusters import LEADER_KEY, PACKAGES, PATRONICTL, Patroni
from tests.rehearsal.helpers.restores import kill_after
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, not_undone, run
from tests.rehearsal.helpers.sabotage import sabotaged

LOST = ["etcd-1", "etcd-2"]
NO_REPLICATION = "ipproto tcp dport 5432 prohibit"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(release="trixie", layout="debian", packages=PACKAGES)


@pytest.fixture
def patroni(lab: Lab) -> Patroni:
    cluster = Patroni(lab)
    cluster.bootstrap("etcd-0")
    return cluster


def save_snapshot(lab: Lab, directory: Path, *login: str) -> str:
    lab.etcdctl("etcd-0", *login, "snapshot", "save", "/root/snapshot.db")
    return str(shutil.copy(lab.record.upper(lab.host("etcd-0")) / "root/snapshot.db", directory))


def leave_survivor_behind(lab: Lab) -> None:
    stop(lab, ["etcd-0"])
    lab.wait_healthy(LOST)
    for host in LOST * 3:  # Patroni rejects a lower Raft term than it has seen
        lab.lead(host)


def change_setting(patroni: Patroni, nodes: list[str]) -> None:
    """Set `maximum_lag_on_failover` to 7654321, and wait until these nodes have read that from etcd."""
    patroni.configure("maximum_lag_on_failover=7654321")
    saved = "grep -q 7654321 /var/lib/postgresql/orders/patroni.dynamic.json && echo yes || true"
    wait.until(lambda: all(patroni.lab.run(node, saved).stdout for node in nodes), "the nodes have the setting", 90)


def switch_over(patroni: Patroni, to: str = "etcd-1") -> None:
    """Change the primary, and let it commit rows that the former one does not receive. Patroni keeps running there."""
    patroni.lab.run(to, f"{PATRONICTL} switchover --candidate {to} --force")
    assert patroni.wait_complete() == to
    stop_replication(patroni, to)


def stop_replication(patroni: Patroni, primary: str) -> None:
    patroni.lab.run("etcd-0", f"ip rule add {NO_REPLICATION}")
    patroni.sql(primary, "select pg_terminate_backend(pid) from pg_stat_replication where application_name = 'etcd-0'")
    assert patroni.sql(primary, "insert into written values (0) returning id") == ["0"]
    assert patroni.sql("etcd-0", "select count(*) from written where id = 0") == ["0"]


def lose_data(patroni: Patroni, hosts: list[str]) -> None:
    empty(patroni.lab, hosts)
    wait.until(lambda: not patroni.writable(), "Patroni has demoted the primary", 60, every=0.5)


def assert_recovers(patroni: Patroni, verdict: str, *arguments: str, inventory: Path | None = None) -> Done:
    done = run(patroni.lab, *arguments, inventory=inventory)
    assert (done.exit, done.summary["class"], done.summary["verdict"]) == (0, "recovered", verdict), done.output
    wait.until(lambda: bool(patroni.leader() and patroni.writable()), "Patroni has a primary", 90, every=1)
    patroni.lab.run("etcd-0", f"ip rule del {NO_REPLICATION}")
    patroni.systemctl("start", *patroni.nodes)
    primary = patroni.wait_complete()
    assert (patroni.leader(), patroni.overlaps(), patroni.lost_rows(primary)) == (primary, [], 0)
    assert patroni.sql(primary, "select id from written where id = 0") == ["0"]
    return done


@pytest.mark.parametrize("outage", ["restore", "salvage", "lagging survivor"])
def test_patroni_logs_in_again_by_itself(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, outage: str
) -> None:
    """Its token has a Raft index that the recovered cluster would not reach for a long time."""
    enable_auth(lab)
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", PASSWORD)
    inventory = with_auth(lab, tmp_path, BY_PASSWORD)
    patroni = Patroni(lab, login={"username": "root", "password": PASSWORD})
    patroni.bootstrap("etcd-0")
    arguments = ["--restore", save_snapshot(lab, tmp_path, "--user", ROOT)] if outage == "restore" else []
    if outage == "lagging survivor":
        stop(lab, ["etcd-0"])
    # Listing the alarms adds an entry, and needs no slow login.
    lab.run("etcd-1", "for _ in $(seq 600); do etcdctl alarm list || exit; done")
    patroni.systemctl("restart", "etcd-1")  # It logs in now.
    patroni.systemctl("restart", "etcd-2")
    patroni.wait_complete()
    show_pid = "systemctl show patroni -p MainPID"
    processes = [lab.run(node, show_pid).stdout for node in patroni.nodes]

    if outage == "salvage":
        stop(lab, lab.hosts)
        for node in patroni.nodes:
            lab.run(node, f"head -c 65536 /dev/urandom > {lab.record.spec.data_dir_of(lab.host(node))}/member/snap/db")
    lose_data(patroni, {"restore": patroni.nodes, "salvage": [], "lagging survivor": LOST}[outage])
    done = run(lab, *arguments, inventory=inventory)
    assert done.exit == 0, done.output

    patroni.wait_complete(within=60)
    change_setting(patroni, patroni.nodes)
    assert [lab.run(node, show_pid).stdout for node in patroni.nodes] == processes


def test_lagging_survivor_with_an_approved_plan(patroni: Patroni) -> None:
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    change_setting(patroni, LOST)
    lose_data(patroni, LOST)
    patroni.systemctl("restart", "etcd-0")  # It has seen no Raft term, and does not respond until etcd is back.
    planned = run(patroni.lab, "--plan")
    assert "removed before etcd serves: leader, sync, failover, failsafe, config" in planned.flat, planned.output
    assert_recovers(patroni, "lost", "--plan-file", f"{planned.folder}/plan.json")
    assert json.loads(patroni.value("config"))["maximum_lag_on_failover"] == 7654321


def test_survivor_shows_the_old_leader_key_until_it_is_stopped(patroni: Patroni) -> None:
    lab = patroni.lab
    lab.lead("etcd-1")
    firewall(lab, "etcd-0", both_ways=True)
    firewall(lab, "etcd-0", "reject with tcp reset", port=2379)
    lab.run("etcd-0", "kill -STOP $(pidof etcd)")
    # A node that watches etcd-0 sees no change until its watch times out, and would miss the switchover.
    change_setting(patroni, patroni.nodes)
    switch_over(patroni)
    lose_data(patroni, LOST)
    remove_firewall(lab, "etcd-0")
    since = int(time.time())
    lab.run("etcd-0", "kill -CONT $(pidof etcd)")
    log = f"journalctl -u patroni --since @{since}"
    wait.until(lambda: "Lock owner: etcd-0" in lab.run("etcd-0", log).stdout, "it reads the old key", 60, every=1)
    assert_recovers(patroni, "lost")


def test_synchronous_mode_and_a_killed_recovery(patroni: Patroni) -> None:
    def standby() -> str:
        return json.loads(patroni.value("sync") or "{}").get("sync_standby") or ""

    patroni.configure("synchronous_mode=true")
    wait.until(standby, "there is a synchronous standby", 60, every=1)
    leave_survivor_behind(patroni.lab)
    switch_over(patroni, standby())
    lose_data(patroni, LOST)
    kill_after(patroni.lab, "RemoveKeys")
    assert_recovers(patroni, "lost")
    wait.until(standby, "there is a synchronous standby again", 60, every=1)


@pytest.mark.parametrize("verdict", ["lost", "restore"])
def test_failsafe_primary_keeps_running(patroni: Patroni, tmp_path: Path, verdict: str) -> None:
    patroni.configure("failsafe_mode=true")
    wait.until(lambda: "etcd-2" in patroni.value("failsafe"), "failsafe mode is on", 60, every=1)
    arguments = ("--restore", save_snapshot(patroni.lab, tmp_path)) if verdict == "restore" else ()
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    [started] = patroni.sql("etcd-1", "select pg_postmaster_start_time()")
    # If a clean shutdown of etcd interrupts the renewal of its lock, Patroni demotes the primary in spite of failsafe mode.
    in_parallel(lambda host: patroni.lab.run(host, "systemctl kill -s KILL etcd; systemctl stop etcd"), LOST)
    empty(patroni.lab, patroni.nodes if arguments else LOST)
    done = assert_recovers(patroni, verdict, *arguments)
    assert done.summary["revision_bump"]
    assert (patroni.leader(), patroni.sql("etcd-1", "select pg_postmaster_start_time()")) == ("etcd-1", [started])
    change_setting(patroni, patroni.nodes)  # Every node's watch works after the bump.


def test_old_snapshot_of_a_paused_cluster_and_a_killed_restore(patroni: Patroni, tmp_path: Path) -> None:
    patroni.lab.run("etcd-1", f"{PATRONICTL} pause --wait")
    snapshot = save_snapshot(patroni.lab, tmp_path)
    patroni.lab.run("etcd-1", f"{PATRONICTL} resume --wait")
    switch_over(patroni)
    lose_data(patroni, patroni.nodes)
    kill_after(patroni.lab, "RemoveKeys", "--restore", snapshot)
    assert_recovers(patroni, "restore", "--restore", snapshot)


@pytest.fixture
def standby(lab: Lab) -> Patroni:
    cluster = Patroni(lab)
    cluster.bootstrap_standby()
    return cluster


def wait_for_standby_leader(standby: Patroni) -> None:
    """Wait until the node that the leader key names says that it holds the lock. A kept key alone does not show that."""
    log = f"journalctl -u patroni --since @{int(time.time()) + 1}"

    def has_lock() -> bool:
        leader = standby.leader()
        return bool(leader) and "standby leader with the lock" in standby.lab.run(leader, log, check=False).stdout

    wait.until(has_lock, "a standby leader holds the lock", 90, every=1)


def assert_resumes(standby: Patroni) -> None:
    assert json.loads(standby.value("config"))["pause"] is True
    standby.lab.run("etcd-0", f"{PATRONICTL} resume --wait")
    assert "pause" not in json.loads(standby.value("config"))
    wait_for_standby_leader(standby)
    standby.replicate(2)
    assert [standby.sql(node, "select pg_is_in_recovery()") for node in standby.nodes] == [["t"]] * 3


def test_paused_standby_cluster(standby: Patroni) -> None:
    lab = standby.lab
    lab.run("etcd-0", f"{PATRONICTL} pause --wait")
    leave_survivor_behind(lab)  # If it were the last leader, no key could be outdated.
    empty(lab, LOST)
    says = ["keeps leader and config", "is paused, and its settings may be outdated"]
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=says)
    wait_for_standby_leader(standby)
    assert standby.leader() == "etcd-0"
    lab.etcdctl("etcd-0", "del", LEADER_KEY)  # The cluster must also be resumable if that key has expired.
    assert_resumes(standby)


def test_snapshot_from_before_a_standby_cluster_was_paused(standby: Patroni, tmp_path: Path) -> None:
    lab = standby.lab
    restore = "--restore", save_snapshot(lab, tmp_path)
    lab.run("etcd-0", f"{PATRONICTL} pause --wait")
    empty(lab, lab.hosts)
    refused = run(lab, *restore)
    assert (refused.exit, "would elect no leader. It is paused" in refused.flat) == (6, True), refused.output
    send = "curl -X PUT -d @patroni.dynamic.json"
    assert_outcome(run(lab, *restore, "--accept-failover"), exit=0, outcome="recovered", verdict="restore", says=[send])
    lab.etcdctl("etcd-0", "del", LEADER_KEY)  # as if it had expired before the leader could write the settings
    lab.etcdctl("etcd-0", "del", "/service/orders/config")

    def has_settings() -> bool:
        url = f"http://{lab.host('etcd-0').address}:8008/config"
        request = f"urlopen(Request('{url}', open(0, 'rb').read(), method='PUT'))"  # These hosts have no curl.
        script = f"from urllib.request import Request, urlopen; {request}"
        lab.run("etcd-0", f'python3 -c "{script}" < /var/lib/postgresql/orders/patroni.dynamic.json', check=False)
        return bool(standby.value("config"))

    wait.until(has_settings, "etcd has Patroni's settings", 60, every=1)
    assert_resumes(standby)


def test_replay_to_a_revision_before_a_switchover(patroni: Patroni, tmp_path: Path) -> None:
    inventory = edited(patroni.lab, tmp_path / "bump.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: true\n"))
    revision = json.loads(patroni.lab.etcdctl("etcd-0", "get key -w json").stdout)["header"]["revision"]
    switch_over(patroni)
    done = assert_recovers(patroni, "restore", "--to-revision", str(revision), "--accept-loss", inventory=inventory)
    assert done.summary["revision_bump"]


def test_missing_nodes_need_a_decision(patroni: Patroni) -> None:
    lab = patroni.lab
    leave_survivor_behind(lab)
    switch_over(patroni)
    lose_data(patroni, LOST)
    patroni.systemctl("restart", *LOST)
    says = ["The node that was the primary last may be missing", "If you agree with this decision", "--accept-failover"]
    assert_outcome(run(lab), exit=6, outcome="refused", verdict="lost", says=says)
    patroni.systemctl("stop", "etcd-0", "etcd-2")
    assert_recovers(patroni, "lost", "--accept-failover")


def test_lagging_survivor_on_the_v2_api(lab: Lab) -> None:
    for host in lab.hosts:
        lab.run(host, "echo ETCD_ENABLE_V2=true >> /etc/default/etcd && systemctl restart etcd")
    patroni = Patroni(lab, "etcd")
    patroni.bootstrap("etcd-0")
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    lose_data(patroni, LOST)
    assert_recovers(patroni, "lost")


@pytest.mark.parametrize("verdict", ["lost", "restore"])
def test_removal_with_authentication_a_bump_and_an_abort(
    lab3: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, verdict: str
) -> None:
    """No Patroni runs here, so nothing writes the keys again."""
    report = json.dumps({"conn_url": "", "api_url": "http://127.0.0.1:8008/patroni"})
    values = {"config": '{"loop_wait":1,"retry_timeout":1}', "members/a": report, "leader": "a", "sync": "{}"}
    prefixes = ("/db/citus/0", "/db/citus/1", "/db/it's ours")
    for prefix in prefixes:
        for name, value in values.items():
            lab3.etcdctl("etcd-0", "put", f"{prefix}/{name}", value)
    lab3.etcdctl("etcd-0", "put", "/db/other/leader", "a")
    enable_auth(lab3)
    for name, value in EXPORTED.items():
        monkeypatch.setenv(name, value)
    settings = f"\netcd:\n  auth: {BY_PASSWORD}\n  bump_revision: {'true' if verdict == 'lost' else 'auto'}\n"
    inventory = edited(lab3, tmp_path / "auth.yaml", ("\netcd:\n", settings))
    arguments = ["--accept-failover"]
    if verdict == "restore":
        arguments += ["--restore", save_snapshot(lab3, tmp_path, "--user", ROOT)]
    stop(lab3, lab3.hosts)
    empty(lab3, LOST if verdict == "lost" else lab3.hosts)
    before = lab3.checksums()
    killed = sabotaged(lab3, {"change": "RemoveKeys", "how": "after"}, *arguments, inventory=inventory)
    assert killed.returncode == -9, killed.stdout
    aborted = run(lab3, "--abort", inventory=inventory)
    assert (aborted.exit, not_undone(before, lab3.checksums())) == (0, []), aborted.output
    done = run(lab3, *arguments, inventory=inventory)
    assert (done.exit, done.summary["verdict"]) == (0, verdict), done.output
    for host in lab3.hosts:
        keys = lab3.etcdctl(host, "--user", ROOT, "get", "/db/", "--prefix", "--keys-only").stdout.strip().split("\n\n")
        assert keys == [*(f"{prefix}/members/a" for prefix in prefixes), "/db/other/leader"]
