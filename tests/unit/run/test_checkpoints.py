"""A checkpoint includes every earlier write, and reading checkpoints never holds up a recovery."""

import os
import threading
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Checkpoint, Run, SeenMember, VerdictGiven
from requorum.common.parsing.location import S3Url
from requorum.etcd.api.responses import Status
from requorum.offline.backups.format import Manifest, SavedFile, directory_name
from requorum.remote import RemoteError
from requorum.run.checkpoints import Serving, read_checkpoints, take_checkpoint
from requorum.run.old_copies import Voter

BEGAN = datetime.fromtimestamp(1_000, UTC)
STATUS = Status(7, 1, "3.5.16", leader=2, revision=40, raft_term=2, raft_index=50, db_bytes=0, is_learner=False)
FOLLOWER = Serving(Voter("a", 1, started_at=5, place="m"), STATUS)
CHECKPOINT = Checkpoint("check", 1_000, 7, term=3, index=60, revision=48, members=(SeenMember("m", 1, 5),))


def test_the_position_is_read_after_the_survey_and_the_time_is_that_before_it() -> None:
    later = replace(STATUS, raft_term=3, raft_index=60, revision=48)
    assert take_checkpoint("check", BEGAN, [FOLLOWER], lambda name: later) == CHECKPOINT


@pytest.mark.parametrize(("offset", "at"), [(-300, 700), (300, 1_000)])
def test_the_earlier_clock_counts(offset: int, at: int) -> None:
    member = replace(FOLLOWER, voter=replace(FOLLOWER.voter, clock_offset=offset))
    assert take_checkpoint("check", BEGAN, [member], lambda name: STATUS).at == at


@pytest.mark.parametrize("difference", [{"leader": 3}, {"cluster_id": 8}])
def test_two_clusters_have_no_checkpoint(difference: dict) -> None:
    other = replace(FOLLOWER, status=replace(STATUS, **difference))
    assert take_checkpoint("check", BEGAN, [FOLLOWER, other], lambda name: STATUS) is None


def test_there_is_no_checkpoint_without_an_answer() -> None:
    def fail(name: str) -> Status:
        raise RemoteError(name, expected="a status", found="a timeout", advice="")

    assert take_checkpoint("check", BEGAN, [FOLLOWER], fail) is None
    assert take_checkpoint("check", BEGAN, [], fail) is None


def write_check(runs: Path, number: int) -> Path:
    journal = Journal(runs / f"{number:04}" / "journal.jsonl")
    journal.path.parent.mkdir()
    journal.add(Run("r", "r", "prod", "checks", "ada", "desk", (), (), "prod.yaml", ""))
    journal.add(VerdictGiven("healthy", (), (), "", "", (), checkpoint=replace(CHECKPOINT, at=number)))
    return journal.path


def write_backup(parent: Path, at: int, checkpoint: Checkpoint | None) -> Path:
    taken_at = datetime.fromtimestamp(at, UTC)
    files = {"snapshot.db": SavedFile(0, "")}
    manifest = Manifest("prod", "7", taken_at, "a", "3.5.16", 49, 1, files, consistent_index=61, checkpoint=checkpoint)
    path = parent / directory_name("prod", taken_at) / "manifest.json"
    path.parent.mkdir()
    path.write_text(manifest.text())
    return path


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.run.checkpoints.SECONDS", 60)


@pytest.mark.usefixtures("patient")
def test_few_checks_are_read_and_no_s3_server_is_asked(tmp_path: Path) -> None:
    for number in range(1, 41):
        write_check(tmp_path, number)
    checkpoints = read_checkpoints(tmp_path, S3Url("bucket", "prefix"), "prod")
    assert [checkpoint.at for checkpoint in checkpoints] == [40, 39, 38, 37, 36, 35, 34, 33, 25, 9]


@pytest.mark.usefixtures("patient")
def test_damaged_records_are_left_out(tmp_path: Path) -> None:
    write_check(tmp_path, 1)
    altered = write_check(tmp_path, 2)
    altered.write_text(altered.read_text().replace('"index":60', '"index":10'))
    write_check(tmp_path, 3).unlink()
    write_backup(tmp_path, 10, None)
    write_backup(tmp_path, 20, CHECKPOINT).write_text("{")
    assert read_checkpoints(tmp_path, tmp_path, "prod") == [replace(CHECKPOINT, at=1)]
    assert read_checkpoints(tmp_path / "absent", tmp_path / "absent", "prod") == []


@pytest.mark.usefixtures("patient")
def test_a_manifest_has_to_bear_its_checkpoint_out(tmp_path: Path) -> None:
    write_backup(tmp_path, 900, CHECKPOINT)
    assert read_checkpoints(tmp_path, tmp_path, "prod") == [replace(CHECKPOINT, at=900, index=61, revision=49)]


def test_a_file_that_hangs_is_not_waited_for(tmp_path: Path) -> None:
    path = write_check(tmp_path, 1)
    path.unlink()
    os.mkfifo(path)
    before = set(threading.enumerate())
    assert read_checkpoints(tmp_path, tmp_path, "prod") == []
    (reader,) = set(threading.enumerate()) - before
    path.write_bytes(b"")  # This ends its read.
    reader.join(10)
