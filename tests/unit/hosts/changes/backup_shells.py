"""Data to back up, and shells that damage a transfer."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, stand_in

HOST = name(0)
SUMS = "SHA256SUMS"


@pytest.fixture
def shell() -> LocalShell:
    return LocalShell()


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """Return a data directory with names and modes that a careless copy would lose."""
    directory = tmp_path / "etcd data"
    (directory / "member" / "wal").mkdir(parents=True)
    (directory / "member" / "snap").mkdir()
    (directory / "member" / "snap" / "db").write_bytes(b"database" * 1000)
    (directory / "member" / "wal" / "0.wal").write_bytes(b"log")
    (directory / ".hidden").write_text("y")
    (directory / "it's a \\ name").write_text("x")
    (directory / "two\nlines").write_text("z")
    os.link(directory / ".hidden", directory / "hard link")
    (directory / "member" / "snap" / "db").chmod(0o600)
    (directory / "link").symlink_to("member/snap/db")
    (directory / "openshift-backup-20261105").mkdir()
    (directory / "openshift-backup-20261105" / "old").write_text("not again")
    return directory


def is_intact(copy: Path) -> bool:
    """Check a copy in the way an operator would."""
    return subprocess.run(["sha256sum", "-c", "--quiet", SUMS], cwd=copy, check=False).returncode == 0


def writing(bin_directory: Path, path: Path, times: int) -> LocalShell:
    """Return a shell that appends to the original after each of the first `times` calls of `cp`."""
    counter = bin_directory.parent / "copies"
    stand_in(
        bin_directory, "cp",
        f'/bin/cp "$@" || exit; echo >> {counter}; [ $(wc -l < {counter}) -gt {times} ] || echo more >> "{path}"',
    )  # fmt: skip
    return LocalShell(bin_directory)


class Truncating(LocalShell):
    """A host whose download is truncated without an error."""

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        super().fetch(script, to, seconds=seconds)
        data = to.read_bytes()
        to.write_bytes(data[: len(data) // 2])
        return ""


class Garbled(LocalShell):
    """A fetch whose stream is damaged in the middle."""

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        super().fetch(script, to, seconds=seconds)
        data = bytearray(to.read_bytes())
        for at in range(len(data) // 2, len(data) // 2 + 1000):
            data[at] ^= 0x5A
        to.write_bytes(bytes(data))
        return ""


SAVES = """[ "$ETCDCTL_API" = 3 ] || exit 9
while [ "$1" != snapshot ]; do shift; done
printf snapshot > "$3.part" && mv "$3.part" "$3" && echo saved"""
