"""Which hosts can load a snapshot, by their versions."""

from pathlib import PurePosixPath

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.hosts.diagnosis.preflight.hosts import check_host, check_image_version
from requorum.hosts.procedures.restore.preflight import check_versions
from tests.unit.builders import facts, machine


@pytest.mark.parametrize(
    ("wrote", "etcd", "etcdutl", "codes"),
    [
        ("3.4", "3.4.23", "", []),
        ("3.2", "3.5.16", "", []),
        ("", "3.2.21", "", []),
        ("3.5", "3.4.23", "3.5.16", ["snapshot-too-new"]),
        ("3.10", "3.5.16", "", ["snapshot-too-new"]),
        ("3.5", "3.6.4", "", ["etcdutl-missing"]),
        ("3.6", "3.6.4", "3.6.4", []),
    ],
)
def test_versions(wrote: str, etcd: str, etcdutl: str, codes: list[str]) -> None:
    snapshot = Snapshot("a.db", 1, "a" * 64, 1, 0, etcd_version=wrote)
    host = facts(0, machine=machine(0, etcd_version=etcd, etcdutl_version=etcdutl))
    assert [problem.code for problem in check_versions(snapshot, [host])] == codes


def test_only_a_restore_needs_etcdutl() -> None:
    host = facts(0, machine=machine(0, etcd_version="3.6.4", etcdctl_version="3.6.4"))
    assert check_host(host, PurePosixPath("/backup"), survivor=host.name) == []
    assert check_image_version(host, host, joins=False) == []
    [problem] = check_image_version(host, host, joins=False, restores=True)
    assert problem.code == "etcdutl-missing"
