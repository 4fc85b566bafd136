"""The backups on the control node: their manifest, `--keep`, the check of their age, and the search in an outage."""

import gzip
import re
from pathlib import Path

import pytest

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.procedures.restore.remedies import suggest_snapshots
from requorum.inventory import Backup as Settings
from requorum.inventory import load
from requorum.offline.backups.catalog import prune
from requorum.offline.backups.format import BackupError, list_backups, read_backup
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.run.backup.newest import inspect_newest_backup
from tests.unit import builders
from tests.unit.builders import emptied, healthy, survey
from tests.unit.hosts.facts.samples import Sample
from tests.unit.offline.backups.stored_backups import FakeRemote, codes, inventory, saved, suggested, write


def test_the_manifest_is_read_back(tmp_path: Path) -> None:
    backup = saved(tmp_path, 1, missing={"c": "no route"}, v2_keys=3)
    assert read_backup(backup.directory) == backup
    with pytest.raises(BackupError, match="unfinished"):
        read_backup(backup.directory.rename(f"{backup.directory}.part"))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"format": 1', '"format": 4', "has format 4"),
        ('"format": 1', '"format": 3', "does not agree with format 3"),
        ('"format": 1', '"format": 2', "does not agree with format 2"),
        ("requorum-backup", "other", "was not written by"),
        ('"revision": 100', '"revision": "x"', "is damaged"),
        ('"keys"', '"k"', "is missing"),
        ("a-config", "../a-config", "plain file names"),
        ("{", "", "is damaged"),
    ],
)
def test_a_wrong_manifest_is_refused(tmp_path: Path, old: str, new: str, message: str) -> None:
    path = saved(tmp_path, 1).directory / "manifest.json"
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(BackupError, match=message):
        read_backup(path.parent)
    with pytest.raises(OSError, match=message):
        list_backups(tmp_path, "prod")


def test_keep_removes_only_older_backups_of_the_cluster(tmp_path: Path) -> None:
    oldest, old, new = saved(tmp_path, 9), saved(tmp_path, 2), saved(tmp_path, 0)
    saved(tmp_path, 1).snapshot.unlink()  # a damaged backup does not count as one of those to keep
    saved(tmp_path, -5)
    saved(tmp_path, 20, cluster="prod-2")
    saved(tmp_path, 21).directory.rename(tmp_path / "before-upgrade")
    (tmp_path / "prod-20200101T000000Z").mkdir()
    before = set(tmp_path.iterdir())
    assert prune(DirectoryStore(tmp_path, "prod"), new, Retention(2)).removed == [oldest.directory]
    assert set(tmp_path.iterdir()) == before - {oldest.directory}
    assert old.damage() == []


@pytest.mark.parametrize(
    ("fields", "reason", "count"),
    [
        ({"revision": 1}, "revision 100 is higher", 2),
        ({"cluster_id": "c2"}, "it is of cluster c1", 2),
        ({"hosts": "a", "missing": {"b": "no route"}}, "last saved configuration of b", 1),
    ],
)
def test_keep_spares_what_the_new_backup_does_not_replace(
    tmp_path: Path, fields: dict, reason: str, count: int
) -> None:
    older = [saved(tmp_path, 1), saved(tmp_path, 2)]
    new = saved(tmp_path, 0, **fields)
    notes = prune(DirectoryStore(tmp_path, "prod"), new, Retention(1)).warnings
    assert list_backups(tmp_path, "prod") == [new, *older[:count]]
    assert reason in notes[0]


def test_keep_spares_an_operators_file(tmp_path: Path) -> None:
    (saved(tmp_path, 1).directory / "notes.txt").touch()
    assert prune(DirectoryStore(tmp_path, "prod"), saved(tmp_path, 0), Retention(1)).removed == []


def test_the_check_fails_only_if_backups_are_expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert (codes(inventory()), codes(inventory(max_age=60))) == ([], ["backup-missing"])
    backup = saved(tmp_path / "backups", 72)
    problems, [note] = inspect_newest_backup(inventory())
    assert problems == []
    assert f"is 3 days old: {backup.directory}" in note
    assert (codes(inventory(max_age=73 * 3600)), codes(inventory(max_age=71 * 3600))) == ([], ["backup-too-old"])
    backup.snapshot.write_text("snapshot.dB")
    assert (codes(inventory()), codes(inventory(to=tmp_path / "backups"))) == ([], ["backup-unusable"])


def test_the_check_distrusts_missing_v2_data_and_the_future(tmp_path: Path) -> None:
    saved(tmp_path, -48, v2_error="no sandbox")
    assert codes(inventory(to=tmp_path, max_age=3600)) == ["backup-unusable", "backup-too-old"]


def test_the_inventory_keys(tmp_path: Path) -> None:
    path = tmp_path / "prod.yaml"
    path.write_text(
        "cluster: prod\netcd: {hosts: {a.example.com: {address: 192.0.2.1}}}\nbackup: {to: b, max_age: 26h}\n"
    )
    assert load(path).backup == Settings(to=tmp_path / "b", max_age=26 * 3600)


@pytest.mark.parametrize("offer", ["", "To restore x.db alone, run:\n  requorum recover --restore x.db"])
def test_the_refusal_has_one_restore_command(tmp_path: Path, offer: str) -> None:
    write(tmp_path / "host/nightly.db", Sample("3.4.23").snapshot(), 2)
    found = diagnose(inventory(), survey(emptied(0), emptied(1), emptied(2)))
    found = found.with_plan(RestorePlan(has_salvage_command=bool(offer)))
    found = suggested(tmp_path, FakeRemote(), found.refused([Problem("wal-gap", "", "A gap.", offer)], first=True))
    [command] = [line for text in found.advice for line in text.splitlines() if re.match(r"  .*--restore", line)]
    assert command.endswith("x.db" if offer else "nightly.db")


def test_the_refusal_lists_snapshots_and_restores_the_newest_with_a_checksum(tmp_path: Path) -> None:
    snapshot = Sample("3.4.23").snapshot()
    copy = write(tmp_path / "host/etcd-data-1/member/snap/db", snapshot[:-32], 1)
    nightly = write(tmp_path / "host/last night", snapshot, 2)
    backup, loose = saved(tmp_path / "to", 96), write(tmp_path / "to/manual.db", snapshot, 4)
    run = write(tmp_path / "runs/r1/backup/a-snapshot-after.tar.gz", gzip.compress(snapshot), 72).parent
    for ignored in ("x.db.part", "requorum-backup.abcdef/snapshot.db", "etcd-restore-1.db"):
        write(tmp_path / "host" / ignored, snapshot, 0)
    write(tmp_path / "host/other.db", bytes(len(snapshot)), 0)
    write(tmp_path / "runs/r2/backup/a-config.tar.gz", b"x", 0)
    found = suggested(tmp_path, FakeRemote())
    [remedy] = [problem.remedy for problem in found.problems if problem.code == "no-usable-data"]
    *rows, command = [
        line.strip() for line in remedy.partition("revision first")[2].splitlines() if line.startswith("  ")
    ]
    assert [re.sub(r"revision \d+, | ago.*", "", row) for row in rows] == [
        f"etcd-0:{nightly} (file modified 2 h 00 min",
        f"{loose} (file modified 4 h 00 min",
        f"{run} (file modified 3 days",
        f"etcd-0:{copy} (file modified 1 h 00 min",
        f"{backup.directory} (taken 4 days",
    ]
    assert command.endswith(f"--restore 'etcd-0:{nightly}'")
    assert remedy in found.advice


def test_the_refusal_warns_of_a_backup_of_an_emptied_cluster(tmp_path: Path) -> None:
    real = saved(tmp_path / "to", 2)
    saved(tmp_path / "to", 1, revision=1)
    assert f"lower revision than {real.directory}" in "".join(suggested(tmp_path, FakeRemote()).advice)


@pytest.mark.parametrize("cluster_id", ["c1", "c2"])
def test_the_refusal_does_not_recommend_a_backup_from_after_a_loss(tmp_path: Path, cluster_id: str) -> None:
    real = saved(tmp_path / "to", 2)
    saved(tmp_path / "to", 1, cluster_id=cluster_id, revision=900, lacks=(real.name,))
    assert re.findall(r"--restore (/\S+)", "".join(suggested(tmp_path, FakeRemote()).advice)) == [str(real.directory)]


def test_the_refusal_says_where_nothing_was_found(tmp_path: Path) -> None:
    advice = "".join(suggested(tmp_path, FakeRemote()).advice)
    assert f"No snapshot was found in {tmp_path}/host" in advice
    assert advice.endswith(" --restore SNAPSHOT")


def test_no_other_verdict_searches(tmp_path: Path) -> None:
    remote, found = FakeRemote(), diagnose(builders.inventory(), survey(healthy(0), healthy(1), healthy(2)))
    assert (suggested(tmp_path, remote, found), remote.asked) == (found, [])


@pytest.mark.parametrize("has_salvage_command", [False, True])
def test_a_restore_is_recommended_unless_a_salvage_has_a_command(tmp_path: Path, has_salvage_command: bool) -> None:
    given = inventory(to=tmp_path / "to")
    found = diagnose(given, survey(emptied(0), emptied(1), emptied(2)))
    found = found.refused([Problem("example", "", "A disk has failed.", "Run:\n  dmesg")])
    found = found.with_plan(RestorePlan(has_salvage_command=has_salvage_command))
    advice = "\n".join(suggest_snapshots(found, given, [], tmp_path / "runs").advice)
    assert ("If you have a snapshot elsewhere" in advice) != has_salvage_command
