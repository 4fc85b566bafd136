"""A snapshot on its way from a host and to a host, over a real sshd."""

import hashlib
import lzma
import random
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.hosts.procedures.restore.trial import Upload
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.remote import CommandEnded, Remote
from requorum.run.snapshots.source import SnapshotSource
from tests.unit.hosts.facts.samples import Sample

CONTENT = random.Random(1).randbytes(5_000_001)


@pytest.fixture
def upload(remote: Remote, tmp_path: Path) -> Upload:
    local = tmp_path / "local.db"
    local.write_bytes(CONTENT)
    snapshot = Snapshot("local.db", len(CONTENT), hashlib.sha256(CONTENT).hexdigest(), 1, 0, local_path=str(local))
    return Upload(remote, snapshot, PurePosixPath(tmp_path / "back up/etcd"))


def test_an_upload_is_verified_and_can_be_removed(upload: Upload, tmp_path: Path, reported: list[CommandEnded]) -> None:
    before, path = upload.inspect(), Path(upload.path)
    assert (before.has_file, before.missing_directories, before.room.free > 0) == (False, 2, True)
    upload.send()
    assert (path.read_bytes() == CONTENT, path.stat().st_mode & 0o777) == (True, 0o600)
    assert all(len(command.stdout) < 100 for command in reported)

    later = upload.inspect()
    assert later.has_file
    assert upload.remove(later)
    assert path.exists(), "a file that an earlier run has put there stays"
    path.write_bytes(CONTENT[:-1] + b"x")
    assert not upload.inspect().has_file
    assert upload.remove(before)
    assert not (tmp_path / "back up").exists()


def test_a_file_that_changed_gets_no_name(upload: Upload) -> None:
    Path(upload.snapshot.local_path).write_bytes(CONTENT[:1000])
    with pytest.raises(SnapshotError) as raised:
        upload.send()
    assert "in 1000 bytes" in raised.value.problem.summary
    assert not list(Path(upload.directory).iterdir())


def test_an_unwritable_directory_is_reported(upload: Upload, tmp_path: Path) -> None:
    (tmp_path / "back up").touch()
    with pytest.raises(SnapshotError) as raised:
        upload.send()
    assert "Not a directory" in raised.value.problem.summary


def test_the_origin_copies_its_own_file_unless_that_was_replaced(upload: Upload, tmp_path: Path) -> None:
    own, local = tmp_path / "nightly.db", Path(upload.snapshot.local_path)
    upload = replace(upload, snapshot=replace(upload.snapshot, origin_host=upload.remote.name, origin_path=str(own)))
    for on_host, on_control_node in ((CONTENT, b""), (b"tonight's", CONTENT)):
        own.write_bytes(on_host)
        local.write_bytes(on_control_node)
        upload.send()
        assert Path(upload.path).read_bytes() == CONTENT
        Path(upload.path).unlink()


def test_a_snapshot_is_fetched_from_a_host(remote: Remote, tmp_path: Path) -> None:
    path = tmp_path / "saved at 02:00/snapshot.db"
    path.parent.mkdir()
    path.write_bytes(Sample("3.4.23").snapshot())
    source = SnapshotSource(f"{remote.name}:{path.parent}/", "prod", {remote.name: remote})
    snapshot, problems = source.result()
    assert snapshot is not None, problems
    assert (snapshot.origin_host, snapshot.origin_path) == (remote.name, str(path))
    assert (snapshot.taken_at, snapshot.modified_at) == (None, int(path.stat().st_mtime))
    assert Path(snapshot.local_path).read_bytes() == path.read_bytes()
    source.close()
    assert not Path(snapshot.local_path).exists()

    temporary = path.rename(Path(snapshot.path_in(PurePosixPath(tmp_path))))
    _, [problem] = SnapshotSource(f"{remote.name}:{temporary}", "prod", {remote.name: remote}).result()
    assert problem.code == "snapshot-temporary"

    for wrong, text in (
        (tmp_path / "none", "No such file"),
        (path.parent, "No snapshot"),
        ("/dev/null", "neither a file"),
    ):
        _, [problem] = SnapshotSource(f"{remote.name}:{wrong}", "prod", {remote.name: remote}).result()
        assert (problem.code, problem.host) == ("snapshot-not-found", remote.name)
        assert text in problem.summary


def test_the_only_snapshot_in_a_hosts_directory_is_fetched_and_unpacked(remote: Remote, tmp_path: Path) -> None:
    path, content = tmp_path / "saved/at 02:00.xz", Sample("3.4.23").snapshot()
    path.parent.mkdir()
    path.write_bytes(lzma.compress(content))
    path.with_name("log.xz").write_bytes(lzma.compress(b"saved"))
    arguments = (f"{remote.name}:{path.parent}", "prod", {remote.name: remote})
    snapshot, problems = (source := SnapshotSource(*arguments)).result()
    assert snapshot is not None, problems
    assert snapshot.label == f"{remote.name}:{path}"
    upload = Upload(remote, snapshot, PurePosixPath(tmp_path / "backup"))
    upload.send()
    source.close()
    assert Path(upload.path).read_bytes() == content

    path.with_name("at 03:00.xz").touch()
    _, [problem] = SnapshotSource(*arguments).result()
    assert problem.summary.endswith(f"unreadable: {path.parent}/at 03:00.xz.")

    path.with_name("second").write_bytes(content)
    _, [problem] = SnapshotSource(*arguments).result()
    assert problem.remedy.count(f"(revision {snapshot.revision}, ") == 2
