"""Clusters with v2 data. The v2 store is backed up and verified, and every key survives the recovery."""

from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, recovers
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written
from tests.rehearsal.helpers.v2_clients import V2Load, assert_served, fill

SURVIVOR = "etcd-0"


def test_a_cluster_with_only_v2_data_loses_its_quorum(labs: Labs) -> None:
    """The v3 store was never written to. The survivor must not be mistaken for an emptied host that has started.

    The hosts have etcd 3.3 and the unit of RHEL 7, whose ExecStart repeats three variables as flags.
    """
    lab = labs(release="bullseye", exec_start="rhel", quoted=True)
    fill(lab, SURVIVOR)
    lab.break_hosts(LOST, "destroyed")
    done = recovers(lab, [])
    assert_served(lab, {})
    assert (done.copies / f"{SURVIVOR}.example.com-v2.tar.gz").exists()
    lab.run(SURVIVOR, "cd /backup/etcd-v2-* && sha256sum --quiet -c SHA256SUMS && ls data/member/wal/*.wal")
    # These list the keys that the member served without quorum, those of its copy, and those of `etcdctl backup`.
    for listing in ("after.keys", "copy.keys", "backup.keys"):
        assert "/app/many/01" in lab.run(SURVIVOR, f"cat /backup/etcd-v2-*/{listing}").stdout

    checked = run(lab, "checks/")
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
    assert "same_v2_keys" in checked.passed_steps


def test_a_member_is_replaced_while_an_old_application_writes(labs: Labs) -> None:
    """With quorum the running member is backed up. No v2 write fails, and every member has all of them.

    The WAL begins with a Raft snapshot. Up to 3.4, etcd cannot start on an `etcdctl backup` of that (etcd issue 9890).
    """
    lab = labs(v2=True)
    for host in lab.hosts:
        lab.run(host, "echo ETCD_SNAPSHOT_COUNT=50 >> /etc/etcd/etcd.conf; systemctl restart etcd")
        lab.wait_healthy()
    fill(lab, SURVIVOR)
    writes = written(lab)
    lab.break_hosts(["etcd-2"], "destroyed")
    lab.wait_healthy(["etcd-0", "etcd-1"])
    with V2Load(lab, "etcd-1") as load:
        done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert load.failed == []
    assert len(load.written) > 5
    assert_cluster_complete(lab, writes)
    assert_served(lab, load.written)
    assert "/app/many/01" in lab.run(str(done.summary["survivor"]), "cat /backup/etcd-v2-*/backup.keys").stdout
    assert left_behind(lab) == []
