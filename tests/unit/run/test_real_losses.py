"""A list of discarded keys has only what the kept history has never had. The member files are those of real etcd."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.records import AssessedLoss, ForcedLog, KeysDiscarded, RunOutline
from requorum.etcd.storage.control_plane import UserWrites
from requorum.etcd.storage.protobuf import encode
from requorum.hosts.recovery.run import Run
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.compaction import write_compacted
from requorum.offline.salvage.reading.sides import measure_loss
from requorum.offline.salvage.reading.source import open_source
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.run.discarded import list_discarded
from tests.unit.builders import inventory
from tests.unit.safeguards.situation import NAMES, Data

SEGMENT_BYTES = 64_000_000
PAST = ("a=1", "b=1", "c=1")


def history(path: Path, *writes: str, is_compacted: bool = False) -> Path:
    """Write a database with one revision for each `key=value`. A key alone is a deletion."""
    records = []
    versions: dict[bytes, list[int]] = {}
    for revision, write in enumerate(writes, 2):
        key, _, value = write.encode().partition(b"=")
        name = revision.to_bytes(8, "big") + b"_" + bytes(8)
        if value:
            earlier = versions.setdefault(key, [])
            earlier.append(revision)
            records.append((name, encode(key, earlier[0], revision, len(earlier), value)))
        else:
            del versions[key]
            records.append((name + b"t", encode(key)))
    buckets = SnapshotStore(Data("current").snapshot()).contents()
    plain = path.with_suffix(".plain") if is_compacted else path
    write_database(plain, buckets | {b"key": records})
    if is_compacted:
        write_compacted(read_file(plain, "plain"), path)
    return path


def member(path: Path, data: Data, *, has_applied: bool = True) -> Path:
    """Write a member's directory. Without `has_applied`, its writes are only in the WAL."""
    files = data.files(NAMES[1])
    if not has_applied:
        files["snap/db"] = Data("behind").files(NAMES[1])["snap/db"]
    for name, content in files.items():
        file = path / "member" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("wb") as written:
            written.write(content)
            written.truncate(SEGMENT_BYTES if name.endswith(".wal") else len(content))
    return path


def snapshot(path: Path, moment: str) -> Path:
    path.write_bytes(Data(moment).snapshot())
    return path


class Copies:
    def __init__(self, kept: Path, old: Path) -> None:
        self.kept = lambda: kept
        self.copies = lambda member: [old]


def listed(kept: Path, old: Path, earlier: AssessedLoss | None = None, altered: tuple[str, ...] = ()) -> KeysDiscarded:
    folder = kept.parent / "run"
    folder.mkdir()
    run = Run("recovery", inventory(), folder, "r1", "ada@desk", 1, ())
    run.begin()
    run.journal.add(RunOutline("r0", assessed_loss=earlier))
    list_discarded(run, ["old"], Copies(kept, old), altered)
    return next(entry.record for entry in run.journal.entries() if isinstance(entry.record, KeysDiscarded))


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize(
    ("kept", "old", "lost"),
    [
        (("a=2", "b"), (), ()),
        (("a=2", "b"), ("d=1",), ("d",)),
        (("a=2", "a=3"), ("a=9",), ("a",)),
        ((), ("a=2",), ("a",)),
        (("e=1", "f=1", "g=1"), ("d=1", "f=1"), ("d",)),
    ],
)
def test_a_value_that_the_kept_history_has_replaced_is_not_lost(tmp_path, kept, old, lost, is_compacted):
    record = listed(
        history(tmp_path / "kept", *PAST, *kept, is_compacted=is_compacted), history(tmp_path / "old", *PAST, *old)
    )
    assert record.only + record.changed + record.deleted == lost


def test_an_overwritten_value_is_lost_with_the_newer_side_only(tmp_path):
    newer, older = history(tmp_path / "newer", *PAST, "a=2"), history(tmp_path / "older", *PAST)
    assert (measure_loss(newer, older).lost_keys, measure_loss(older, newer).lost_keys) == (0, 1)


@pytest.mark.parametrize(("extent", "lost_keys"), [("none", 0), ("unknown", 1)])
def test_a_key_that_a_compaction_hides_does_not_refute_the_diagnosis(tmp_path, extent, lost_keys):
    kept = history(tmp_path / "kept", *PAST, "c=2", "c=3", is_compacted=True)
    assert listed(kept, history(tmp_path / "old", *PAST, "c=2"), AssessedLoss(extent)).lost_keys == lost_keys


@pytest.mark.parametrize(("old", "lost_keys"), [(("a=1", "b=9", "c=1"), 0), (("a=1", "b=9", "c=1", "d=1"), 2)])
def test_the_altered_values_of_a_replaced_member_are_listed_but_not_lost(tmp_path, old, lost_keys):
    record = listed(history(tmp_path / "kept", *PAST), history(tmp_path / "old", *old), AssessedLoss("none"), ("old",))
    assert (record.changed, record.lost_keys) == (("b",), lost_keys)


def test_a_write_in_the_wal_is_found_in_the_kept_database(tmp_path):
    buckets = SnapshotStore(Data("current").snapshot()).contents()
    deletion = ((Data("current").revision() + 1).to_bytes(8, "big") + b"_" + bytes(8) + b"t", encode(b"/late/4"))
    write_database(tmp_path / "kept", buckets | {b"key": [*buckets[b"key"], deletion]})
    record = listed(tmp_path / "kept", member(tmp_path / "old", Data("current"), has_applied=False))
    assert (record.key_count, record.lost_keys, record.doubt) == (10, 0, "")


@pytest.mark.parametrize(("is_bare", "lost_keys"), [(True, 0), (False, 3)])
def test_what_a_control_plane_writes_to_an_empty_cluster_is_not_lost(tmp_path, monkeypatch, is_bare, lost_keys):
    if is_bare:
        monkeypatch.setattr(UserWrites, "visit", lambda writes, *entry: setattr(writes, "has_own_objects", True))
    record = listed(snapshot(tmp_path / "kept", "current"), member(tmp_path / "old", Data("other-history")))
    assert (record.lost_keys, record.doubt) == (lost_keys, "")


def forced_at(path: Path, moment: str) -> ForcedLog:
    with open_source(member(path, Data(moment)), ()) as source:
        survivor = source.member
        voters = tuple(voter.id for voter in survivor.members)
        return ForcedLog(survivor.cluster_id, *survivor.last, survivor.revision, voters, read=())


@pytest.mark.parametrize(
    ("survivor", "returned", "is_evidence", "lost_keys"),
    [
        ("current", Data("current"), True, 0),
        ("current", Data("behind"), True, 0),
        ("behind", Data("current"), True, 5),
        ("current", Data("with-lease"), False, 0),
        ("other-history", Data("with-v2"), False, 0),
        ("current", Data("other-history"), False, 3),
        ("current", Data("unwritten"), False, 0),
        ("current", Data("with-learner"), False, 0),
        ("current", Data("behind", damaged="no-wal"), False, 0),
    ],
)
def test_a_returned_voter_is_evidence_only_with_its_own_whole_wal(tmp_path, survivor, returned, is_evidence, lost_keys):
    earlier = AssessedLoss("unknown", forced=forced_at(tmp_path / "survivor", survivor))
    old = member(tmp_path / "old", returned, has_applied=returned != Data("current"))
    record = listed(snapshot(tmp_path / "kept", survivor), old, earlier)
    assert (bool(record.voters), record.lost_keys) == (is_evidence, lost_keys), record.doubt


def test_a_voter_of_another_cluster_is_no_evidence(tmp_path):
    earlier = AssessedLoss("unknown", forced=replace(forced_at(tmp_path / "survivor", "current"), cluster_id=1))
    assert not listed(snapshot(tmp_path / "kept", "current"), member(tmp_path / "old", Data("behind")), earlier).voters
