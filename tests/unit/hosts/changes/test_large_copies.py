"""The checksums of large files in a copy, which are computed with openssl."""

import os
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.changes.backup import CopyTree
from requorum.hosts.changes.fetch import FetchTree
from requorum.run.change import ChangeFailedError
from tests.unit.hosts.changes.backup_shells import HOST, SUMS, is_intact, shell, source
from tests.unit.local_shell import LocalShell, stand_in

__all__ = ["shell", "source"]  # fixtures


@pytest.mark.parametrize("folder", ["member/wal", "it's \\ a *\nfolder"])
def test_openssl_and_sha256sum_give_the_same_checksum_file(
    tmp_path: Path, source: Path, shell: LocalShell, folder: str
) -> None:
    (source / folder).mkdir(exist_ok=True)
    (source / folder / "1.wal").write_bytes(b"x" * 2_000_000)
    to = tmp_path / "copy"
    assert CopyTree(HOST, str(source), str(to)).do(shell)
    assert is_intact(to)
    script = f"find . -type f ! -name {SUMS} -exec sha256sum {{}} +"
    plain = subprocess.run(["sh", "-c", script], cwd=to, capture_output=True, check=True).stdout
    assert sorted((to / SUMS).read_bytes().splitlines()) == sorted(plain.splitlines())
    assert FetchTree(HOST, str(to), str(tmp_path / "copy.tar.gz")).do(shell)


def test_a_failed_checksum_leaves_no_copy(tmp_path: Path, source: Path) -> None:
    (source / "member/wal/1.wal").write_bytes(b"x" * 2_000_000)
    shell = LocalShell(stand_in(tmp_path / "bin", "openssl", "echo read error >&2; exit 1"))
    with pytest.raises(ChangeFailedError, match="read error"):
        CopyTree(HOST, str(source), str(tmp_path / "backup/copy")).do(shell)
    assert os.listdir(tmp_path / "backup") == []
