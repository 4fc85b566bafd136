"""Log and database of a member, brought here by what a host surely has, and what is said where that fails."""

from __future__ import annotations

import errno
import json
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.engine.fetch import compute_expected_state, read_data
from requorum.engine.survey import Surveyor
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import read_entries
from requorum.facts.host import HostFacts
from requorum.remote import THIS_NODE, LocalDiskFullError
from tests.unit.builders import conf, facts
from tests.unit.etcd.wal_writer import FIRST, Writer, snap_file
from tests.unit.facts.samples import RECORDED, VERSIONS, Sample, segments, unpack
from tests.unit.local_shell import LocalShell


def member(version: str, folder: Path) -> HostFacts:
    sample = Sample(version)
    (folder / "member/snap").mkdir(parents=True)
    (folder / "member/wal").mkdir()
    (folder / "member/snap/db").write_bytes(sample.db("m0"))
    for name, content in sample.segments("m0"):
        (folder / "member/wal" / name).write_bytes(content)
    return facts(0, conf=conf(0, ETCD_DATA_DIR=str(folder)))


@pytest.mark.parametrize("version", VERSIONS)
def test_what_a_member_will_hold(version: str, tmp_path: Path) -> None:
    one, sample = member(version, tmp_path), Sample(version)
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, read_image(sample.db("m0")))  # type: ignore[arg-type]
    assert data.error == ""
    proof = compute_expected_state(LocalShell(), one, data, data.settled)  # type: ignore[arg-type]
    revision, keys = max(sample.keys().items())
    assert proof.prediction.revision == revision
    assert {name: key.changed for name, key in proof.prediction.keys.items()} == keys


class Cut(LocalShell):
    """Of a database only the first bytes arrive."""

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        super().fetch(script, to, seconds=seconds)
        if to.name == "db.gz":
            to.write_bytes(to.read_bytes()[:100])
        return ""


def test_a_database_that_cannot_be_unpacked_is_told(tmp_path: Path) -> None:
    one = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    with pytest.raises(DataError, match="cannot be unpacked here"):
        compute_expected_state(Cut(), one, data, data.settled)  # type: ignore[arg-type]


class Full(LocalShell):
    """This machine's temporary directory is full."""

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        raise OSError(errno.ENOSPC, "No space left on device")


def test_a_full_disk_here_is_not_told_of_the_host(tmp_path: Path) -> None:
    """It was: the advice then was to give the tail of its log up, or in a survey the whole host."""
    one = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    with pytest.raises(LocalDiskFullError) as told:
        compute_expected_state(Full(), one, data, data.settled)  # type: ignore[arg-type]
    assert told.value.host == THIS_NODE
    with pytest.raises(LocalDiskFullError):
        Surveyor({one.name: Full()}, "/backup").data(one)  # type: ignore[dict-item]


def test_a_log_that_has_changed_since_it_was_read_is_told(tmp_path: Path) -> None:
    one = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    assert data.log is not None
    before = replace(data, log=replace(data.log, commit=data.log.commit - 1))
    with pytest.raises(DataError, match="is etcd running"):
        compute_expected_state(LocalShell(), one, before, data.settled)  # type: ignore[arg-type]


@pytest.mark.parametrize("version", VERSIONS)
def test_raft_s_own_list_is_read_where_the_log_does_not_begin_with_the_founders(version: str, tmp_path: Path) -> None:
    """A restored cluster whose first segment was purged: the database alone would count the old members, too."""
    where = RECORDED / "restored" / version / "ran"
    snap, wal = tmp_path / "member/snap", tmp_path / "member/wal"
    snap.mkdir(parents=True)
    wal.mkdir()
    [packed] = where.glob("*.snap.xz")
    (snap / packed.name.removesuffix(".xz")).write_bytes(unpack(packed))
    database = read_image(unpack(where / "db.xz"))
    [(name, content)] = segments(where)
    log, entries = read_entries([(name, content)], 3)
    writer = Writer()
    for entry in entries:
        writer.entry(entry.index, entry.term, entry.data, entry.type)
    writer.state(log.term, log.commit)
    (wal / f"{1:016x}-{4:016x}.wal").write_bytes(writer.content + bytes(4096))
    one = facts(0, conf=conf(0, ETCD_DATA_DIR=str(tmp_path)))
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (data.error, data.begins_at_founders) == ("", False)
    listed = {m["ID"] for m in json.loads((where / "said.json").read_text())["members"]}
    assert {m.id for m in data.members} == listed
    (snap / packed.name.removesuffix(".xz")).write_bytes(b"damaged")
    blind = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (blind.raft, bool(blind.doubtful)) == (None, version != "3.5.16")


@pytest.mark.parametrize(
    ("sent", "files", "lacks"),
    [
        (False, ["900.snap"], f"{900:016x}.snap.db"),
        (False, [], ""),
        (True, ["900.snap", "900.snap.db"], ""),
        (True, ["900.snap"], f"{900:016x}.snap.db"),
        (True, ["900.snap.db"], f"{2:016x}-{900:016x}.snap"),
        (True, ["5.snap", "900.snap.db"], f"{2:016x}-{900:016x}.snap"),
    ],
    ids=[
        "older copy put back",
        "from an older one on",
        "not taken yet",
        "taken, older copy",
        "cut off",
        "an older one",
    ],
)
def test_etcd_cannot_start_behind_a_snapshot_whose_file_is_missing(
    sent: bool, files: list[str], lacks: str, tmp_path: Path
) -> None:
    """As etcd 3.2 to 3.5 do with such data; `sent`: the snapshot came from a leader, and the entries below it are not there."""
    one = member("3.4.23", tmp_path)
    for segment in Path(one.conf.wal_dir).iterdir():
        segment.unlink()
    writer = Writer()
    for index in range(1, 301 if sent else 951):
        writer.entry(index, 2)
    writer.state(2, 900)
    writer.snapshot(900, 2)
    (tmp_path / "member/wal" / FIRST).write_bytes(writer.content + bytes(4096))
    for file in files:
        index, _, kind = file.partition(".")
        name, content = snap_file(int(index), 2) if kind == "snap" else (f"{int(index):016x}.snap.db", b"")
        (tmp_path / "member/snap" / name).write_bytes(content)
    database = read_image(Sample("3.4.23").db("m0"))
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (f"expected {lacks} in" in data.error) if lacks else data.error == ""


def test_a_living_etcd_has_made_a_snapshot_since_its_database_was_read(tmp_path: Path) -> None:
    one = member("3.4.23", tmp_path)
    name, content = snap_file(101, 2)
    (tmp_path / "member/snap" / name).write_bytes(content)
    before = replace(read_image(Sample("3.4.23").db("m0")), consistent_index=100)
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, before)  # type: ignore[arg-type]
    assert data.log is not None
    assert (data.log.snapshot_index, data.error) == (101, "")
    (tmp_path / "member/snap/db").write_bytes(b"")
    data = read_data(LocalShell(), one.conf.wal_dir, one.conf.snap_dir, before)  # type: ignore[arg-type]
    assert data.error == ""
