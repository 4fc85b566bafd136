"""Emptied hosts on which etcd starts by itself, and the clusters that they bootstrap."""

import json
import random
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from lab import Lab, checksums, wait, writer
from lab.parallel import in_parallel
from lab.writer import Write
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import StepBegan, StepEnded
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    bootstrap_cluster,
    change_a_value,
    empty,
    follows,
    healthy,
    healthy_with_writes,
    recovers,
    refused,
    replaces_other_data,
    restarts,
    start,
    stop,
    wait_state,
    with_saved_writes,
    write_conf,
)
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    run,
    state,
    written,
)

Labs = Callable[..., Lab]
DROP_INS = "/etc/systemd/system/etcd.service.d"


def _bootstrapped(lab: Lab) -> list[Write]:
    return with_saved_writes(lab, "founded", lambda: bootstrap_cluster(lab, LOST))


def _ids(lab: Lab, host: str) -> tuple[int, set[int]]:
    """Return the cluster ID and the member IDs that a member reports."""
    listed = json.loads(lab.etcdctl(host, "member list -w json").stdout)
    return listed["header"]["cluster_id"], {one["ID"] for one in listed["members"]}


def _wait_for_restart(lab: Lab, host: str) -> None:
    count = "systemctl show etcd --property=NRestarts --value"
    wait.until(lambda: int(lab.run(host, count).stdout) > 0, f"etcd on {host} was restarted", 30)


def _restart_forever(lab: Lab, host: str) -> None:
    """Make systemd restart etcd without limit, as many units do. By default it stops after five starts in 10 s."""
    drop_in = "[Unit]\\nStartLimitIntervalSec=0\\n[Service]\\nRestart=always\\nRestartSec=1\\n"
    lab.run(host, f"mkdir -p {DROP_INS} && printf '{drop_in}' > {DROP_INS}/loop.conf && systemctl daemon-reload")
    lab.run(host, "systemctl reset-failed etcd; systemctl restart --no-block etcd")
    _wait_for_restart(lab, host)


def test_unfenced_emptied_hosts_bootstrap_their_own_cluster(lab3: Lab) -> None:
    """Show, without the runbook, why every fence must be verified before the survivor is stopped."""
    before = _ids(lab3, "etcd-0")
    broken(lab3, LOST, "destroyed")
    in_parallel(lambda host: _restart_forever(lab3, host), LOST)
    assert not any(map(lab3.healthy, LOST))
    stop(lab3, ["etcd-0"])
    lab3.wait_healthy(LOST)
    assert [_ids(lab3, host) for host in LOST] == [before, before]
    assert writer.read_all(lab3, "etcd-1") == {}


def test_serving_bootstrapped_cluster_without_writes_is_discarded(lab3: Lab) -> None:
    says = [
        "etcd-1.example.com bootstrapped yes 1 0",
        "No user has written to it",
        "The survivor is etcd-0.example.com",
    ]
    recovers(lab3, _bootstrapped(lab3), says)


def test_crash_looping_emptied_hosts_are_fenced_before_the_survivor_stops(lab3: Lab) -> None:
    """Otherwise they would bootstrap a cluster as soon as it stops."""
    writes = broken(lab3, LOST, "destroyed")
    in_parallel(lambda host: _wait_for_restart(lab3, host), LOST)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    records = [entry.record for entry in Journal(done.journal).entries()]
    began = [r.step.partition("[")[0] if isinstance(r, StepBegan) else "" for r in records]
    before = records[: began.index("test_stop_survivor")]
    passed = {r.host for r in before if isinstance(r, StepEnded) and "test_fence[" in r.step and r.outcome == "passed"}
    assert passed == {lab3.host(host).name for host in LOST}
    assert_cluster_complete(lab3, writes)


def test_stopped_bootstrapped_cluster_without_writes_is_ignored(lab3: Lab) -> None:
    """Only etcd-0 has data. The others' bootstrap entries do not count."""
    writes = _bootstrapped(lab3)
    stop(lab3, LOST)
    says = ["Its WAL contains no writes", "The survivor is etcd-0.example.com"]
    recovers(lab3, writes, says)


def _recover_while_emptied_hosts_take(lab: Lab, key: str, directory: Path) -> Done:
    """Let the emptied hosts start after the survey, as on a machine that is still booting, and write the key there."""

    def write() -> None:
        start(lab, LOST)
        lab.wait_healthy(LOST)
        lab.etcdctl(LOST[0], "put", key, "value")
        for host in LOST:
            lab.etcdctl(host, "defrag")  # This commits the write to the database file.

    stop(lab, LOST)
    done = run_with_pause(lab, "test_write_marker[etcd-0.example.com] change 1", write, directory / "meet")
    assert "Check the disk" not in done.flat
    return done


@pytest.mark.always
def test_hosts_whose_empty_control_plane_starts_after_the_survey_join(lab3: Lab, tmp_path: Path) -> None:
    writes = _bootstrapped(lab3)
    done = _recover_while_emptied_hosts_take(lab3, "/registry/serviceaccounts/default/default", tmp_path)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)


def test_a_users_write_to_emptied_hosts_after_the_survey_is_not_discarded(lab3: Lab, tmp_path: Path) -> None:
    _bootstrapped(lab3)
    done = _recover_while_emptied_hosts_take(lab3, "/orders/1", tmp_path)
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=["separate histories", "--accept-loss"])
    assert "Point of no return" not in done.flat


def _grow_wal(lab: Lab, hosts: Sequence[str]) -> None:
    """Write until the start of the WAL is outside the two 64 MB segments that a survey reads."""
    client = lab.client(hosts[0])
    for number in range(110):
        client.put(b"large", random.Random(number).randbytes(1_400_000))
    client.close()


def test_bootstrapped_cluster_with_writes_is_refused_next_to_a_long_wal(lab3: Lab) -> None:
    """Any cluster in real use has a long WAL. No entry is in both WALs, so the new members merely seem to be behind."""
    healthy_with_writes(lab3)
    writes = written(lab3)
    _grow_wal(lab3, ["etcd-0"])
    bootstrap_cluster(lab3, LOST)
    written(lab3, 50, LOST)
    stop(lab3, LOST)
    done = refused(lab3, "unproven", ["2 separate histories", "--survivor etcd-0.example.com --accept-loss"])
    assert "systemctl start etcd" not in done.flat
    follows(lab3, done, "lost", writes)


def test_member_far_behind_a_long_wal_is_restartable(lab3: Lab) -> None:
    """It shares no WAL entry with the others, but belongs to the same cluster and catches up when started."""
    healthy_with_writes(lab3)
    writes = written(lab3)
    stop(lab3, ["etcd-0"])
    _grow_wal(lab3, LOST)
    stop(lab3, LOST)
    restarts(lab3, writes, ["etcd-0.example.com. etcd will be started"])


def test_emptied_host_is_never_the_survivor(lab3: Lab, tmp_path: Path) -> None:
    """It has bootstrapped by itself. Forcing it would produce an empty cluster."""
    healthy_with_writes(lab3)
    empty(lab3, ["etcd-0"])
    lab3.power_off(*LOST)
    start(lab3, ["etcd-0"])
    lab3.wait_peers_listen([lab3.host("etcd-0")])
    inventory = declared_lost(lab3, LOST, tmp_path / "inventory.yaml")
    says = [
        "Its WAL contains no writes",
        "--restore SNAPSHOT",
    ]
    refused(lab3, "unproven", says, inventory=inventory)


@pytest.mark.follows("data-damaged", "no-usable-data")
def test_damaged_member_is_replaced_and_its_backup_restores_an_emptied_cluster(past3: Lab) -> None:
    stop(past3, ["etcd-2"])
    past3.run("etcd-2", "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=4096 count=12 conv=notrunc")
    follow(past3, ask(past3, "check"), "data-damaged")
    empty(past3, past3.hosts)
    screen = ask(past3, "recover")
    assert (screen.exit, screen.summary["changes_made"]) == (6, 0)
    follow(past3, screen, "no-usable-data")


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


def _assert_reported_as_empty(lab: Lab) -> None:
    """Assert that a run, `--preconditions` and the checks all report an empty store and change nothing."""
    says = [
        "Nothing was ever written to this cluster through the v3 API",
        "Nothing was changed. The v3 store is empty. If this cluster should contain data, restore a snapshot with --restore.",
    ]
    before = lab.checksums()
    for arguments, outcome in ((), "healthy"), (("--preconditions",), "preconditions"), (("checks/",), "checks"):
        done = run(lab, *arguments)
        assert_outcome(done, exit=0, outcome=outcome, verdict="healthy", says=says)
        assert "HEALTHY BUT EMPTY" in done.report.read_text(encoding="utf-8")
    assert checksums.changes(before, lab.checksums()) == []


def test_cluster_bootstrapped_by_all_emptied_members_is_reported_as_empty(lab3: Lab) -> None:
    """The cluster is healthy, but the operator must learn that it has no data."""
    healthy_with_writes(lab3)
    bootstrap_cluster(lab3, lab3.hosts)
    _assert_reported_as_empty(lab3)


def test_only_member_emptied_and_rebooted_is_reported_as_empty(labs: Labs) -> None:
    lab1 = labs(members=1)
    healthy_with_writes(lab1)
    lab1.power_off("etcd-0")
    lab1.destroy_data("etcd-0")
    lab1.boot("etcd-0")
    lab1.wait_healthy()
    _assert_reported_as_empty(lab1)


def _emptied_voter_runs(lab: Lab) -> list[Write]:
    """Leave etcd-2 emptied and running, and the others stopped. Only etcd-1 has the last 100 writes."""

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-0"])
        writes += written(lab, 100, LOST)
        stop(lab, ["etcd-1"])
        empty(lab, ["etcd-2"])
        start(lab, ["etcd-2"])
        lab.wait_peers_listen([lab.host("etcd-2")])
        return writes

    return state(lab, "hazard-a-voter-without-memory", make)


def test_emptied_voter_must_be_stopped_before_members_are_started(lab3: Lab) -> None:
    """With etcd-0 it would form a quorum and overwrite what only etcd-1 has. So it is fenced first."""
    writes = _emptied_voter_runs(lab3)
    restarts(lab3, writes, ["Fence: etcd-2.example.com", "Start: etcd-1.example.com, etcd-0.example.com"])


def _emptied_to_rejoin(lab: Lab) -> list[Write]:
    """Leave etcd-2 emptied, stopped and configured to join an existing cluster. Return the writes."""
    writes = healthy_with_writes(lab)
    empty(lab, ["etcd-2"])
    write_conf(lab, "etcd-2", "ETCD_INITIAL_CLUSTER_STATE", "existing")
    return writes


def test_emptied_member_that_rejoined_under_its_old_id_is_compared(lab3: Lab) -> None:
    """A new leader does not know what the member had and sends it everything. The run still compares the data."""
    writes = _emptied_to_rejoin(lab3)
    for host in ("etcd-0", "etcd-1"):
        lab3.run(host, "systemctl restart etcd")
    start(lab3, ["etcd-2"])
    lab3.wait_healthy()
    done = healthy(lab3, ["3 of 3 members", "Compare the healthy members"])
    assert done.journal.read_text(encoding="utf-8").count("hashkv") >= 3
    assert_cluster_complete(lab3, writes)
    change_a_value(lab3, "etcd-2")
    replaces_other_data(lab3, "etcd-2", writes)


def test_emptied_member_that_cannot_rejoin_under_its_old_id_is_replaced(lab3: Lab) -> None:
    """The leader remembers the member's progress, so etcd panics. It leaves no usable data, and the host rejoins."""
    writes = _emptied_to_rejoin(lab3)
    start(lab3, ["etcd-2"])
    wait_state(lab3, "etcd-2", "failed")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["3 of 3 members"])
    assert_never_forced(done)
    assert "etcdctl member remove" in done.journal.read_text(encoding="utf-8")
    assert_cluster_complete(lab3, writes)
