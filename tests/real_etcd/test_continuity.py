"""Compare each real etcd version with its backups, after ordinary work and after it has lost its data."""

import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import cast

import pytest

from requorum.etcd.versions import capabilities
from requorum.hosts.procedures.backup.hosts import get_keys
from requorum.offline.backups.catalog import prune
from requorum.offline.backups.comparison import Log, Result, compare
from requorum.offline.backups.format import Backup, Manifest, SavedFile
from requorum.offline.backups.landmarks import read_landmarks
from requorum.offline.backups.last_writes import COUNT, read_last_writes
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.remote import Remote
from tests.real_etcd.members import BUMP, FakeRemote, ctl, filled, put, restored, save
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until

KEYS = {b"app/%d" % number: b"old" for number in range(6)}
LACKS = [Result.LACKS] * 3


@dataclass
class Site:
    member: Member
    folder: Path

    def back_up(self) -> Backup:
        part = self.folder / "new.part"
        part.mkdir(parents=True)
        path = part / "snapshot.db"
        snapshot = save(self.member, path)
        taken_at = datetime.fromtimestamp(len(list(self.folder.iterdir())), UTC)
        files = {path.name: SavedFile.of(path)}
        manifest = Manifest("prod", "c1", taken_at, "a", "", snapshot.revision, snapshot.key_count, files)
        manifest = replace(manifest, landmarks=read_landmarks(path), last_writes=read_last_writes(path))
        return DirectoryStore(self.folder, "prod").publish(part, manifest)

    def judge(self, backup: Backup) -> list[Result]:
        """Compare the backup as it is, as an earlier release would have written it, and as if it were encrypted."""
        get = partial(get_keys, cast(Remote, FakeRemote(self.member)))
        forms = ({}, {"landmarks": None, "last_writes": None}, {"recipients": ("age1",)})
        backups = [replace(backup, manifest=replace(backup.manifest, **form)) for form in forms]
        return [compare(changed, get, Log.POSSIBLE).result for changed in backups]

    def write(self, pairs: dict[bytes, bytes]) -> None:
        for key, value in pairs.items():
            put(self.member, {key: value})

    def catch_up(self, backup: Backup) -> None:
        while put(self.member, {b"session": b"up"}) <= backup.manifest.revision:
            pass

    def compact(self) -> None:
        revision = self.member.client().call("kv/range", key=b64(b"none"))["header"]["revision"]
        ctl(self.member, "compact", "--physical", revision)

    def wipe(self) -> None:
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.member.start([self.member])
        until("the empty member", self.member.serves)


@pytest.fixture
def sites(etcds: list[Etcd], tmp_path: Path) -> Iterator[list[Site]]:
    with ExitStack() as stack:
        clusters = [stack.enter_context(Cluster.of(etcd, tmp_path / etcd.version, 1)) for etcd in etcds]
        yield [Site(cluster.members[0], cluster.folder / "backups") for cluster in clusters]


def test_an_emptied_cluster_lacks_the_data_even_after_it_has_caught_up(sites: list[Site]) -> None:
    for site in sites:
        site.write(KEYS)
        backup = site.back_up()
        assert site.judge(backup) == [Result.AGREES] * 3
        site.wipe()
        assert site.judge(backup) == LACKS
        site.catch_up(backup)
        assert site.judge(backup) == LACKS
        site.compact()
        assert site.judge(backup) == LACKS
        ctl(site.member, "del", "session")
        site.write(KEYS)
        site.compact()
        assert site.judge(backup) == [Result.NO_EVIDENCE] * 3


def test_the_same_keys_with_other_values_differ_from_a_readable_snapshot(sites: list[Site]) -> None:
    for site in sites:
        site.write(KEYS)
        backup = site.back_up()
        site.wipe()
        site.write(dict.fromkeys(KEYS, b"new"))
        site.catch_up(backup)
        site.compact()
        assert site.judge(backup)[:2] == LACKS[:2]


def test_writes_deletions_and_compactions_are_no_loss(sites: list[Site], seed: str) -> None:
    for site in sites:
        rng = random.Random(f"{seed} {site.member.etcd.version}")
        backups = []
        for _ in range(3):
            put(site.member, {b"many/%d" % rng.randrange(3000): b"x" * rng.randrange(900) for _ in range(400)})
            site.write({b"a/%d" % rng.randrange(9): rng.randbytes(9) for _ in range(5)})
            ctl(site.member, "del", "--prefix", rng.choice(["a/", "many/1", "many/22", "many/"]))
            put(site.member, {b"a/gone": b"x"})
            ctl(site.member, "del", "a/gone")
            if rng.random() < 0.5:
                site.compact()
            backups.append(site.back_up())
            for backup in (backups[-1], rng.choice(backups)):
                assert set(site.judge(backup)) <= {Result.AGREES, Result.COMMON_ORIGIN, Result.NO_EVIDENCE}


def test_the_last_writes_are_found_beyond_the_first_page(sites: list[Site]) -> None:
    for site in sites:
        for part in range(7):
            put(site.member, {b"many/%d/\xff%d" % (part, number): b"x" for number in range(400)})
        site.write({b"z/created": b"1", b"hot": b"1"})
        backup = site.back_up()
        site.write({b"hot": b"2"})
        site.compact()
        assert site.judge(backup) == [Result.AGREES] * 3


def test_an_older_snapshot_has_only_a_common_origin(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        with restored(etcd, filled(etcd, folder), folder / "first") as member:
            older = save(member, folder / "older.db")
            site = Site(member, folder / "backups")
            site.write(KEYS)
            backup = site.back_up()
        with restored(etcd, older, folder / "second") as member:
            site = Site(member, folder / "backups")
            site.catch_up(backup)
            ctl(member, "del", "session")
            site.compact()
            assert site.judge(backup) == [Result.COMMON_ORIGIN] * 3
        with restored(etcd, older, folder / "third") as member:
            site = Site(member, folder / "backups")
            site.write(dict.fromkeys(KEYS, b"written again"))
            assert site.judge(backup)[:2] == LACKS[:2]


def test_a_restored_cluster_agrees_with_its_backup(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        folder = tmp_path / etcd.version
        with restored(etcd, filled(etcd, folder), folder / "first") as member:
            backup = Site(member, folder / "backups").back_up()
            snapshot = save(member, folder / "again.db")
        with restored(etcd, snapshot, folder / "second", BUMP * capabilities(etcd.version).bumps_revision) as member:
            site = Site(member, folder / "backups")
            assert site.judge(backup) == [Result.AGREES] * 3
            assert site.judge(site.back_up()) == [Result.AGREES] * 3


@pytest.mark.always
def test_an_older_data_directory_lacks_updates_and_users_that_the_last_writes_do_not_show(sites: list[Site]) -> None:
    site = sites[-1]
    member = site.member
    site.write(KEYS)
    member.kill()
    older = site.folder.with_name("older")
    subprocess.run(["cp", "-a", "--sparse=always", member.data, older], check=True)
    member.start([member])
    until("the member", member.serves)
    site.write(dict.fromkeys(KEYS, b"new"))
    ctl(member, "user", "add", "alice:password")
    lease = member.client().call("lease/grant", TTL=600)["ID"]
    for number in range(COUNT + 2):
        member.client().call("kv/put", key=b64(b"sessions/%d" % number), lease=lease)
    backup = site.back_up()

    member.kill()
    shutil.rmtree(member.data)
    older.rename(member.data)
    member.start([member])
    until("the member", member.serves)
    site.catch_up(backup)
    site.compact()
    assert site.judge(backup)[0] is Result.LACKS
    get = partial(get_keys, cast(Remote, FakeRemote(member)))
    encrypted = replace(backup, manifest=replace(backup.manifest, recipients=("age1",)))
    assert not compare(encrypted, get, Log.POSSIBLE).is_same_history
    [warning] = prune(DirectoryStore(site.folder, "prod"), site.back_up(), Retention(1)).warnings
    assert "users or roles" in warning
