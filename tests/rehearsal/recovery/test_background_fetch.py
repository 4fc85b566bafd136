"""A database that is large enough for the OpenSSH client is fetched while the recovery goes on."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from lab import Lab
from lab.writer import Write
from requorum.audit.journal.records import BackupVerified, ChangeEnded, CommandRan, Noted, StepBegan
from requorum.hosts.changes.archive import find_fault
from tests.rehearsal.helpers.killed_runs import Point, entries, stopped
from tests.rehearsal.helpers.runbook_runs import (
    PROJECT,
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    state,
    written,
)

SURVIVOR = "etcd-0.example.com"
DATA = f"{SURVIVOR}-data.tar.gz"
MEGABYTES = 40
LAST_JOIN, FRESH_SNAPSHOT = "test_join[etcd-2.example.com]", f"test_fresh_snapshot[{SURVIVOR}]"
FAILS_ONCE = """#!/bin/sh
case "$*" in *"snapshot save"*) ! mkdir /run/failed-once 2>/dev/null || exit 1;; esac
exec /usr/bin/etcdctl.real "$@"
"""


def lost_with_much_data(lab: Lab) -> list[Write]:
    def make() -> list[Write]:
        lab.run("etcd-0", "head -c 750000 /dev/urandom | base64 -w0 > /root/value")
        for number in range(MEGABYTES):
            lab.etcdctl("etcd-0", f"put /large/{number} < /root/value")
        writes = written(lab, 20)
        lab.break_hosts(["etcd-1", "etcd-2"], "destroyed")
        for host in ("etcd-1", "etcd-2"):  # When the state is restored, they could boot before the survivor listens.
            lab.run(host, "systemctl disable --now etcd")
        return writes

    return state(lab, "lost-with-much-data", make)


def with_fetch(lab: Lab, directory: Path, value: str) -> Path:
    text = re.sub(r"(?m)^backup:.*\n( .*\n)*", "", lab.inventory_path.read_text(encoding="utf-8"))
    (directory / "inventory.yaml").write_text(f"{text}backup: {{fetch: {value}}}\n", encoding="utf-8")
    return directory / "inventory.yaml"


def assert_fetched(done: Done) -> int:
    """Assert that a run has the survivor's data and verifies. Return the number of the archive's record."""
    assert done.folder is not None
    assert find_fault(done.copies / DATA) == ""
    assert (done.copies / DATA).stat().st_size > MEGABYTES * 700_000
    assert not list(done.copies.glob(".*"))
    verify = [sys.executable, "-m", "requorum", "verify", str(done.folder)]
    verified = subprocess.run(verify, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert "Every sealed file is as" in verified.stdout, verified.stdout + verified.stderr
    [number] = [
        e.number for e in entries(done) if isinstance(e.record, BackupVerified) and e.record.copy.endswith(DATA)
    ]
    return number


def began(done: Done, step: str) -> int:
    return next(e.number for e in entries(done) if isinstance(e.record, StepBegan) and e.record.step.startswith(step))


def snapshot_results(done: Done) -> list[tuple[str, str]]:
    changes = (e.record for e in entries(done) if isinstance(e.record, ChangeEnded))
    return [(one.step, one.result) for one in changes if "snapshot save" in one.shown]


def assert_recovered(lab: Lab, done: Done, writes: list[Write], verdict: str = "lost") -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


@pytest.mark.parametrize("arguments", [(), ("-n", "3")], ids=["one process", "workers"])
def test_the_data_is_fetched_after_the_first_write(lab3: Lab, tmp_path: Path, arguments: tuple[str, ...]) -> None:
    writes = lost_with_much_data(lab3)
    done = run(lab3, *arguments, inventory=with_fetch(lab3, tmp_path, "all"))
    assert_recovered(lab3, done, writes)
    writable = next(e.number for e in entries(done) if isinstance(e.record, Noted) and e.record.topic == "writable")
    assert writable < assert_fetched(done)
    commands = (e.record for e in entries(done) if isinstance(e.record, CommandRan))
    assert {one.step for one in commands if DATA in one.stdout} == {f"test_back_up_data[{SURVIVOR}]"}
    assert find_fault(done.copies / f"{SURVIVOR}-snapshot-after.tar.gz") == ""
    assert snapshot_results(done) == [(LAST_JOIN, "done"), (FRESH_SNAPSHOT, "held")]
    lab3.break_hosts(["etcd-0", "etcd-1", "etcd-2"], "destroyed")
    restored = run(lab3, "--restore", str(done.journal.parent))
    assert restored.exit == 0, restored.output
    assert_cluster_complete(lab3, writes)


def test_a_snapshot_that_fails_during_the_join_is_saved_later(lab3: Lab) -> None:
    writes = lost_with_much_data(lab3)
    lab3.run("etcd-0", "cd /usr/bin && mv etcdctl etcdctl.real && cat > etcdctl && chmod +x etcdctl", stdin=FAILS_ONCE)
    done = run(lab3)
    assert_recovered(lab3, done, writes)
    assert snapshot_results(done) == [(LAST_JOIN, "failed"), (FRESH_SNAPSHOT, "done")]
    assert not (done.copies / DATA).exists()
    assert "The cluster is whole" in done.flat
    assert f"has their committed writes: {SURVIVOR}:/backup/etcd-data-" in done.flat
    assert find_fault(done.copies / f"{SURVIVOR}-snapshot-after.tar.gz") == ""


def test_fetch_before_makes_the_forced_start_wait(lab3: Lab, tmp_path: Path) -> None:
    writes = lost_with_much_data(lab3)
    done = run(lab3, inventory=with_fetch(lab3, tmp_path, "before"))
    assert_recovered(lab3, done, writes)
    assert assert_fetched(done) < began(done, "test_stop_survivor")


@pytest.mark.parametrize("how", ["ctrl-c", "kill-group"])
def test_an_interrupted_recovery_ends_with_the_archive(lab3: Lab, tmp_path: Path, how: str) -> None:
    """After Ctrl-C, the survivor's copy stands in for the snapshot. After a kill, another control node can fetch it."""
    writes = lost_with_much_data(lab3)
    point = Point("test_stop_survivor" if how == "ctrl-c" else "test_move_data_aside")
    first = stopped(lab3, how, point.reached, output=tmp_path / "first")
    assert "Traceback" not in first.output, first.output
    if how == "ctrl-c":
        assert first.exit == 2, first.output
        assert_fetched(first)
    reports = None if how == "ctrl-c" else tmp_path / "elsewhere"
    again = run(lab3, reports=reports, inventory=with_fetch(lab3, tmp_path, "all"))
    assert_recovered(lab3, again, writes, "lost" if how == "ctrl-c" else "unfinished")
    assert_fetched(again)
