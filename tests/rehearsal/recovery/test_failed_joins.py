"""A host fails to join the recovered cluster, and the runbook rolls the join back. Or it is slow, and gets more time."""

from contextlib import closing

from lab import Lab, wait
from lab.writer import Write
from requorum.audit.journal.records import BackupVerified
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, empty, put, recovers
from tests.rehearsal.helpers.interruptions import At, kill, paused
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)

SURVIVOR = "etcd-0"
FIRST_JOINER, SECOND_JOINER = LOST
DATA = "/var/lib/etcd"

BAD_BINARY = """#!/bin/sh
case "$1" in --version|version) exec /usr/bin/etcd.good "$@";; esac
echo 'etcd: cannot start' >&2; exit 1
"""


def break_binary(lab: Lab, host: str) -> None:
    """Replace a host's etcd with a script that reports its version but does not start."""
    lab.run(host, "systemctl stop etcd; mv /usr/bin/etcd /usr/bin/etcd.good")
    put(lab, host, "/usr/bin/etcd", BAD_BINARY, mode="0755")


def restore_binary(lab: Lab, host: str) -> None:
    lab.run(host, "mv /usr/bin/etcd.good /usr/bin/etcd")


def assert_rolled_back(lab: Lab, done: Done, writes: list[Write], members: list[str]) -> None:
    """Assert that a join has failed, and that these members alone accept writes. The new writes are added to `writes`."""
    assert_outcome(done, exit=1, outcome="failed", verdict="lost")
    assert done.failed_steps == {"join"}, done.output
    writes += written(lab, 20, members)
    assert_cluster_complete(lab, writes, members)


def assert_fenced(lab: Lab, host: str) -> None:
    assert "requorum-fence.conf" in lab.run(host, "systemctl show etcd -p DropInPaths").stdout
    wait.until(lambda: not lab.run(host, "pidof etcd", check=False).stdout, f"etcd on {host} has stopped", 30)


def assert_rerun_recovers(lab: Lab, writes: list[Write], verdict: str = "unfinished") -> None:
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict=verdict)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_learner_that_does_not_start_is_removed(lab3: Lab) -> None:
    """Its disk fills up after the host was inspected and its member was added."""
    writes = broken(lab3, LOST, "destroyed")
    small_disk = f"systemctl stop etcd; mount -t tmpfs -o size=256m,mode=700 tmpfs {DATA} && chown etcd: {DATA}"
    lab3.run(FIRST_JOINER, small_disk)
    with paused(lab3, At("join", "StartEtcd", FIRST_JOINER)) as first:
        lab3.run(FIRST_JOINER, f"head -c 1G /dev/zero > {DATA}/openshift-backup-full; true")
    assert_rolled_back(lab3, first.done, writes, [SURVIVOR])
    assert "no space left on device" in first.done.flat, "etcd's own error is shown"
    assert_fenced(lab3, FIRST_JOINER)
    assert_explained(lab3, FIRST_JOINER, "disk-full")
    lab3.run(FIRST_JOINER, f"rm {DATA}/openshift-backup-full")
    assert_rerun_recovers(lab3, writes)


def test_the_first_voter_dies_while_the_next_host_joins(labs: Labs) -> None:
    """Quorum needs both voters, so the survivor is forced a second time and keeps every write.

    etcd 3.5 lists its members only with quorum, so the voters are read from the survivor's disk.
    """
    lab = labs(release="trixie")
    writes = broken(lab, LOST, "destroyed")
    with paused(lab, At("join", "AddMember", SECOND_JOINER)) as first:
        writes += written(lab, 20, [SURVIVOR, FIRST_JOINER])
        lab.run(FIRST_JOINER, "chmod a-x /usr/bin/etcd; systemctl kill -s KILL etcd")
    assert_rolled_back(lab, first.done, writes, [SURVIVOR])
    for host in LOST:
        assert_fenced(lab, host)
    lab.run(FIRST_JOINER, f"test -s {DATA}/member/snap/db && chmod a+x /usr/bin/etcd")
    assert_rerun_recovers(lab, writes)


def test_killed_during_the_rollback_of_a_voter(labs: Labs) -> None:
    """etcd 3.3 has no learners, so a joiner that does not start costs the quorum. A rerun finishes the second forced start."""
    lab = labs(release="bullseye", exec_start="rhel", quoted=True)
    writes = broken(lab, LOST, "destroyed")
    break_binary(lab, FIRST_JOINER)
    kill(lab, after=At("join", "StopEtcd", SURVIVOR))
    restore_binary(lab, FIRST_JOINER)
    assert_rerun_recovers(lab, writes, "lost")


def test_quorum_is_lost_again_during_an_unfinished_recovery(lab3: Lab) -> None:
    """The markers belong to a recovery whose last join failed. Its backup is out of date, so a new one is taken."""
    writes = broken(lab3, LOST, "destroyed")
    break_binary(lab3, SECOND_JOINER)
    first = run(lab3)
    assert_rolled_back(lab3, first, writes, [SURVIVOR, FIRST_JOINER])
    restore_binary(lab3, SECOND_JOINER)
    with closing(lab3.client(SURVIVOR)) as client:
        revision = client.revision()
    lab3.etcdctl(SURVIVOR, "compact", str(revision))
    empty(lab3, [FIRST_JOINER])

    done = recovers(lab3, writes)
    assert first.summary["recovery"] == done.summary["recovery"]
    verified = [entry.record for entry in entries(done) if isinstance(entry.record, BackupVerified)]
    step = f"test_back_up_data[{SURVIVOR}.example.com]"
    [backup] = [record for record in verified if record.step == step and not record.copy]
    assert int(backup.holds.removeprefix("revision ")) >= revision, backup
    backups = lab3.run(SURVIVOR, "ls -d /backup/etcd-data-*").stdout.split()
    assert len(backups) == 2, "the older backup is kept"
    assert backup.place in backups


def test_joiner_start_may_exceed_the_systemd_timeout(lab3: Lab) -> None:
    """A joiner may have to receive gigabytes first. 160 MB is enough for Requorum to allow more than systemd's 90 s."""
    writes = written(lab3, 20)
    with closing(lab3.client(SURVIVOR, 30)) as client:
        for _ in range(115):
            client.put(b"large", bytes(1_400_000))
    lab3.break_hosts(LOST, "destroyed")
    slow_start = "[Service]\nTimeoutStartSec=2\nExecStartPre=/bin/sleep 4\n"
    put(lab3, FIRST_JOINER, "/etc/systemd/system/etcd.service.d/slow.conf", slow_start)
    lab3.run(FIRST_JOINER, "systemctl daemon-reload")
    recovers(lab3, writes)
    assert lab3.run(FIRST_JOINER, "systemctl show etcd -p TimeoutStartUSec").stdout == "TimeoutStartUSec=2s\n"
