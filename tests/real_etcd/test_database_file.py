"""`inspect`, `verify` and `salvage` agree about a database, and never call one damaged that etcd has written."""

import json
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.backend import buckets_of
from requorum.etcd.storage.bolt_pages import FREELIST, HEADER, LEAF_ITEM, Bucket, encode_meta, newest_meta
from requorum.etcd.storage.bolt_reader import scan, walk
from requorum.etcd.storage.protobuf import encode
from requorum.offline.backups.database_file import inspect_database
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import SnapshotError, read_file
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.real_etcd.rescue_member import DATABASE, Served, copy_when_committed, restore, single_member
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64

PAGE = 4096


def ctl(member: Member, *words: str) -> None:
    command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=127.0.0.1:{member.client_port}", *words]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, check=True)


def live(member: Member, folder: Path) -> Iterator[str]:
    """Take a member through the stages of a life, and yield the name of each."""
    client = member.client(30)
    lease = client.call("lease/grant", TTL=3600, ID=7)["ID"]
    ctl(member, "role", "add", "readers")
    ctl(member, "user", "add", "alice:only-a-test")
    for number in range(160):
        key = b"/app/%d" % (number % 40) + b"k" * 200 * (number % 8 == 0)
        client.call("kv/put", key=b64(key), value=b64(b"v" * 100 * (number % 4)), lease=lease if number % 5 else 0)
    client.call("kv/deleterange", key=b64(b"/app/1"), range_end=b64(b"/app/2"))
    client.call("kv/txn", success=[{"request_put": {"key": b64(b"/app/1%d" % n)}} for n in range(3)])
    yield "filled"
    ctl(member, "snapshot", "save", str(folder / "snapshot.db"))
    client.call("kv/compaction", revision=100, physical=True)
    yield "compacted"
    ctl(member, "defrag")
    yield "defragmented"


@pytest.fixture(scope="module")
def members(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[tuple[Member, Served]]]:
    """A stopped member of each release and what it served last. Its folder has a database of each stage."""
    found = []
    with ExitStack() as clusters:
        for etcd in etcds:
            [member] = clusters.enter_context(single_member(etcd, tmp_path_factory.mktemp("judged"))).members
            for stage in live(member, member.folder):
                revision = int(member.client().call("kv/put", key=b64(stage.encode()))["header"]["revision"])
                copy_when_committed(member, revision, member.folder / f"{stage}.db")
            found.append((member, Served.read(member.client())))
            member.kill()
        yield found


def run(capfd: pytest.CaptureFixture[str], *words: object) -> dict:
    main([*map(str, words), "--json"])
    _, start, rest = capfd.readouterr().out.partition('{\n  "schema"')
    return json.loads(start + rest)


def pages_of(data: bytes, name: bytes = b"key") -> list:
    meta = newest_meta(data)
    return list(walk(data, meta, buckets_of(list(scan(data, meta, Bucket(meta.root, None))))[name]))


def patched(data: bytes, at: int, new: bytes) -> bytes:
    return data[:at] + new + data[at + len(new) :]


def rewritten(data: bytes, path: Path, name: bytes, change) -> bytes:
    """Return a database with a sound tree, in which the items of one bucket are changed."""
    buckets = SnapshotStore(data).contents()
    write_database(path, buckets | {name: change(list(buckets[name]))}, checksum=False)
    return path.read_bytes()


def with_freelist(data: bytes, path: Path, *pages: int) -> bytes:
    """Return a database with one unused page at its end, and this freelist. A negative page counts from the end."""
    data = rewritten(data, path, b"key", list) + bytes(PAGE)
    meta = replace(newest_meta(data), pages=len(data) // PAGE)
    entries = b"".join(struct.pack("<Q", one + meta.pages * (one < 0)) for one in pages)
    data = patched(data, 0, encode_meta(replace(meta, txid=0)) + encode_meta(meta))
    return patched(data, meta.freelist * PAGE, HEADER.pack(meta.freelist, FREELIST, len(pages), 0) + entries)


def without_last_item(data: bytes, _: Path) -> bytes:
    leaf = pages_of(data)[2]
    return patched(data, leaf.id * PAGE + 10, struct.pack("<H", leaf.count - 1))


def without_first_item(data: bytes, _: Path) -> bytes:
    leaf = pages_of(data)[2]
    flags, position, *sizes = LEAF_ITEM.unpack_from(leaf.data, 32)
    return patched(data, leaf.id * PAGE + 16, LEAF_ITEM.pack(flags, position + 16, *sizes))


def overlapping(data: bytes, path: Path) -> bytes:
    data = rewritten(data, path, b"key", list)
    leaf = pages_of(data)[1]
    return patched(data, leaf.id * PAGE + 12, struct.pack("<I", leaf.overflow + 1))


def shared_root(data: bytes, path: Path) -> bytes:
    data = rewritten(data, path, b"key", list)
    [alarms], [users] = pages_of(data, b"alarm"), pages_of(data, b"authUsers")
    return data.replace(b"authUsers" + struct.pack("<Q", users.id), b"authUsers" + struct.pack("<Q", alarms.id))


def leaf_as_root(data: bytes, path: Path) -> bytes:
    """Keep only the second leaf, whose keys are all new, as if it had overwritten the root."""
    data = rewritten(data, path, b"key", lambda items: items[:40])
    root, _, leaf, *_ = pages_of(data)
    return data.replace(b"key" + struct.pack("<Q", root.id), b"key" + struct.pack("<Q", leaf.id))


def changing(name: bytes, change):
    return lambda data, path: rewritten(data, path, name, change)


def at(index: int, change):
    return lambda items: [(key, change(value) if n == index else value) for n, (key, value) in enumerate(items)]


DAMAGE = {
    "a stale leaf": (without_last_item, "records are missing between"),
    "a leaf that its parent does not name": (without_first_item, "the key that its parent names"),
    "a leaf as the root": (leaf_as_root, "it was never compacted"),
    "overlapping pages": (overlapping, "is used twice"),
    "a page in two buckets": (shared_root, "is used twice"),
    "a lost part of a transaction": (changing(b"key", lambda items: items[:-3] + items[-2:]), "records are missing"),
    "a misplaced record": (changing(b"key", at(9, lambda _: encode(b"k", 5, 5, 1, b"v"))), "with mod_revision 5"),
    "a zeroed record": (changing(b"key", at(9, lambda _: bytes(20))), "with mod_revision 0"),
    "a skipped version": (changing(b"key", at(9, lambda v: v.replace(b"\x20\x01", b"\x20\x03"))), "previous version"),
    "a repeated version": (changing(b"key", at(49, lambda v: v.replace(b"\x20\x02", b"\x20\x01"))), "previous version"),
    "a zeroed lease": (changing(b"lease", at(0, lambda _: bytes(8))), "`lease`"),
    "a cut user": (changing(b"authUsers", at(0, lambda value: value[:20])), "protobuf"),
    "a zeroed role": (changing(b"authRoles", at(0, lambda _: bytes(8))), "`authRoles`"),
    "a cut member": (changing(b"members", at(0, lambda value: value[:20])), "a member in JSON"),
}
FLAWS = {
    "a zeroed freelist": (lambda d, p: patched(with_freelist(d, p), 2 * PAGE, bytes(PAGE)), "found page 0"),
    "a free page in use": (lambda d, p: with_freelist(d, p, 3), "page 3 is used twice"),
    "a page that is free twice": (lambda d, p: with_freelist(d, p, -1, -1), "is used twice"),
    "a free page past the end": (lambda d, p: with_freelist(d, p, 9999), "beyond the end"),
    "a zeroed meta page": (lambda d, p: patched(with_freelist(d, p), PAGE, bytes(PAGE)), "meta page"),
}


def assert_healthy(path: Path) -> None:
    with path.open("rb") as file:
        found = inspect_database(file, is_member=False)
        assert (found.damage, [one for one in found.list_findings(0) if one.starts]) == ("", []), path
    assert read_file(path, "db").key_count == found.usage.keys


@pytest.mark.parametrize("stage", ["filled", "snapshot", "compacted", "defragmented"])
def test_healthy_data_is_not_called_damaged(members, stage: str) -> None:
    for member, _ in members:
        assert_healthy(member.folder / f"{stage}.db")


def test_an_interrupted_compaction_is_healthy(members, tmp_path: Path) -> None:
    member, _ = members[-1]
    before, after = (SnapshotStore((member.folder / f"{one}.db").read_bytes()) for one in ("filled", "compacted"))
    records = dict(after.contents()[b"key"]) | dict(list(before.contents()[b"key"])[30:])
    marks = [one for one in after.contents()[b"meta"] if one[0] != b"finishedCompactRev"]
    write_database(tmp_path / "db", after.contents() | {b"key": sorted(records.items()), b"meta": marks})
    assert_healthy(tmp_path / "db")


@pytest.mark.parametrize(("finished", "is_damaged"), [(100, True), (200 + MARGIN, False)])
def test_only_a_bump_leaves_old_versions_behind(members, tmp_path: Path, finished: int, is_damaged: bool) -> None:
    marks = dict.fromkeys((b"finishedCompactRev", b"scheduledCompactRev"), struct.pack(">QcQ", finished, b"_", 0))
    data = (members[-1][0].folder / "filled.db").read_bytes()
    rewritten(data, tmp_path / "db", b"meta", lambda items: sorted((dict(items) | marks).items()))
    with (tmp_path / "db").open("rb") as file:
        damage = inspect_database(file, is_member=False).damage
    assert ("a compaction has removed" in damage) if is_damaged else not damage


def test_a_bumped_restore_is_healthy(members, tmp_path: Path) -> None:
    member, _ = members[-1]
    if member.etcd.version[:3] != "3.5":
        pytest.skip("only the etcdctl of 3.5 can bump a revision")
    flags = [f"--data-dir={tmp_path / 'd'}", "--bump-revision=1000", "--mark-compacted"]
    ctl(member, "snapshot", "restore", str(member.folder / "snapshot.db"), *flags)
    assert_healthy(tmp_path / "d" / DATABASE)


def test_the_gaps_of_a_migration_from_v2_are_healthy(etcds: list[Etcd], tmp_path: Path) -> None:
    if etcds[0].version[:3] not in ("3.2", "3.3", "3.4"):
        pytest.skip("this etcd cannot migrate v2 keys")
    with single_member(etcds[0], tmp_path, "--enable-v2") as cluster:
        [member] = cluster.members
        for key in "abbbc":
            command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=http://127.0.0.1:{member.client_port}"]
            subprocess.run([*command, "set", key, "v"], env={"ETCDCTL_API": "2"}, capture_output=True, check=True)
        member.kill()
        ctl(member, "migrate", f"--data-dir={member.data}")
        assert read_file(member.data / DATABASE, "db").key_count >= 2
        assert_healthy(member.data / DATABASE)


@pytest.mark.parametrize("kind", [*DAMAGE, *FLAWS])
def test_every_command_names_the_same_damage(members, kind: str, tmp_path: Path, capfd) -> None:
    (damage, words), path = (DAMAGE | FLAWS)[kind], tmp_path / "copy.db"
    path.write_bytes(damage((members[-1][0].folder / "filled.db").read_bytes(), path))
    assert words in run(capfd, "inspect", path)["inputs"][0]["damage"][0]
    with pytest.raises(SnapshotError) as refusal:
        read_file(path, "db")
    assert words in refusal.value.problem.summary
    assert words in json.dumps(run(capfd, "salvage", path, "-o", tmp_path / "out.db"))


@pytest.mark.parametrize("kind", FLAWS)
def test_damage_outside_the_records_is_salvaged_without_loss(members, kind: str, tmp_path: Path, capfd) -> None:
    member, truth = members[0]
    database = shutil.copytree(member.data, tmp_path / "data") / DATABASE
    database.write_bytes(FLAWS[kind][0](database.read_bytes(), tmp_path / "scratch"))
    done = run(capfd, "salvage", tmp_path / "data", "-o", tmp_path / "out.db", "--etcd", member.etcd.folder / "etcd")
    assert done["exit"] == 0, done
    cluster = Cluster.of(member.etcd, tmp_path / "restored", 1, "--heartbeat-interval=10", "--election-timeout=100")
    restore(tmp_path / "out.db", cluster.members[0])
    with cluster:
        assert Served.read(cluster.members[0].client()) == truth


def test_a_snapshot_with_a_newline_is_salvaged_as_advised(members, tmp_path: Path, capfd, monkeypatch) -> None:
    original = members[-1][0].folder / "snapshot.db"
    monkeypatch.chdir(tmp_path)
    Path("s.db").write_bytes(original.read_bytes() + b"\n")
    found = run(capfd, "inspect", "s.db")
    assert found["inputs"][0]["damage"] == ["Something was appended to the snapshot, after its checksum."]
    assert found["next"][0].endswith("salvage s.db -o salvaged.db")
    assert run(capfd, "salvage", "s.db", "-o", "salvaged.db")["exit"] == 0
    assert read_file(Path("salvaged.db"), "db").records_hash == read_file(original, "db").records_hash

    Path("s.db").write_bytes(original.read_bytes().replace(b"vvvv", b"vvvw") + b"\n")
    assert "does not match the checksum" in run(capfd, "inspect", "s.db")["inputs"][0]["damage"][0]
    assert run(capfd, "salvage", "s.db", "-o", "changed.db")["exit"] != 0
