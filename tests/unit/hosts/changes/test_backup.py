"""Copies, snapshots and fetches, really run with bash in a temporary directory."""

import errno
import gzip
import hashlib
import io
import os
import random
import shutil
import tarfile
from pathlib import Path

import pytest

from requorum.hosts.changes.backup import CopyTree, SaveSnapshot
from requorum.hosts.changes.fetch import FetchTree
from requorum.hosts.recovery.backups.member_copies import has_database, has_wal
from requorum.run.change import ChangeFailedError
from tests.unit.builders import facts
from tests.unit.hosts.changes.backup_shells import HOST, SAVES, SUMS, Garbled, Truncating, is_intact, writing
from tests.unit.hosts.changes.backup_shells import shell as shell
from tests.unit.hosts.changes.backup_shells import source as source
from tests.unit.local_shell import LocalShell, stand_in


def test_a_copy_is_complete_and_has_checksums(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    to = tmp_path / "backup" / "etcd-data-r1"
    change = CopyTree(HOST, str(source), str(to))
    assert change.do(shell)
    assert sorted(os.listdir(to)) == sorted(
        [".hidden", "hard link", SUMS, "it's a \\ name", "link", "member", "two\nlines"]
    )
    assert (to / "member" / "snap" / "db").stat().st_mode & 0o7777 == 0o600
    assert (to / "link").is_symlink()
    assert to.stat().st_mode & 0o7777 == 0o700  # it contains keys and secrets
    assert is_intact(to)
    assert os.listdir(to.parent) == [to.name]
    assert not change.do(shell)


def test_symlinks_that_leave_the_tree_are_followed(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    """A symlink to a WAL on another disk would be no backup. A symlink within the tree stays a symlink."""
    disk = tmp_path / "disk"
    shutil.move(source / "member", disk / "member")
    shutil.move(disk / "member" / "wal", tmp_path / "fast disk")
    (tmp_path / "fast disk" / "0.tmp").write_bytes(bytes(1 << 20))
    (disk / "member" / "wal").symlink_to(tmp_path / "fast disk")
    (source / "member").symlink_to("../disk/member")
    (tmp_path / "etcd.conf").write_text("ETCD_NAME=etcd-0")
    (source / "etcd.conf").symlink_to(tmp_path / "etcd.conf")
    (source / "absolute").symlink_to(source / ".hidden")
    (source / "nothing").symlink_to(tmp_path / "gone")
    for name_, to_ in (("above", tmp_path), ("root", "/"), ("device", "/dev/null"), ("itself", source)):
        (source / name_).symlink_to(to_)
    (disk / "member" / "round").symlink_to(disk)
    to = tmp_path / "backup" / "copy"
    assert CopyTree(HOST, str(source), str(to)).do(shell)
    assert (to / "member" / "wal" / "0.wal").read_bytes() == b"log"
    assert os.listdir(to / "member" / "wal") == ["0.wal"]
    assert (to / "etcd.conf").read_text() == "ETCD_NAME=etcd-0"
    links = {str(path.relative_to(to)) for path in to.rglob("*") if path.is_symlink()}
    assert links == {"absolute", "nothing", "above", "root", "device", "itself", "member/round"}
    assert (to / "absolute").readlink() == Path(".hidden"), "it must not lead to the original"
    assert {"./member/wal/0.wal", "./member/snap/db", "./etcd.conf"} <= {
        line.partition("  ")[2] for line in (to / SUMS).read_text().splitlines()
    }
    assert is_intact(to)


SEGMENT = f"{'a' * 64}  ./member/wal/0000000000000000-0000000000000000.wal\n"
DATABASE = f"{'b' * 64}  ./member/snap/db\n"


@pytest.mark.parametrize(
    ("sums", "log", "database"),
    [
        (SEGMENT + DATABASE, True, True),
        (DATABASE, False, True),
        (SEGMENT + DATABASE.replace("snap/db", "snap/db.broken"), True, False),
        (SEGMENT.replace("member/wal/", ""), True, False),
        (SEGMENT.replace("member/wal/", "wal/") + DATABASE, True, True),
        ((SEGMENT + DATABASE).replace("member/", "member.bak/"), False, False),
        ("", False, False),
    ],
    ids=[
        "complete",
        "the WAL is a symlink",
        "the database is gone",
        "a separate WAL",
        "a WAL next to `member`",
        "an old copy",
        "nothing",
    ],
)
def test_wal_and_database_are_recognized_in_the_checksum_file(sums: str, log: bool, database: bool) -> None:
    assert (has_wal(sums), has_database(sums)) == (log, database)


def test_a_changing_database_behind_a_symlink_is_copied_again(tmp_path: Path, source: Path) -> None:
    shutil.move(source / "member", tmp_path / "member")
    (source / "member").symlink_to(tmp_path / "member")
    db, to = tmp_path / "member" / "snap" / "db", tmp_path / "copy"
    assert CopyTree(HOST, str(source), str(to)).do(writing(tmp_path / "bin", db, 3))
    assert (to / "member" / "snap" / "db").read_bytes() == db.read_bytes()


def test_preallocated_space_is_not_copied(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    """etcd preallocates 64 MB for its next segment, and most of a segment is zeros, which become holes in the copy."""
    wal = source / "member" / "wal"
    (wal / "0.tmp").write_bytes(bytes(1 << 20))
    (wal / "0.wal").write_bytes(b"log" + bytes(1 << 20))
    to = tmp_path / "copy"
    CopyTree(HOST, str(source), str(to)).do(shell)
    assert os.listdir(to / "member" / "wal") == ["0.wal"]
    assert (to / "member" / "wal" / "0.wal").read_bytes() == b"log" + bytes(1 << 20)
    assert (to / "member" / "wal" / "0.wal").stat().st_blocks * 512 < 1 << 20
    assert is_intact(to)


def test_copy_keeps_owners(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can give files away")
    os.chown(source / "member", 1234, 2345)
    to = tmp_path / "copy"
    CopyTree(HOST, str(source), str(to)).do(shell)
    found = (to / "member").stat()
    assert (found.st_uid, found.st_gid) == (1234, 2345)


def test_an_interrupted_copy_starts_again(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    to = tmp_path / "copy"
    part = tmp_path / "copy.part"
    (part / "member").mkdir(parents=True)
    (part / "member" / "half").write_text("of a file")
    assert CopyTree(HOST, str(source), str(to)).do(shell)
    assert not part.exists()
    assert not (to / "member" / "half").exists()
    assert is_intact(to)


def test_a_directory_without_checksums_is_not_a_copy(tmp_path: Path, source: Path, shell: LocalShell) -> None:
    """An unrelated directory of the same name is neither trusted nor overwritten."""
    to = tmp_path / "copy"
    to.mkdir()
    (to / "theirs").write_text("x")
    with pytest.raises(ChangeFailedError):
        CopyTree(HOST, str(source), str(to)).do(shell)
    assert os.listdir(to) == ["theirs"]


def test_a_database_that_changes_meanwhile_is_copied_again(tmp_path: Path, source: Path) -> None:
    db = source / "member" / "snap" / "db"
    to = tmp_path / "copy"
    assert CopyTree(HOST, str(source), str(to)).do(writing(tmp_path / "bin", db, 2))
    assert (to / "member" / "snap" / "db").read_bytes() == db.read_bytes()
    assert (tmp_path / "copies").read_text() == "\n\n\n"


def test_a_database_that_keeps_changing_fails_the_copy(tmp_path: Path, source: Path) -> None:
    db = source / "member" / "snap" / "db"
    with pytest.raises(ChangeFailedError, match="changed or could not be copied"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(writing(tmp_path / "bin", db, 99))
    assert not (tmp_path / "copy").exists()


def test_the_wal_may_grow_during_the_copy(tmp_path: Path, source: Path) -> None:
    """A member without quorum keeps voting, and writes that to its WAL."""
    log = source / "member" / "wal" / "0.wal"
    to = tmp_path / "copy"
    assert CopyTree(HOST, str(source), str(to)).do(writing(tmp_path / "bin", log, 99))
    assert (tmp_path / "copies").read_text() == "\n"
    assert is_intact(to)


def test_a_full_disk_is_not_retried_and_leaves_no_partial_copy(tmp_path: Path, source: Path) -> None:
    tried = tmp_path / "tried"
    script = f'/bin/cp "$@"; echo >> {tried}; echo "cp: error writing: No space left on device" >&2; exit 1'
    with pytest.raises(ChangeFailedError, match="No space left"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(stand_in(tmp_path / "bin", "cp", script)))
    assert tried.read_text() == "\n"
    assert not list(tmp_path.glob("copy*"))


def test_the_error_of_a_failed_copy_is_reported(tmp_path: Path, source: Path) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "cp", 'echo "cp: Input/output error" >&2; exit 1'))
    with pytest.raises(ChangeFailedError, match="five attempts: cp: Input/output error"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(shell)


def test_a_full_disk_on_the_control_node_is_reported(tmp_path: Path, copy: Path) -> None:
    class Full(LocalShell):
        def fetch(self, script: str, to: Path, *, seconds: float) -> str:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with pytest.raises(
        ChangeFailedError, match=r"data\.tar\.gz cannot be written on the control node: No space left on device"
    ):
        FetchTree(HOST, str(copy), str(tmp_path / "run" / "data.tar.gz")).do(Full())


def test_a_missing_source_fails_the_copy(tmp_path: Path, shell: LocalShell) -> None:
    with pytest.raises(ChangeFailedError):
        CopyTree(HOST, str(tmp_path / "gone"), str(tmp_path / "copy")).do(shell)
    assert not (tmp_path / "copy").exists()


@pytest.fixture
def copy(tmp_path: Path, source: Path, shell: LocalShell) -> Path:
    to = tmp_path / "copy"
    CopyTree(HOST, str(source), str(to)).do(shell)
    return to


def test_fetch_is_checked_file_by_file(tmp_path: Path, copy: Path, shell: LocalShell) -> None:
    to = tmp_path / "run" / "backup" / "etcd-0-data.tar.gz"
    change = FetchTree(HOST, str(copy), str(to))
    assert change.do(shell)
    with tarfile.open(to) as tar:
        stream = tar.extractfile("./member/snap/db")
        assert stream is not None
        assert stream.read() == b"database" * 1000
    assert not change.do(shell)
    assert os.listdir(to.parent) == [to.name]


def test_a_changed_file_fails_the_fetch(tmp_path: Path, copy: Path, shell: LocalShell) -> None:
    (copy / "member" / "snap" / "db").write_bytes(b"rotten")
    with pytest.raises(ChangeFailedError, match=r"does not match the host's checksums: member/snap/db"):
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz")).do(shell)
    assert not (tmp_path / "it.tar.gz").exists()


def test_a_missing_file_fails_the_fetch(tmp_path: Path, copy: Path, shell: LocalShell) -> None:
    (copy / ".hidden").unlink()
    with pytest.raises(ChangeFailedError, match=r"[.]hidden"):
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz")).do(shell)


def test_an_extra_file_fails_the_fetch(tmp_path: Path, copy: Path, shell: LocalShell) -> None:
    (copy / "more").touch()
    with pytest.raises(ChangeFailedError, match="more"):
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz")).do(shell)


def test_a_truncated_archive_fails_the_fetch(tmp_path: Path, copy: Path) -> None:
    with pytest.raises(ChangeFailedError, match="truncated or damaged"):
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz")).do(Truncating())
    assert not (tmp_path / "it.tar.gz").exists()


def test_an_archive_damaged_in_transit_is_reported_without_a_traceback(tmp_path: Path, shell: LocalShell) -> None:
    (tmp_path / "source").mkdir()
    (tmp_path / "source" / "db").write_bytes(bytes(random.Random(1).choices(b"abcdefgh", k=300_000)))
    copy = tmp_path / "copy"
    CopyTree(HOST, str(tmp_path / "source"), str(copy)).do(shell)
    with pytest.raises(ChangeFailedError, match=r"truncated or damaged|does not match the host's checksums"):
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz")).do(Garbled())


def test_a_damaged_local_archive_is_fetched_again(tmp_path: Path, copy: Path, shell: LocalShell) -> None:
    to = tmp_path / "it.tar.gz"
    to.write_bytes(b"half of an archive")
    assert FetchTree(HOST, str(copy), str(to)).do(shell)
    with tarfile.open(to) as tar:
        assert f"./{SUMS}" in tar.getnames()


def test_an_archive_without_checksums_fails_the_fetch(tmp_path: Path, shell: LocalShell) -> None:
    directory = tmp_path / "bare"
    directory.mkdir()
    (directory / "file").write_text("x")
    with pytest.raises(ChangeFailedError):
        FetchTree(HOST, str(directory), str(tmp_path / "it.tar.gz")).do(shell)


def test_an_empty_archive_fails_the_fetch(tmp_path: Path) -> None:
    class Empty(LocalShell):
        def fetch(self, script: str, to: Path, *, seconds: float) -> str:
            buffer = io.BytesIO()
            tarfile.open(fileobj=buffer, mode="w").close()
            to.write_bytes(gzip.compress(buffer.getvalue()))
            return ""

    with pytest.raises(ChangeFailedError):
        FetchTree(HOST, "/copy", str(tmp_path / "it.tar.gz")).do(Empty())


def test_snapshot_is_saved_with_its_checksum(tmp_path: Path) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", SAVES))
    to = tmp_path / "backup" / "etcd-snapshot"
    change = SaveSnapshot(HOST, str(to))
    assert change.do(shell)
    assert (to / SUMS).read_text() == f"{hashlib.sha256(b'snapshot').hexdigest()}  ./snapshot.db\n"
    assert is_intact(to)
    assert not change.do(shell)
    assert FetchTree(HOST, str(to), str(tmp_path / "snapshot.tar.gz")).do(shell)


def test_snapshot_after_an_interruption_is_saved_again(tmp_path: Path) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", SAVES))
    to = tmp_path / "etcd-snapshot"
    to.mkdir()
    (to / "snapshot.db.part").write_text("half")
    (to / "snapshot.db").write_text("unproven")
    assert SaveSnapshot(HOST, str(to)).do(shell)
    assert sorted(os.listdir(to)) == [SUMS, "snapshot.db"]
    assert (to / "snapshot.db").read_text() == "snapshot"


def test_a_failed_snapshot_is_reported_and_leaves_no_file(tmp_path: Path) -> None:
    script = "echo half > snapshot.db.part; echo 'context deadline exceeded' >&2; exit 1"
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", script))
    with pytest.raises(ChangeFailedError, match="context deadline exceeded"):
        SaveSnapshot(HOST, str(tmp_path / "etcd-snapshot")).do(shell)
    assert os.listdir(tmp_path / "etcd-snapshot") == []


def test_backups_change_no_facts() -> None:
    old = facts(0)
    for change in (CopyTree(HOST, "/a", "/b"), FetchTree(HOST, "/b", "/c"), SaveSnapshot(HOST, "/d")):
        assert change.after(old) == old
