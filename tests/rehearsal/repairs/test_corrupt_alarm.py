"""The CORRUPT alarm together with a full quota or a lost quorum."""

from contextlib import closing
from pathlib import Path

import pytest

from lab import Lab, wait
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.following import ask, follow
from tests.rehearsal.helpers.hazards import (
    LOST,
    assert_never_forced,
    change_a_value,
    edited,
    empty,
    healthy_with_writes,
    stop,
)
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.quotas import QUOTA, assert_complete, assert_repaired, metric, out_of_space
from tests.rehearsal.helpers.restores import assert_refused, kill_after
from tests.rehearsal.helpers.runbook_runs import run
from tests.rehearsal.helpers.sabotage import sabotaged


def raise_corrupt(lab: Lab) -> None:
    """Raise the alarm as etcd's periodic check does, and leave a refused deletion of all keys in the WAL."""
    with closing(lab.client("etcd-0", 20)) as client:
        client._post("/maintenance/alarm", {"action": "ACTIVATE", "memberID": "1", "alarm": "CORRUPT"})
    assert "corrupt cluster" in lab.etcdctl("etcd-0", "del --prefix /", check=False).stderr
    wait.until(lambda: all("CORRUPT" in lab.etcdctl(h, "alarm list").stdout for h in lab.hosts), "all have it", 15)


def test_a_member_of_the_stopped_majority_is_forced(past3: Lab, tmp_path: Path) -> None:
    writes = healthy_with_writes(past3)
    change_a_value(past3, "etcd-0")
    raise_corrupt(past3)
    assert_explained(past3, "etcd-0", "members-diverged")
    past3.lead("etcd-1")
    past3.run("etcd-0", "systemctl stop etcd")
    past3.run("etcd-2", "systemctl kill -s STOP etcd")
    past3.etcdctl("etcd-1", "--command-timeout=1s del --prefix /", check=False)  # It stays uncommitted.
    stop(past3, ["etcd-1"])
    stop(past3, ["etcd-2"])
    flags = ("--survivor", "etcd-1.example.com", "--accept-loss")
    assert_refused(run(past3), "The CORRUPT alarm is raised", " ".join(flags), verdict="unproven")
    bumping = edited(past3, tmp_path / "bump.yaml", ("\netcd:\n", "\netcd:\n  bump_revision: true\n"))
    done = run(past3, *flags, inventory=bumping)
    assert_repaired(done, "lost", "The CORRUPT alarm is disarmed", "3 of 3 members")
    assert_complete(past3, writes)


def test_space_is_freed_although_nospace_was_disarmed_with_corrupt(lab3: Lab) -> None:
    writes = out_of_space(lab3, is_live=False)
    raise_corrupt(lab3)
    kill_after(lab3, "DisarmCorrupt")
    done = run(lab3)
    assert_repaired(done, "unfinished", "drop all old revisions", "3 of 3 members")
    assert max(metric(lab3, "etcd_mvcc_db_total_size_in_bytes")) < QUOTA / 4
    assert_never_forced(done)
    assert_complete(lab3, writes)


def test_a_stopped_single_member_is_started(labs: Labs) -> None:
    lab = labs(members=1)
    writes = out_of_space(lab, is_live=False)
    raise_corrupt(lab)
    stop(lab, ["etcd-0"])
    done = run(lab, "--survivor", "etcd-0.example.com")
    assert_repaired(done, "restartable", "The CORRUPT alarm is disarmed", "drop all old revisions")
    assert_never_forced(done)
    assert_complete(lab, writes)


def test_a_forced_start_under_both_alarms_is_resumed(lab3: Lab) -> None:
    writes = out_of_space(lab3, is_live=False)
    raise_corrupt(lab3)
    empty(lab3, LOST)
    killed = sabotaged(lab3, {"change": "DisarmCorrupt", "how": "before"}, "--survivor", "etcd-0.example.com")
    assert killed.returncode == -9, killed.stdout
    assert_repaired(run(lab3), "unfinished", "The CORRUPT alarm is disarmed", "drop all old revisions", "3 of 3")
    assert_complete(lab3, writes)


@pytest.mark.follows("alarm-corrupt")
def test_the_advice_of_a_check_replaces_the_member_that_differs(past3: Lab) -> None:
    writes = healthy_with_writes(past3)
    change_a_value(past3, "etcd-2")
    raise_corrupt(past3)
    follow(past3, ask(past3, "check"), "alarm-corrupt")
    assert_complete(past3, writes)
