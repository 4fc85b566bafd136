"""A WAL in its own directory (`ETCD_WAL_DIR`) is read, committed, backed up and moved aside there."""

from lab import Lab
from lab.parallel import in_parallel
from tests.rehearsal.helpers.hazards import leave, tree
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

WAL_PARENT = "/var/lib/etcd-log"
MOVE = f"""set -e
systemctl stop etcd
mkdir {WAL_PARENT} && mv /var/lib/etcd/member/wal {WAL_PARENT}/wal && chown -R etcd:etcd {WAL_PARENT}
echo 'ETCD_WAL_DIR={WAL_PARENT}/wal' >> /etc/etcd/etcd.conf
systemctl start --no-block etcd
"""


def test_a_wal_in_its_own_directory(lab3: Lab) -> None:
    in_parallel(lambda host: lab3.run(host, MOVE), lab3.hosts)
    lab3.wait_healthy()
    writes = written(lab3)
    survivor, *lost = lab3.hosts
    lab3.power_off(*lost)
    for host in lost:
        lab3.destroy_data(host)
        wal = lab3.record.upper(host) / WAL_PARENT.strip("/") / "wal"
        for path in wal.iterdir():
            path.unlink()
    lab3.boot(*lost)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    recovery = str(done.summary["recovery"])
    assert ".wal" in lab3.run(survivor, f"ls /backup/etcd-wal-*-{recovery}").stdout
    listings = [lab3.run(host, f"ls {WAL_PARENT}/wal").stdout for host in lab3.hosts]
    assert all(".wal" in listing for listing in listings)


def test_an_abort_moves_the_wal_back_to_its_own_directory(lab3: Lab) -> None:
    """The member was removed manually. The run is killed after it moves data and WAL aside, before it adds the host."""
    in_parallel(lambda host: lab3.run(host, MOVE), lab3.hosts)
    lab3.wait_healthy()
    writes, gone = written(lab3), "etcd-2"
    leave(lab3, gone)
    before = tree(lab3, gone, "/var/lib/etcd", WAL_PARENT)
    kill(lab3, before=At("join", "AddMember"))
    assert ".wal" in lab3.run(gone, "ls /var/lib/etcd/openshift-backup-requorum-*/log/1").stdout
    done = run(lab3, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="unfinished")
    assert tree(lab3, gone, "/var/lib/etcd", WAL_PARENT) == before
    assert_cluster_complete(lab3, writes, ["etcd-0", "etcd-1"])


def test_a_wal_dir_that_was_set_without_moving_the_wal_is_undone_instead_of_forced(lab3: Lab) -> None:
    writes = written(lab3)
    edit = f"""set -e
systemctl stop etcd
sed -i 's/^ETCD_INITIAL_CLUSTER_STATE=.*/ETCD_INITIAL_CLUSTER_STATE=existing/' /etc/etcd/etcd.conf
echo 'ETCD_WAL_DIR={WAL_PARENT}/wal' >> /etc/etcd/etcd.conf
"""
    in_parallel(lambda host: lab3.run(host, edit), lab3.hosts)
    refused = run(lab3)
    assert_outcome(refused, exit=6, outcome="refused", verdict="restartable")
    assert f"ETCD_WAL_DIR was not set, and is now {WAL_PARENT}/wal" in refused.flat
    assert "--survivor" not in refused.flat

    in_parallel(lambda host: lab3.run(host, "sed -i /^ETCD_WAL_DIR=/d /etc/etcd/etcd.conf"), lab3.hosts)
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="restartable")
    assert_cluster_complete(lab3, writes)
