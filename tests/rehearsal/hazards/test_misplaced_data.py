"""Data that was deleted under a running etcd, moved aside or left unmounted. Treating it as gone would lose writes."""

from pathlib import Path

import pytest

from lab import Lab, wait
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LATER,
    LOST,
    assert_never_forced,
    empty,
    leaves_out,
    refused,
    remove_member,
    stop,
)
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, declared_lost, run, written


def _leave_one_behind(lab: Lab) -> list[Write]:
    """Leave etcd-0 stopped and without the latest writes, while the other two are healthy. Return the writes."""
    writes = written(lab)
    stop(lab, ["etcd-0"])
    return writes + written(lab, LATER, LOST)


def _delete_files(lab: Lab, host: str) -> None:
    """Delete the data files but keep the directories, without which etcd would exit within 30 s."""
    lab.run(host, f"find {lab.record.spec.data_dir}/member -type f -delete")


@pytest.mark.follows("data-dir-deleted", "damaged-member-ahead")
def test_data_deleted_under_a_member_with_a_purged_wal_is_salvaged(past3: Lab) -> None:
    """etcd does not keep its Raft snapshot open, so the files that are put back cannot start. The printed command keeps them."""
    writes = _leave_one_behind(past3)
    empty(past3, ["etcd-2"])
    _delete_files(past3, "etcd-1")
    wait.until(lambda: not past3.healthy("etcd-1"), "etcd-1 has lost its quorum", 30)
    screen = follow(past3, ask(past3, "plan"), "data-dir-deleted", is_over=False)
    follow(past3, screen, "damaged-member-ahead")
    assert_cluster_complete(past3, writes)


def test_data_deleted_under_the_only_member_is_recovered(lab3: Lab) -> None:
    """No other member has the data. The files must be back before the kill, as systemd restarts etcd at once."""
    writes = written(lab3)
    for host in LOST:
        remove_member(lab3, host)
    empty(lab3, LOST)
    lab3.wait_healthy(["etcd-0"])
    writes += written(lab3, LATER, ["etcd-0"])
    _delete_files(lab3, "etcd-0")
    # The verdict depends on how soon systemd restarts the killed etcd.
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict=("restartable", "unfinished"))
    assert_cluster_complete(lab3, writes)


@pytest.mark.follows("misplaced-data", "emptied-voter-not-stopped", "data-not-in-place")
def test_data_moved_aside_by_hand_is_put_back(past3: Lab) -> None:
    writes = _leave_one_behind(past3)
    stop(past3, LOST)
    in_parallel(lambda host: past3.run(host, "mv /var/lib/etcd/member /var/lib/etcd/member.bak"), LOST)
    screen = ask(past3, "plan")
    assert "--fence" in screen.flat
    assert "[emptied-voter-not-stopped]" not in ask(past3, "recover", "--fence").output
    screen = follow(past3, screen, "misplaced-data", "emptied-voter-not-stopped", is_over=False)
    assert_never_forced(follow(past3, screen, "data-not-in-place"))
    assert_cluster_complete(past3, writes)


def test_hosts_with_an_unmounted_data_disk_are_refused_and_then_left_out(lab3: Lab, tmp_path: Path) -> None:
    """The directory under the mount point is not the member's data. A host that joined there would lose it at boot.

    Declaring the hosts lost gives up the unreadable data. The survivor then serves, but they may not join.
    """
    writes = written(lab3)
    data = lab3.record.spec.data_dir
    script = f"""systemctl stop etcd; mv {data} /srv/disk
mkdir {data} && chown etcd: {data} && chmod 700 {data}
echo "/srv/disk {data} none bind,nofail 0 0" >> /etc/fstab; systemctl daemon-reload"""
    in_parallel(lambda host: lab3.run(host, script), LOST)
    refusal = refused(lab3, "unproven", ["data-inaccessible"])
    assert f"mount {data}" in refusal.flat
    assert "--lost etcd" not in refusal.flat

    leaves_out(lab3, writes, LOST, inventory=declared_lost(lab3, LOST, tmp_path / "inventory.yaml"))
    for host in LOST:  # If the disk returns after all, its old member must not start.
        lab3.run(host, f"mount {data} && test -d {data}/member/wal")
        assert lab3.run(host, "systemctl start etcd; pidof etcd", check=False).stdout == ""
