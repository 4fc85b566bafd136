"""A full temporary directory is attributed to the control node, and the files of killed runs are removed."""

import errno
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from requorum.remote import CONTROL_NODE_LABEL, LocalDiskFullError, temp_directory


@pytest.fixture(autouse=True)
def parent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    parent = tmp_path / "tmp"
    parent.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(parent))
    return parent


def test_a_full_disk_is_attributed_to_the_control_node(parent: Path) -> None:
    with pytest.raises(LocalDiskFullError) as caught, temp_directory():
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert (caught.value.host, caught.value.found) == (CONTROL_NODE_LABEL, "No space left on device")
    assert f"Free space in {parent}" in caught.value.advice
    assert list(parent.iterdir()) == []


def test_a_missing_temporary_directory_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", "/nowhere")
    with (
        pytest.raises(LocalDiskFullError, match="expected free space in /nowhere .* found No such file or directory"),
        temp_directory(),
    ):
        pass


def test_directories_of_killed_runs_are_removed_and_those_in_use_are_kept(parent: Path) -> None:
    script = """import contextlib, os
from requorum.remote import temp_dir, temp_directory
temp_dir._removed_after_kill = contextlib.nullcontext  # a power loss also ends the watcher
with temp_directory() as directory:
    (directory / "db").touch()
    os.kill(os.getpid(), 9)
"""
    subprocess.run([sys.executable, "-c", script], check=False, env={**os.environ, "TMPDIR": str(parent)})
    [stale] = parent.iterdir()
    with temp_directory() as in_use:
        assert not stale.exists()
        (in_use / "db").touch()
        with temp_directory() as other:
            assert {in_use, other} == set(parent.iterdir())
        assert (in_use / "db").exists()
