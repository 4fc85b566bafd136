"""Malformed files that have caused a traceback, a hang or a huge allocation. `tests/fuzz` searches for more."""

import struct
import time
from pathlib import Path

import pytest

from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import read_image, serve_image
from requorum.etcd.storage.bolt_pages import HEADER, LEAF, LEAF_ITEM, page
from requorum.etcd.storage.detach import plan_detachment
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import predict
from requorum.etcd.storage.key_digests import read_digests
from requorum.etcd.storage.protobuf import encode
from requorum.etcd.storage.wal.conf_change import read_changes
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.segment import ENTRY, encode_record
from requorum.etcd.versions import numbers_of
from requorum.offline.backups.snapshot_file import FileImage
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.fuzz import seeds
from tests.fuzz.mutations import PAGE, repair_database
from tests.unit.etcd import request_writer as rw
from tests.unit.etcd.wal_writer import FIRST, Writer

DATABASE = seeds.make_database()
DEEP_JSON = b"[" * 200_000


def apply(request: bytes) -> bool:
    """Return whether a request creates the key `new`."""
    return b"new" in predict(DATABASE, rw.entries(request, first=seeds.INDEX + 1), seeds.INDEX + 1).keys


def test_revisions_out_of_order() -> None:
    with pytest.raises(DataError, match="order"):
        read_digests(DATABASE.replace(seeds.revision(4), seeds.revision(99)), (), "")


@pytest.mark.parametrize(
    ("bucket", "key", "value"),
    [
        (b"members", b"7", DEEP_JSON),
        (b"meta", b"confState", DEEP_JSON),
        (b"meta", b"confState", b'{"learners":[1e999]}'),
    ],
    ids=["deep member", "deep learners", "infinite learner"],
)
def test_json_in_a_database(tmp_path: Path, bucket: bytes, key: bytes, value: bytes) -> None:
    write_database(tmp_path / "db", {bucket: [(key, value)]})
    with pytest.raises(DataError, match="JSON"):
        read_image((tmp_path / "db").read_bytes())


def test_json_in_a_membership_change() -> None:
    with pytest.raises(DataError, match="JSON"):
        list(read_changes(1, 1, 1, encode(0, 0, 7, DEEP_JSON)))


def test_version_with_thousands_of_digits() -> None:
    assert numbers_of("3." + "5" * 5000) == ()


@pytest.mark.parametrize(
    "part", [slice(1, 1 << 50), slice(1 << 70, (1 << 70) + 8), slice((1 << 63) - 4, (1 << 63) + 4)]
)
def test_range_far_beyond_the_end_of_a_file(tmp_path: Path, part: slice) -> None:
    (tmp_path / "db").write_bytes(b"data")
    with (tmp_path / "db").open("rb") as file:
        assert FileImage(file)[part] == b"data"[part]


def test_flipped_bit_in_an_overflow_count_does_not_load_a_gigabyte() -> None:
    image = bytearray(DATABASE)
    struct.pack_into("<Q", image, PAGE + 56, 1 << 22)  # the number of pages
    struct.pack_into("<I", image, 3 * PAGE + 12, 1 << 21)
    with pytest.raises(DataError, match="overflow"):
        read_digests(repair_database(image), (), "")


def test_items_that_overlap_do_not_multiply_a_page() -> None:
    data = HEADER.pack(2, LEAF, 100, 0) + LEAF_ITEM.pack(0, 0, 0, 2000) * 100 + bytes(2000)
    with pytest.raises(DataError, match="overlap"):
        page(data, 2).items()


def test_unknown_comparison_succeeds_as_in_etcd() -> None:
    assert apply(rw.txn([rw.a_compare(b"b", 0, 4, 1)], [rw.framed(2, rw.a_put(b"new"))]))


def test_bucket_to_detach_is_beyond_the_end_of_the_file() -> None:
    image = DATABASE.replace(b"members" + bytes(8), b"members" + struct.pack("<Q", 99))
    with pytest.raises(DataError, match="page"):
        serve_image(plan_detachment(), image)


def test_transactions_may_be_nested_as_in_etcd_but_not_without_limit() -> None:
    def nest(depth: int) -> bytes:
        operation = rw.framed(2, rw.a_put(b"new"))
        for _ in range(depth):
            operation = rw.framed(4, rw.a_txn([], [operation]))
        return rw.txn([], [operation])

    assert apply(nest(128))
    with pytest.raises(DataError, match="nested"):
        apply(nest(2000))


def test_raft_snapshot_without_content() -> None:
    data = encode(1, b"")
    with pytest.raises(DataError):
        raft_snapshot.read(seeds.SNAP_NAME, len(data), data, data[1:])


def test_many_wrong_checksums_after_a_hole_take_linear_time() -> None:
    content = Writer().content + bytes(512) + encode_record(ENTRY, b"data", 1) * 4000
    began = time.process_time()
    assert read_remains("m0", [(FIRST, content)]).damage
    assert time.process_time() - began < 1


def test_many_torn_records_before_synced_ones_take_linear_time() -> None:
    writer = Writer()
    writer.content += encode_record(ENTRY, bytes(1024), 1) * 1000
    for index in range(1, 5):
        writer.entry(index, 2)
        writer.state(2, index)
    began = time.process_time()
    assert read_remains("m0", [(FIRST, writer.content)]).stretches[-1].last == 4
    assert time.process_time() - began < 1


def test_many_unconfirmed_snapshots_take_linear_time() -> None:
    writer = Writer()
    for index in range(1, 6001):
        writer.snapshot(index, 2)
    began = time.process_time()
    assert len(writer.log().unconfirmed) == 6000
    assert time.process_time() - began < 1
