"""Hosts whose data belongs to another history: a new cluster under the old IDs, a manual force, or a copy."""

import re
import tarfile
from pathlib import Path

import pytest

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    assert_never_forced,
    bootstrap_cluster,
    empty,
    force_by_hand,
    inventory_with_survivor,
    recovers,
    start,
    stop,
    write_conf,
)
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    run,
    written,
)
from tests.stored_keys import keys_at

NEW_KEYS = [b"/new/a", b"/new/b"]
NEW_VALUE = "only-in-the-other-cluster"


def _write_new_keys(lab: Lab, host: str) -> None:
    for key in NEW_KEYS:
        lab.etcdctl(host, f"put {key.decode()} {NEW_VALUE}")


def _accepting(lab: Lab, directory: Path) -> Path:
    return inventory_with_survivor(lab, directory / "inventory.yaml", "etcd-0", "  accept_loss: true\n")


def _assert_backed_up_and_discarded(lab: Lab, done: Done, host: str) -> None:
    with tarfile.open(done.copies / f"{host}.example.com-data.tar.gz") as archive:
        database = archive.extractfile(next(one for one in archive if one.name.endswith("member/snap/db")))
        assert database is not None
        assert set(NEW_KEYS) <= keys_at(database.read()).keys()
    assert lab.etcdctl(host, "get --prefix /new/").stdout == ""
    assert NEW_VALUE not in done.output + done.journal.read_text(encoding="utf-8")


def _start_survivor(lab: Lab) -> None:
    start(lab, ["etcd-0"])
    log = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show etcd -p InvocationID --value) | grep -c 'elected leader' || true"
    wait.until(lambda: int(lab.run("etcd-0", log).stdout) > 0, "etcd-0 follows the other leader", 30)


@pytest.mark.follows("other-cluster-bootstrapped")
def test_original_data_replaces_the_cluster_of_an_emptied_majority(past3: Lab) -> None:
    stop(past3, past3.hosts)
    empty(past3, LOST)
    for host in LOST:
        write_conf(past3, host, "ETCD_INITIAL_CLUSTER_STATE", "new")
    start(past3, LOST)
    past3.wait_healthy(LOST)
    past3.etcdctl("etcd-1", "put", "only", "here")
    stop(past3, LOST)  # The witness would take that cluster for its own, and write to it.
    follow(past3, ask(past3, "plan"), "other-cluster-bootstrapped")


def test_running_survivor_is_stopped_first_and_an_abort_protects_it(lab3: Lab, tmp_path: Path) -> None:
    """It follows the other cluster's leader, and would take its entries once that WAL is the longer one."""
    writes = written(lab3)
    bootstrap_cluster(lab3, LOST)
    _write_new_keys(lab3, "etcd-1")
    _start_survivor(lab3)
    refusal = run(lab3)
    assert_outcome(refusal, exit=6, outcome="refused", verdict="unproven", problems=["other-cluster-bootstrapped"])
    assert refusal.summary["changes_made"] == 0

    # The survivor disturbs the other cluster's elections. Whenever that cluster serves, only the flag stops it.
    inventory = _accepting(lab3, tmp_path)
    kill(lab3, "--survivor", "etcd-0", after=At(step="list_only_survivor"), inventory=inventory)
    assert_outcome(run(lab3, "--abort", inventory=inventory), exit=0, outcome="aborted", verdict="lost")
    assert [bool(lab3.run(host, "pidof etcd || true").stdout) for host in lab3.hosts] == [True, False, False]

    done = recovers(lab3, writes, inventory=inventory)
    assert "list_discarded_keys" in done.passed_steps
    assert "/new/a" in done.report.read_text(encoding="utf-8")
    _assert_backed_up_and_discarded(lab3, done, "etcd-2")


def _cluster_of_one(lab: Lab) -> list[Write]:
    """Grow a cluster from etcd-2 as kubeadm does. Then empty that host, which bootstraps alone under the old IDs."""
    first, urls = "etcd-2", {host.short: f"https://{host.address}:2380" for host in lab.hosts}
    names = {one: lab.run(one, ". /etc/etcd/etcd.conf; printf %s $ETCD_NAME").stdout for one in urls}
    empty(lab, lab.hosts)
    joined: list[str] = []
    for host in (first, "etcd-0", "etcd-1"):
        if joined:
            add = f"member add {names[host]} --peer-urls {urls[host]}"
            wait.until(lambda add=add: lab.etcdctl(first, add, check=False).returncode == 0, "the member is added", 30)  # type: ignore[misc]
        write_conf(lab, host, "ETCD_INITIAL_CLUSTER_STATE", "existing" if joined else "new")
        joined.append(host)
        write_conf(lab, host, "ETCD_INITIAL_CLUSTER", ",".join(f"{names[one]}={urls[one]}" for one in joined))
        start(lab, [host])
        lab.wait_healthy(joined)
    writes = written(lab)
    bootstrap_cluster(lab, [first])
    _write_new_keys(lab, first)
    return writes


def test_first_host_bootstraps_alone_next_to_a_quorum(lab3: Lab, tmp_path: Path) -> None:
    """The other two still have quorum, so nothing is forced. Their leader may append to the new WAL and crash it."""
    writes, inventory = _cluster_of_one(lab3), _accepting(lab3, tmp_path)
    start(lab3, ["etcd-0", "etcd-1"])
    lab3.wait_healthy(["etcd-0", "etcd-1"])
    done = run(lab3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    _assert_backed_up_and_discarded(lab3, done, "etcd-2")


@pytest.mark.follows("split-history")
def test_stopped_forced_member_next_to_the_old_quorum_is_refused(past3: Lab) -> None:
    """If started, etcd-0 would serve as a second cluster and reject the others as removed. No counter reveals this."""
    writes = written(past3)
    stop(past3, LOST)
    force_by_hand(past3)
    for number in range(20):
        past3.etcdctl("etcd-0", "put", f"apart/{number}", "x")
    stop(past3, ["etcd-0"])
    start(past3, LOST)
    past3.wait_healthy(LOST)
    writes += written(past3, LATER, LOST)

    screen = ask(past3, "plan")
    assert "apart/0" in screen.flat
    assert "systemctl start" not in screen.flat
    follow(past3, screen, "split-history")
    assert_cluster_complete(past3, writes)


def test_member_running_on_two_hosts_loses_no_write(lab3: Lab) -> None:
    """etcd-2 runs on a copy of etcd-0's data. The two take each other's connections, so either may be serving."""
    writes = written(lab3)
    stop(lab3, lab3.hosts)
    data = lab3.record.spec.data_dir
    archive = lab3.run("etcd-0", f"tar -C {data} -Szc member | base64").stdout
    unpack = f"rm -rf {data}/member && base64 -d | tar -C {data} -Szx && chown -R etcd: {data}/member"
    lab3.run("etcd-2", unpack, stdin=archive)
    start(lab3, lab3.hosts)
    wait.until(lambda: lab3.run("etcd-2", "pgrep -x etcd", check=False).returncode == 0, "etcd-2 runs", 30)
    done = run(lab3)
    for _ in range(3):  # Each survey may find another one serving, so the operator follows each refusal.
        if done.exit == 6:
            assert done.summary["changes_made"] == 0, done.output
            flags = re.findall(r"(?m)^ +pytest runbook/ .* --reports \S+(.*)$", done.output)[-1]
            done = run(lab3, *flags.split())
    assert done.exit == 0, done.output
    assert_cluster_complete(lab3, writes)
