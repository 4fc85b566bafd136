"""`requorum verify -i FILE` tests the newest backup as a run. The sandbox itself is left to a rehearsal."""

import json
import pickle
import shutil
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from requorum import cli
from requorum.audit.journal.file import Journal
from requorum.audit.report.enclosure import find_earlier_runs
from requorum.common.problems import Problem
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.procedures.backup import restore_test
from requorum.hosts.procedures.backup.verification import Measurement
from requorum.inventory import Inventory, load
from requorum.offline.backups.format import Manifest, SavedFile, directory_name
from requorum.offline.backups.snapshot_file import read_saved_snapshot
from requorum.run.checkpoints import read_checkpoints
from tests.encrypted_backups import encrypt_backup, new_key
from tests.unit.hosts.procedures.backup.backup_world import SAMPLE

pytestmark = pytest.mark.always

HOSTS = "etcd:\n  hosts:\n    - name: etcd-0.example.com\n"


@dataclass
class Site:
    root: Path
    obstacle: Problem | BaseException | None = None
    restores: int = 0

    @property
    def inventory(self) -> Path:
        return self.root / "prod.yaml"

    @property
    def runs(self) -> list[Path]:
        return sorted((self.root / "reports/prod").iterdir())

    def describe(self, members: str) -> None:
        self.inventory.write_text(f"cluster: prod\n{members}backup:\n  to: {self.root}/to\n  max_age: 24h\n")

    def add_backup(self, hours: int, doubt: str = "") -> Path:
        taken_at = datetime.now(UTC).replace(microsecond=0) - timedelta(hours=hours)
        directory = self.root / "to" / directory_name("prod", taken_at)
        directory.mkdir(parents=True)
        path = directory / "snapshot.db"
        path.write_bytes(SAMPLE.snapshot())
        snapshot = read_saved_snapshot(path)
        files = {path.name: SavedFile.of(path)}
        manifest = Manifest("prod", "1", taken_at, "etcd-0", "3.5.0", snapshot.revision, snapshot.key_count, files)
        (directory / "manifest.json").write_text(replace(manifest, doubt=doubt).text())
        return directory

    def try_restore(self, _: Inventory, snapshot: Snapshot, measurement: Measurement) -> tuple[list[Problem], str]:
        assert Path(snapshot.local_path).read_bytes() == SAMPLE.snapshot()
        if isinstance(self.obstacle, BaseException):
            raise self.obstacle
        if self.obstacle:
            return [self.obstacle], ""
        self.restores += 1
        measurement.host = "etcd-0"
        return [], "restored"

    def verify(self, *options: str) -> dict[str, Any]:
        """Run the test, require a sealed directory with both reports, and return its summary."""
        code = cli.main(["verify", "-i", str(self.inventory), "--reports", str(self.root / "reports"), *options])
        run = self.runs[-1]
        assert cli.main(["verify", str(run)]) == 0
        assert list(run.glob("allure-results/*-result.json"))
        summary = json.loads((run / "summary.json").read_text())
        assert (summary["exit"], summary["mode"]) == (code, "restore-test")
        return {**summary, "page": (run / "report.html").read_text()}


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    site = Site(tmp_path)
    site.describe(HOSTS)
    monkeypatch.setattr(restore_test, "try_restore", site.try_restore)
    monkeypatch.setattr("requorum.cli.cluster.prepare_logins", lambda hosts: None)
    monkeypatch.setattr("requorum.plugin.signals.install_handlers", lambda: None)
    return site


def test_the_newest_finished_backup_is_tested(site: Site) -> None:
    site.add_backup(3)
    newest = site.add_backup(2)
    unfinished = site.add_backup(1)
    unfinished.rename(f"{unfinished}.part")
    summary = site.verify("--reason", "CHG-1")
    tested = summary["restore_test"]
    assert (summary["exit"], summary["reason"], tested["backup"]) == (0, "CHG-1", str(newest))
    assert 7200 <= tested["age_seconds"] < 7500
    assert "A real restore takes longer" in summary["page"]
    later = site.runs[-1].with_name(f"{site.runs[-1].name}-9")
    assert (find_earlier_runs(later), read_checkpoints(later.parent, site.root / "to", "prod")) == ([], [])


def test_a_reserved_name_without_a_manifest_is_still_being_written(site: Site) -> None:
    finished, unfinished = site.add_backup(2), site.add_backup(1)
    (unfinished / "manifest.json").unlink()
    Path(f"{unfinished}.part").touch()  # as in S3
    assert site.verify()["restore_test"]["backup"] == str(finished)


@pytest.mark.parametrize("fault", ["snapshot", "manifest", "no manifest", "copy of an older one"])
def test_a_damaged_backup_fails_and_names_an_intact_one(site: Site, fault: str) -> None:
    intact, damaged, newest = site.add_backup(3), site.add_backup(2), site.add_backup(1)
    (damaged / "snapshot.db").write_bytes(b"")
    if fault == "snapshot":
        (newest / "snapshot.db").write_bytes(SAMPLE.snapshot()[::-1])
    elif fault == "manifest":
        (newest / "manifest.json").write_text("{")
    elif fault == "no manifest":
        (newest / "manifest.json").unlink()
    else:
        shutil.copy(intact / "manifest.json", newest)
    summary = site.verify()
    assert (summary["exit"], summary["restore_test"]["backup"], site.restores) == (1, str(newest), 0)
    assert f"looks intact is {intact.name}" in summary["page"]


def test_a_doubted_backup_fails(site: Site) -> None:
    site.add_backup(1, doubt="The CORRUPT alarm was raised.")
    summary = site.verify()
    assert summary["exit"] == 1
    assert "The CORRUPT alarm was raised." in summary["page"]


def test_a_backup_from_the_future_fails_and_does_not_hide_the_newest(site: Site) -> None:
    site.inventory.write_text(site.inventory.read_text().replace("  max_age: 24h\n", ""))
    newest = site.add_backup(1)
    future = site.add_backup(-48)
    summary = site.verify()
    assert (summary["exit"], summary["restore_test"]["backup"]) == (1, str(newest))
    assert f"{future.name} is dated in the future" in summary["page"]


def test_a_missing_or_old_backup_fails(site: Site) -> None:
    missing = site.verify()
    assert (missing["exit"], "backup-missing" in missing["page"]) == (1, True)
    site.add_backup(25)
    old = site.verify()
    assert (old["exit"], "backup-too-old" in old["page"], site.restores) == (1, True, 1)


def test_an_encrypted_backup_needs_its_key(site: Site) -> None:
    key, other = site.root / "key", site.root / "other"
    new_key(other)
    encrypt_backup(site.add_backup(1), new_key(key))
    for options in ([], ["--identity", str(other)]):
        summary = site.verify(*options)
        assert (summary["exit"], "snapshot-encrypted" in summary["page"], site.restores) == (1, True, 0)
    summary = site.verify("--identity", str(key))
    assert (summary["exit"], set(summary["restore_test"]["seconds"])) == (0, {"decryption", "verification"})
    files = [path for path in (site.root / "reports").rglob("*") if path.is_file()]
    assert [path for path in files if b"AGE-SECRET-KEY" in path.read_bytes() or path.suffix == ".db"] == []


@pytest.mark.parametrize(
    ("obstacle", "code"),
    [
        (Problem("snapshot-no-space", "etcd-0", "It is full.", "Free space."), 6),
        (Problem("snapshot-rejected", "etcd-0", "etcd does not start.", "Take another."), 1),
        (KeyboardInterrupt(), 2),
    ],
)
def test_no_restore_is_claimed_without_a_sandbox(site: Site, obstacle: Problem | BaseException, code: int) -> None:
    site.add_backup(1)
    site.obstacle = obstacle
    summary = site.verify()
    assert (summary["exit"], summary["restore_test"]["host"]) == (code, "")


def test_a_statefulsets_backup_is_only_verified(site: Site) -> None:
    site.add_backup(1)
    site.describe("statefulset:\n  context: test\n  namespace: data\n  name: etcd\n")
    summary = site.verify()
    assert (summary["exit"], summary["class"], site.restores) == (5, "incomplete", 0)


def test_keep_removes_only_restore_tests(site: Site) -> None:
    site.verify()
    [first] = site.runs
    check = first.with_name("20200101T000000Z")
    check.mkdir()
    record = next(Journal(first / "journal.jsonl").entries()).record
    Journal(check / "journal.jsonl").add(replace(record, run=check.name, mode="checks"))
    last = site.verify("--keep", "1")
    assert [run.name for run in site.runs] == [check.name, last["run"]]


def test_unwritable_reports_fail_with_a_result_that_can_be_pickled(site: Site) -> None:
    result = restore_test.run_restore_test(load(site.inventory), (), site.inventory)
    assert (result.ended.exit, result.report) == (1, None)
    assert pickle.loads(pickle.dumps(result)) == result
