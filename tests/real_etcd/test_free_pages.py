"""`inspect` notices keys that a readable tree has lost, and raises no alarm about the free pages of healthy data."""

import hashlib
import random
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.storage.bolt_pages import encode_meta, newest_meta
from requorum.offline.backups.snapshot_file import SnapshotError, read_file
from requorum.offline.salvage.advice import PathAdvice
from requorum.offline.salvage.inputs import open_inputs
from requorum.offline.salvage.inspection.member import Inspection, inspect_input
from requorum.offline.salvage.local_etcd import find_etcd
from tests.database_damage import damage
from tests.real_etcd.rescue_member import DATABASE, EVERYTHING, copy_when_committed, single_member
from tests.real_etcd.tail_cluster import Etcd, b64


@pytest.fixture(scope="module")
def folder(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """A stopped member `m0`, and copies of its database at each stage of its life."""
    with single_member(etcds[-1], tmp_path_factory.mktemp("free")) as cluster:
        [member] = cluster.members
        client = member.client(30)

        def keep(stage: str) -> int:
            revision = int(client.call("kv/put", key=b64(stage.encode()), value=b64(bytes(1200)))["header"]["revision"])
            copy_when_committed(member, revision, cluster.folder / stage)
            return revision

        keep("first")
        for stage in ("filled", "updated", "updated again"):
            for start in range(0, 1000, 50):
                puts = [{"key": b64(b"/app/%d" % n), "value": b64(b"v" * 300)} for n in range(start, start + 50)]
                client.call("kv/txn", success=[{"request_put": one} for one in puts])
            revision = keep(stage)
        client.call("kv/compaction", revision=revision, physical=True)
        keep("compacted")
        client.call("kv/deleterange", **EVERYTHING)
        client.call("kv/compaction", revision=keep("deleted"), physical=True)
        keep("deleted and compacted")
        keep("last")
        member.kill()
        yield cluster.folder


def inspect(path: Path) -> Inspection:
    with ExitStack() as files:
        [source] = files.enter_context(open_inputs([path], ()))
        return inspect_input(source, files)


@pytest.mark.parametrize("stage", ["filled", "updated again", "compacted", "deleted", "deleted and compacted", "last"])
def test_healthy_data_raises_no_alarm(folder: Path, stage: str) -> None:
    found = inspect(folder / stage)
    assert (found.may_have_lost_keys, found.damage) == (False, [])


@pytest.mark.parametrize("stage", ["filled", "compacted"])
def test_a_stale_root_is_damage(folder: Path, stage: str, tmp_path: Path) -> None:
    (tmp_path / "db").write_bytes(damage("stale-root", (folder / stage).read_bytes(), random.Random(1)))
    found = inspect(tmp_path / "db")
    assert (found.may_have_lost_keys, found.starts) == (True, "unsafe")
    assert "keys that the database lacks" in found.damage[0]


def test_later_revisions_are_reported_unless_the_wal_has_them(folder: Path, tmp_path: Path) -> None:
    earlier, last = (folder / "deleted and compacted").read_bytes(), (folder / "last").read_bytes()
    metas = 2 * newest_meta(last).page_size
    for path in (tmp_path / "db", folder / "m0" / DATABASE):
        path.write_bytes(earlier[:metas] + last[metas:])  # an interrupted commit
    alone = inspect(tmp_path / "db")
    assert (alone.may_have_lost_keys, alone.damage) == (True, [])
    assert f"revisions up to {inspect(folder / 'last').revision}, but" in alone.notes[-1]
    assert not inspect(folder / "m0").may_have_lost_keys


def test_the_snapshot_of_a_busy_member_passes_its_trial(etcds: list[Etcd], folder: Path, tmp_path: Path) -> None:
    """While etcd sends a snapshot, it writes later keys to the free pages. Only the checksum shows that this is harmless."""
    first, later = (folder / "first").read_bytes(), (folder / "filled").read_bytes()
    meta = newest_meta(first)
    end, grown = meta.pages * meta.page_size, replace(meta, pages=len(later) // meta.page_size)
    metas = [encode_meta(replace(grown, txid=txid)) for txid in (8, 9)]
    pages = b"".join(metas) + first[2 * meta.page_size : end] + later[end:]
    (tmp_path / "db").write_bytes(pages)
    with pytest.raises(SnapshotError, match="keys that the database lacks"):
        read_file(tmp_path / "db", "db")
    (tmp_path / "busy.db").write_bytes(pages + hashlib.sha256(pages).digest())
    etcd = find_etcd(str(etcds[-1].folder / "etcd"), PathAdvice(()))
    etcd.verify_snapshot(read_file(tmp_path / "busy.db", "busy.db"))
