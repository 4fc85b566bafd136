"""`--abort` rolls back an unfinished recovery until the point of no return. Checksums verify that the hosts are restored."""

import re
from pathlib import Path

import pytest

from lab import Lab
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import LOST, recovers
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, broken, not_undone, run, written

Checksums = dict[str, dict[str, str]]

BEFORE_FORCED_START = At("force_new_cluster", "StartEtcd")
"""Without a bump, the flag is configured at this point. With one, the data is replaced already, and no abort is possible."""

MOVE_BEHIND_SYMLINKS = """set -e
systemctl stop etcd
mkdir /fast /root/conf && mv /var/lib/etcd/member/wal /fast/wal && mv /etc/etcd/etcd.conf /root/conf/
ln -s /fast/wal /var/lib/etcd/member/wal && ln -s /root/conf/etcd.conf /etc/etcd/etcd.conf
chown -h etcd:etcd /fast /var/lib/etcd/member/wal
systemctl start --no-block etcd
"""


def assert_undone(lab: Lab, done: Done, before: Checksums) -> None:
    """Assert that the abort succeeded, and that the hosts match the checksums in `before`."""
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost")
    assert not_undone(before, lab.checksums()) == []
    left = lab.run("etcd-0", f"ls -d {lab.record.spec.data_dir}/openshift-backup* || true").stdout
    assert set(left.split()) <= before["etcd-0.example.com"].keys(), "the original WAL segment was not restored"


@pytest.mark.always
@pytest.mark.bump_revision(False)
def test_abort_restores_the_original_state(past3: Lab, tmp_path: Path) -> None:
    """Another control node restores files, owners, modes, units and processes. A second abort has nothing to do."""
    broken(past3, LOST, "destroyed", reboot_survivor=True)
    before = past3.checksums()
    kill(past3, before=BEFORE_FORCED_START)
    reports = tmp_path / "elsewhere"
    assert_undone(past3, run(past3, "--abort", reports=reports), before)
    again = run(past3, "--abort", reports=reports)
    assert_outcome(again, exit=0, outcome="aborted", verdict="lost")
    assert again.summary["changes_made"] == 0


def test_a_killed_abort_resumes_and_a_new_recovery_succeeds(lab3: Lab) -> None:
    """The WAL directory and etcd.conf are symlinks. The backup has their contents, and the abort keeps the links."""
    lab3.run("etcd-0", MOVE_BEHIND_SYMLINKS)
    lab3.wait_healthy()
    writes = written(lab3)
    lab3.break_hosts(LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    kill(lab3, before=At("force_new_cluster"))
    backed_up = lab3.run("etcd-0", "cd /backup && find . -type f").stdout
    assert re.search(r"^./etcd-data-.*/member/wal/\S+\.wal$", backed_up, re.MULTILINE), backed_up
    assert re.search(r"^./etcd-config-[^/]*/etcd.conf$", backed_up, re.MULTILINE), backed_up

    kill(lab3, "--abort", before=At("start_survivor", "RunEtcd"))
    kill(lab3, "--abort", after=At("remove_marker_after_abort", r"RemoveFile .*recovery\.json", "etcd-0"))
    assert_undone(lab3, run(lab3, "--abort"), before)
    lab3.run("etcd-0", "test -L /etc/etcd/etcd.conf -a -L /var/lib/etcd/member/wal")
    recovers(lab3, writes)


def test_abort_restarts_every_member_that_had_kept_running(labs: Labs) -> None:
    """Two of five members still have their data. One was fenced, and the other was stopped as the survivor."""
    lab = labs(members=5)
    broken(lab, ("etcd-2", "etcd-3", "etcd-4"), "destroyed")
    before = lab.checksums()
    kill(lab, after=At("stop_survivor", "StopEtcd"))
    for host in ("etcd-0", "etcd-1"):
        assert not lab.run(host, "pidof etcd", check=False).stdout
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert not_undone(before, lab.checksums(), ran_on=True) == []
    lab.wait_peers_listen(["etcd-0", "etcd-1"])
