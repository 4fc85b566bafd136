"""A data directory that was deleted or replaced while etcd was running."""

import pytest

from lab import Lab, wait
from lab.writer import Write
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import LATER, LOST, empty, remove_member, start, stop
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, state, written

SAYS = ["is running on files that were deleted or moved", "3 of 3 members"]


def _one_is_behind(lab: Lab) -> list[Write]:
    """Leave etcd-0 stopped and without the latest writes, while the other two are healthy. Return the writes."""

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-0"])
        return writes + written(lab, LATER, LOST)

    return state(lab, "hazard-one-is-behind", make)


def _assert_recovers(lab: Lab, writes: list[Write], *, verdict: str | tuple[str, ...]) -> None:
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=SAYS)
    assert_cluster_complete(lab, writes)


def _delete_files(lab: Lab, host: str) -> None:
    """Delete the data files but keep the directories, without which etcd would exit within 30 s."""
    lab.run(host, f"find {lab.record.spec.data_dir}/member -type f -delete")


def test_data_deleted_under_a_running_member_is_recovered(lab3: Lab) -> None:
    """Only the process has the latest writes. A plan leaves it alone, and one recovery loses none."""
    writes = _one_is_behind(lab3)
    empty(lab3, ["etcd-2"])
    _delete_files(lab3, "etcd-1")
    wait.until(lambda: not lab3.healthy("etcd-1"), "etcd-1 has lost its quorum", 30)
    says = ["etcd-1.example.com: The data directory was deleted", "Do not stop or restart etcd"]
    assert_outcome(run(lab3, "--plan"), exit=6, outcome="refused", verdict="unproven", says=says)
    _assert_recovers(lab3, writes, verdict="restartable")


@pytest.mark.follows("data-dir-deleted", "damaged-member-ahead")
def test_data_deleted_under_a_member_with_a_purged_wal_is_salvaged(past3: Lab) -> None:
    """etcd does not keep its Raft snapshot open, so the files that are put back cannot start. The printed command keeps them."""
    writes = _one_is_behind(past3)
    empty(past3, ["etcd-2"])
    _delete_files(past3, "etcd-1")
    wait.until(lambda: not past3.healthy("etcd-1"), "etcd-1 has lost its quorum", 30)
    screen = follow(past3, ask(past3, "plan"), "data-dir-deleted", is_over=False)
    follow(past3, screen, "damaged-member-ahead")
    assert_cluster_complete(past3, writes)


def test_data_replaced_by_an_older_copy_is_recovered(lab3: Lab) -> None:
    """The data on disk looks complete, but the process has more. Its saved open files contain every write."""
    writes = written(lab3)
    data = lab3.record.spec.data_dir
    stop(lab3, ["etcd-0"])
    lab3.run("etcd-0", f"cp -a {data}/member /srv/older")
    start(lab3, ["etcd-0"])
    lab3.wait_healthy(["etcd-0"])
    writes += written(lab3, LATER)
    empty(lab3, LOST)
    lab3.run("etcd-0", f"rm -r {data}/member && mv /srv/older {data}/member")
    wait.until(lambda: not lab3.healthy("etcd-0"), "etcd-0 has lost its quorum", 30)
    _assert_recovers(lab3, writes, verdict="lost")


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
    _assert_recovers(lab3, writes, verdict=("restartable", "unfinished"))
