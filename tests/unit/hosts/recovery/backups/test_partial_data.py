"""Whatever is left of a member's data is copied and fetched."""

import tarfile
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.hosts.changes.archive import find_fault
from requorum.hosts.operations.backup import BackupPaths, back_up_data
from tests.unit.builders import conf, facts, machine
from tests.unit.etcd.wal_writer import FIRST
from tests.unit.local_shell import LocalShell

DB = "data/member/snap/db"


@pytest.mark.parametrize(
    ("wal", "file", "empty"),
    [
        ("wal", f"wal/{FIRST}", ""),
        ("wal", f"wal/{FIRST}", "data"),
        ("wal", f"wal/{FIRST}", "data/member/snap"),
        ("wal", DB, ""),
        ("wal", DB, "wal"),
        ("data/member/wal", f"data/member/wal/{FIRST}", ""),
        ("data/member/wal", DB, "data/member/wal"),
    ],
)
def test_the_only_file_reaches_the_control_node(tmp_path: Path, wal: str, file: str, empty: str) -> None:
    (tmp_path / empty).mkdir(parents=True, exist_ok=True)
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text("left")
    host = replace(
        facts(0),
        data=None,
        conf=conf(0, ETCD_DATA_DIR=f"{tmp_path}/data", ETCD_WAL_DIR=f"{tmp_path}/{wal}"),
        machine=machine(0, data_exists=(tmp_path / "data").exists(), data_has_wal=file != DB),
        db_only_revision=7 if file == DB else 0,
    )
    for change in back_up_data(host, BackupPaths(PurePosixPath(tmp_path / "backup"), "r1", tmp_path / "fetched")):
        change.do(LocalShell())
    names = []
    for archive in (tmp_path / "fetched").iterdir():
        with tarfile.open(archive) as tar:
            names += tar.getnames()
    assert f"./{file.partition('/')[2]}" in names


def test_an_archive_without_checksums_is_not_that_of_an_empty_directory(tmp_path: Path) -> None:
    with tarfile.open(archive := tmp_path / "a.tar.gz", "w:gz"):
        pass
    assert "has no SHA256SUMS" in find_fault(archive)
