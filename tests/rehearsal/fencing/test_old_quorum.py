"""Removed members come back after the forced start, cannot reach the survivor, and form the old quorum."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, writer
from requorum.audit.journal.file import Entry
from tests.rehearsal.helpers.hazards import partition
from tests.rehearsal.helpers.killed_runs import Point, stopped
from tests.rehearsal.helpers.meetings import remove_firewall, run_with_pause
from tests.rehearsal.helpers.old_quorums import (
    NO_OLD_KEYS,
    THIRTY_OLD_KEYS,
    assert_fences_and_stops,
    start_old_quorum,
    write_to_old_quorum,
)
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written
from tests.rehearsal.helpers.stale_members import (
    LOST,
    RESTORED,
    SURVIVOR,
    assert_fenced_last,
    assert_rejoined,
    lab_and_lost,
    power_off_and_declare_lost,
)

Labs = Callable[..., Lab]


@pytest.mark.parametrize("survivor", ["serves", "is stopped"])
def test_an_abort_leaves_them_fenced(lab3: Lab, tmp_path: Path, survivor: str) -> None:
    """A run fences the old quorum, writes its markers and is killed. The abort must not start those members again."""
    writes, inventory = power_off_and_declare_lost(lab3, tmp_path)
    assert run(lab3, inventory=inventory).exit == 0
    writes += written(lab3, 20, [SURVIVOR])
    start_old_quorum(lab3, LOST)
    if survivor == "is stopped":
        lab3.run(SURVIVOR, "systemctl stop etcd")
    begun, is_open, marked = Point("test_fence_stale_member"), list[bool](), Point("test_back_up_configuration")

    def reached(found: list[Entry]) -> bool:
        """Keep the firewall until the survey has seen the old quorum, then remove it: step 13 needs the peer ports."""
        if not is_open and begun.reached(found):
            is_open.append(True)
            remove_firewall(lab3, SURVIVOR)
        return marked.reached(found)

    stopped(lab3, "kill-group", reached, output=tmp_path / "first", inventory=inventory)
    reason = "because its member was removed or is not meant to rejoin. Do not start etcd there."
    stays = [f"{host}.example.com stays fenced, {reason}" for host in LOST]
    stays.append(f"forced a new cluster on {SURVIVOR}.example.com. That is not rolled back")
    undone = run(lab3, "--abort", inventory=inventory)
    assert_outcome(undone, exit=0, outcome="aborted", verdict="unfinished", says=[RESTORED, *stays])
    for host in LOST:
        assert not lab3.run(host, "pidof etcd", check=False).stdout
        assert "AssertPathExists" in lab3.run(host, "systemctl cat etcd").stdout
    if survivor == "is stopped":
        assert not lab3.run(SURVIVOR, "pidof etcd", check=False).stdout
        lab3.run(SURVIVOR, "systemctl start etcd")
    assert_cluster_complete(lab3, writes, [SURVIVOR])
    assert_rejoined(lab3, run(lab3, inventory=inventory), writes, LOST, THIRTY_OLD_KEYS)


@pytest.mark.parametrize(
    ("members", "when"),
    [
        (members, when)
        for members in (3, 5)
        for when in ("after the end", "before the plain restart", "while the survivor is down")
    ],
)
def test_an_old_quorum_that_does_not_reach_the_survivor(labs: Labs, tmp_path: Path, members: int, when: str) -> None:
    """The old quorum accepts writes. It is fenced before anything else, and its writes are counted but never merged."""
    lab, lost = lab_and_lost(labs, members)
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    if when != "before the plain restart":
        assert run(lab, inventory=inventory).exit == 0
        writes += written(lab, 20, [SURVIVOR])
        start_old_quorum(lab, lost)
        if when == "while the survivor is down":
            lab.run(SURVIVOR, "systemctl stop etcd")
        assert_fences_and_stops(lab, inventory, lost, "has a quorum of its own")
    else:
        point = f"test_restart_without_force[{SURVIVOR}.example.com] change 1"
        act = lambda: start_old_quorum(lab, lost)  # noqa: E731
        done = run_with_pause(lab, point, act, tmp_path / "meet", inventory=inventory)
        assert_outcome(
            done, exit=0, outcome="recovered", verdict="lost", says=["are back. Run the same command again."]
        )
        assert_fenced_last(lab, done, lost)

    remove_firewall(lab, SURVIVOR)
    if when != "after the end":
        planned = run(lab, "--plan", inventory=inventory)
        assert_outcome(planned, exit=0, outcome="plan", verdict="unfinished", says=["Fence the removed member"])
    done = run(lab, inventory=inventory)
    assert_rejoined(lab, done, writes, lost, THIRTY_OLD_KEYS, "data loss 30 keys")
    kept = lab.run(lost[0], "find /var/lib/etcd/openshift-backup-requorum-*/1/member/snap/db").stdout
    assert kept.strip(), "the old data is kept"
    listed = json.loads(lab.etcdctl(SURVIVOR, "get --prefix old/ --keys-only -w json").stdout)
    assert not listed.get("count"), "the old quorum's writes were merged"


@pytest.mark.parametrize(("members", "says_of_keys"), [(3, NO_OLD_KEYS), (5, THIRTY_OLD_KEYS)], ids=["3", "5"])
def test_partitioned_while_another_host_joins(labs: Labs, tmp_path: Path, members: int, says_of_keys: str) -> None:
    """In stage 5 they reach neither the survivor nor the joiner. Three of five form a quorum; one of three does not."""
    lab, lost = lab_and_lost(labs, members)
    writes, inventory = power_off_and_declare_lost(lab, tmp_path, lost)
    joiner, *old = lost
    lab.boot(joiner, wipe=True)

    def back() -> None:
        partition(lab, [SURVIVOR, joiner], old)
        lab.boot(*old)
        lab.wait_peers_listen(old)
        if len(old) > members // 2:
            write_to_old_quorum(lab, old)

    done = run_with_pause(
        lab, f"test_join[{joiner}.example.com] change 3", back, tmp_path / "meet", inventory=inventory
    )
    says = [f"2 of {members} members", "back. Run the same command again."]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_fenced_last(lab, done, old)
    for host in (SURVIVOR, joiner):
        remove_firewall(lab, host)
    assert_rejoined(lab, run(lab, inventory=inventory), writes, old, says_of_keys)
    assert [key for key in writer.read_all(lab, SURVIVOR) if key.startswith(b"old/")] == []
