"""Detecting a full disk from the output of stat."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from requorum.facts.machine import disk


@pytest.mark.parametrize(
    ("line", "full"),
    [
        ("0 4096 65536 60000 /backup", True),
        ("255 4096 65536 60000 /backup", True),
        ("256 4096 65536 60000 /backup", False),
        ("100000 4096 65536 0 /backup", True),
        ("100000 4096 0 0 /backup", False),  # a file system without an inode table
    ],
)
def test_disk_without_free_blocks_or_inodes_is_full(line: str, full: bool) -> None:
    assert disk.parse(f"{line}\n9000 4096 10 10 /etc\n") == (["/backup"] if full else [])


def test_path_may_contain_spaces() -> None:
    assert disk.parse("0 4096 1 1 /a b\n") == ["/a b"]


@pytest.mark.parametrize("output", ["stat: cannot read", "0 4096 /backup"])
def test_malformed_output_is_an_error(output: str) -> None:
    with pytest.raises(ValueError):
        disk.parse(output)


def test_missing_path_uses_its_nearest_parent(tmp_path: Path) -> None:
    script = disk.command([str(tmp_path / "not" / "there"), "/"])
    result = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True)
    assert [line.split(maxsplit=4)[4] for line in result.stdout.splitlines()] == [str(tmp_path / "not" / "there"), "/"]
    assert result.stderr == ""
    disk.parse(result.stdout)
