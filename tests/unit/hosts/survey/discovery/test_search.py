"""The search for data runs on real files."""

import lzma
from pathlib import Path

import pytest

from requorum.hosts.survey.discovery.emptied_facts import search_data
from tests.unit.local_shell import LocalShell, stand_in

pytestmark = pytest.mark.always

RECORDED = Path(__file__).parents[2] / "facts/recorded/3.5.16/m0"
SEGMENT = "0000000000000000-0000000000000000.wal"


@pytest.mark.parametrize("path", ["data/member/snap/db", f"data/member.bak/wal/{SEGMENT}", f"logs/{SEGMENT}"])
@pytest.mark.parametrize("is_damaged", [False, True])
def test_any_database_or_wal_keeps_a_host_from_counting_as_emptied(tmp_path, path, is_damaged):
    file = tmp_path / path
    file.parent.mkdir(parents=True)
    assert search_data(LocalShell(), f"{tmp_path}/data").doubt == ""
    file.write_bytes(b"garbage" if is_damaged else lzma.decompress((RECORDED / f"{file.name}.xz").read_bytes()))
    assert "There is etcd data" in search_data(LocalShell(), f"{tmp_path}/data").doubt


def test_a_dangling_link_and_a_timeout_leave_a_doubt(tmp_path):
    (tmp_path / "etcd").symlink_to("/mnt/not-mounted/etcd")
    assert "not mounted" in search_data(LocalShell(), f"{tmp_path}/etcd").doubt
    slow = LocalShell(stand_in(tmp_path / "bin", "timeout", "exit 124"))
    assert "did not finish" in search_data(slow, f"{tmp_path}/data").doubt
