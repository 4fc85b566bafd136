"""Recover the etcd of a real Patroni cluster. No two primaries may ever accept writes, and no committed row may be lost."""

import json
import shutil
from pathlib import Path

import pytest

from lab import Lab, wait
from lab.parallel import in_parallel
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import empty, stop
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.logins import BY_PASSWORD, EXPORTED, ROOT, enable_auth, with_auth
from tests.rehearsal.helpers.patroni_clusters import LEADER_KEY, PACKAGES, PATRONICTL, Patroni
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, not_undone, run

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


def save_snapshot(lab: Lab, directory: Path) -> str:
    lab.etcdctl("etcd-0", "snapshot", "save", "/root/snapshot.db")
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


def switch_over(patroni: Patroni) -> None:
    """Change the primary, and let it commit rows that the former one does not receive. Patroni keeps running there."""
    patroni.lab.run("etcd-1", f"{PATRONICTL} switchover --candidate etcd-1 --force")
    assert patroni.wait_complete() == "etcd-1"
    stop_replication(patroni, "etcd-1")


def stop_replication(patroni: Patroni, primary: str) -> None:
    patroni.lab.run("etcd-0", f"ip rule add {NO_REPLICATION}")
    patroni.sql(primary, "select pg_terminate_backend(pid) from pg_stat_replication where application_name = 'etcd-0'")
    assert patroni.sql(primary, "insert into written values (0) returning id") == ["0"]
    assert patroni.sql("etcd-0", "select count(*) from written where id = 0") == ["0"]


def lose_data(patroni: Patroni, hosts: list[str]) -> None:
    empty(patroni.lab, hosts)
    wait.until(lambda: not patroni.writable(), "Patroni has demoted the primary", 60, every=0.5)


def assert_recovers(patroni: Patroni, verdict: str, *arguments: str) -> Done:
    done = run(patroni.lab, *arguments)
    assert (done.exit, done.summary["class"], done.summary["verdict"]) == (0, "recovered", verdict), done.output
    wait.until(lambda: bool(patroni.leader() and patroni.writable()), "Patroni has a primary", 90, every=1)
    patroni.lab.run("etcd-0", f"ip rule del {NO_REPLICATION}")
    patroni.systemctl("start", *patroni.nodes)
    primary = patroni.wait_complete()
    assert (patroni.leader(), patroni.overlaps(), patroni.lost_rows(primary)) == (primary, [], 0)
    assert patroni.sql(primary, "select id from written where id = 0") == ["0"]
    return done


def test_lagging_survivor_with_an_approved_plan(patroni: Patroni) -> None:
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    change_setting(patroni, LOST)
    lose_data(patroni, LOST)
    patroni.systemctl("restart", "etcd-0")  # It has seen no Raft term, and does not respond until etcd is back.
    planned = run(patroni.lab, "--plan")
    assert_outcome(planned, exit=0, outcome="plan", verdict="lost")
    assert LEADER_KEY in (planned.journal.with_name("plan.json")).read_text(encoding="utf-8")
    assert_recovers(patroni, "lost", "--plan-file", f"{planned.folder}/plan.json")
    assert json.loads(patroni.value("config"))["maximum_lag_on_failover"] == 7654321


def test_failsafe_primary_keeps_running_through_a_killed_restore(patroni: Patroni, tmp_path: Path) -> None:
    patroni.configure("failsafe_mode=true")
    wait.until(lambda: "etcd-2" in patroni.value("failsafe"), "failsafe mode is on", 60, every=1)
    arguments = ("--restore", save_snapshot(patroni.lab, tmp_path))
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    [started] = patroni.sql("etcd-1", "select pg_postmaster_start_time()")
    # If a clean shutdown of etcd interrupts the renewal of its lock, Patroni demotes the primary in spite of failsafe mode.
    in_parallel(lambda host: patroni.lab.run(host, "systemctl kill -s KILL etcd; systemctl stop etcd"), LOST)
    empty(patroni.lab, patroni.nodes)
    kill(patroni.lab, *arguments, after=At("remove_restored_patroni_keys", "RemoveKeys"))
    done = assert_recovers(patroni, "restore", *arguments)
    assert done.summary["revision_bump"]
    assert (patroni.leader(), patroni.sql("etcd-1", "select pg_postmaster_start_time()")) == ("etcd-1", [started])
    change_setting(patroni, patroni.nodes)  # Every node's watch works after the bump.


def test_lagging_survivor_on_the_v2_api(lab: Lab) -> None:
    for host in lab.hosts:
        lab.run(host, "echo ETCD_ENABLE_V2=true >> /etc/default/etcd && systemctl restart etcd")
    patroni = Patroni(lab, "etcd")
    patroni.bootstrap("etcd-0")
    leave_survivor_behind(patroni.lab)
    switch_over(patroni)
    lose_data(patroni, LOST)
    assert_recovers(patroni, "lost")


def test_removal_with_authentication_and_an_abort(lab3: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No Patroni runs here, so nothing writes the keys again."""
    report = json.dumps({"conn_url": "", "api_url": "http://127.0.0.1:8008/patroni"})
    values = {"config": '{"loop_wait":1,"retry_timeout":1}', "members/a": report, "leader": "a", "sync": "{}"}
    prefixes = ("/db/citus/0", "/db/citus/1", "/db/it's ours")
    for prefix in prefixes:
        for name, value in values.items():
            lab3.etcdctl("etcd-0", "put", f"{prefix}/{name}", value)
    lab3.etcdctl("etcd-0", "put", "/db/other/leader", "a")
    lab3.lead("etcd-1")  # If the survivor were the last leader, no key could be outdated.
    enable_auth(lab3)
    for name, value in EXPORTED.items():
        monkeypatch.setenv(name, value)
    inventory = with_auth(lab3, tmp_path, BY_PASSWORD)
    stop(lab3, ["etcd-0"])
    empty(lab3, LOST)
    before = lab3.checksums()
    kill(lab3, "--accept-failover", after=At("remove_patroni_keys", "RemoveKeys"), inventory=inventory)
    aborted = run(lab3, "--abort", inventory=inventory)
    assert (aborted.exit, not_undone(before, lab3.checksums())) == (0, []), aborted.output
    done = run(lab3, "--accept-failover", inventory=inventory)
    assert (done.exit, done.summary["verdict"]) == (0, "lost"), done.output
    for host in lab3.hosts:
        keys = lab3.etcdctl(host, "--user", ROOT, "get", "/db/", "--prefix", "--keys-only").stdout.strip().split("\n\n")
        assert keys == [*(f"{prefix}/members/a" for prefix in prefixes), "/db/other/leader"]
