"""The log lies in a directory of its own (`ETCD_WAL_DIR`): it is read, kept, backed up and moved aside there.

Or on a disk of its own within the data directory: that cannot be moved aside.
"""

from __future__ import annotations

import re

import pytest

from lab import Lab
from lab.parallel import in_parallel
from tests.rehearsal.hazards import LOST, leave, recovers, refused, tree
from tests.rehearsal.runbook_runs import assert_told, assert_whole, broken, left_behind, run, written
from tests.rehearsal.sabotage import sabotaged

HOME = "/var/lib/etcd-log"
MOVE = f"""set -e
systemctl stop etcd
mkdir {HOME} && mv /var/lib/etcd/member/wal {HOME}/wal && chown -R etcd:etcd {HOME}
echo 'ETCD_WAL_DIR={HOME}/wal' >> /etc/etcd/etcd.conf
systemctl start --no-block etcd
"""


@pytest.mark.full
def test_a_log_in_a_directory_of_its_own(lab3: Lab) -> None:
    in_parallel(lambda host: lab3.run(host, MOVE), lab3.hosts)
    lab3.wait_healthy()
    writes = written(lab3)
    survivor, *lost = lab3.hosts
    lab3.power_off(*lost)
    for host in lost:
        lab3.destroy_data(host)
        log = lab3.record.upper(host) / HOME.strip("/") / "wal"
        for path in log.iterdir():
            path.unlink()
    lab3.boot(*lost)
    done = run(lab3)
    assert_told(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_whole(lab3, writes)
    assert left_behind(lab3) == []
    recovery = str(done.summary["recovery"])
    assert ".wal" in lab3.run(survivor, f"ls /backup/etcd-wal-*-{recovery}").stdout
    log_of = [lab3.run(host, f"ls {HOME}/wal").stdout for host in lab3.hosts]
    assert all(".wal" in said for said in log_of)


@pytest.mark.full
def test_an_abort_moves_the_log_back_to_its_own_directory(lab3: Lab) -> None:
    """The member was removed by hand; its data and log are aside when the run is killed, before the host is added."""
    in_parallel(lambda host: lab3.run(host, MOVE), lab3.hosts)
    lab3.wait_healthy()
    writes, gone = written(lab3), "etcd-2"
    leave(lab3, gone)
    before = tree(lab3, gone, "/var/lib/etcd", HOME)
    killed = sabotaged(lab3, {"point": f"test_join[{gone}.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    assert ".wal" in lab3.run(gone, "ls /var/lib/etcd/openshift-backup-requorum-*/log/1").stdout
    done = run(lab3, "--abort")
    says = [f"{gone}.example.com: Move the data back.", "Every host is back in its original state."]
    assert_told(done, exit=0, outcome="aborted", verdict=str(done.summary["verdict"]), says=says)
    assert tree(lab3, gone, "/var/lib/etcd", HOME) == before
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_whole(lab3, writes)
    assert left_behind(lab3) == []


@pytest.mark.full
def test_a_disk_for_the_log_within_the_data(lab3: Lab) -> None:
    """The move took it along, and the next boot mounted the old log over the new one. What is told to be typed mends it."""
    writes, log = broken(lab3, LOST, "destroyed"), f"{lab3.record.spec.data_dir}/member/wal"
    lab3.run(
        "etcd-1",
        f"systemctl stop etcd; mkdir -p {log} && mount -t tmpfs tmpfs {log} && chown -R etcd: {lab3.record.spec.data_dir}/member",
    )
    says = [
        "etcd-1.example.com",
        "Check that the host can join",
        f"A file system is mounted at {log}, inside etcd's data",
    ]
    cure = re.search(r"^ +(cp -aT .+)$", refused(lab3, "lost", says).output, re.MULTILINE)
    assert cure
    lab3.run("etcd-1", cure[1])
    recovers(lab3, writes, [])
