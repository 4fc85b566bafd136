"""What is brought here to be read takes room on this machine: a full disk here is told as that, and a kill leaves nothing."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from requorum.remote import THIS_NODE, LocalDiskFullError, temp_directory


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    place = tmp_path / "tmp"
    place.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(place))
    return place


def test_a_full_disk_is_that_of_this_machine(place: Path) -> None:
    with pytest.raises(LocalDiskFullError) as told, temp_directory():
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    assert (told.value.host, told.value.found) == (THIS_NODE, "No space left on device")
    assert f"make room in {place}" in told.value.advice
    assert list(place.iterdir()) == []


def test_a_temporary_directory_that_cannot_be_had_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", "/nowhere")
    with (
        pytest.raises(LocalDiskFullError, match="expected room in /nowhere .* found No such file or directory"),
        temp_directory(),
    ):
        pass


def test_what_a_killed_run_has_left_goes_and_what_a_living_one_reads_stays(place: Path) -> None:
    script = """import os
from requorum.remote import temp_directory
with temp_directory() as folder:
    (folder / "db").touch()
    os.kill(os.getpid(), 9)
"""
    subprocess.run([sys.executable, "-c", script], check=False, env={**os.environ, "TMPDIR": str(place)})
    [left] = place.iterdir()
    with temp_directory() as living:
        assert not left.exists()
        (living / "db").touch()
        with temp_directory() as other:
            assert {living, other} == set(place.iterdir())
        assert (living / "db").exists()
