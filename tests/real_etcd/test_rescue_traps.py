"""Rescue what a real etcd wrote, in the situations where reading pages or replaying the WAL naively goes wrong."""

import random
import shutil
import struct
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.etcd.storage.backend import buckets_of, read_image
from requorum.etcd.storage.bolt_pages import Bucket, Page, newest_meta
from requorum.etcd.storage.bolt_reader import leaves, scan
from requorum.etcd.storage.expected_state import read_keyspace
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue import outcome
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.result import Database, Rescue
from tests.real_etcd.rescue_member import DATABASE, Served, copy_when_committed, restore, single_member
from tests.real_etcd.tail_cluster import Client, Etcd, Member, b64, until

PAGE = 4096
ANY_ROOT = b"meta"
"""A name that every root page has, even one from etcd's start. Whether a free page keeps that one depends on timing."""


@dataclass(frozen=True)
class Written:
    """A member whose WAL begins after the `/old/` keys, when `backup` was copied."""

    etcd: Etcd
    data: Path
    backup: bytes
    image: bytes
    whole_wal: Stretch
    truth: Served

    @property
    def wal(self) -> list[Stretch]:
        return [self.whole_wal.between((read_image(self.backup).consistent_index or 0) + 1, self.whole_wal.last)]


def put(client: Client, key: bytes, value: bytes, lease: int = 0) -> int:
    return int(client.call("kv/put", key=b64(key), value=b64(value), lease=lease)["header"]["revision"])


def update(client: Client, key: bytes, value: bytes, revision: int) -> int:
    compare = {"key": b64(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
    reply = client.call("kv/txn", compare=[compare], success=[{"request_put": {"key": b64(key), "value": b64(value)}}])
    return int(reply["header"]["revision"])


def committed(member: Member, revision: int) -> bytes:
    copy_when_committed(member, revision, member.folder / "copy")
    return (member.folder / "copy").read_bytes()


def read_wal(member: Member) -> Stretch:
    [path] = member.data.glob("member/wal/*.wal")
    with path.open("rb") as file:
        [stretch] = read_remains("wal", [(path.name, file.read(2 << 20))]).stretches
    return stretch


def write_member(etcd: Etcd, folder: Path, seed: int) -> Written:
    rng = random.Random(seed)
    with single_member(etcd, folder / "running") as cluster:
        [member] = cluster.members
        client = member.client(60)
        for lease in (7, 8):
            client.call("lease/grant", ID=lease, TTL=9000)
        old = [put(client, b"/old/%d" % n, rng.randbytes(600), {30: 7, 31: 8}.get(n, 0)) for n in range(60)]
        backup = committed(member, put(client, b"/old/large", rng.randbytes(20_000)))
        for number in range(20):
            put(client, b"/new/%d" % number, rng.randbytes(600))
        put(client, b"/new/large", rng.randbytes(20_000))
        revision = update(client, b"/old/10", b"first update", old[10])
        update(client, b"/old/10", b"second update", revision)
        update(client, b"/old/10", b"conflict", revision)
        client.call("kv/lease/revoke", ID=7)
        client.call("kv/deleterange", key=b64(b"/old/40"))
        image = committed(member, put(client, b"/new/last", b"last value"))
        truth = Served.read(client)
        member.kill()
        wal = read_wal(member)
        return Written(etcd, member.data.rename(folder / "data"), backup, image, wal, truth)


@pytest.fixture(scope="module")
def written(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Written]:
    folder = tmp_path_factory.mktemp("traps")
    yield write_member(max(etcds, key=lambda one: one.version), folder, 1)
    shutil.rmtree(folder)


def rescue(
    folder: Path, *images: bytes, wal: Sequence[Stretch] = (), backup: bytes = b""
) -> tuple[Rescue, dict[bytes, bytes]]:
    databases = []
    for number, image in enumerate(filter(None, [*images, backup])):
        (folder / str(number)).write_bytes(image)
        databases.append(Database(str(number), folder / str(number), is_backup=number == len(images)))
    found = plan_rescue(databases, wal)
    found.write(folder / "result")
    return found, read_keyspace((folder / "result").read_bytes(), lambda key: True).values


def buckets(image: bytes) -> dict[bytes, Bucket]:
    meta = newest_meta(image)
    return buckets_of(list(scan(image, meta, Bucket(meta.root, None))))


def key_leaves(image: bytes) -> list[Page]:
    return list(leaves(image, newest_meta(image), buckets(image)[b"key"]))


def remaining_leaves(image: bytes) -> bytes:
    """Return the leaves, free or not. An overflow page is left out if etcd has reused a page before it."""
    found, left = [], 0
    for number in range(2, len(image) // PAGE):
        own_number, flags, _, overflow = struct.unpack_from("<QHHI", image, number * PAGE)
        if own_number == number:
            left = overflow + 1 if flags == 2 else 0
        if left:
            found.append(image[number * PAGE : (number + 1) * PAGE])
            left -= 1
    return b"".join(found)


def without(image: bytes, *parts: bytes, filler: bytes = b"\0") -> bytes:
    """Overwrite every page that contains one of these parts, even if it is free."""
    data = bytearray(image)
    for part in parts:
        assert part in image
        while (at := data.find(part)) >= 0:
            data[at - at % PAGE : at - at % PAGE + PAGE] = filler * PAGE
    return bytes(data)


@pytest.mark.parametrize("size", [4096, 16384, 65536])
def test_page_size_is_found_without_meta_pages(written: Written, tmp_path: Path, size: int) -> None:
    image, meta = written.image, newest_meta(written.image)
    items = {name: [item[1:] for item in scan(image, meta, one)] for name, one in buckets(image).items()}
    write_database(tmp_path / "resized", items, page_size=size, checksum=False)
    found, values = rescue(tmp_path, bytes(2 * size) + (tmp_path / "resized").read_bytes()[2 * size :], wal=written.wal)
    assert (found.losses, values) == ((), written.truth.values)


def test_without_a_wal_nothing_is_complete(written: Written, tmp_path: Path) -> None:
    found, values = rescue(tmp_path, bytes(2 * PAGE) + written.image[2 * PAGE :])
    assert (found.is_complete, found.auth, values) == (False, "unknown", written.truth.values)
    assert rescue(tmp_path, without(written.image, b"/old/20"))[0].auth == "off"


def test_a_whole_wal_replaces_any_page(written: Written, tmp_path: Path) -> None:
    found, values = rescue(tmp_path, without(written.image, b"/old/1", ANY_ROOT), wal=[written.whole_wal])
    assert (found.losses, found.leases, values) == ((), 1, written.truth.values)


def test_transactions_on_a_lost_key_and_lost_deletions_are_applied(written: Written, tmp_path: Path) -> None:
    found, values = rescue(tmp_path, without(written.image, b"/old/10", b"/new/last"), wal=written.wal)
    assert values[b"/old/10"] == b"second update"
    assert values.items() < written.truth.values.items()
    assert found.revision == written.truth.revision
    assert any(first <= 12 <= last for first, last in found.missing)


@pytest.mark.parametrize("filler", [b"\0", b"x"])
def test_the_wal_repairs_an_overflow_page(written: Written, tmp_path: Path, filler: bytes) -> None:
    middle = written.truth.values[b"/new/large"][10_000:10_008]
    assert rescue(tmp_path, without(written.image, middle, filler=filler), wal=written.wal)[1] == written.truth.values


def test_a_value_with_a_zeroed_page_is_listed_or_taken_from_a_backup(written: Written, tmp_path: Path) -> None:
    image = without(written.image, written.truth.values[b"/old/large"][10_000:10_008])
    found, _ = rescue(tmp_path, image, wal=written.wal)
    assert [one.key for one in found.uncertain_keys] == [b"/old/large"]
    found, values = rescue(tmp_path, image, wal=written.wal, backup=written.backup)
    assert (found.losses, values) == ((), written.truth.values)


def test_garbage_in_a_value_is_warned_of_and_found_with_a_second_copy(written: Written, tmp_path: Path) -> None:
    image = without(written.image, written.truth.values[b"/old/large"][10_000:10_008], filler=b"x")
    assert "no checksums" in " ".join(rescue(tmp_path, image, wal=written.wal)[0].notes)
    found, values = rescue(tmp_path, image, wal=written.wal, backup=written.backup)
    assert [one.key for one in found.uncertain_keys] == [b"/old/large"]
    assert values == written.truth.values


def test_a_lost_last_leaf_without_a_wal_leaves_no_wrong_key_unlisted(written: Written, tmp_path: Path) -> None:
    found, values = rescue(tmp_path, without(written.image, b"/new/last"))
    wrong = {key for key, _ in values.items() - written.truth.values.items()}
    assert b"/new/last" not in values
    assert not found.is_complete
    assert wrong <= {one.key for one in found.uncertain_keys}
    assert found.missing


def test_members_complete_each_other(written: Written, tmp_path: Path) -> None:
    images = without(written.image, b"/old/20"), without(written.image, b"/old/50")
    assert not any(rescue(tmp_path, one, wal=written.wal)[0].is_complete for one in images)
    found, values = rescue(tmp_path, *images, wal=written.wal)
    assert (found.losses, values) == ((), written.truth.values)


def test_a_gap_in_the_wal_makes_earlier_keys_uncertain(written: Written, tmp_path: Path) -> None:
    [wal] = written.wal
    found, values = rescue(
        tmp_path, written.backup, wal=[wal.between(wal.last, wal.last), wal.between(0, wal.last - 9)]
    )
    assert values[b"/new/last"] == b"last value"
    assert {b"/old/10", b"/old/30", b"/old/40"} <= {one.key for one in found.uncertain_keys}
    assert found.highest_revision >= written.truth.revision


def test_a_wal_that_ends_early_revives_no_lease(written: Written, tmp_path: Path) -> None:
    found, values = rescue(tmp_path, written.image, wal=[written.whole_wal.between(0, 50)])
    assert (found.is_complete, found.leases, values) == (False, 1, written.truth.values)


def test_files_of_another_history_are_left_out(written: Written, tmp_path: Path) -> None:
    other, image = write_member(written.etcd, tmp_path, 2), without(written.image, b"/old/20")
    shutil.rmtree(other.data)
    found, values = rescue(tmp_path, other.image, image, wal=written.wal, backup=other.backup)
    assert found.used == ("1",)
    assert values.items() < written.truth.values.items()
    found, values = rescue(tmp_path, image, wal=other.wal)
    assert not found.wal_label
    assert values.items() < written.truth.values.items()


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize("which", [0, 5, -1])
def test_writes_after_a_stale_root_are_kept(written: Written, tmp_path: Path, which: int, is_compacted: bool) -> None:
    cluster = single_member(written.etcd, tmp_path / "running")
    [member] = cluster.members
    subprocess.run(["cp", "-r", "--sparse=always", written.data, tmp_path / "data"], check=True)
    member.folder.mkdir()
    (tmp_path / "data").rename(member.data)
    image = written.image
    with cluster:
        if is_compacted:
            member.client().call("kv/compaction", revision=written.truth.revision - 10, physical=True)
            image = committed(member, put(member.client(), b"/new/last", b"last value"))
        member.kill()
        root, leaf = buckets(image)[b"key"].root * PAGE, [one for one in key_leaves(image) if not one.overflow][which]
        (member.data / DATABASE).write_bytes(image[: root + 8] + leaf.data[8:] + image[root + PAGE :])
        member.start(cluster.members, *cluster.extra)
        until("etcd to serve", member.serves)
        later = {b"/later/1": b"one", b"/new/3": b"two", b"/later/2": b"three"}
        image = committed(member, max(put(member.client(), *one) for one in later.items()))
        assert len(Served.read(member.client()).values) < 15
        member.kill()
        wal = read_wal(member).between(written.wal[0].first, 10_000)
    expected, readable = written.truth.values | later, remaining_leaves(image)
    for stretches in ([wal], []):
        found, values = rescue(tmp_path, image, wal=stretches)
        assert values.keys() >= {key for key, value in expected.items() if value in readable and len(value) < PAGE}
        assert values.items() >= later.items() or not stretches
        assert {key for key, _ in values.items() - expected.items()} <= {one.key for one in found.uncertain_keys}
        assert not found.is_complete
        assert found.highest_revision >= written.truth.revision or not stretches


def test_keys_of_a_lost_lease_get_a_new_one(written: Written, tmp_path: Path) -> None:
    image = without(written.image, ANY_ROOT)
    found, values = rescue(tmp_path, image, wal=written.wal)
    assert (found.is_complete, found.leases, found.auth, values) == (False, 1, "off", written.truth.values)
    assert str(outcome.LEASE_SECONDS) in " ".join(found.losses)
    assert rescue(tmp_path, image)[0].auth == "unknown"


def test_each_version_serves_the_result_with_the_users_from_the_wal(etcds: list[Etcd], tmp_path: Path) -> None:
    def run(member: Member, words: str) -> str:
        command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=127.0.0.1:{member.client_port}", *words.split()]
        return subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, text=True, check=False).stdout

    for etcd in etcds:
        with single_member(etcd, tmp_path / "running") as cluster:
            [member] = cluster.members
            image = committed(member, max(put(member.client(), key, b"old") for key in (b"a", b"b", b"c")))
            for words in (
                *("user add root:secret", "user grant-role root root", "user add app:word", "role add app"),
                *("role grant-permission app readwrite a", "user grant-role app app", "auth enable"),
                *("--user=app:word put a allowed", "--user=app:word put b refused", "--user=root:secret del c"),
            ):
                run(member, words)
            run(member, "--user=root:secret get a")  # its login follows the writes into the WAL
            wal = read_wal(member).between((read_image(image).consistent_index or 0) + 1, 1000)
        assert rescue(tmp_path, bytes(2 * PAGE) + image[2 * PAGE :])[0].auth == "unknown"  # only an old root is left
        found, values = rescue(tmp_path, bytes(2 * PAGE) + image[2 * PAGE :], wal=[wal])
        assert (found.losses, found.auth, found.users, values) == ((), "on", 2, {b"a": b"allowed", b"b": b"old"})
        [member] = (cluster := single_member(etcd, tmp_path / "restored")).members
        restore(tmp_path / "result", member)
        member.start(cluster.members, *cluster.extra)
        try:
            until("a login", lambda member=member: run(member, "--user=app:word get a") == "a\nallowed\n", 20)
            assert not run(member, "get a")
            assert f'"revision":{found.revision + 1},' in run(member, "--user=root:secret put d new -w json")
        finally:
            member.kill()
            shutil.rmtree(cluster.folder)
