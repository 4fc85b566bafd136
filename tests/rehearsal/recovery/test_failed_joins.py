"""A host fails to join the recovered cluster. The runbook rolls the join back by itself."""

from pathlib import Path

import pytest

from lab import Lab
from lab.writer import Write
from requorum.audit.journal.records import BackupVerified
from requorum.hosts.launchers.facts.service import FENCE
from tests.rehearsal.helpers.failed_joins import (
    JOIN,
    LOST,
    ROLLED_BACK,
    START,
    SURVIVOR,
    THIRD,
    assert_alone,
    assert_fenced,
    assert_rerun_recovers,
    forces,
    lost,
    revive_voter,
    voter_dies,
)
from tests.rehearsal.helpers.failed_starts import (
    CAUSES,
    EACH_START_KILLED,
    JOINER,
    KILLER,
    Cause,
    break_binary,
    restore_etcd_binary,
)
from tests.rehearsal.helpers.hazards import empty, firewall, leave, put, refused, start, tree
from tests.rehearsal.helpers.killed_runs import Point, entries, stopped
from tests.rehearsal.helpers.meetings import ActThenStop, remove_firewall, run_with_pause
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

pytestmark = pytest.mark.bump_revision(False)


def assert_rolled_back(lab: Lab, done: Done, writes: list[Write], cause: Cause) -> None:
    """Assert that step 51 failed, the cluster accepts writes without the joiner, and the joiner is fenced with its data."""
    removed = f"{JOINER}.example.com is no longer a member. It is fenced. Its data is kept."
    says = [ROLLED_BACK, removed, f"{SURVIVOR}.example.com accepts writes", *cause.says]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert_alone(lab, writes)
    assert_fenced(lab, JOINER, data=cause.data)


# A learner that fails


@pytest.mark.parametrize(
    "cause",
    [pytest.param(cause, id=name) for name, cause in {**CAUSES, "each start is killed": EACH_START_KILLED}.items()],
)
def test_learner_that_does_not_start_is_removed(lab3: Lab, tmp_path: Path, cause: Cause) -> None:
    """The fault occurs after the host was inspected and its member added, right before the start."""
    writes = lost(lab3)
    cause.before(lab3)
    done = run_with_pause(lab3, START, lambda: cause.act(lab3), tmp_path / "meet")
    assert_rolled_back(lab3, done, writes, cause)
    if cause.situation:
        assert_explained(lab3, JOINER, cause.situation)
    cause.mend(lab3)
    assert_rerun_recovers(lab3, writes)


@pytest.mark.bump_revision(True)
def test_learner_that_breaks_after_a_raft_snapshot_is_removed(lab3: Lab, tmp_path: Path) -> None:
    """The bump causes the snapshot. If the learner stalls, its restart fails. Otherwise it is killed as it becomes ready."""

    def break_learner() -> None:
        refuse = f"ExecStartPre=/bin/sh -c '! ls {lab3.record.spec.data_dir}/member/snap/*.snap'"
        put(lab3, JOINER, KILLER, f"[Service]\nRestart=no\n{refuse}\nExecStartPost=/bin/kill -9 $MAINPID\n")
        lab3.run(JOINER, "systemctl daemon-reload")

    writes = lost(lab3)
    done = run_with_pause(lab3, START, break_learner, tmp_path / "meet")
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=[ROLLED_BACK, "The revision will be bumped"])
    assert_alone(lab3, writes)
    assert_fenced(lab3, JOINER, data=True)
    lab3.run(JOINER, f"rm {KILLER} && systemctl daemon-reload")
    killed = sabotaged(lab3, {"change": "PromoteMember", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    assert_rerun_recovers(lab3, writes)


def test_joiner_start_may_exceed_the_systemd_timeout(lab3: Lab) -> None:
    """A joiner may have to receive gigabytes first. 160 MB is enough for Requorum to allow more than systemd's 90 s."""
    writes = written(lab3)
    lab3.run(SURVIVOR, "head -c 1400000 /dev/zero > /tmp/value")
    for _ in range(115):
        lab3.etcdctl(SURVIVOR, "put large < /tmp/value")
    lab3.break_hosts(LOST, "destroyed")
    put(lab3, JOINER, KILLER, "[Service]\nTimeoutStartSec=4\nExecStartPre=/bin/sleep 8\n")
    lab3.run(JOINER, "systemctl daemon-reload")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert lab3.run(JOINER, "systemctl show etcd -p TimeoutStartUSec").stdout == "TimeoutStartUSec=4s\n"


def test_quorum_is_lost_again_during_an_unfinished_recovery(lab3: Lab, tmp_path: Path) -> None:
    """The markers belong to a recovery whose last join failed. Its backup is out of date, so a new one is taken."""
    writes = lost(lab3)
    remove_binary = lambda: lab3.run(THIRD, "mv /usr/bin/etcd /usr/bin/etcd.good")  # noqa: E731
    first = run_with_pause(lab3, f"test_join[{THIRD}.example.com] change 1", remove_binary, tmp_path / "meet")
    assert ROLLED_BACK in first.flat, first.output
    restore_binary = "mv /usr/bin/etcd.good /usr/bin/etcd"
    lab3.run(THIRD, restore_binary)
    writes += written(lab3, 100, [SURVIVOR, JOINER])
    revision = _revision(lab3)
    lab3.etcdctl(SURVIVOR, "compact", str(revision))
    empty(lab3, [JOINER])
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert first.summary["recovery"] == done.summary["recovery"]
    found = [e.record for e in entries(done) if isinstance(e.record, BackupVerified) and not e.record.copy]
    (copy,) = [one for one in found if one.step == f"test_back_up_data[{SURVIVOR}.example.com]"]
    assert int(copy.holds.removeprefix("revision ")) >= revision, copy
    backups = lab3.run(SURVIVOR, "ls -d /backup/etcd-data-*").stdout.split()
    assert len(backups) == 2, "the older backup is kept"
    assert copy.place in backups
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def _revision(lab: Lab) -> int:
    client = lab.client(SURVIVOR)
    try:
        return client.revision()
    finally:
        client.close()


def test_joiner_host_goes_down_during_the_start(lab3: Lab, tmp_path: Path) -> None:
    """Its member is still removed. The host is fenced once it is reachable again."""
    writes = lost(lab3)
    done = run_with_pause(lab3, START, lambda: lab3.power_off(JOINER), tmp_path / "meet")
    says = [ROLLED_BACK, f"{JOINER}.example.com is no longer a member", "could not be fenced"]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert_alone(lab3, writes)
    lab3.boot(JOINER)
    assert_rerun_recovers(lab3, writes)


@pytest.mark.parametrize("change", [7, 8, 9, 10])
def test_killed_during_the_rollback_of_a_learner(lab3: Lab, tmp_path: Path, change: int) -> None:
    """The rollback's changes follow those of the join: remove the member, then fence (write a file, reload, stop)."""
    writes = lost(lab3)
    break_binary(lab3)
    stopped(lab3, "kill-group", Point("test_join", change).reached, output=tmp_path / "first")
    restore_etcd_binary(lab3)
    assert_rerun_recovers(lab3, writes)


def test_killed_before_the_promotion_and_an_earlier_host_is_back(lab3: Lab, tmp_path: Path) -> None:
    """etcd adds no member while there is a learner, so the existing learner must be promoted first."""
    writes = broken(lab3, LOST, "destroyed")
    lab3.power_off(JOINER)
    inventory = declared_lost(lab3, [JOINER], tmp_path / "inventory.yaml")
    point = f"test_join[{THIRD}.example.com] change 2"
    killed = sabotaged(lab3, {"point": point, "how": "before"}, inventory=inventory)
    assert killed.returncode == -9, killed.stdout
    assert ", true" in lab3.etcdctl(SURVIVOR, "member list").stdout, "the member list has a learner"
    lab3.boot(JOINER)
    done = run(lab3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_abort_restores_the_data_from_before_a_failed_join(lab3: Lab, tmp_path: Path) -> None:
    """A member was removed manually. Its host receives data as a learner, fails, and is removed again, twice."""
    writes = written(lab3)
    leave(lab3, JOINER)
    data = "/var/lib/etcd"
    before = tree(lab3, JOINER, data)
    for promotion in (7, 6):  # the second time, etcd.conf needs no change
        done = run_with_pause(lab3, f"{JOIN} change {promotion}", voter_dies(lab3, "etcd"), tmp_path / str(promotion))
        revive_voter(lab3, "etcd")
        lab3.run(JOINER, f"ls {data}/member/snap/db")
        assert f"{JOINER}.example.com is no longer a member" in done.flat, done.output
    lab3.run(JOINER, f"ls -d {data}/openshift-backup-requorum-*/2/member")
    undone = run(lab3, "--abort")
    says = [
        "Move the data back. Keep the data from the unfinished join in openshift-backup",
        "back in its original state",
    ]
    assert_outcome(undone, exit=0, outcome="aborted", verdict="unfinished", says=says)
    assert tree(lab3, JOINER, data) == before
    assert len(lab3.run(JOINER, f"ls -d {data}/openshift-backup-requorum-*-after/*/member").stdout.split()) == 2
    assert_fenced(lab3, JOINER, data=True)
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


# A voter that dies before there are three


@pytest.mark.parametrize("how", ["etcd", "host"])
def test_the_first_voter_dies_while_the_next_host_joins(lab3: Lab, tmp_path: Path, how: str) -> None:
    """Quorum needs both voters, and one is gone. The survivor is forced a second time and keeps every write."""
    writes = lost(lab3)

    def die() -> None:
        writes.extend(written(lab3, 20, [SURVIVOR, JOINER]))
        voter_dies(lab3, how)()

    done = run_with_pause(lab3, f"test_join[{THIRD}.example.com] change 1", die, tmp_path / "meet")
    says = [
        ROLLED_BACK,
        f"{SURVIVOR}.example.com was forced once more and accepts writes",
        f"{JOINER}.example.com is no longer a member",
    ]
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=says)
    assert forces(done) == 2, "once for the recovery, once for the rollback"
    assert_alone(lab3, writes)
    assert_fenced(lab3, THIRD, data=False)
    if how == "etcd":
        assert_fenced(lab3, JOINER, data=True)
    revive_voter(lab3, how)
    assert_rerun_recovers(lab3, writes)


@pytest.mark.parametrize("how", ["etcd", "host"])
def test_the_survivor_dies_while_the_next_host_joins(lab3: Lab, tmp_path: Path, how: str) -> None:
    """Nothing can be forced while the survivor is down. The rerun comes after the fault is removed.

    If its host was down, the two voters have quorum again by then. If only its etcd was down, the rollback had begun and
    dropped the other voter. The rerun then finishes the rollback and starts the survivor.
    """
    writes = lost(lab3)

    def die() -> None:
        writes.extend(written(lab3, 20, [SURVIVOR, JOINER]))
        voter_dies(lab3, how, SURVIVOR)()

    done = run_with_pause(lab3, f"test_join[{THIRD}.example.com] change 1", die, tmp_path / "meet")
    assert_outcome(
        done,
        exit=1,
        outcome="failed",
        verdict="lost",
        says=["THE ROLLBACK DID NOT FINISH.", "then rerun", "rerun pytest runbook/"],
    )
    revive_voter(lab3, how, SURVIVOR)
    if how == "host":
        lab3.wait_healthy([SURVIVOR, JOINER])
    done = run(lab3)
    verdict = {"host": "unfinished", "etcd": "lost"}[how]
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members"])
    assert done.summary["survivor"] == f"{SURVIVOR}.example.com"
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_a_recovery_forces_again_only_once(lab3: Lab, tmp_path: Path) -> None:
    """When the voter dies a second time, the run stops and reports which member to start."""
    writes = lost(lab3)
    point = f"test_join[{THIRD}.example.com] change 1"
    assert ROLLED_BACK in run_with_pause(lab3, point, voter_dies(lab3, "etcd"), tmp_path / "one").flat
    revive_voter(lab3, "etcd")
    again = run_with_pause(lab3, point, voter_dies(lab3, "etcd"), tmp_path / "two")
    says = ["THE ROLLBACK DID NOT FINISH.", "this recovery has already forced it a second time"]
    assert_outcome(again, exit=1, outcome="failed", verdict="unfinished", says=says)
    assert forces(again) == 0
    refused = run(lab3)
    assert_outcome(refused, exit=6, outcome="refused", verdict="restartable", says=[f"{JOINER}.example.com: "])
    revive_voter(lab3, "etcd")
    lab3.run(JOINER, "systemctl reset-failed etcd; systemctl start --no-block etcd")
    lab3.wait_healthy([SURVIVOR, JOINER])
    assert_rerun_recovers(lab3, writes)


@pytest.mark.parametrize("change", range(3, 22))
def test_killed_during_the_rollback_of_a_voter(lab3: Lab, tmp_path: Path, change: int) -> None:
    """Wherever the kill comes, a rerun finishes the rollback and restores full membership."""
    writes = lost(lab3)
    moment = ActThenStop(f"test_join[{THIRD}.example.com]", 1, voter_dies(lab3, "etcd"), change)
    stopped(lab3, "kill-group", moment.reached, output=tmp_path / "first")
    revive_voter(lab3, "etcd")
    done = run(lab3)
    verdicts: tuple[str, ...] = ("lost", "unfinished")  # The kill comes before or after the second forced start.
    if change <= 9:  # If the voter died late, these are changes of the join, and no rollback is recorded yet.
        verdicts += ("restartable",)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdicts, says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_obsolete_rollback_is_never_resumed(lab3: Lab, tmp_path: Path) -> None:
    """The run is killed right after recording the rollback. The voter then returns, so no later run may drop it."""
    writes = lost(lab3)
    moment = ActThenStop(f"test_join[{THIRD}.example.com]", 1, voter_dies(lab3, "etcd"), 3)
    stopped(lab3, "kill-group", moment.reached, output=tmp_path / "first")
    read_marker = "cat /var/lib/requorum/recovery.json"
    assert '"way_back": "' in lab3.run(SURVIVOR, read_marker).stdout
    # The voter may have been fenced before the kill. That is not the subject of this test.
    lab3.run(JOINER, f"rm -f {FENCE}; systemctl daemon-reload")
    revive_voter(lab3, "etcd")
    start(lab3, [SURVIVOR, JOINER])
    lab3.wait_healthy([SURVIVOR, JOINER])
    killed = sabotaged(lab3, {"point": f"test_remove_marker[{SURVIVOR}.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    assert '"way_back"' not in lab3.run(SURVIVOR, read_marker).stdout
    assert_cluster_complete(lab3, writes)

    firewall(lab3, SURVIVOR, both_ways=True)
    for host in LOST:
        lab3.run(host, "systemctl stop ssh.socket ssh")
    lab3.run(SURVIVOR, "systemctl kill -s KILL etcd")
    start(lab3, [SURVIVOR])
    done = refused(lab3, "unproven", ["could still form a quorum", "A quorum needs 2."])
    assert "had begun to roll back the join" not in done.flat
    for host in LOST:
        lab3.run(host, "systemctl start ssh")
    remove_firewall(lab3, SURVIVOR)
    lab3.wait_healthy()
    assert_rerun_recovers(lab3, writes)
