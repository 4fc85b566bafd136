"""Fetch a member's WAL and database with standard tools, and report failures."""

import errno
import gzip
import json
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage.member_data import compute_expected_state, predict_keys, read_data
from requorum.hosts.survey.surveyor import Surveyor
from requorum.remote import CONTROL_NODE_LABEL, LocalDiskFullError
from requorum.remote.transfer import PROBE
from tests.unit.builders import conf, facts
from tests.unit.etcd.wal_writer import FIRST, Writer, read_entries, snap_file
from tests.unit.hosts.facts.samples import RECORDED, VERSIONS, Sample, segments, unpack
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always


def member(version: str, directory: Path) -> HostFacts:
    sample = Sample(version)
    (directory / "member/snap").mkdir(parents=True)
    (directory / "member/wal").mkdir()
    (directory / "member/snap/db").write_bytes(sample.db("m0"))
    for name, content in sample.segments("m0"):
        (directory / "member/wal" / name).write_bytes(content)
    return facts(0, conf=conf(0, ETCD_DATA_DIR=str(directory)))


@pytest.mark.parametrize("version", VERSIONS)
def test_the_expected_state_matches_the_recorded_keys(version: str, tmp_path: Path) -> None:
    host, sample = member(version, tmp_path), Sample(version)
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, read_image(sample.db("m0")))  # type: ignore[arg-type]
    assert data.error == ""
    prediction = predict_keys(LocalShell(), host, data, data.last_committed)  # type: ignore[arg-type]
    revision, keys = max(sample.keys().items())
    assert prediction.revision == revision
    assert {name: key.changed for name, key in prediction.keys.items()} == keys


class Truncating(LocalShell):
    """A host from which only the first bytes of a database arrive."""

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        super().fetch(script, to, seconds=seconds)
        if to.name == "db":
            to.write_bytes(bytes(PROBE + 1) + b"z" + gzip.compress(to.read_bytes())[:100])
        return ""


def test_a_truncated_download_is_reported(tmp_path: Path) -> None:
    host = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    with pytest.raises(DataError, match="cannot be decompressed"):
        predict_keys(Truncating(), host, data, data.last_committed)  # type: ignore[arg-type]


class Full(LocalShell):
    """The control node's temporary directory is full."""

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        raise OSError(errno.ENOSPC, "No space left on device")


def test_a_full_disk_on_the_control_node_is_not_blamed_on_the_host(tmp_path: Path) -> None:
    """Regression: the advice was to drop the host's uncommitted WAL entries, or to declare the host lost."""
    host = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    with pytest.raises(LocalDiskFullError) as raised:
        compute_expected_state(Full(), host, data, data.last_committed)  # type: ignore[arg-type]
    assert raised.value.host == CONTROL_NODE_LABEL
    with pytest.raises(LocalDiskFullError):
        Surveyor({host.name: Full()}, "/backup").data(host)  # type: ignore[dict-item]


def test_a_wal_that_changed_since_it_was_read_is_reported(tmp_path: Path) -> None:
    host = member("3.4.23", tmp_path)
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, read_image(Sample("3.4.23").db("m0")))  # type: ignore[arg-type]
    assert data.log is not None
    before = replace(data, log=replace(data.log, commit=data.log.commit - 1))
    with pytest.raises(DataError, match="etcd may be running"):
        compute_expected_state(LocalShell(), host, before, data.last_committed)  # type: ignore[arg-type]


@pytest.mark.parametrize("version", VERSIONS)
def test_the_raft_snapshot_gives_the_members_if_the_wal_lacks_the_bootstrap(version: str, tmp_path: Path) -> None:
    """A restored cluster whose first segment was purged. The database alone would count the old members too."""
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
    host = facts(0, conf=conf(0, ETCD_DATA_DIR=str(tmp_path)))
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (data.error, data.has_bootstrap_entries) == ("", False)
    listed = {m["ID"] for m in json.loads((where / "said.json").read_text())["members"]}
    assert {m.id for m in data.members} == listed
    (snap / packed.name.removesuffix(".xz")).write_bytes(b"damaged")
    blind = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (blind.raft, bool(blind.membership_conflict)) == (None, version != "3.5.16")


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
        "older database restored",
        "starts from an older snapshot",
        "not installed yet",
        "installed, older database",
        "interrupted",
        "only an older snapshot",
    ],
)
def test_a_database_behind_a_missing_snapshot_is_an_error(
    sent: bool, files: list[str], lacks: str, tmp_path: Path
) -> None:
    """This matches etcd 3.2 to 3.5. With `sent`, the snapshot came from a leader and the entries below it are missing."""
    host = member("3.4.23", tmp_path)
    for segment in Path(host.conf.wal_dir).iterdir():
        segment.unlink()
    writer = Writer()
    for index in range(1, 301 if sent else 951):
        writer.entry(index, 2)
    writer.state(2, 900)
    writer.snapshot(900, 2)
    (tmp_path / "member/wal" / FIRST).write_bytes(writer.content + bytes(4096))
    received = Sample("3.4.23").db("m0")
    for file in files:
        index, _, kind = file.partition(".")
        name, content = snap_file(int(index), 2) if kind == "snap" else (f"{int(index):016x}.snap.db", received)
        (tmp_path / "member/snap" / name).write_bytes(content)
    database = read_image(Sample("3.4.23").db("m0"))
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, database)  # type: ignore[arg-type]
    assert (f"because {lacks} in" in data.error) if lacks else data.error == ""
    # etcd 3.7 goes by the WAL alone, so it needs the received database and nothing else.
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, database, "3.7.0")  # type: ignore[arg-type]
    assert data.error == "" if "900.snap.db" in files else f"because {900:016x}.snap.db in" in data.error


def test_a_snapshot_made_after_the_database_was_read_is_not_an_error(tmp_path: Path) -> None:
    host = member("3.4.23", tmp_path)
    name, content = snap_file(101, 2)
    (tmp_path / "member/snap" / name).write_bytes(content)
    before = replace(read_image(Sample("3.4.23").db("m0")), consistent_index=100)
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, before)  # type: ignore[arg-type]
    assert data.log is not None
    assert (data.log.snapshot_index, data.error) == (101, "")
    (tmp_path / "member/snap/db").write_bytes(b"")
    data = read_data(LocalShell(), host.conf.wal_dir, host.conf.snap_dir, before)  # type: ignore[arg-type]
    assert data.error == ""
