"""Real etcd checks, restores, serves and changes a database from our bbolt writer."""

import random
from pathlib import Path

import pytest

from requorum.etcd.storage.backend import buckets_of
from requorum.etcd.storage.bolt_pages import Bucket, newest_meta
from requorum.etcd.storage.bolt_reader import page_at, scan
from requorum.etcd.storage.errors import DataError
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.real_etcd.rescue_member import EVERYTHING, restore, single_member
from tests.real_etcd.tail_cluster import Etcd, b64


def read_buckets(image: bytes) -> dict[bytes, list[tuple[bytes, bytes]]]:
    meta = newest_meta(image)
    buckets = buckets_of(list(scan(image, meta, Bucket(meta.root, None))))
    return {name: [item[1:] for item in scan(image, meta, one)] for name, one in buckets.items()}


def test_etcd_accepts_a_rewritten_database(etcds: list[Etcd], tmp_path: Path) -> None:
    rng, path = random.Random(1), tmp_path / "new.db"
    with single_member(etcds[0], tmp_path / "source") as cluster:
        client = cluster.members[0].client(30)
        for _ in range(12):
            puts = [(rng.randbytes(9), rng.randbytes(rng.choice((0, 300, 5000)))) for _ in range(100)]
            client.call("kv/txn", success=[{"request_put": {"key": b64(k), "value": b64(v)}} for k, v in puts])
        expected = client.call("kv/range", **EVERYTHING)["kvs"]
        client.call("maintenance/defragment")  # commits the database
        cluster.members[0].copy_database(path)
    buckets = read_buckets(path.read_bytes())
    for etcd, page_size in zip(etcds, (4096, 65536, 4096), strict=False):
        write_database(path, buckets, page_size=page_size)
        cluster = single_member(etcd, tmp_path / etcd.version)
        [member] = cluster.members
        restore(path, member)
        with cluster:
            client = member.client(30)
            assert client.call("kv/range", **EVERYTHING)["kvs"] == expected
            revision = client.call("kv/deleterange", **EVERYTHING)["header"]["revision"]
            client.call("kv/compaction", revision=revision, physical=True)  # rebalances every page
            client.call("maintenance/defragment")
            assert "kvs" not in client.call("kv/range", **EVERYTHING)


def test_trees_of_every_size_are_read_back_and_no_branch_has_one_child(tmp_path: Path) -> None:
    buckets = {b"%d" % count: [(b"%0100d" % n, b"v" * (n % 3)) for n in range(count)] for count in range(150)}
    write_database(tmp_path / "db", buckets, page_size=512, checksum=False)
    image = (tmp_path / "db").read_bytes()
    assert read_buckets(image) == buckets
    meta, number = newest_meta(image), 3
    assert len(image) == meta.pages * 512
    while number < meta.pages:
        page = page_at(image, meta, number)
        assert page.is_leaf or page.count > 1
        number += page.overflow + 1


@pytest.mark.parametrize("keys", [(b"b", b"a"), (b"a", b"a"), (b"",)])
def test_keys_must_ascend(keys: tuple[bytes, ...], tmp_path: Path) -> None:
    with pytest.raises(DataError, match="expected a key after"):
        write_database(tmp_path / "db", {b"key": [(key, b"") for key in keys]})
