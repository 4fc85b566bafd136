"""Compatibility with the first release as it is in git: its steps still work, and its data can still be read."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from lab import Lab
from requorum.audit.verify import Status, verify
from tests.rehearsal.runbook_runs import (
    HANGS,
    PROJECT,
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    command,
    environment,
    folders,
    left_behind,
    not_undone,
    run,
)

RELEASE = "ca055b3"
LOST = ["etcd-1", "etcd-2"]


@pytest.fixture
def released(tmp_path: Path) -> Path:
    """A checkout of the first release."""
    checkout = tmp_path / "released"
    checkout.mkdir()
    archive = subprocess.run(["git", "archive", RELEASE], cwd=PROJECT, capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x"], cwd=checkout, input=archive, check=True)
    return checkout


def run_in(checkout: Path, lab: Lab, *arguments: str, killed_before: str = "") -> subprocess.CompletedProcess[str]:
    """Run pytest in another checkout, which then imports that checkout's library."""
    variables = environment()
    if killed_before:
        arguments += ("-p", "saboteur")
        variables["PYTHONPATH"] = str(checkout / "tests/rehearsal")
        variables["REQUORUM_SABOTAGE"] = json.dumps({"point": killed_before, "how": "before"})
    return subprocess.run(
        command(lab, *arguments),
        cwd=checkout,
        env=variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=HANGS,
        check=False,
    )


def assert_fully_readable(folder: Path, checkout: Path) -> None:
    """Assert that today's reader finds everything in a run directory of the release that the release's own reader finds."""
    summaries = []
    for reader in (checkout, PROJECT):
        copy = shutil.copytree(folder, checkout.parent / f"read-{len(summaries)}" / folder.name)
        assert verify(copy).status is Status.UNSEALED, verify(copy).findings
        shutil.rmtree(copy / "allure-results", ignore_errors=True)  # today's reader renders only what is missing
        for name in ("report.html", "summary.json"):
            (copy / name).unlink(missing_ok=True)
        done = subprocess.run(
            [sys.executable, "-m", "requorum.audit", copy], cwd=reader, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        summary = json.loads((copy / "summary.json").read_text(encoding="utf-8"))
        summaries.append(summary | {"allure results": len(list(copy.glob("allure-results/*-result.json")))})
        assert (copy / "journal.jsonl").read_bytes() == (folder / "journal.jsonl").read_bytes()
    then, now = summaries
    assert {key: now[key] for key in then} == then


def use_todays_library(checkout: Path) -> None:
    shutil.rmtree(checkout / "requorum")
    shutil.copytree(PROJECT / "requorum", checkout / "requorum")


def test_the_released_runbook_and_checks_work_with_todays_library(lab3: Lab, released: Path) -> None:
    use_todays_library(released)
    healthy = run_in(released, lab3, "--preconditions")
    assert healthy.returncode == 0, healthy.stdout
    assert "a host that can be changed safely (3 hosts)" in healthy.stdout
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    for arguments in (["--plan"], [], ["checks/"]):
        done = run_in(released, lab3, *arguments)
        assert done.returncode == 0, done.stdout
        assert done.stdout.count("DeprecationWarning") <= 1, done.stdout
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


def test_the_released_runbook_aborts_with_todays_library(lab3: Lab, released: Path) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    killed = run_in(released, lab3, killed_before="test_force_new_cluster[etcd-0.example.com] read 1")
    assert killed.returncode == -9, killed.stdout
    use_todays_library(released)
    done = run_in(released, lab3, "--abort")
    assert done.returncode == 0, done.stdout
    assert not_undone(before, lab3.checksums()) == []


def test_a_recovery_that_the_release_began_is_resumed(lab3: Lab, released: Path) -> None:
    writes, earlier = broken(lab3, LOST, "destroyed", reboot_survivor=True), folders(lab3)
    killed = run_in(released, lab3, killed_before="test_data_is_the_backups[etcd-0.example.com] read 1")
    assert killed.returncode == -9, killed.stdout
    [folder] = folders(lab3) - earlier
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert done.summary["recovery"] == folder.name
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(folder, released)


def test_a_recovery_that_the_release_began_is_aborted(lab3: Lab, released: Path) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    killed = run_in(released, lab3, killed_before="test_force_new_cluster[etcd-0.example.com] read 1")
    assert killed.returncode == -9, killed.stdout
    assert_undone(lab3, before)
