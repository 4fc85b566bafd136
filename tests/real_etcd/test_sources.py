"""The base and the entries that are chosen from the damaged files of real etcd."""

import gzip
import os
import random
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.data_dir import Crash, DataDir
from requorum.plugin.output.history import describe_history
from requorum.remote import LocalDiskFullError
from requorum.run.snapshots import search
from tests.real_etcd.bumped_copies import stop_and_stage
from tests.real_etcd.copies import stop_and_copy
from tests.real_etcd.members import BUMP, ctl, everything, put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, until
from tests.real_etcd.tail_load import Writer
from tests.unit.etcd.wal_writer import FIRST
from tests.unit.hosts.procedures.restore.fake_hosts import FakeHosts, FakeRemote

DB, WAL = "m0/member/snap/db", f"m0/member/wal/{FIRST}"
MARKS = (b"early-mark", b"late-mark", b"last-mark")


@dataclass
class Recorded:
    """A stopped member's files, with a snapshot from between the first two marks."""

    etcd: Etcd
    data: Path
    snapshot: Snapshot
    foreign: Snapshot
    """From an earlier cluster with the same configuration and IDs."""
    states: list[tuple[int, int]]
    """The revision and the key count before each mark, and at the end."""
    peer: str


def state(member: Member) -> tuple[int, int]:
    found = everything(member)
    return int(found["header"]["revision"]), int(found.get("count", 0))


@pytest.fixture(scope="module")
def recorded(etcds: list[Etcd], seed: str, tmp_path_factory: pytest.TempPathFactory) -> list[Recorded]:
    found = []
    for etcd in etcds:
        folder, states = tmp_path_factory.mktemp("recorded"), []
        with Cluster.of(etcd, folder / "cluster", 1, "--snapshot-count=50") as cluster:
            [member] = cluster.members
            put(member, {b"other": b"history"})
            foreign = save(member, folder / "foreign.db")
        with cluster:
            writer, client = Writer(random.Random(seed)), member.client(30)
            for mark in MARKS:
                for _ in range(80):
                    with suppress(ValueError):
                        writer.one(client)
                for lease in client.call("kv/lease/leases").get("leases", ()):  # an expiry would change the state
                    with suppress(ValueError):
                        client.call("kv/lease/revoke", ID=lease["ID"])
                states.append(state(member))
                put(member, {b"!" + mark[:3]: mark})
                if mark == MARKS[0]:
                    put(member, {b"!saved": b"x"})
                    snapshot = save(member, folder / "nightly.db")
            states.append(state(member))
            found.append(Recorded(etcd, stop_and_copy(member, folder / "data"), snapshot, foreign, states, member.peer))
    return found


def copies(recorded: list[Recorded], folder: Path) -> Iterator[tuple[Recorded, FakeHosts]]:
    for one in recorded:
        root = folder / one.etcd.version
        shutil.copytree(one.data, root / "m0")
        (root / "backup").mkdir()
        yield one, FakeHosts(root, version=one.etcd.version, settings={"ETCD_INITIAL_ADVERTISE_PEER_URLS": one.peer})


def spoil(file: Path, mark: bytes) -> None:
    file.write_bytes(file.read_bytes().replace(mark, mark.upper()))


def overwrite(file: Path, mark: bytes, page: bytes) -> None:
    """Overwrite every aligned block that contains a mark."""
    content = bytearray(file.read_bytes())
    while (at := content.find(mark)) >= 0:
        at -= at % len(page)
        content[at : at + len(page)] = page
    file.write_bytes(content)


def cut(file: Path, mark: bytes) -> None:
    os.truncate(file, file.read_bytes().index(mark))


DAMAGE = {  # what is done, whether the member's database is then the base, and whether a write may be lost
    "WAL checksum": (lambda root, _: spoil(root / WAL, MARKS[1]), True, False),
    "WAL zeros": (lambda root, _: overwrite(root / WAL, MARKS[1], bytes(1024)), True, False),
    "WAL garbage": (lambda root, _: overwrite(root / WAL, MARKS[1], b"\xa5" * 1024), True, False),
    "WAL last entry": (lambda root, _: spoil(root / WAL, MARKS[2]), True, True),
    "WAL truncated": (lambda root, _: cut(root / WAL, MARKS[1]), True, True),
    "WAL empty": (lambda root, _: os.truncate(root / WAL, 0), True, True),
    "WAL missing": (lambda root, _: shutil.rmtree((root / WAL).parent), True, True),
    "db outdated": (lambda root, one: shutil.copy(one.snapshot.local_path, root / DB), True, False),
    "db foreign": (lambda root, one: shutil.copy(one.foreign.local_path, root / DB), False, False),
    "db value": (lambda root, _: spoil(root / DB, MARKS[1]), False, False),
    "db page": (lambda root, _: overwrite(root / DB, MARKS[0], bytes(4096)), False, False),
    "db truncated": (lambda root, _: os.truncate(root / DB, 10_000), False, False),
    "db zeroed": (lambda root, _: (root / DB).write_bytes(bytes(1 << 16)), False, False),
    "snap missing": (lambda root, _: shutil.rmtree((root / DB).parent), False, False),
}


@pytest.mark.parametrize("kind", DAMAGE)
def test_one_damaged_file_costs_no_write(recorded: list[Recorded], tmp_path: Path, kind: str) -> None:
    damage, *expected = DAMAGE[kind]
    for one, hosts in copies(recorded, tmp_path):
        damage(hosts.root, one)
        replay = hosts.choose()
        assert (replay.revision, replay.key_count) == one.states[-1]
        assert [replay.base is not None, replay.may_lose] == expected, (replay.losses, replay.notes)
        assert ("has no checksum" in str(replay.notes)) == bool(replay.base and not replay.base.has_checksum)


def test_a_backup_bridges_damage_before_it(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in copies(recorded, tmp_path):
        (hosts.root / DB).unlink()
        spoil(hosts.root / WAL, MARKS[0])
        replay = hosts.choose()
        assert (replay.revision, replay.key_count, replay.may_lose) == (*one.states[0], True)
        shutil.copy(one.snapshot.local_path, hosts.root / "backup")
        replay = hosts.choose()
        assert (replay.revision, replay.key_count, replay.may_lose) == (*one.states[-1], False)
        cut(hosts.root / WAL, MARKS[0].upper())
        assert f"nightly.db alone, at revision {one.snapshot.revision}" in hosts.refusal().remedy


def test_the_bucket_is_asked_only_if_writes_would_be_lost(
    recorded: list[Recorded], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    [(one, hosts)] = copies(recorded[-1:], tmp_path)
    shutil.copy(one.snapshot.local_path, tmp_path / "stored.db")
    stored = [found for found in search.search_control_node(tmp_path, "prod") if found.source.endswith("stored.db")]
    answers = [([], "The bucket is unreachable."), (stored, "")]
    monkeypatch.setattr("requorum.hosts.procedures.restore.salvage.hosts.search_bucket", lambda _: answers.pop(0))
    (hosts.root / DB).unlink()
    assert (hosts.choose().may_lose, len(answers)) == (False, 2)
    spoil(hosts.root / WAL, MARKS[0])
    assert "The bucket is unreachable." in hosts.choose().notes
    replay = hosts.choose()
    assert (replay.revision, replay.key_count, replay.may_lose) == (*one.states[-1], False)


def test_a_given_snapshot_is_continued_only_by_its_own_history(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in copies(recorded, tmp_path):
        with hosts.sources(one.snapshot) as sources:
            replay = sources.choose(one.states[1][0])
            assert (replay.base, replay.key_count, replay.may_lose) == (one.snapshot, one.states[1][1], True)
            assert sources.highest_revision >= one.states[-1][0]
            assert sources.later_writes()[1] >= one.states[-1][0] - one.snapshot.revision
        assert one.foreign.member_ids == one.snapshot.member_ids
        assert hosts.refusal(None, one.foreign).code == "wal-other-history"
        earlier = hosts.choose(one.snapshot.revision - 1, one.snapshot)
        assert (earlier.base, earlier.is_rewound) == (one.snapshot, True)


def test_an_excluded_base_is_not_chosen_again(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in copies(recorded[-1:], tmp_path):
        with hosts.sources() as sources:
            sources.exclude(sources.choose(None).base, "etcd fails on it.")
            replay = sources.choose(None)
        assert (replay.base, replay.revision, replay.notes) == (None, one.states[-1][0], ("etcd fails on it.",))


def test_a_database_on_which_etcd_crashes_is_the_last_choice(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in copies(recorded[-1:], tmp_path):
        hosts.data = DataDir(None, None, "", crash=Crash("panic: freepages"))
        replay = hosts.choose()
        assert (replay.base, replay.revision) == (None, one.states[-1][0])
        spoil(hosts.root / WAL, MARKS[0])
        assert hosts.choose().base.revision == one.states[-1][0]


def test_after_a_restore_the_old_data_is_reached_only_by_number(recorded: list[Recorded], tmp_path: Path) -> None:
    for one, hosts in copies(recorded, tmp_path):
        (hosts.root / "m0").rename(hosts.root / "old")
        with restored(one.etcd, one.snapshot, hosts.root / "restored") as member:
            after = save(member, hosts.root / "after.db")
            revision = put(member, {b"new": b"x"})
            stop_and_copy(member, hosts.root / "m0")
        (hosts.root / "old").rename(hosts.root / "m0/old")
        assert hosts.choose().revision == revision
        replay = hosts.choose(one.states[1][0])
        assert (replay.revision, replay.key_count, replay.may_lose) == (*one.states[1], True)
        assert hosts.refusal(None, one.snapshot).code == "wal-other-history"
        (hosts.root / DB).unlink()
        assert hosts.refusal().code == "wal-gap"  # although the WAL begins with entry 1
        assert hosts.choose(None, after).revision == revision


def test_old_data_is_offered_only_if_it_is_ours_and_can_be_selected(etcds: list[Etcd], tmp_path: Path) -> None:
    with Cluster.of(etcds[-1], tmp_path / "cluster", 1) as cluster:
        [old] = cluster.members
        put(old, {b"/app/a": b"x"})
        nightly = save(old, tmp_path / "nightly.db")
        assert put(old, {b"/app/b": b"x", b"/app/c": b"x"}) == 3
        ctl(old, "del", "--prefix", "/app/")
        last = put(old, {b"last": b"x"})
        stop_and_copy(old, tmp_path / "backup/old")
    with restored(etcds[-1], nightly, tmp_path / "restored") as member:
        save(member, tmp_path / "backup/after.db")
        put(member, {b"new": b"x"})
        stop_and_copy(member, tmp_path / "m0")
    hosts = FakeHosts(tmp_path, version=etcds[-1].version)

    def history() -> str:
        with hosts.sources() as sources:
            return describe_history(sources.reachable(), b"/app/", 10)

    # With other IDs and peer URLs, the copy is another cluster's, unless the operator names its snapshot.
    assert hosts.refusal(last).code == "revision-unreachable"
    assert "backup/old" not in history()
    assert hosts.choose(last, nightly).revision == last
    hosts.settings = {"ETCD_INITIAL_ADVERTISE_PEER_URLS": old.peer}
    assert hosts.refusal(last).code == "revision-unreachable"  # Any cluster can have a URL on loopback.
    hosts.settings = {}
    (tmp_path / "backup/old").rename(tmp_path / "m0/old")

    # Both histories have revision 3.
    text = history()
    assert '3 keys with the prefix "/app/" at revision 4 of the old data' in text
    assert "--to-revision" not in text
    shutil.copy(nightly.local_path, tmp_path / "backup")
    assert "backup/nightly.db --to-revision 3 " in history()
    assert hosts.choose(3, nightly).key_count == 3
    present = hosts.choose(3)
    assert present.key_count == 2
    assert "old copy" not in str(present.loss_summary)
    assert "old copy" in str(hosts.choose(last).loss_summary)
    assert "revision 3 of the present cluster" in str(present.notes)


def test_a_skipped_archive_is_named(recorded: list[Recorded], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "MAX_PACKED_BYTES", 10)
    for one, hosts in copies(recorded[-1:], tmp_path):
        (hosts.root / "backup/large.db.gz").write_bytes(gzip.compress(Path(one.snapshot.local_path).read_bytes()))
        (hosts.root / DB).unlink()
        spoil(hosts.root / WAL, MARKS[0])
        assert "large.db.gz was skipped" in str(hosts.choose().notes)
        assert "large.db.gz was skipped" in hosts.refusal(one.states[-1][0]).summary


def test_a_full_disk_only_drops_the_hint(
    recorded: list[Recorded], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_, **__):
        raise LocalDiskFullError("etcd-0", expected="free space", found="none", advice="")

    monkeypatch.setattr(FakeRemote, "fetch", fail)
    for one, hosts in copies(recorded[-1:], tmp_path):
        with hosts.sources(one.snapshot) as sources:
            assert sources.later_writes() is None


def test_no_replay_crosses_a_bump(etcds: list[Etcd], tmp_path: Path) -> None:
    with Cluster.of(etcds[-1], tmp_path / "cluster", 1) as cluster:
        [member] = cluster.members
        put(member, {b"before": b"x"})
        before = save(member, tmp_path / "before.db")
        member.directory = stop_and_stage(member).name
        member.start([member])
        until("the bumped member", member.serves)
        ctl(member, "put", "after", "x")
        stop_and_copy(member, tmp_path / "m0")
    hosts = FakeHosts(tmp_path, version=etcds[-1].version)
    assert hosts.choose().revision == before.revision + BUMP + 1
    assert hosts.refusal(None, before).code == "wal-other-history"


def test_a_rescue_is_preferred_to_older_intact_data(recorded: list[Recorded], tmp_path: Path) -> None:
    [(one, hosts)] = copies(recorded[-1:], tmp_path)
    (hosts.root / DB).write_bytes(bytes(8192) + (hosts.root / DB).read_bytes()[8192:])
    assert hosts.choose().rescue is None  # the WAL alone has everything
    spoil(hosts.root / WAL, MARKS[1])
    found = hosts.choose()
    assert found.rescue
    assert found.revision == one.states[-1][0]
    assert found.alternative.endswith(f"--to-revision {one.states[1][0]} --accept-loss")
    (hosts.root / WAL).unlink()
    shutil.copy(one.snapshot.local_path, hosts.root / "backup")
    found = hosts.choose()
    assert (found.revision, found.may_lose) == (one.states[-1][0], True)
    assert found.alternative.endswith("nightly.db --accept-loss")
    os.truncate(hosts.root / DB, 0)
    assert hosts.refusal().code == "nothing-to-replay"
