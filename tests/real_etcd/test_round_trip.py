"""Real etcd starts from every backup and serves its values, from a directory and from a real S3 server."""

from pathlib import Path

import pytest

from requorum.common.parsing.location import S3Url
from requorum.offline.backups.snapshot_file import read_file
from tests.encrypted_backups import new_key
from tests.real_etcd.members import put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64
from tests.round_trips import KINDS, decode_pairs, make_store, read_back, store_backup


@pytest.mark.parametrize("kind", KINDS)
def test_every_backup_restores(
    etcds: list[Etcd], s3_url: S3Url, tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes], kind: str
) -> None:
    etcd = etcds[KINDS.index(kind) % len(etcds)]
    store = make_store(kind)
    with Cluster.of(etcd, tmp_path / "source", 1) as cluster:
        [member] = cluster.members
        for key, value in store.items():
            put(member, {key: value})
        save(member, tmp_path / "source.db")

    recipient = new_key(tmp_path / "key")
    for name, to, is_encrypted in (
        ("plain", tmp_path / "plain-backups", False),
        ("encrypted", tmp_path / "encrypted-backups", True),
        ("plain-s3", s3_url / "plain", False),
        ("encrypted-s3", s3_url / "encrypted", True),
    ):
        (directory := tmp_path / name).mkdir()
        backup = store_backup(tmp_path / "source.db", to, (recipient,) if is_encrypted else ())
        snapshot = read_back(backup, [tmp_path / "key"] if is_encrypted else [], store, directory, capfdbinary)
        with restored(etcd, read_file(snapshot, name), directory / "restored") as member:
            served = member.client(30).call("kv/range", key=b64(b"/k/"), range_end=b64(b"/k0"))
        assert decode_pairs(served) == store, name
