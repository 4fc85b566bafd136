"""Stage, install and discard a real snapshot with each etcd version's own tools, and start etcd on the result."""

import os
import pwd
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.etcd.identity import initial_member_id
from requorum.hosts.changes.data_dir import MoveAside, MoveBack
from requorum.hosts.facts.restore import STAGING_PREFIX
from requorum.hosts.procedures.restore.changes import (
    CommitRestore,
    DisarmStoredAlarms,
    DiscardRestored,
    InstallRestored,
    RemoveStaging,
    StageRestore,
)
from requorum.run.change import Change, ChangeFailedError
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.unit.local_shell import LocalShell

HOST, TOKEN = "etcd-0", "new-token"
ASIDE = "openshift-backup-requorum-r1"


@pytest.fixture(scope="module")
def snapshots(etcds: list[Etcd], tmp_path_factory: pytest.TempPathFactory) -> dict[Etcd, Path]:
    """Return a snapshot of each version, with one key and the NOSPACE alarm."""
    found = {}
    for etcd in etcds:
        found[etcd] = tmp_path_factory.mktemp("snapshot") / "snapshot.db"
        with Cluster.of(etcd, found[etcd].with_name("cluster"), 1) as cluster:
            (member,) = cluster.members
            header = member.client().call("kv/put", key=b64(b"key"), value=b64(b"value"))["header"]
            member.client().call("maintenance/alarm", action="ACTIVATE", memberID=header["member_id"], alarm="NOSPACE")
            save = [f"--endpoints=127.0.0.1:{member.client_port}", "snapshot", "save", str(found[etcd])]
            subprocess.run([etcd.folder / "etcdctl", *save], env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
    return found


@pytest.fixture
def other_disk() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


@dataclass
class Host:
    """A member with old data, and the changes of its restore."""

    member: Member
    snapshot: Path
    wal: Path | None = None

    def __post_init__(self) -> None:
        self.data, self.wal_dir = self.member.data, str(self.wal or "")
        self.staging = f"{self.data}/{STAGING_PREFIX}r1"
        for file in (self.data / "member/snap/db", (self.wal or self.data / "member/wal") / "0.wal"):
            file.parent.mkdir(parents=True)
            file.write_text("old")
        variables = {"etcd_client_urls": f"http://127.0.0.1:{self.member.client_port}"}
        self.shell = LocalShell(self.member.etcd.folder, alone=True, variables=variables)
        name, peer, version = self.member.name, self.member.peer, self.member.etcd.version
        self.stage = StageRestore(
            HOST, str(self.snapshot), self.staging, name, (peer,), f"{name}={peer}", TOKEN, version
        )
        self.moves = [(str(self.data), f"{self.data}/{ASIDE}")]
        self.moves += [(self.wal_dir, f"{self.data}/{ASIDE}/log")] if self.wal else []
        self.install = InstallRestored(HOST, self.staging, self.wal_dir)
        self.discard = DiscardRestored(HOST, self.staging, self.wal_dir)

    def apply(self, *changes: Change) -> None:
        """Apply each change twice. Only the first time may do anything."""
        for change in changes:
            assert (change.do(self.shell), change.do(self.shell)) == (True, False), change.describe()

    def replace_data(self) -> None:
        self.apply(self.stage, *(MoveAside(HOST, *move) for move in self.moves), self.install)

    def start(self) -> None:
        self.member.start([self.member], *(["--wal-dir", self.wal_dir] if self.wal else []), state="existing")
        until("the member", self.member.serves)

    def files(self) -> dict[Path, bytes | None]:
        paths = [path for top in (self.data, self.wal) if top for path in top.rglob("*")]
        return {path: path.read_bytes() if path.is_file() else None for path in paths}


@pytest.fixture
def host(snapshots: dict[Etcd, Path], tmp_path: Path, other_disk: Path) -> Iterator[Host]:
    """Return a host whose WAL is on another file system."""
    etcd, snapshot = next(iter(snapshots.items()))
    found = Host(Member(etcd, tmp_path, "m0", directory="etcd data"), snapshot, other_disk / "wal")
    yield found
    found.member.kill()


def test_every_version_serves_the_snapshot_under_a_new_id_and_accepts_writes(
    snapshots: dict[Etcd, Path], tmp_path: Path, other_disk: Path
) -> None:
    for number, (etcd, snapshot) in enumerate(snapshots.items()):
        host = Host(Member(etcd, tmp_path, f"m{number}"), snapshot, other_disk / f"{number}" if number % 2 else None)
        host.replace_data()
        host.apply(CommitRestore(HOST, host.staging, ()))
        try:
            host.start()
            reply = host.member.client().call("kv/range", key=b64(b"key"))
            assert reply["kvs"][0]["value"] == b64(b"value")
            assert int(reply["header"]["member_id"]) == initial_member_id([host.member.peer], TOKEN)
            with pytest.raises(ValueError, match="space exceeded"):
                host.member.client().call("kv/put", key=b64(b"new"))
            host.apply(DisarmStoredAlarms(HOST))
            host.member.client().call("kv/put", key=b64(b"new"))
        finally:
            host.member.kill()
        assert not host.stage.do(host.shell)
        assert not host.install.do(host.shell)
        with pytest.raises(ChangeFailedError, match="has been started"):
            host.discard.do(host.shell)
        host.apply(RemoveStaging(HOST, host.staging))
        assert sorted(os.listdir(host.data)) == ["member", ASIDE]
        assert (host.data / ASIDE / "1/member/snap/db").read_text() == "old"


def test_a_rollback_leaves_exactly_the_original_files(host: Host) -> None:
    before = host.files()
    host.apply(host.stage, host.discard)
    assert host.files() == before
    host.replace_data()
    host.apply(host.discard, *(MoveBack(HOST, source, to, f"{to}-after") for source, to in host.moves))
    assert host.files() == before


def test_data_that_etcd_has_run_on_is_not_discarded(host: Host) -> None:
    host.replace_data()
    host.start()
    host.member.kill()
    with pytest.raises(ChangeFailedError, match="etcd has run on the restored data"):
        host.discard.do(host.shell)
    assert (host.data / "member/snap/db").exists()


def test_old_data_is_never_overwritten(host: Host) -> None:
    host.apply(host.stage)
    with pytest.raises(ChangeFailedError, match="has not been moved aside"):
        host.install.do(host.shell)
    assert (host.data / "member/snap/db").read_text() == "old"


@pytest.mark.parametrize("has_moved_member", [False, True])
def test_an_interrupted_installation_is_resumed(host: Host, has_moved_member: bool) -> None:
    host.apply(host.stage, *(MoveAside(HOST, *move) for move in host.moves))
    installed = Path(f"{host.staging}.staged").rename(f"{host.staging}.installed")
    if has_moved_member:
        (installed / "member").rename(host.data / "member")
    host.apply(host.install)
    host.start()
    assert host.member.client().call("kv/range", key=b64(b"key"))["count"] == "1"


def test_staged_data_belongs_to_etcds_user_alone_and_follows_the_options(host: Host) -> None:
    Path(f"{host.staging}.part/member").mkdir(parents=True)  # left by a killed run
    host.apply(host.stage, replace(host.stage, token="another", user="nobody"))
    found = [path.stat() for path in Path(f"{host.staging}.staged").rglob("*")]
    assert {(one.st_uid, one.st_mode & 0o077) for one in found} == {(pwd.getpwnam("nobody").pw_uid, 0)}


def test_a_file_without_a_checksum_needs_the_option_and_a_failure_leaves_nothing(host: Host, tmp_path: Path) -> None:
    copy, before = Path(shutil.copy(host.snapshot, tmp_path / "db")), host.files()
    os.truncate(copy, copy.stat().st_size - 32)
    with pytest.raises(ChangeFailedError, match="hash"):
        replace(host.stage, snapshot=str(copy)).do(host.shell)
    assert host.files() == before
    host.apply(replace(host.stage, snapshot=str(copy), skip_hash_check=True))
