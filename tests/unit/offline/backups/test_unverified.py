"""Nothing is removed or passed on the strength of a backup that is damaged, doubted, unreadable or from the future."""

import errno
import json
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.offline.backups.catalog import Pruned, prune
from requorum.offline.backups.format import Backup, LocalFolder, list_backups, read_backup
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.run.backup.newest import inspect_newest_backup, open_newest
from requorum.run.cluster_status import status_without_members
from tests.unit.offline.backups.stored_backups import codes, inventory, saved

DOUBT = "The CORRUPT alarm was raised."


def flipped(backup: Backup, name: str = "snapshot.db") -> Backup:
    path = backup.directory / name
    path.write_text(path.read_text().capitalize())
    return backup


def keep(new: Backup, **rules: int) -> Pruned:
    return prune(DirectoryStore(new.directory.parent, "prod"), new, Retention(**rules))


def reported_time(parent: Path) -> datetime:
    diagnosis = SimpleNamespace(verdict=SimpleNamespace(value="healthy"))
    return datetime.fromtimestamp(status_without_members(inventory(to=parent), diagnosis).backup_taken_at, UTC)


def deny(monkeypatch: pytest.MonkeyPatch, backup: Backup) -> None:
    """Modes do not stop root."""
    open_file = LocalFolder.open

    def fake_open(folder: LocalFolder, name: str) -> object:
        if folder.location == backup.location:
            raise PermissionError(errno.EACCES, "Permission denied")
        return open_file(folder, name)

    monkeypatch.setattr(LocalFolder, "open", fake_open)


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("fault", ["flipped", "doubted"])
def test_an_unverified_backup_does_not_count(tmp_path: Path, fault: str, count: int) -> None:
    oldest = saved(tmp_path, 9)
    intact = saved(tmp_path, 8)
    bad = []
    for hours in range(1, count + 1):
        bad.append(flipped(saved(tmp_path, hours)) if fault == "flipped" else saved(tmp_path, hours, doubt=DOUBT))
    new = saved(tmp_path, 0)
    pruned = keep(new, last=2)
    assert pruned.removed == [oldest.location]
    assert list_backups(tmp_path, "prod") == [new, *bad, intact]
    assert [warning.partition(" does not count")[0] for warning in pruned.warnings] == [backup.name for backup in bad]


def test_a_new_backup_that_the_store_has_damaged_removes_nothing(tmp_path: Path) -> None:
    for hours in (3, 2, 1):
        saved(tmp_path, hours)
    pruned = keep(flipped(saved(tmp_path, 0)), last=1)
    assert pruned.removed == []
    assert "SHA-256" in pruned.fault_of_new


def test_a_doubted_backup_supersedes_none(tmp_path: Path) -> None:
    last_verified = saved(tmp_path, 2)
    saved(tmp_path, 1, doubt=DOUBT)
    new = saved(tmp_path, 0, cluster_id="c2", predecessors={"c1": "20990101T000000Z"})
    assert last_verified.location in keep(new, last=1).before_restore


def test_a_damaged_copy_of_a_configuration_does_not_replace_the_last_one(tmp_path: Path) -> None:
    saved(tmp_path, 2)
    flipped(saved(tmp_path, 1), "b-config.tar.gz")
    assert keep(saved(tmp_path, 0, hosts="a", missing={"b": "no route"}), last=1).removed == []


def test_only_the_backups_on_which_a_removal_depends_are_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def saved_on(month: int, day: int) -> Backup:
        return saved(tmp_path, 0, taken_at=datetime(2025, month, day, tzinfo=UTC))

    for month in range(1, 4):
        saved_on(month, 1)
    april = saved_on(4, 1)  # Without an older backup, the rule would keep the next one as the oldest.
    replaced = saved_on(5, 1)
    kept = saved_on(5, 2)
    read = []
    monkeypatch.setattr(Backup, "damage", lambda backup: read.append(backup) or [])
    assert (keep(kept, last=2, monthly=12).removed, read) == ([], [])
    new = saved_on(5, 3)
    assert (keep(new, last=2, monthly=12).removed, read) == ([replaced.location], [new, kept, april])


@pytest.mark.parametrize("is_expected", [True, False])
def test_a_doubt_is_a_finding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_expected: bool) -> None:
    monkeypatch.chdir(tmp_path)
    parent = tmp_path / "backups"
    verified = saved(parent, 2)
    saved(parent, 1, doubt=DOUBT)
    [problem], _ = inspect_newest_backup(inventory(to=parent) if is_expected else inventory())
    assert problem.code == "backup-unusable"
    assert DOUBT in problem.summary
    assert reported_time(parent) == verified.manifest.taken_at


def test_earlier_releases_do_not_take_a_doubted_backup_for_a_verified_one(tmp_path: Path) -> None:
    """They ignore unknown keys, and neither list nor remove a backup whose format is above 2."""
    backups = [saved(tmp_path, 2), saved(tmp_path, 1, doubt=DOUBT)]
    assert [json.loads(backup.manifest.text())["format"] for backup in backups] == [1, 3]
    assert read_backup(backups[1].directory).manifest.doubt == DOUBT


def test_a_backup_from_the_future_hides_nothing(tmp_path: Path) -> None:
    saved(tmp_path, 2)
    newest = saved(tmp_path, 1)
    future = saved(tmp_path, -48)
    given = inventory(to=tmp_path)
    assert DirectoryStore(tmp_path, "prod").backups(limit=1) == [future, newest]
    [problem], [note] = inspect_newest_backup(given)
    assert f"{future.location} is dated in the future" in problem.summary
    assert f"is 1 h 00 min old: {newest.location}" in note
    assert reported_time(tmp_path) == newest.manifest.taken_at
    opened = open_newest(given, tmp_path)
    assert (opened.backup, opened.future) == (newest, [future.location])
    flipped(newest)
    assert codes(given) == ["backup-unusable", "backup-too-old"]


def test_a_slightly_different_clock_is_no_finding(tmp_path: Path) -> None:
    saved(tmp_path, -0.05)
    assert codes(inventory(to=tmp_path)) == []


@pytest.mark.parametrize("fault", ["denied", "truncated"])
def test_an_unreadable_manifest_is_not_absent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    store = DirectoryStore(tmp_path, "prod")
    older = saved(tmp_path, 2)
    unreadable = saved(tmp_path, 1)
    future = saved(tmp_path, -48)
    if fault == "denied":
        deny(monkeypatch, unreadable)
    else:
        (unreadable.directory / "manifest.json").write_text("{")
    with pytest.raises(OSError, match=f"{unreadable.name}/manifest.json"):
        store.backups(limit=1)
    unread: dict[str, OSError] = {}
    assert (store.backups(1, unread), list(unread)) == ([future, older], [unreadable.name])
    assert codes(inventory(to=tmp_path)) == ["backup-unusable"]

    new = saved(tmp_path, 0)
    assert store.backups() == [future, new, older]
    assert keep(new, last=1).removed == []


def test_a_directory_that_cannot_be_listed_is_not_empty(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "backups").symlink_to("backups")
    with pytest.raises(OSError, match="symbolic links"):
        DirectoryStore(tmp_path / "backups", "prod").backups(unread={})
    assert "cannot be listed" in inspect_newest_backup(inventory())[1][0]
