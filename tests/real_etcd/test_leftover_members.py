"""After each way of recovering, the database lists exactly the cluster's members. etcd 3.6 loads them from there."""

import json
import subprocess
import sys
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.etcd.storage.backend import Db, read_image
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.wal import CommitWal
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.operations.etcd import commit_wal
from requorum.hosts.procedures.bump.changes import Force
from requorum.hosts.procedures.restore.changes import StageRestore
from requorum.offline.backups.snapshot_file import read_file
from requorum.offline.salvage.compaction import write_compacted
from requorum.statefulset.data.snapshot import describe_restored
from tests.real_etcd.bumped_copies import stop_and_stage
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.real_etcd.tail_host import LocalHost, facts_of, read
from tests.unit.local_shell import LocalShell


def etcdctl(member: Member, *words: str | Path) -> subprocess.CompletedProcess[str]:
    command = [member.etcd.folder / "etcdctl", f"--endpoints=127.0.0.1:{member.client_port}", *words]
    return subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, text=True, timeout=60, check=False)


def stop_and_read(member: Member) -> Db:
    member.process.terminate()
    member.process.wait(60)
    return read_image((member.data / "member/snap/db").read_bytes())


def start_and_read(member: Member, *flags: str) -> Db:
    """Start the only member, check that it has the old key and accepts a write, and return its database."""
    try:
        member.start([member], *flags)
        until("the member", member.serves)
        assert member.client().call("kv/range", key=b64(b"key"))["kvs"][0]["value"] == b64(b"value")
        member.client().call("kv/put", key=b64(b"later"))
        return stop_and_read(member)
    finally:
        member.kill()


def assert_lists_only(db: Db, member: Member) -> None:
    assert [listed.peer_urls for listed in db.members] == [(member.peer,)], member.etcd.version
    assert db.members[0].id not in db.removed


def restore_by_hand(snapshot: Path, member: Member) -> None:
    identity = ["--name", member.name, "--initial-advertise-peer-urls", member.peer]
    identity += ["--initial-cluster", f"{member.name}={member.peer}"]
    done = etcdctl(member, "snapshot", "restore", snapshot, "--data-dir", member.data, *identity)
    assert done.returncode == 0, done.stderr


@dataclass
class Remains:
    """What is left of a cluster of three."""

    survivor: Member
    snapshot: Path
    snapshot_with_leftovers: Path


@pytest.fixture(scope="module")
def remains(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> list[Remains]:
    all_remains = []
    for etcd in etcds:
        folder = tmp_path_factory.mktemp("remains")
        snapshot, with_leftovers = folder / "snapshot.db", folder / "leftovers.db"
        with Cluster.of(etcd, folder / "cluster", 3) as cluster:
            member = cluster.members[0]
            member.client().call("kv/put", key=b64(b"key"), value=b64(b"value"))
            assert etcdctl(member, "snapshot", "save", snapshot).returncode == 0
            cluster.kill()
            member.data.rename(folder / member.name)
        restored = Member(etcd, folder, "by-hand")
        restore_by_hand(snapshot, restored)
        try:
            restored.start([restored])
            until("the member", restored.serves)
            assert etcdctl(restored, "snapshot", "save", with_leftovers).returncode == 0
        finally:
            restored.kill()
        expected = 1 if capabilities(etcd.version).has_etcdutl else 4
        assert len(read_image(with_leftovers.read_bytes()).members) == expected, "etcd's own tool has changed"
        all_remains.append(Remains(replace(member, folder=folder), snapshot, with_leftovers))
    return all_remains


def copy_survivor(remains: Remains, to: Path) -> Member:
    """Copy the survivor, and commit its WAL as a recovery does. Without that, a forced 3.5.16 can keep a member."""
    member = replace(remains.survivor, folder=to / remains.survivor.etcd.version)
    member.folder.mkdir()
    subprocess.run(["cp", "-a", "--sparse=always", remains.survivor.data, member.data], check=True)
    host, facts = LocalHost(member.etcd), facts_of(member.data)
    paths = BackupPaths(PurePosixPath(member.folder / "backup"), "r1", None)
    for change in commit_wal(facts, read(host, facts), paths, whole=False):
        if isinstance(change, CommitWal):  # No unit runs this etcd, so there is none to fence.
            change.do(host)
    return member


def test_a_restore_keeps_no_member_of_any_earlier_cluster(remains: list[Remains], tmp_path: Path) -> None:
    for old in remains:
        etcd = old.survivor.etcd
        staging = f"{tmp_path}/{etcd.version}"
        member = Member(etcd, tmp_path, "new", directory=f"{etcd.version}.staged")
        snapshot, cluster = str(old.snapshot_with_leftovers), f"new={member.peer}"
        change = StageRestore("etcd-0", snapshot, staging, "new", (member.peer,), cluster, "token", etcd.version)
        assert change.do(LocalShell(etcd.folder))
        assert_lists_only(start_and_read(member), member)
        # From 3.3 on, this runs bbolt's check of all pages.
        assert etcdctl(member, "snapshot", "status", member.data / "member/snap/db").returncode == 0


def test_any_tool_restores_with_a_bump_that_edits_the_database(remains: list[Remains], tmp_path: Path) -> None:
    """The first snapshot was never compacted. The second comes from the first bump, and has the keys to overwrite."""
    for old in remains:
        etcd = old.survivor.etcd
        snapshot = old.snapshot
        for number in (1, 2):
            name = f"{etcd.version}-{number}"
            member = Member(etcd, tmp_path, "new", directory=f"{name}.staged")
            settings = ("new", (member.peer,), f"new={member.peer}", "token", etcd.version)
            change = StageRestore(
                "etcd-0", str(snapshot), f"{tmp_path}/{name}", *settings, bump=10**12, edits_database=True
            )
            assert change.do(LocalShell(etcd.folder))
            assert not change.do(LocalShell(etcd.folder)), "a resumed run must not bump again"
            assert etcdctl(member, "snapshot", "status", member.data / "member/snap/db").returncode == 0
            snapshot = tmp_path / f"{name}.db"
            try:
                member.start([member])
                until("the member", member.serves)
                answer = member.client().call("kv/range", key=b64(b"key"))
                assert int(answer["header"]["revision"]) == number * 10**12 + 2
                assert answer["kvs"][0]["value"] == b64(b"value")
                assert "has been compacted" in etcdctl(member, "get", "key", "--rev=2").stderr
                assert etcdctl(member, "snapshot", "save", snapshot).returncode == 0
            finally:
                member.kill()


def test_a_bump_in_the_file_gives_the_hash_that_a_statefulset_expects(remains: list[Remains], tmp_path: Path) -> None:
    for old in remains:
        etcd = old.survivor.etcd
        if not capabilities(etcd.version).has_etcdutl:
            continue
        path = tmp_path / f"{etcd.version}.db"
        bumped = write_compacted(read_file(old.snapshot, "old"), path, 10**12, leaves_record=True)
        expected = describe_restored(bumped, 0, 0)
        member = Member(etcd, tmp_path, "new", directory=etcd.version)
        restore_by_hand(path, member)
        try:
            member.start([member])
            until("the member", member.serves)
            member.client().call("kv/put", key=b64(b"later"))
            hashed = json.loads(etcdctl(member, "endpoint", "hashkv", f"--rev={10**12 + 2}", "-w", "json").stdout)
            assert (expected.revision, expected.key_count) == (10**12 + 2, 1)
            assert hashed[0]["HashKV"]["hash"] in expected.hashes
            assert "has been compacted" in etcdctl(member, "get", "key", "--rev=2").stderr
        finally:
            member.kill()


@pytest.mark.parametrize("source", ["snapshot", "data directory"])
def test_a_salvage_that_is_restored_by_hand_keeps_no_member(
    remains: list[Remains], tmp_path: Path, source: str
) -> None:
    for old in remains:
        etcd = old.survivor.etcd
        output = tmp_path / f"{etcd.version}.db"
        path = old.snapshot_with_leftovers if source == "snapshot" else old.survivor.data
        options = ["-o", output, "--etcd", etcd.folder / "etcd", "--accept-loss", "--json"]
        command = [sys.executable, "-m", "requorum", "salvage", path, *options]
        done = subprocess.run(command, capture_output=True, check=False)
        assert done.returncode == 0, json.loads(done.stdout)
        member = Member(etcd, tmp_path, "new", directory=etcd.version)
        restore_by_hand(output, member)
        db = start_and_read(member)
        assert_lists_only(db, member)
        assert db.removed == ()


def test_a_forced_start_with_a_bump_keeps_no_member(remains: list[Remains], tmp_path: Path) -> None:
    for old in remains:
        member = copy_survivor(old, tmp_path)
        force = Force(str(old.survivor.data / "member/snap/db"), False, has_unapplied_writes=True, hashes=False)
        bumped = replace(member, directory=stop_and_stage(member, force).name)
        assert_lists_only(start_and_read(bumped), member)


def test_after_a_forced_start_only_the_known_versions_store_a_voter_as_a_learner(
    remains: list[Remains], tmp_path: Path
) -> None:
    for old in remains:
        member = copy_survivor(old, tmp_path)
        assert_lists_only(start_and_read(member, "--force-new-cluster"), member)
        if not member.etcd.has_learners:
            continue
        joiner = Member(member.etcd, member.folder, "joiner")
        try:
            member.start([member])
            until("the survivor", member.serves)
            added = member.client().call("cluster/member/add", peerURLs=[joiner.peer], isLearner=True)
            joiner.start([member, joiner], state="existing")
            promote = ("member", "promote", f"{int(added['member']['ID']):x}")
            until("the promotion", lambda: etcdctl(member, *promote).returncode == 0)  # noqa: B023
            until("the joiner", joiner.serves)
            db = stop_and_read(joiner)
        finally:
            member.kill()
            joiner.kill()
        has_learner = any(listed.is_learner for listed in db.members)
        loses_promotions = (3, 5, 1) <= tuple(map(int, member.etcd.version.split("."))) < (3, 5, 20)
        assert (len(db.members), has_learner) == (2, loses_promotions)
