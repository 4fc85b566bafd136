"""`--abort` rolls back an unfinished recovery until the point of no return. Checksums verify that the hosts are restored."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums
from tests.rehearsal.helpers.hazards import edited, line_of
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    not_undone,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import LOST, lost, sabotaged

pytestmark = pytest.mark.bump_revision(False)

Labs = Callable[..., Lab]
State = dict[str, dict[str, str]]

STAGE_2 = "test_back_up_data[etcd-0.example.com] change 1"
STAGE_3 = "test_list_only_survivor[etcd-0.example.com] change 1"
STOPPED = "test_stop_survivor[etcd-0.example.com] change 1"
BEFORE_FORCED_START = "test_force_new_cluster[etcd-0.example.com] change 7"
FORCED = "test_force_new_cluster[etcd-0.example.com] change 8"
FLAG_REMOVED = "test_restart_survivor[etcd-0.example.com] change 2"
UNDONE = ("Every host is back in its original state.", "The backups stay on the hosts: /backup/etcd-*-")
FINISH = "Finish the recovery: run `pytest runbook/ --inventory"


def killed(lab: Lab, point: str, how: str = "after", *arguments: str) -> None:
    """Run the runbook and kill it with SIGKILL at `point`."""
    done = sabotaged(lab, {"point": point, "how": how}, *arguments)
    assert done.returncode == -9, done.stdout


def assert_undone(done: Done, before: State, lab: Lab, *, verdict: str) -> None:
    """Assert that the abort succeeded, and that the hosts match the checksums in `before`."""
    assert_outcome(done, exit=0, outcome="aborted", verdict=verdict, says=UNDONE)
    assert not_undone(before, lab.checksums()) == []
    left = lab.run("etcd-0", f"ls -d {lab.record.spec.data_dir}/openshift-backup* || true").stdout
    assert set(left.split()) <= before["etcd-0.example.com"].keys(), (
        "the survivor's original WAL segment was not restored"
    )


def assert_refused(lab: Lab, *says: str, verdict: str, inventory: Path | None = None) -> None:
    """Assert that an abort is refused with these phrases, and changes nothing."""
    before = lab.checksums()
    done = run(lab, "--abort", inventory=inventory)
    phrases = [*says, "It is not safe to continue. Nothing was changed."]
    assert_outcome(done, exit=6, outcome="refused", verdict=verdict, says=phrases)
    assert checksums.changes(before, lab.checksums()) == []


@pytest.mark.parametrize(
    ("point", "elsewhere"),
    [
        pytest.param(STAGE_2, False, id="stage 2"),
        pytest.param(STAGE_3, False, id="stage 3"),
        pytest.param(STOPPED, True, id="survivor stopped, other control node"),
        pytest.param(
            BEFORE_FORCED_START, True, marks=pytest.mark.always, id="before the forced start, other control node"
        ),
    ],
)
def test_abort_restores_the_original_state(past3: Lab, tmp_path: Path, point: str, elsewhere: bool) -> None:
    """Files, owners, modes, units and processes are restored. A second abort has nothing to do."""
    lost(past3)
    before = past3.checksums()
    killed(past3, point)
    reports = tmp_path / "elsewhere" if elsewhere else None
    assert_undone(run(past3, "--abort", reports=reports), before, past3, verdict="lost")
    again = run(past3, "--abort", reports=reports)
    assert_outcome(
        again, exit=0, outcome="aborted", verdict="lost", says=["There is nothing to roll back. Nothing was changed."]
    )


def test_new_recovery_succeeds_after_an_abort(lab3: Lab) -> None:
    writes = lost(lab3)
    killed(lab3, BEFORE_FORCED_START)
    assert run(lab3, "--abort").exit == 0
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_killed_abort_resumes(lab3: Lab) -> None:
    """The abort is killed four times, each time at a later step."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, BEFORE_FORCED_START)
    for point, how in (
        ("test_restore_configuration[etcd-0.example.com] change 1", "after"),
        ("test_start_survivor[etcd-0.example.com] change 3", "before"),
        ("test_remove_fence[etcd-1.example.com] change 1", "after"),
        ("test_remove_marker_after_abort[etcd-0.example.com] change 3", "after"),  # only the survivor's marker is gone
    ):
        killed(lab3, point, how, "--abort")
    assert_undone(run(lab3, "--abort"), before, lab3, verdict="lost")


@pytest.mark.parametrize(
    ("point", "says"),
    [
        pytest.param(FORCED, "etcd-0.example.com: etcd is running with --force-new-cluster.", id="forced"),
        pytest.param(FLAG_REMOVED, "The point of no return has passed. The member list", id="flag removed"),
    ],
)
def test_abort_is_refused_after_the_forced_start(lab3: Lab, point: str, says: str) -> None:
    """Nothing is changed. The kill matrix shows that the recovery can still be finished."""
    lost(lab3)
    killed(lab3, point)
    assert_refused(lab3, "[abort-too-late]", says, FINISH, verdict="unfinished")


def test_abort_restarts_a_survivor_that_had_kept_running(lab3: Lab) -> None:
    broken(lab3, LOST, "destroyed")
    before = lab3.checksums()
    killed(lab3, STOPPED)
    done = run(lab3, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=UNDONE)
    assert not_undone(before, lab3.checksums(), ran_on=True) == []
    assert lab3.run("etcd-0", "systemctl show etcd -p ActiveState").stdout == "ActiveState=activating\n"


def test_abort_restarts_a_fenced_member_that_has_data(labs: Labs) -> None:
    """Two of five members still have data. Both have rebooted, so neither has a leader."""
    lab = labs(members=5)
    broken(lab, ("etcd-2", "etcd-3", "etcd-4"), "destroyed")
    for host in ("etcd-0", "etcd-1"):
        lab.power_off(host)
        lab.boot(host)
    before = lab.checksums()
    done = sabotaged(lab, {"point": "test_fence[etcd-4.example.com] change 3", "how": "after"})
    assert done.returncode == -9, done.stdout
    lab.run("etcd-1", "! pidof etcd || ! pidof -x etcd")
    assert_undone(run(lab, "--abort"), before, lab, verdict="lost")
    lab.run("etcd-1", "pidof etcd")


def test_with_a_quorum_a_removal_is_the_point_of_no_return(lab3: Lab) -> None:
    writes = broken(lab3, ("etcd-2",), "destroyed")
    before = lab3.checksums()
    killed(lab3, "test_fence[etcd-2.example.com] change 3")
    assert_undone(run(lab3, "--abort"), before, lab3, verdict="degraded")
    lab3.lead("etcd-0")
    killed(lab3, "test_remove_failed[etcd-0.example.com] change 1")
    gone = lab3.host("etcd-2").peer_url
    assert_refused(
        lab3, "[abort-too-late] The point of no return has passed.", "Removed: ", gone, FINISH, verdict="unfinished"
    )
    assert run(lab3).exit == 0
    assert_cluster_complete(lab3, writes)


def test_abort_does_not_overwrite_manual_edits(lab3: Lab) -> None:
    lost(lab3)
    killed(lab3, STOPPED)
    lab3.run("etcd-0", "echo '# mine' >> /etc/etcd/etcd.conf")
    assert_refused(
        lab3,
        "[abort-file-edited]",
        "/etc/etcd/etcd.conf contains edits",
        "diff /backup/",
        "abort again",
        verdict="lost",
    )


def test_abort_is_refused_if_the_survivors_marker_is_lost(lab3: Lab) -> None:
    """The marker is first emptied, then removed. The recovery can still be finished.

    Without the marker, the survivor's original state is unknown. Without the survivor, its peers would bootstrap a cluster.
    """
    writes, marker = lost(lab3), "/var/lib/requorum/recovery.json"
    killed(lab3, STOPPED)
    lab3.run("etcd-0", f"truncate -s 0 {marker}")
    before = lab3.checksums()
    for mode in (["--abort"], []):
        done = run(lab3, *mode)
        says = [f"{marker} is empty or damaged", f"rm {marker}", "Nothing was changed."]
        assert_outcome(done, exit=6, outcome="refused", verdict="", says=says)
    assert checksums.changes(before, lab3.checksums()) == []
    lab3.run("etcd-0", f"rm {marker}")
    assert_refused(
        lab3,
        "[abort-survivor-marker-lost] etcd-0.example.com: This is the survivor",
        f"{marker} is gone",
        "etcd-2.example.com must not start",
        verdict="lost",
    )
    killed(lab3, BEFORE_FORCED_START)
    assert_refused(lab3, "[abort-baseline-unknown]", FINISH, verdict="lost")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_backup_and_abort_follow_symlinks(lab3: Lab) -> None:
    """The WAL directory and etcd.conf are symlinks. The backup has their contents, and an abort keeps the links."""
    move = """set -e
systemctl stop etcd
mkdir /fast /root/conf && mv /var/lib/etcd/member/wal /fast/wal && mv /etc/etcd/etcd.conf /root/conf/
ln -s /fast/wal /var/lib/etcd/member/wal && ln -s /root/conf/etcd.conf /etc/etcd/etcd.conf
chown -h etcd:etcd /fast /var/lib/etcd/member/wal
systemctl start --no-block etcd
"""
    lab3.run("etcd-0", move)
    lab3.wait_healthy()
    writes = written(lab3)
    lab3.break_hosts(LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    killed(lab3, BEFORE_FORCED_START)
    backed_up = lab3.run("etcd-0", "cd /backup && find . -type f").stdout
    assert re.search(r"^./etcd-data-.*/member/wal/\S+\.wal$", backed_up, re.MULTILINE), backed_up
    assert re.search(r"^./etcd-config-[^/]*/etcd.conf$", backed_up, re.MULTILINE), backed_up
    assert_undone(run(lab3, "--abort"), before, lab3, verdict="lost")
    lab3.run("etcd-0", "test -L /etc/etcd/etcd.conf -a -L /var/lib/etcd/member/wal")
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab3, writes)


def test_abort_is_refused_while_a_host_is_unreachable(lab3: Lab, tmp_path: Path) -> None:
    """The host may be fenced, so it must be declared lost first. Once it is back, another abort restores it too."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, STOPPED)
    lab3.power_off("etcd-2")
    assert_refused(
        lab3, "[abort-host-unreachable] etcd-2.example.com", "`--lost etcd-2.example.com`", verdict="unproven"
    )
    inventory = declared_lost(lab3, ["etcd-2"], tmp_path / "inventory.yaml")
    done = run(lab3, "--abort", inventory=inventory)
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=[*UNDONE, "Unchanged: etcd-2.example.com"])
    lab3.boot("etcd-2")
    done = run(lab3, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=UNDONE)
    changed = not_undone(before, lab3.checksums())
    assert [line for line in changed if ": boot:" not in line and ": process sshd:" not in line] == []


def test_abort_is_refused_if_a_fenced_host_left_the_inventory(lab3: Lab, tmp_path: Path) -> None:
    """That host would not be inspected, so the abort could not claim that every host is in its original state."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, "test_fence[etcd-2.example.com] change 3")
    inventory = edited(lab3, tmp_path / "inventory.yaml", (line_of(lab3, "etcd-2"), ""))
    url = lab3.host("etcd-2").peer_url
    says = ["[abort-member-not-in-inventory]", "may have fenced it", f"Add the host of {url} to etcd.hosts"]
    assert_refused(lab3, *says, inventory=inventory, verdict="unproven")
    assert_undone(run(lab3, "--abort"), before, lab3, verdict="lost")
