"""Measuring a disk, and detecting a full one."""

import subprocess
from pathlib import Path

import pytest

from requorum.remote.probes import disk

pytestmark = pytest.mark.quick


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
    assert disk.parse(f"{line}\n9000 4096 100 100 /etc\n") == (["/backup"] if full else [])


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


@pytest.mark.parametrize(
    ("source", "mount"), [("/dev/vda1", "/"), ("//nas/share 2", "/mnt"), ("/dev/vdb", "/disk 1 2")]
)
def test_the_nearest_existing_parent_is_measured(tmp_path: Path, source: str, mount: str) -> None:
    df = f"""df() {{ [ "$2" = {tmp_path} ] && printf '%s\\n' Filesystem '{source}  90 10 70 13% {mount}'; }}"""
    script = f"{df}{disk.MEASURE}measure {tmp_path}/a/b && echo $missing $total $free $((memory > 0))"
    output = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout
    assert output.split() == ["2", str(90 << 10), str(70 << 10), "1"]


def test_a_disk_that_cannot_be_measured_is_a_failure() -> None:
    assert (
        subprocess.run(["bash", "-c", f"df() {{ echo Filesystem; }}{disk.MEASURE}measure /"], check=False).returncode
        == 1
    )
