"""Recovery from the original data after emptied hosts have bootstrapped a cluster under the old IDs."""

import json
import tarfile
from pathlib import Path

import pytest

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    bootstrap_cluster,
    empty,
    inventory_with_survivor,
    recovers,
    start,
    with_saved_writes,
    write_conf,
)
from tests.rehearsal.helpers.interrupted_steps import killed
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, not_undone, run, written
from tests.stored_keys import keys_at

REFUSAL = ["[other-cluster-bootstrapped]", "--survivor etcd-0.example.com --accept-loss"]
BOOTSTRAPPED_ALONE = "etcd-2.example.com started without data and has bootstrapped another cluster"
NEW_KEYS = [b"/new/a", b"/new/b"]
DIFFERENCE = "has: /new/a, /new/b"
NEW_VALUE = "only-in-the-other-cluster"


def _write_new_keys(lab: Lab, host: str) -> None:
    for key in NEW_KEYS:
        lab.etcdctl(host, f"put {key.decode()} {NEW_VALUE}")


def _other_cluster(lab: Lab) -> list[Write]:
    """Leave etcd-0 stopped with the data, and the others serving a cluster of their own with two keys."""

    def make() -> None:
        bootstrap_cluster(lab, LOST)
        _write_new_keys(lab, "etcd-1")

    return with_saved_writes(lab, "other-cluster", make)


def _accepting(lab: Lab, directory: Path, survivor: str = "etcd-0") -> Path:
    return inventory_with_survivor(lab, directory / "inventory.yaml", survivor, "  accept_loss: true\n")


def _assert_refused(lab: Lab, *says: str) -> None:
    done = run(lab)
    assert_outcome(done, exit=6, outcome="refused", verdict="unproven", says=says)
    assert done.summary["changes_made"] == 0


def _assert_backed_up_and_discarded(lab: Lab, done: Done, host: str) -> None:
    assert done.folder is not None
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


def test_stopped_survivor_is_recovered_with_the_two_lines(lab3: Lab, tmp_path: Path) -> None:
    writes, inventory = _other_cluster(lab3), _accepting(lab3, tmp_path)
    contents = ["etcd-0.example.com - no 201", "etcd-1.example.com bootstrapped yes 3 2", DIFFERENCE]
    _assert_refused(lab3, *REFUSAL, *contents)
    assert_outcome(run(lab3, "--plan", inventory=inventory), exit=0, outcome="plan", verdict="lost", says=contents)
    done = recovers(lab3, writes, [*contents, "Remove `accept_loss: true`"], inventory=inventory)
    assert DIFFERENCE in done.report.read_text(encoding="utf-8")
    _assert_backed_up_and_discarded(lab3, done, "etcd-1")
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="healthy", verdict="healthy")


@pytest.mark.bump_revision(False)
def test_abort_and_resume(lab3: Lab, tmp_path: Path) -> None:
    writes, inventory = _other_cluster(lab3), _accepting(lab3, tmp_path)
    before = lab3.checksums()
    killed(lab3, "test_list_only_survivor[etcd-0.example.com] change 1", "after", inventory)
    aborted = run(lab3, "--abort", inventory=inventory)
    assert_outcome(aborted, exit=0, outcome="aborted", verdict="lost")
    lab3.wait_healthy(LOST)
    assert [line for line in not_undone(before, lab3.checksums()) if "etcd-0" in line] == []
    assert NEW_VALUE in lab3.etcdctl("etcd-2", "get --prefix /new/").stdout
    for point in (
        "test_fence_emptied[etcd-1.example.com] change 1",
        "test_force_new_cluster[etcd-0.example.com] change 7",
        "test_restart_without_force[etcd-0.example.com] change 1",
    ):
        killed(lab3, point, "after", inventory)
    assert_outcome(run(lab3, inventory=inventory), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab3, writes)


def test_running_survivor_is_stopped_first_and_an_abort_protects_it(lab3: Lab, tmp_path: Path) -> None:
    """It follows the other cluster's leader, and would take its entries once that WAL is the longer one."""
    writes, inventory = _other_cluster(lab3), _accepting(lab3, tmp_path)
    _start_survivor(lab3)
    _assert_refused(lab3, *REFUSAL, "Decide soon: etcd is running on etcd-0.example.com")
    killed(lab3, "test_list_only_survivor[etcd-0.example.com] change 1", "after", inventory)
    assert_outcome(run(lab3, "--abort", inventory=inventory), exit=0, outcome="aborted", verdict="lost")
    assert [bool(lab3.run(host, "pidof etcd || true").stdout) for host in lab3.hosts] == [True, False, False]
    _assert_backed_up_and_discarded(lab3, recovers(lab3, writes, [DIFFERENCE], inventory=inventory), "etcd-2")


def test_survivor_that_serves_together_with_the_other_cluster(lab3: Lab, tmp_path: Path) -> None:
    """The other WAL has overtaken the survivor's in the same term, so all three are healthy with different data."""
    writes, inventory = _other_cluster(lab3), _accepting(lab3, tmp_path)
    client = lab3.client("etcd-1")
    for number in range(300):
        client.put(b"/overtake/%d" % number, b"")
    client.close()
    _start_survivor(lab3)
    lab3.wait_healthy()
    _assert_refused(lab3, *REFUSAL)
    done = recovers(lab3, writes, [DIFFERENCE, "is serving with that cluster"], inventory=inventory)
    _assert_backed_up_and_discarded(lab3, done, "etcd-1")


def _raise_term_of_other_cluster(lab: Lab) -> None:
    """Move its leadership three times, so that the survivor has the lower term and cannot become the leader."""
    for _ in range(3):
        statuses = {host: json.loads(lab.etcdctl(host, "endpoint status -w json").stdout)[0]["Status"] for host in LOST}
        ids = {host: status["header"]["member_id"] for host, status in statuses.items()}
        (leader,) = (host for host in LOST if statuses[host]["leader"] == ids[host])
        (follower,) = (host for host in LOST if host != leader)
        lab.etcdctl(leader, f"move-leader {ids[follower]:x}")


def test_crash_looping_survivor(lab3: Lab, tmp_path: Path) -> None:
    """It is killed every two seconds here, so that it keeps meeting the other leader anew."""
    writes, inventory = _other_cluster(lab3), _accepting(lab3, tmp_path)
    _raise_term_of_other_cluster(lab3)
    _start_survivor(lab3)
    drop_in = "/run/systemd/system/etcd.service.d/loop.conf"
    text = "[Unit]\\nStartLimitIntervalSec=0\\n[Service]\\nRestart=always\\nRestartSec=1\\n"
    lab3.run("etcd-0", f"mkdir -p $(dirname {drop_in}) && printf '{text}' > {drop_in} && systemctl daemon-reload")
    loop = "while [ $(systemctl show etcd -p ActiveState --value) = activating ]; do systemctl kill -s KILL etcd; sleep 2; done"
    lab3.run("etcd-0", f"systemd-run --unit=crash sh -c '{loop.replace('$', '$$')}'")
    restarts = "systemctl show etcd -p NRestarts --value"
    wait.until(lambda: int(lab3.run("etcd-0", restarts).stdout) > 0, "etcd was restarted", 30)
    _assert_backed_up_and_discarded(lab3, recovers(lab3, writes, [DIFFERENCE], inventory=inventory), "etcd-1")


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


def test_first_host_bootstraps_alone_next_to_the_only_survivor(lab3: Lab, tmp_path: Path) -> None:
    writes, inventory = _cluster_of_one(lab3), _accepting(lab3, tmp_path)
    empty(lab3, ["etcd-1"])
    _assert_refused(lab3, *REFUSAL, BOOTSTRAPPED_ALONE)
    _assert_backed_up_and_discarded(lab3, recovers(lab3, writes, [DIFFERENCE], inventory=inventory), "etcd-2")


def test_first_host_bootstraps_alone_next_to_a_quorum(lab3: Lab, tmp_path: Path) -> None:
    """The other two still have quorum, so nothing is forced. Their leader may append to the new WAL and crash it."""
    writes, inventory = _cluster_of_one(lab3), _accepting(lab3, tmp_path)
    start(lab3, ["etcd-0", "etcd-1"])
    lab3.wait_healthy(["etcd-0", "etcd-1"])
    done = run(lab3, inventory=inventory)
    says = [BOOTSTRAPPED_ALONE, "3 of 3 members"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=says)
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    _assert_backed_up_and_discarded(lab3, done, "etcd-2")
