"""The files on which etcd cannot start. tests/real_etcd/test_startup.py compares such predictions with real etcd."""

from pathlib import Path

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.wal.segment import crc32c
from requorum.hosts.storage.member_data import read_data
from tests.unit.etcd.wal_writer import Writer, field, number, snap_file
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.slow

NAME, GOOD = snap_file(120, 2)
_WITH_STORE = b"\x0a" + number(99_000) + b"v" * 99_000 + GOOD[-10:]
LARGE = field(1, crc32c(_WITH_STORE)) + b"\x12" + number(len(_WITH_STORE)) + _WITH_STORE
VERSIONS = OLD, USUAL, _ = "3.2.21", "3.5.16", "3.7.1"
CASES = {
    "intact": ([(NAME, GOOD)], []),
    "missing": ([], [OLD, USUAL]),
    "empty": ([(NAME, b"")], [OLD, USUAL]),
    "corrupt": ([(NAME, GOOD.replace(b"\x08\x07", b"\x08\x06"))], [OLD, USUAL]),
    "large": ([(NAME, LARGE)], []),
    "large and corrupt": ([(NAME, LARGE[:999] + b"?" + LARGE[1000:])], [OLD, USUAL]),
    "an older one is left": ([(NAME, GOOD[:-1]), snap_file(110, 2)], []),
    "older than the WAL": ([snap_file(90, 2)], [OLD, USUAL]),
    "newer than the WAL": ([(NAME, GOOD), snap_file(900, 2)], [OLD]),
}


@pytest.mark.parametrize("case", CASES)
def test_a_purged_wal_needs_a_raft_snapshot(case: str, tmp_path: Path) -> None:
    (files, failing), writer, image = CASES[case], Writer(), Sample("3.4.23").db("m0")
    for index in range(100, 201):
        writer.entry(index, 2)
    writer.state(2, 200)
    writer.snapshot(110, 2)
    writer.snapshot(120, 2)
    (wal := tmp_path / "wal").mkdir()
    for name, content in [*files, ("db", image), (f"wal/{1:016x}-{100:016x}.wal", writer.content + bytes(4096))]:
        (tmp_path / name).write_bytes(content)
    found = {one: read_data(LocalShell(), str(wal), str(tmp_path), read_image(image), one) for one in VERSIONS}
    assert [version for version, data in found.items() if data.is_damaged] == failing
