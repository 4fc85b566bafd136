"""Every backup can be read back, whatever its values are. tests/real_etcd/test_round_trip.py adds etcd and S3."""

import gzip
import io
from contextlib import closing
from pathlib import Path

import pytest

from requorum.cli.log_input import read_blocks
from requorum.etcd.storage.protobuf import encode_field
from requorum.offline.backups.encryption import encrypted_blocks
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.run.snapshots.search import search_control_node, search_host
from requorum.run.snapshots.source import SnapshotSource
from tests.encrypted_backups import compress, encrypt, new_key
from tests.round_trips import KINDS, make_store, read_back, store_backup
from tests.unit.offline.backups.stored_backups import FakeRemote
from tests.unit.offline.salvage.history_files import name_of
from tests.unit.run.snapshots.snapshot_files import PACKERS, write

BOLT_MAGIC = bytes.fromhex("edda0ced")


def write_snapshot(path: Path, store: dict[bytes, bytes]) -> Path:
    records = []
    for revision, (key, value) in enumerate(store.items(), 2):
        fields = (key, revision, revision, 1, value)
        records.append((name_of(revision), b"".join(encode_field(*field) for field in enumerate(fields, 1))))
    empty = dict.fromkeys(b"alarm auth authRoles authUsers cluster lease members members_removed".split(), ())
    meta = [(b"consistent_index", (len(store) + 4).to_bytes(8, "big"))]
    write_database(path, {b"key": records, b"meta": meta, **empty})
    return path


@pytest.mark.parametrize("is_encrypted", [False, True], ids=["plain", "encrypted"])
@pytest.mark.parametrize("kind", KINDS)
def test_a_backup_is_read_back(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes], kind: str, is_encrypted: bool
) -> None:
    store = make_store(kind)
    snapshot = write_snapshot(tmp_path / "source.db", store)
    keys = [tmp_path / "key"] if is_encrypted else []
    backup = store_backup(snapshot, tmp_path / "to", tuple(map(new_key, keys)))
    assert read_back(backup, keys, store, tmp_path, capfdbinary).read_bytes() == snapshot.read_bytes()


def gzip_like_a_database(content: bytes) -> bytes:
    """Return a gzip file whose original name puts bbolt's magic number where a database has it."""
    packed = gzip.compress(content)
    return packed[:3] + b"\x08" + packed[4:10] + b"backup" + BOLT_MAGIC + b"\0" + packed[10:]


def zstd_like_a_database(content: bytes) -> bytes:
    """Return a zstd file that has the magic number there, as zstd's output has if it leaves the literals raw."""
    skippable_frame = bytes.fromhex("502a4d18 0c000000") + bytes(8) + BOLT_MAGIC
    return skippable_frame + compress(content)


USERS_FILES = PACKERS | {"like-db.gz": gzip_like_a_database, "like-db.zst": zstd_like_a_database}


def assert_readable(file: Path, content: bytes, *keys: Path) -> None:
    """Assert that a restore and a salvage find this snapshot in a file."""
    with closing(SnapshotSource(str(file), "prod", {}, identities=keys)) as source:
        snapshot, problems = source.result()
        assert snapshot is not None, problems
        assert Path(snapshot.local_path).read_bytes() == content
    with open_inputs([file], keys) as [salvaged]:
        assert salvaged.database.read_bytes() == content


@pytest.fixture(scope="module")
def ciphertext(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    """A snapshot whose values do not compress."""
    store = dict(list(make_store("random").items())[:80])
    return write_snapshot(tmp_path_factory.mktemp("source") / "snapshot.db", store).read_bytes()


@pytest.mark.parametrize("name", USERS_FILES)
def test_a_users_packed_snapshot_is_recognized(tmp_path: Path, ciphertext: bytes, name: str) -> None:
    file = write(tmp_path / "all" / name, USERS_FILES[name](ciphertext))
    assert_readable(file, ciphertext)
    for snapshots in (search_control_node(file.parent, "prod"), search_host(FakeRemote(), str(file.parent))):
        assert [snapshot.revision for snapshot in snapshots] == [81]
    encrypted = write(tmp_path / f"{name}.own.age", encrypt(file.read_bytes(), new_key(tmp_path / "key")))
    assert_readable(encrypted, ciphertext, tmp_path / "key")


def test_a_runs_encrypted_copy_is_read_back(tmp_path: Path, ciphertext: bytes) -> None:
    blocks = encrypted_blocks(write(tmp_path / "plain", ciphertext), [new_key(tmp_path / "key")])
    assert_readable(write(tmp_path / "snapshot.db.zst.age", b"".join(blocks)), ciphertext, tmp_path / "key")


@pytest.mark.parametrize("pack", [gzip_like_a_database, zstd_like_a_database])
def test_a_compressed_log_is_not_taken_for_a_database(pack) -> None:
    assert b"".join(read_blocks(io.BytesIO(pack(b"a line\n")))) == b"a line\n"
