"""etcd uses a snapshot recorded among uncommitted WAL entries once they are committed, so the database must include it."""

import shutil
from pathlib import Path

from tests.real_etcd.tail_cluster import Cluster, Etcd, b64, until
from tests.real_etcd.tail_host import PREDICTED, kept
from tests.real_etcd.tail_images import commit_below

ENTRIES = 30
"""etcd takes a snapshot after this many entries."""


def with_snapshot_in_tail(etcd: Etcd, data: Path, earlier: Path) -> int:
    """Create such a member's data and a copy of its database from before the snapshot. Return the snapshot's index."""
    with Cluster.of(etcd, data.with_name("cluster"), 1, "--snapshot-count", str(ENTRIES)) as cluster:
        [member] = cluster.members
        client = member.client()
        for number in range(ENTRIES + 10):
            client.call("kv/put", key=b64(b"%d" % number), value=b64(b"v"))
            if number == 0:
                client.call("maintenance/defragment")  # this commits the database
                member.copy_database(earlier)
        until("a snapshot", lambda: "saved snapshot" in (member.folder / f"{member.name}.log").read_text())
        client.call("kv/put", key=b64(b"last"), value=b64(b"v"))
        member.wait_for_wal()
        cluster.kill()
        shutil.copytree(member.data, data, ignore=shutil.ignore_patterns("*.tmp"))
    [snapshot] = data.glob("member/snap/*.snap")
    index = int(snapshot.stem.partition("-")[2], 16)
    commit_below(data, index)
    return index


def test_the_wal_is_committed_with_its_own_database_and_refused_with_an_older_one(
    etcds: list[Etcd], tmp_path: Path
) -> None:
    for etcd in etcds:
        own, older, earlier = (tmp_path / etcd.version / name for name in ("own", "older", "earlier.db"))
        index = with_snapshot_in_tail(etcd, own, earlier)
        shutil.copytree(own, older)
        shutil.copyfile(earlier, older / "member/snap/db")
        with_own, with_older = kept(etcd, own), kept(etcd, older)
        assert with_own.word == PREDICTED, with_own.description
        assert f"include snapshot {index}" in with_older.refused, with_older.description
