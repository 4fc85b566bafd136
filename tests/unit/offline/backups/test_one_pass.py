"""The check of a snapshot also describes it, and a trial or a backup reads only what that check has left open."""

import os
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.etcd.storage import store_check
from requorum.etcd.storage.backend import user_key
from requorum.etcd.storage.protobuf import encode, encode_key_value
from requorum.etcd.storage.wal.segment import crc32c
from requorum.offline.backups import key_store, landmarks
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.landmarks import describe_key
from requorum.offline.backups.last_writes import COUNT, read_last_writes
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.local_etcd import has_passed_trial
from requorum.offline.salvage.rescue.bolt_writer import write_database

Record = tuple[bytes, bytes]
REPORT = b'{"conn_url":"postgres://a","api_url":"url"}'


def put(revision: int, key: bytes, value: bytes = b"v", created: int = 0, lease: int = 0) -> Record:
    record = encode_key_value(key, created or revision, revision, 2 if created else 1, value, lease)
    return struct.pack(">QcQ", revision, b"_", 0), record


def delete(revision: int, *keys: bytes) -> list[Record]:
    return [(struct.pack(">QcQc", revision, b"_", sub, b"t"), encode(key)) for sub, key in enumerate(keys)]


def write(path: Path, records: list[Record]) -> Path:
    write_database(path, {b"key": records, b"meta": [(b"consistent_index", struct.pack(">Q", 9))]})
    return path


def hash_of(records: list[Record]) -> int:
    return crc32c(b"key" + b"".join(name + record for name, record in records))


@pytest.mark.parametrize("room", [1 << 20, 1000], ids=["in memory", "spilled"])
def test_a_snapshot_is_described_without_an_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, room: int) -> None:
    monkeypatch.setattr(store_check, "_MAX_SEEN_BYTES", room)
    monkeypatch.delattr(SnapshotStore, "_index")
    kept = [put(revision, b"/registry/%d" % revision, b"") for revision in range(2, 300)]
    kept += [put(300, b"/db/members/a", REPORT), put(301, b"/bootstrap/key")]
    history = [put(302, b"/db/leader", b"b"), put(303, b"/openshift.io/gone"), *delete(304, b"/openshift.io/gone")]
    leader = put(305, b"/db/leader", b"a", created=302)
    snapshot = read_file(write(tmp_path / "db", [*kept, *history, leader]), "db")
    assert (snapshot.key_count, snapshot.last_record) == (len(kept) + 1, 305)
    assert (snapshot.is_kubernetes, snapshot.is_k3s, snapshot.is_openshift) == (True, True, False)
    assert [(cluster.leader, cluster.nodes) for cluster in snapshot.patroni] == [("a", {"a": "url"})]
    assert snapshot.records_hash == hash_of([*kept, *history, leader])
    assert snapshot.live_hash == hash_of([*kept, leader])


@pytest.mark.parametrize(
    ("trial", "has_passed"),
    [
        pytest.param([put(4, b"trial"), *delete(5, b"a", b"b", b"trial")], True, id="all keys"),
        pytest.param([put(4, b"a", created=2), *delete(5, b"a", b"b")], True, id="it had the written key"),
        pytest.param([put(4, b"trial"), *delete(5, b"a", b"trial")], False, id="a key remains"),
        pytest.param([put(4, b"trial"), *delete(5, b"a", b"c", b"trial")], False, id="another key"),
        pytest.param([put(4, b"trial"), *delete(5, b"a", b"b", b"c", b"trial")], False, id="a further key"),
        pytest.param([put(4, b"a"), *delete(5, b"a", b"b")], False, id="the written key was not loaded"),
        pytest.param(delete(4, b"a", b"b"), False, id="the write was refused"),
        pytest.param([], False, id="both were refused"),
    ],
)
def test_a_trial_must_delete_exactly_the_keys(tmp_path: Path, trial: list[Record], has_passed: bool) -> None:
    records = [put(2, b"a"), put(3, b"b")]
    snapshot = read_file(write(tmp_path / "db", records), "db")
    tried = SnapshotStore(write(tmp_path / "tried", records + trial).read_bytes())
    assert has_passed_trial(tried, snapshot) is has_passed


def test_the_last_writes_are_read_from_the_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    records = [put(revision, b"%d" % revision, lease=7 * (revision > 500)) for revision in range(2, 700)]
    records += [put(700, b"698", created=698, lease=7), *delete(701, b"699", b"500")]
    decoded = []
    decode = key_store.decode_key_value
    monkeypatch.setattr(key_store, "decode_key_value", lambda record: decoded.append(record) or decode(record))
    last = read_last_writes(write(tmp_path / "db", records))
    assert [write.revision for write in last.writes] == [*range(699 - COUNT, 698), 700]
    assert last.last_created == describe_key(b"499", 499)
    assert len(decoded) <= 200


@pytest.mark.parametrize(("first", "is_migrated"), [(2, False), (9, True)])
def test_the_oldest_keys_are_read_from_the_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first: int, is_migrated: bool
) -> None:
    records = [put(revision, b"%d" % revision) for revision in range(first, 3000)]
    records.append(put(3000, b"migrated", created=5) if is_migrated else put(3000, b"5", created=5))
    read = []
    monkeypatch.setattr(landmarks, "user_key", lambda record: read.append(record) or user_key(record))
    oldest = landmarks.read_landmarks(write(tmp_path / "db", records))
    assert describe_key(b"migrated" if is_migrated else b"5", 5) in oldest.keys.split()
    assert (len(read) == len(records)) is is_migrated


@pytest.mark.parametrize("command", ["verify db", "get db a", "salvage db -o salvaged.db"])
def test_reading_a_file_does_not_import_paramiko(tmp_path: Path, command: str) -> None:
    script = "import sys; from requorum.cli import main; assert not main(sys.argv[1:]); print(*sys.modules)"
    write(tmp_path / "db", [put(2, b"a")])
    words = [sys.executable, "-c", script, *command.split()]
    without_etcd = os.environ | {"PATH": str(tmp_path)}
    assert "paramiko" not in subprocess.check_output(words, cwd=tmp_path, env=without_etcd, text=True).split()
