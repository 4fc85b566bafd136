"""`--abort`: what an unfinished recovery did is undone, until the point of no return; held against checksums of before."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums
from tests.rehearsal.hazards import edited, line_of
from tests.rehearsal.runbook_runs import (
    Done,
    assert_told,
    assert_whole,
    broken,
    declared_lost,
    left_behind,
    not_undone,
    run,
    written,
)
from tests.rehearsal.sabotage import LOST, lost, sabotaged

Labs = Callable[..., Lab]
State = dict[str, dict[str, str]]

STAGE_2 = "test_back_up_data[etcd-0.example.com] change 1"
STAGE_3 = "test_list_only_survivor[etcd-0.example.com] change 1"
STOPPED = "test_stop_survivor[etcd-0.example.com] change 1"
BEFORE_THE_FORCE = "test_force_new_cluster[etcd-0.example.com] change 7"
FORCED = "test_force_new_cluster[etcd-0.example.com] change 8"
FORCE_TAKEN_AWAY = "test_restart_without_force[etcd-0.example.com] change 7"
UNDONE = ("Every host is back in its original state.", "The backups stay on the hosts: /backup/etcd-*-")
FINISH = "Finish the recovery: run the same command without --abort."

full = pytest.mark.full


def killed(lab: Lab, point: str, how: str = "after", *arguments: str) -> None:
    """A run is killed (-9) at this point."""
    done = sabotaged(lab, {"point": point, "how": how}, *arguments)
    assert done.returncode == -9, done.stdout


def assert_undone(done: Done, before: State, lab: Lab) -> None:
    """It ended well, and the hosts are as they were."""
    assert_told(done, exit=0, outcome="aborted", verdict=str(done.summary["verdict"]), says=UNDONE)
    assert not_undone(before, lab.checksums()) == []
    left = lab.run("etcd-0", f"ls -d {lab.record.spec.data_dir}/openshift-backup* || true").stdout
    assert left == "", "what step 41 appended to the survivor's log was not put back"


def assert_refused(lab: Lab, *says: str, inventory: Path | None = None) -> None:
    """An abort says why not, and changes nothing."""
    before = lab.checksums()
    done = run(lab, "--abort", inventory=inventory)
    verdict = str(done.summary["verdict"])
    phrases = [*says, "It is not safe to continue. Nothing was changed."]
    assert_told(done, exit=6, outcome="refused", verdict=verdict, says=phrases)
    assert checksums.changes(before, lab.checksums()) == []


@pytest.mark.parametrize(
    ("point", "elsewhere"),
    [
        pytest.param(STAGE_2, False, marks=full, id="stage 2"),
        pytest.param(STAGE_3, False, marks=full, id="stage 3"),
        pytest.param(STOPPED, True, marks=full, id="the survivor is stopped, another machine"),
        pytest.param(BEFORE_THE_FORCE, True, id="just before the force, another machine"),
    ],
)
def test_undone(lab3: Lab, tmp_path: Path, point: str, elsewhere: bool) -> None:
    """Files, owners, modes, units and what runs are as before; a second abort has nothing to do."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, point)
    reports = tmp_path / "elsewhere" if elsewhere else None
    assert_undone(run(lab3, "--abort", reports=reports), before, lab3)
    again = run(lab3, "--abort", reports=reports)
    assert_told(
        again, exit=0, outcome="aborted", verdict="lost", says=["There is nothing to roll back. Nothing was changed."]
    )


@full
def test_undone_and_begun_anew(lab3: Lab) -> None:
    writes = lost(lab3)
    killed(lab3, BEFORE_THE_FORCE)
    assert run(lab3, "--abort").exit == 0
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_whole(lab3, writes)
    assert left_behind(lab3) == []


@full
def test_an_abort_that_is_killed_is_carried_on(lab3: Lab) -> None:
    """Four times, each time further on."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, BEFORE_THE_FORCE)
    for point, how in (
        ("test_restore_configuration[etcd-0.example.com] change 1", "after"),
        ("test_start_survivor[etcd-0.example.com] change 3", "before"),
        ("test_remove_fence[etcd-1.example.com] change 1", "after"),
        ("test_remove_marker_after_abort[etcd-0.example.com] change 3", "after"),  # the survivor alone bears no mark
    ):
        killed(lab3, point, how, "--abort")
    assert_undone(run(lab3, "--abort"), before, lab3)


@pytest.mark.parametrize(
    ("point", "says"),
    [
        pytest.param(FORCED, "etcd-0.example.com: etcd is running with --force-new-cluster.", id="forced"),
        pytest.param(FORCE_TAKEN_AWAY, "The point of no return has passed. The member list", marks=full, id="settled"),
    ],
)
def test_refused_after_the_force(lab3: Lab, point: str, says: str) -> None:
    """Nothing is changed; the recovery can be finished, as the kill matrix shows."""
    lost(lab3)
    killed(lab3, point)
    assert_refused(lab3, "[abort-too-late]", says, FINISH)


@full
def test_the_survivor_ran_through_the_loss(lab3: Lab) -> None:
    broken(lab3, LOST, "destroyed")
    before = lab3.checksums()
    killed(lab3, STOPPED)
    done = run(lab3, "--abort")
    assert_told(done, exit=0, outcome="aborted", verdict="lost", says=UNDONE)
    assert not_undone(before, lab3.checksums(), ran_on=True) == []
    assert lab3.run("etcd-0", "systemctl show etcd -p ActiveState").stdout == "ActiveState=activating\n"


@full
def test_a_fenced_member_with_data_runs_again(labs: Labs) -> None:
    """Two of five are left, and both lost power meanwhile: neither has a leader."""
    lab = labs(members=5)
    broken(lab, ("etcd-2", "etcd-3", "etcd-4"), "destroyed")
    for host in ("etcd-0", "etcd-1"):
        lab.power_off(host)
        lab.boot(host)
    before = lab.checksums()
    done = sabotaged(lab, {"point": "test_fence[etcd-4.example.com] change 3", "how": "after"})
    assert done.returncode == -9, done.stdout
    lab.run("etcd-1", "! pidof etcd || ! pidof -x etcd")
    assert_undone(run(lab, "--abort"), before, lab)
    lab.run("etcd-1", "pidof etcd")


@full
def test_with_a_quorum_a_removal_is_the_point_of_no_return(lab3: Lab) -> None:
    writes = broken(lab3, ("etcd-2",), "destroyed")
    before = lab3.checksums()
    killed(lab3, "test_fence[etcd-2.example.com] change 3")
    assert_undone(run(lab3, "--abort"), before, lab3)
    lab3.lead("etcd-0")
    killed(lab3, "test_remove_failed[etcd-0.example.com] change 1")
    gone = lab3.host("etcd-2").peer_url
    assert_refused(lab3, "[abort-too-late] The point of no return has passed.", "Removed: ", gone, FINISH)
    assert run(lab3).exit == 0
    assert_whole(lab3, writes)


@full
def test_what_somebody_else_edited_is_not_overwritten(lab3: Lab) -> None:
    lost(lab3)
    killed(lab3, STOPPED)
    lab3.run("etcd-0", "echo '# mine' >> /etc/etcd/etcd.conf")
    assert_refused(lab3, "[abort-file-edited]", "/etc/etcd/etcd.conf contains edits", "diff /backup/", "abort again")


@full
def test_the_survivor_has_lost_its_mark(lab3: Lab) -> None:
    """Emptied, then gone: nobody knows how it was found, and without it its peers would found a cluster. It is recovered."""
    writes, mark = lost(lab3), "/var/lib/requorum/recovery.json"
    killed(lab3, STOPPED)
    lab3.run("etcd-0", f"truncate -s 0 {mark}")
    before = lab3.checksums()
    for mode in (["--abort"], []):
        done = run(lab3, *mode)
        says = [f"{mark} is empty or damaged", f"rm {mark}", "Nothing was changed."]
        assert_told(done, exit=6, outcome="refused", verdict="", says=says)
    assert checksums.changes(before, lab3.checksums()) == []
    lab3.run("etcd-0", f"rm {mark}")
    assert_refused(
        lab3,
        "[abort-survivor-marker-lost] etcd-0.example.com: This is the survivor",
        f"{mark} is gone",
        "etcd-2.example.com must not start",
    )
    killed(lab3, BEFORE_THE_FORCE)
    assert_refused(lab3, "[abort-baseline-unknown]", FINISH)
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_whole(lab3, writes)
    assert left_behind(lab3) == []


@full
def test_links_that_lead_elsewhere(lab3: Lab) -> None:
    """The log is on a disk of its own, and etcd.conf is kept elsewhere: the backup has both, and an abort puts them back."""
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
    killed(lab3, BEFORE_THE_FORCE)
    kept = lab3.run("etcd-0", "cd /backup && find . -type f").stdout
    assert re.search(r"^./etcd-data-.*/member/wal/\S+\.wal$", kept, re.MULTILINE), kept
    assert re.search(r"^./etcd-config-[^/]*/etcd.conf$", kept, re.MULTILINE), kept
    assert_undone(run(lab3, "--abort"), before, lab3)
    lab3.run("etcd-0", "test -L /etc/etcd/etcd.conf -a -L /var/lib/etcd/member/wal")
    assert_told(run(lab3), exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_whole(lab3, writes)


@full
def test_a_silent_host_may_be_fenced(lab3: Lab, tmp_path: Path) -> None:
    """Refused, until it is given up; when it is back, it is undone, too."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, STOPPED)
    lab3.power_off("etcd-2")
    assert_refused(lab3, "[abort-host-unreachable] etcd-2.example.com", "`lost: true`")
    inventory = declared_lost(lab3, ["etcd-2"], tmp_path / "inventory.yaml")
    done = run(lab3, "--abort", inventory=inventory)
    assert_told(done, exit=0, outcome="aborted", verdict="lost", says=[*UNDONE, "Unchanged: etcd-2.example.com"])
    lab3.boot("etcd-2")
    done = run(lab3, "--abort")
    assert_told(done, exit=0, outcome="aborted", verdict="lost", says=UNDONE)
    changed = not_undone(before, lab3.checksums())
    assert [line for line in changed if ": boot:" not in line and ": process sshd:" not in line] == []


@full
def test_a_fenced_host_is_taken_out_of_the_inventory(lab3: Lab, tmp_path: Path) -> None:
    """Nobody looks at it then: *every host is as it was found* would be untrue."""
    lost(lab3)
    before = lab3.checksums()
    killed(lab3, "test_fence[etcd-2.example.com] change 3")
    inventory = edited(lab3, tmp_path / "inventory.yaml", (line_of(lab3, "etcd-2"), ""))
    url = lab3.host("etcd-2").peer_url
    says = ["[abort-member-not-in-inventory]", "may have fenced it", f"Add the host of {url} to etcd.hosts"]
    assert_refused(lab3, *says, inventory=inventory)
    assert_undone(run(lab3, "--abort"), before, lab3)
