"""`backup --keep` after a restore: the cluster's own backups age out, and another cluster's never do."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore, RestoredMember
from requorum.hosts.facts.marker import Marker
from requorum.offline.backups.catalog import Pruned
from requorum.offline.backups.format import Backup, list_backups
from requorum.offline.backups.key_store import KeyValue
from requorum.run.backup.lineage import find_bumps, find_predecessors, has_same_history
from tests.unit.hosts.facts.samples import Sample
from tests.unit.offline.backups.stored_backups import saved
from tests.unit.run.backup.pruning import prune


def after_restore(parent: Path, sha256: str, hours: float = 1, host: str = "a", cluster_id: str = "") -> Backup:
    """Publish the first backup after a restore that was `hours` ago. The cluster's data is in `parent/live`."""
    restore = Restore(sha256, "x", (RestoredMember(host, "m", ("http://192.0.2.1:2380",)),), f"t{hours}", revision=90)
    since = f"{datetime.now(UTC) - timedelta(hours=hours):%Y%m%dT%H%M%SZ}"
    record, id_ = Marker(since, "prod", host, "anna", since, restore=restore), cluster_id or f"{restore.cluster_id:x}"
    found = find_predecessors(id_, parent / "live", [record], list_backups(parent, "prod"))
    return saved(parent, hours - 0.5, cluster_id=id_, revision=90, predecessors=found)


def checksum(backup: Backup) -> str:
    return backup.manifest.files["snapshot.db"].sha256


def test_only_the_last_backup_before_each_restore_stays_and_nothing_warns(tmp_path: Path) -> None:
    source, last = saved(tmp_path, 9, revision=90), saved(tmp_path, 8)
    first = after_restore(tmp_path, checksum(source), hours=5)
    assert prune(first, 3) == Pruned()
    assert prune(first) == Pruned([source.directory], [last.directory])
    second = after_restore(tmp_path, checksum(first))
    assert prune(second) == Pruned([], [first.directory, last.directory])
    remembered = find_predecessors(second.manifest.cluster_id, tmp_path, [], list_backups(tmp_path, "prod"))
    assert remembered.keys() == {"c1", first.manifest.cluster_id}


@pytest.mark.parametrize("fields", [{"revision": 1}, {"v2_error": "failed"}, {}], ids=["emptied", "no v2", "damaged"])
def test_a_bad_last_backup_does_not_displace_the_good_one(tmp_path: Path, fields: dict) -> None:
    good, bad = saved(tmp_path, 9), saved(tmp_path, 8, **fields)
    if not fields:
        bad.snapshot.write_text("snapshot.dB")
    assert prune(after_restore(tmp_path, checksum(good))).removed == []


@pytest.mark.parametrize(
    "differs",
    [{"sha256": "0"}, {"host": "z"}, {"hours": 8.2}, {"cluster_id": "c9"}],
    ids=["other data", "other hosts", "still running", "bootstrapped since"],
)
def test_another_cluster_is_no_predecessor(tmp_path: Path, differs: dict) -> None:
    source, _ = saved(tmp_path, 9), saved(tmp_path, 8)
    pruned = prune(after_restore(tmp_path, **{"sha256": checksum(source), **differs}))
    assert (pruned.removed, len(pruned.warnings)) == ([], 2)


def test_backups_of_another_cluster_do_not_count_as_kept(tmp_path: Path) -> None:
    saved(tmp_path, 2)
    saved(tmp_path, 1, cluster_id="c2")
    assert prune(saved(tmp_path, 0), 2).removed == []


def test_the_data_identifies_the_predecessor_if_no_backup_was_the_source(tmp_path: Path) -> None:
    for path in (saved(tmp_path, 9).snapshot, tmp_path / "live"):
        path.write_bytes(Sample("3.4.23").snapshot())
    assert list(after_restore(tmp_path, "0").manifest.predecessors) == ["c1"]


def test_histories_must_agree_up_to_the_restored_revision() -> None:
    first, second = KeyValue(b"a", 2, 2, 1, b"x", 0), KeyValue(b"b", 3, 3, 1, b"x", 0)
    stores = [first, second], [first, replace(second, value=b"y")]
    assert [has_same_history(*stores, revision) for revision in (1, 2, 3)] == [False, True, False]


def test_a_bump_that_changed_the_id_has_a_predecessor(tmp_path: Path) -> None:
    old = saved(tmp_path, 9)
    for path in (old.snapshot, tmp_path / "live"):
        path.write_bytes(Sample("3.4.23").snapshot())
    bump = Restore("", "", (RestoredMember("a", "m", ("http://192.0.2.1:2380",)),), "t", bump=10**9)
    record = Marker("r", "prod", "a", "anna", old.manifest.stamp, restore=bump)
    assert list(find_predecessors(f"{bump.cluster_id:x}", tmp_path / "live", [record], [old])) == ["c1"]


def after_bump(parent: Path, hours: int, revision: int, amount: int) -> Backup:
    record = Marker("r", "prod", "a", "anna", "", database_bump=DatabaseBump(0xC1, revision, amount))
    bumps = find_bumps([record], list_backups(parent, "prod"))
    return saved(parent, hours, revision=revision + amount + 200, bumps=bumps, continues_since="the first bump")


@pytest.mark.parametrize("amount", [10, 10**9])
def test_the_last_backup_with_writes_that_a_bump_hides_stays(tmp_path: Path, amount: int) -> None:
    older, last = saved(tmp_path, 9, revision=950), saved(tmp_path, 8, revision=1000)
    first = after_bump(tmp_path, 7, 900, amount)
    assert prune(first) == Pruned([older.directory], [last.directory])
    lossless = after_bump(tmp_path, 6, first.manifest.revision, amount)
    assert prune(lossless) == Pruned([first.directory], [last.directory])
