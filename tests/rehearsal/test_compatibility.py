"""Compatibility with each release as it is in git: its steps still work, and what it stored can still be used."""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from lab import Lab
from lab.writer import Write
from requorum.audit.integrity.verify import Status, verify
from tests.encrypted_backups import new_key
from tests.plugin.test_automation import document_of, samples
from tests.rehearsal.hazards import healthy_with_writes
from tests.rehearsal.released_runs import Release, python_in
from tests.rehearsal.restores import assert_restored, assert_succeeded, corrupt, erase, fill, ids_of
from tests.rehearsal.runbook_runs import (
    PROJECT,
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    left_behind,
    not_undone,
    run,
)
from tests.rehearsal.test_full_quota import out_of_space
from tests.rehearsal.test_replace_members import tear_a_page
from tests.releases import FIRST, RELEASES, SECOND, THIRD

LOST = ["etcd-1", "etcd-2"]
BEFORE_THE_FORCED_START = "test_force_new_cluster[etcd-0.example.com] read 1"


@pytest.fixture(params=RELEASES)
def release(request: pytest.FixtureRequest, tmp_path: Path) -> Release:
    return Release(request.param, tmp_path)


def sampled(in_ci: str, releases: tuple[str, ...] = RELEASES) -> pytest.MarkDecorator:
    """Run a test with each of the releases, but in CI with only one."""
    commits = [pytest.param(commit, marks=() if commit == in_ci else pytest.mark.full) for commit in releases]
    return pytest.mark.parametrize("release", commits, indirect=True)


def assert_fully_readable(folder: Path, release: Release, status: Status) -> None:
    """Assert that today's reader finds everything in a run directory of the release that the release's own reader finds."""
    assert verify(folder).status is status, verify(folder).findings
    # A reader renders only what is missing, and under a seal only what comes out with the sealed hash.
    derived = shutil.ignore_patterns("allure-results", "report.html", "summary.json", "seal.json*")
    summaries = []
    for reader in (release.checkout, PROJECT):
        with tempfile.TemporaryDirectory() as directory:
            copy = shutil.copytree(folder, Path(directory, folder.name), ignore=derived)
            python_in(reader, "-m", "requorum.audit", copy)
            summary = json.loads((copy / "summary.json").read_text(encoding="utf-8"))
            summaries.append(summary | {"allure results": len(list(copy.glob("allure-results/*-result.json")))})
            assert (copy / "journal.jsonl").read_bytes() == (folder / "journal.jsonl").read_bytes()
    then, now = summaries
    assert {key: now[key] for key in then} == then


def test_the_released_runbook_and_checks_work_with_todays_library(lab3: Lab, release: Release) -> None:
    release.use_todays_library()
    healthy = release.run(lab3, "--preconditions")
    assert healthy.exit == 0, healthy.output
    assert "can be changed safely (3 hosts)" in healthy.output
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    for arguments in (["--plan"], [], ["checks/"]):
        done = release.run(lab3, *arguments)
        assert done.exit == 0, done.output
        assert done.output.count("DeprecationWarning") <= 1, done.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []


@sampled(FIRST)
def test_the_released_runbook_aborts_with_todays_library(lab3: Lab, release: Release) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    release.kill(lab3, before=BEFORE_THE_FORCED_START)
    release.use_todays_library()
    done = release.run(lab3, "--abort")
    assert done.exit == 0, done.output
    assert not_undone(before, lab3.checksums()) == []


def test_a_recovery_that_the_release_began_is_resumed(lab3: Lab, release: Release) -> None:
    writes, options = broken(lab3, LOST, "destroyed", reboot_survivor=True), []
    if release.commit != FIRST:  # which had no plan.json
        options = [f"--plan-file={release.run(lab3, '--plan').folder / 'plan.json'}"]
    step = "test_data_is_the_backups" if release.commit == FIRST else "test_compare_with_backup"
    killed = release.kill(lab3, *options, before=f"{step}[etcd-0.example.com] read 1")
    done = run(lab3, *options)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="unfinished", says=["resumes under it"] if options else []
    )
    assert done.summary["recovery"] == killed.folder.name
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


def test_a_recovery_that_the_release_began_is_aborted(lab3: Lab, release: Release) -> None:
    broken(lab3, LOST, "destroyed", reboot_survivor=True)
    before = lab3.checksums()
    release.kill(lab3, before=BEFORE_THE_FORCED_START)
    assert_undone(lab3, before)


@sampled(SECOND, RELEASES[1:])
def test_a_signed_plan_of_the_release_is_verified_and_carried_out(lab3: Lab, release: Release, tmp_path: Path) -> None:
    key, signers = tmp_path / "key", tmp_path / "signers"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers.write_text(f"approver@example.com {key.with_suffix('.pub').read_text()}")
    writes = broken(lab3, LOST, "destroyed", reboot_survivor=True)
    folder = release.run(lab3, "--plan", beside={"REQUORUM_SIGNING_KEY": str(key)}).folder
    assert "approver@example.com" in python_in(
        PROJECT, "-m", "requorum", "verify", folder, "--allowed-signers", signers
    )
    assert_fully_readable(folder, release, Status.INTACT)
    assert_outcome(run(lab3, f"--plan-file={folder / 'plan.json'}"), exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab3, writes)


@pytest.mark.parametrize("release", RELEASES[1:], indirect=True)
def test_a_backup_of_the_release_is_checked_and_its_restore_is_resumed(
    lab3: Lab, release: Release, tmp_path: Path
) -> None:
    """The backup is encrypted if the release could do that."""
    key = tmp_path / "key"
    encrypt, decrypt = (
        ([], []) if release.commit == SECOND else (["--encrypt-to", new_key(key)], ["--identity", str(key)])
    )
    original, inventory = fill(lab3), tmp_path / "inventory.yaml"
    settings = yaml.safe_load(lab3.inventory_path.read_text(encoding="utf-8"))
    settings.setdefault("backup", {})["to"] = str(tmp_path / "backups")
    inventory.write_text(yaml.safe_dump(settings, sort_keys=False), encoding="utf-8")
    release.python("-m", "requorum", "backup", "-i", inventory, *encrypt)
    [backup] = [manifest.parent for manifest in tmp_path.glob("backups/*/manifest.json")]
    assert (backup / "snapshot.db").exists() != bool(encrypt)
    python_in(PROJECT, "-m", "requorum", "verify", backup, *decrypt)
    checked = run(lab3, "checks/", "-k", "newest_backup", inventory=inventory)
    assert_outcome(checked, exit=0, outcome="checks", verdict="healthy")
    erase(lab3, lab3.hosts)
    killed = release.kill(lab3, "--restore", str(backup), *decrypt, after="StageRestore")
    done = run(lab3, "--restore", str(backup), *decrypt)
    assert_succeeded(done, "3 of 3 members")
    assert done.summary["recovery"] == killed.folder.name
    assert_restored(lab3, original)
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


def test_a_salvage_that_the_release_began_is_aborted_or_resumed(lab3: Lab, tmp_path: Path) -> None:
    release, original = Release(THIRD, tmp_path), fill(lab3)
    corrupt(lab3, lab3.hosts)
    before = lab3.checksums()
    release.kill(lab3, after="InstallRestored")
    assert_undone(lab3, before)
    killed = release.kill(lab3, after="MoveAside")
    done = run(lab3)
    assert_succeeded(done, "3 of 3 members")
    assert done.summary["recovery"] == killed.folder.name
    assert_restored(lab3, original)
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


def with_a_crashing_member(lab: Lab) -> list[Write]:
    writes = healthy_with_writes(lab)
    tear_a_page(lab, "etcd-2")
    return writes


@pytest.mark.parametrize(
    ("fault", "reversible", "final"),
    [
        pytest.param(partial(out_of_space, is_live=False), "SaveSnapshot", "Defragment", id="quota"),
        pytest.param(
            with_a_crashing_member,
            "test_back_up_replaced_data[etcd-2.example.com] change 1",
            "RemoveMember",
            id="member",
            marks=pytest.mark.full,
        ),
    ],
)
def test_a_repair_that_the_release_began_is_aborted_or_resumed(
    lab3: Lab, tmp_path: Path, fault: Callable[[Lab], list[Write]], reversible: str, final: str
) -> None:
    release, writes = Release(THIRD, tmp_path), fault(lab3)
    release.kill(lab3, after=reversible)
    aborted = run(lab3, "--abort")
    assert (aborted.exit, aborted.summary["class"], left_behind(lab3)) == (0, "aborted", []), aborted.output
    killed = release.kill(lab3, after=final)
    done = run(lab3)
    assert (done.exit, done.summary["recovery"]) == (0, killed.folder.name), done.output
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
    assert_fully_readable(killed.folder, release, Status.UNSEALED)


def fields_of(value: object, path: str) -> Iterator[str]:
    """Yield the path and the type of everything in a JSON document, and the values that scripts test."""
    yield path
    if value is not None:
        yield f"{path}: {value if path.endswith(('.schema', '.command', '.exit', '.class', '.verdict')) else type(value)}"
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields_of(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields_of(inner, f"{path}[]")


def test_the_json_fields_and_metrics_of_the_release_remain(lab3: Lab, tmp_path: Path) -> None:
    """The release and today's code run the same commands on the same cluster."""
    release, then, now = Release(THIRD, tmp_path), set(), set()

    def compare(line: str, exit: int = 0) -> dict:
        for checkout, found in ((release.checkout, then), (PROJECT, now)):
            document = document_of(tmp_path, line, exit, PYTHONPATH=str(checkout), PYTHONDONTWRITEBYTECODE="")
            found.update(fields_of(document, f"{line} "))
            if "--prometheus" in line:
                found.update(samples(tmp_path / "m.prom"))
        assert then - now == set()
        return document

    inventory = f"-i {lab3.inventory_path}"
    fill(lab3)
    compare(f"verify {compare(f'backup {inventory}')['directory']}")
    compare(f"check {inventory} --prometheus m.prom")
    lab3.break_hosts(LOST, "destroyed", reboot_survivor=True)
    compare(f"verify {compare(f'plan {inventory}')['directory']}")
    compare(f"recover {inventory} --survivor etcd-1.example.com", 6)
    compare("abort -i missing.yaml", 4)
    assert list(release.checkout.glob("requorum/cli/__pycache__/metrics.*")), "the release's own code did not run"


@pytest.mark.full
def test_a_finished_run_of_the_release_is_read_and_its_backup_is_restored(lab3: Lab, release: Release) -> None:
    original = fill(lab3)
    lab3.break_hosts(LOST, "destroyed", reboot_survivor=True)
    recovered = release.run(lab3)
    assert recovered.exit == 0, recovered.output
    assert_fully_readable(recovered.folder, release, Status.UNSEALED if release.commit == FIRST else Status.INTACT)
    between = ids_of(lab3, lab3.hosts)
    erase(lab3, lab3.hosts)
    assert_succeeded(run(lab3, "--restore", str(recovered.folder / "backup")), "3 of 3 members")
    assert_restored(lab3, original)
    assert ids_of(lab3, lab3.hosts) & between == set()
