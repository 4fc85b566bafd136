"""The atomic writer, which every complete file on the control node goes through."""

import errno
import os
import stat
from pathlib import Path

import pytest

from requorum.common.files import atomic_file, write_atomically


def test_a_file_is_private_and_unnamed_until_it_is_complete(tmp_path: Path) -> None:
    with atomic_file(tmp_path / "secret") as file:
        assert stat.S_IMODE(os.fstat(file.fileno()).st_mode) == 0o600
        file.write(b"new")
        assert not (tmp_path / "secret").exists()
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"secret": b"new"}


def test_the_content_is_synced_before_the_rename_and_the_directory_after_it(tmp_path: Path, monkeypatch) -> None:
    seal = tmp_path / "seal.json"
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, seal.exists())))
    write_atomically(seal, b"{}")
    assert synced == [(seal.stat().st_ino, False), (tmp_path.stat().st_ino, True)]


def test_a_directory_that_cannot_be_synced_is_no_error(tmp_path: Path, monkeypatch) -> None:
    def sync_files_only(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "Invalid argument")

    monkeypatch.setattr(os, "fsync", sync_files_only)
    write_atomically(tmp_path / "file", b"new")
    assert (tmp_path / "file").read_bytes() == b"new"


def test_an_interruption_leaves_only_the_old_file(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"old")
    with pytest.raises(KeyboardInterrupt), atomic_file(tmp_path / "file"):
        raise KeyboardInterrupt
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"file": b"old"}


def test_concurrent_writers_of_the_longest_name_do_not_mix(tmp_path: Path) -> None:
    path = tmp_path / ("x" * 255)
    with atomic_file(path) as slow:
        slow.write(b"slow")
        write_atomically(path, b"the fast one")
        assert path.read_bytes() == b"the fast one"
    assert path.read_bytes() == b"slow"
