"""`snapshot restore --bump-revision` leaves a record without a key, which a later recovery must not take for a key."""

from pathlib import Path

from requorum.etcd.storage.expected_state import read_keyspace
from requorum.etcd.storage.key_digests import read_digests
from requorum.etcd.storage.protobuf import encode
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.unit.hosts.facts.samples import Sample

BUMPED = 1_000_000_002


def test_the_record_of_a_bump_is_no_key(tmp_path: Path) -> None:
    records = []
    for revision, record in ((2, encode(b"a", 2, 2, 1, b"value")), (BUMPED, b"")):
        records.append((revision.to_bytes(8, "big") + b"_" + bytes(8), record))
    buckets = SnapshotStore(Sample("3.4.23").snapshot()).contents()
    write_database(tmp_path / "db", buckets | {b"key": records})
    image = (tmp_path / "db").read_bytes()

    assert list(read_keyspace(image, lambda _: False).keys) == [b"a"]
    digests = read_digests(image, [], "")
    assert digests is not None
    assert (digests.revision, list(digests.values)) == (BUMPED, [b"a"])
