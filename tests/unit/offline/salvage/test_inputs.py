"""The paths that `inspect`, `salvage`, `history` and `verify` accept, built from files that etcd has written."""

import fcntl
import gzip
import importlib
import io
import os
import shutil
import sqlite3
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from requorum.cli import main
from requorum.offline.backups import unpack
from requorum.offline.backups.file_types import ZSTD
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.inputs import open_inputs
from tests.encrypted_backups import encrypt_backup, new_key
from tests.unit.hosts.facts.samples import Sample
from tests.unit.run.snapshots.snapshot_files import GOOD, WIDE, backup

pytestmark = pytest.mark.slow

SAMPLE = Sample("3.5.16")
DB, SNAPSHOT = SAMPLE.db("m0"), SAMPLE.snapshot()
SEGMENT, WAL = next((name, data[: 3 << 20]) for name, data in SAMPLE.segments("m0"))
MEMBER = {"member/snap/db": DB, f"member/wal/{SEGMENT}": WAL}
WHOLE = ("member", DB, WAL)


@pytest.fixture(autouse=True)
def temporary(tmp_path, monkeypatch):
    for name in ("tmp", "work"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    monkeypatch.chdir(tmp_path / "work")
    yield tmp_path / "tmp"
    assert not os.listdir(tmp_path / "tmp")


def write(files, under="."):
    for name, data in files.items():
        (path := Path(under, name)).parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        os.utime(path, (1e9, 1e9))


def tar(files):
    """Return a .tar.gz file. A pair in place of the content is a link's type and target."""
    with tarfile.open(fileobj=(packed := io.BytesIO()), mode="w:gz") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            if isinstance(data, tuple):
                entry.type, entry.linkname = data
                archive.addfile(entry)
            else:
                entry.size = len(data)
                archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


def read(*paths, identities=()):
    with open_inputs(list(map(Path, paths)), identities) as inputs:
        return [
            (one.kind, one.database and one.database.read_bytes(), one.wal_dir and (one.wal_dir / SEGMENT).read_bytes())
            for one in inputs
        ]


def refused(*paths):
    with pytest.raises(SnapshotError) as caught:
        read(*paths)
    return caught.value.problem


def test_every_level_stands_for_the_whole_member_once(monkeypatch):
    write(MEMBER, "a")
    Path("link").symlink_to("a/member/snap/db")
    Path("a/loop").symlink_to("..")
    levels = [".", "a", "link", *(f"a/member/{part}" for part in ("", "snap", "wal", "snap/db", f"wal/{SEGMENT}"))]
    for level in levels:
        assert read(level) == [WHOLE], level
    assert read(*levels) == [WHOLE]
    monkeypatch.chdir("a/member/snap")
    assert read(".") == read("db") == read("..") == [WHOLE]


@pytest.mark.parametrize("form", ["tar", "gztar", "xztar", "zip", "zst"])
def test_k3s_directory_and_its_archives(form):
    write(MEMBER, "db/etcd")
    write(MEMBER, "db/etcd-old-1")
    write({"s/on-demand-1": SNAPSHOT, "db/etcd/name": b"node", "db/etcd/member/snap/db.tmp.1": DB})
    shutil.make_archive("db/snapshots/on-demand-1", "zip", "s")
    archive = Path(shutil.make_archive("all", form.replace("zst", "tar"), ".", "db"))
    if form == "zst":
        archive.write_bytes(importlib.import_module(ZSTD).compress(archive.read_bytes()))
    assert read("db") == read(archive, archive) == [WHOLE, WHOLE, ("snapshot", SNAPSHOT, None)]


def test_separate_wal_joins_only_an_unambiguous_database():
    write({"one.db": DB, "two.db": DB, f"log/{SEGMENT}.gz": gzip.compress(WAL)})
    assert read("one.db", "log") == read("log", "one.db") == [WHOLE]
    assert len(read("one.db", "two.db", "log")) == 3
    write({"a/member/snap/db": DB, f"b/member/wal/{SEGMENT}": WAL})
    assert read("a", "b") == [("member", DB, None), ("member", None, WAL)]


def test_backup_folder_of_a_run():
    for host in "ab":
        parts = {"data": {"./member/snap/db": DB}, "wal": {f"./{SEGMENT}": WAL}, "v2": MEMBER}
        write({f"run/backup/{host}-{label}.tar.gz": tar(files) for label, files in parts.items()})
    assert read("run") == [WHOLE, WHOLE]


def test_backups_are_decrypted_and_compared_with_their_manifest():
    backup(Path("plain"))
    encrypt_backup(backup(Path("secret")), new_key(Path("key")))
    archive = shutil.make_archive("a", "tar", "secret")
    assert read("plain", "secret", archive, identities=[Path("key")]) == [("backup", GOOD, None)] * 3
    assert refused("secret").code == "snapshot-encrypted"
    write({"plain/snapshot.db": WIDE})
    assert "SHA-256" in refused("plain").summary
    os.remove("plain/snapshot.db")
    assert "is missing" in refused("plain").summary


def test_damaged_files_are_returned():
    headless = bytes(8192) + DB[8192:]
    write({"copy": headless, "a.tgz": tar(dict.fromkeys(MEMBER, b""))})
    assert read("copy", "a.tgz") == [("database", headless, None), ("member", b"", b"")]


def test_damaged_archives_and_backups_do_not_hide_the_other_files():
    files = {**MEMBER, "snapshots/cut.gz": gzip.compress(SNAPSHOT)[:200]}
    write(files, "db")
    write({"db.tgz": tar(files)})
    backup(Path("db/changed"))
    write({"db/changed/snapshot.db": WIDE})
    backup(Path("db/missing"))
    os.remove("db/missing/snapshot.db")
    assert read("db") == read("db.tgz") == [WHOLE]
    with open_inputs([Path("db")]) as [member]:
        assert len(member.unopened) == 3
    assert refused("db", "db/snapshots").code == "snapshot-damaged"


@pytest.mark.parametrize(("name", "may_be_newer"), [("hourly.gz", False), ("today.tar.gz", True)])
def test_a_damaged_tar_archive_may_be_a_later_copy(name, may_be_newer):
    write({**MEMBER, name: gzip.compress(SNAPSHOT)[:200]}, "db")
    with open_inputs([Path("db")]) as [member]:
        assert member.has_unopened_tar == may_be_newer


def test_a_member_is_not_read_without_its_damaged_segment():
    write({"member/snap/db": DB, f"member/wal/{SEGMENT}.gz": gzip.compress(WAL)[:200]})
    assert refused(".").code == "snapshot-damaged"


@pytest.mark.parametrize(
    ("line", "code"),
    [("inspect a", 1), ("get a key", 1), ("verify a", 1), ("history a", 0), ("salvage a -o new.db", 6)],
)
def test_every_command_names_the_archive_that_it_left_out(capsys, line, code):
    write({"a": tar({"old.db": SNAPSHOT, "new.gz": gzip.compress(SNAPSHOT)[:200]})})
    assert main(line.split()) == code
    assert "a/new.gz is damaged" in " ".join("".join(capsys.readouterr()).split())


def test_bad_input_is_named():
    other = DB.replace(b"key", b"kez").replace(b"members", b"numbers")
    write({"empty": b"", "text": b"hello", "other": other, "cut": tar(MEMBER)[:-9], "none": tar({"a": b"b"})})
    os.mkfifo("pipe")
    os.symlink("loop", "loop")
    os.mkdir("k3s")
    with closing(sqlite3.connect("k3s/state.db")) as database:
        database.execute("create table kine (id)")
    expected = {
        "empty": "is empty", "text": "is not an etcd", "other": "another program", "cut": "cannot be unpacked",
        "none": "contains no etcd", "pipe": "is a pipe", "loop": "is a link", "k3s": "SQLite", "gone": "does not exist",
    }  # fmt: skip
    for name, text in expected.items():
        assert text in refused(name).summary


def test_a_path_without_data_is_named_and_does_not_block_the_others():
    write({"emptied.tar": tar({"token": b"secret"}), "full.tar": tar(MEMBER)})
    with open_inputs([Path("emptied.tar"), Path("full.tar")]) as [member]:
        assert member.notes == ("Left out: emptied.tar contains no etcd database, snapshot or WAL.",)
    with pytest.raises(SnapshotError, match="does not exist"), open_inputs([Path("mistyped.tar"), Path("full.tar")]):
        pass


def test_files_in_use_are_refused():
    write(MEMBER)
    with open("member/snap/db", "rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert refused(".").code == "input-in-use"
    for name in (*MEMBER, f"member/wal/1{SEGMENT[1:]}"):
        with open_inputs([Path()]) as [one]:
            Path(name).write_bytes(b"new")
            with pytest.raises(SnapshotError, match="still changing"):
                one.require_unchanged()


def test_names_and_links_in_an_archive_are_not_paths(tmp_path):
    files = {"../../up.db": DB, f"{tmp_path}/root.db": DB, "wal": (tarfile.SYMTYPE, str(tmp_path)), "wal/in.db": DB}
    write({"a.tgz": tar(files), "b.tgz": tar({"x.db": DB, **MEMBER, "member/snap/db": (tarfile.LNKTYPE, "x.db")})})
    with open_inputs([Path("a.tgz")]) as inputs:
        assert len(inputs) == 3
        assert "is a link" in inputs[0].notes[0]
        assert not list(tmp_path.rglob("*.db"))
    assert read("b.tgz") == [WHOLE]


def test_nested_archives_share_the_limits(monkeypatch):
    monkeypatch.setattr(unpack, "MAX_BYTES", 4 * len(DB))
    deep = DB
    for _ in range(5):
        deep = tar({"a": deep})
    write({"wide": tar(dict.fromkeys("abcde", tar({"db": DB}))), "deep": deep})
    assert "larger than the limit" in refused("wide").summary
    assert "deeper than the limit" in refused("deep").summary


@pytest.mark.parametrize("error", [KeyboardInterrupt, OSError])
def test_copies_are_private_and_removed_after_an_error(temporary, error):
    write({"a.tgz": tar(MEMBER)})

    def fail():
        with open_inputs([Path("a.tgz")]):
            assert [one.stat().st_mode & 0o777 for one in temporary.iterdir()] == [0o700]
            raise error

    with pytest.raises(error):
        fail()


def test_verify_accepts_a_snapshot(capsys):
    cases = [
        (SNAPSHOT, 0, "matches its checksum"),
        (gzip.compress(SNAPSHOT), 0, "matches its checksum"),
        (SNAPSHOT[:-32] + bytes(32), 1, "does not match"),
        (bytes(8192) + SNAPSHOT[8192:], 1, "first pages"),
        (DB, 3, "no checksum"),
        (tar({"a": SNAPSHOT, "b": SNAPSHOT}), 4, "inspect file"),
        (b"", 4, "is empty"),
    ]
    for data, code, text in cases:
        write({"file": data})
        assert main(["verify", "file"]) == code
        assert text in " ".join(capsys.readouterr().out.split())
