"""No member is rebuilt in a place that a reboot empties."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.shell import call
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.diagnosis.preflight.hosts import check_storage
from requorum.hosts.facts.machine import requirements
from requorum.hosts.procedures.restore.preflight import check_restorable
from requorum.remote.probes.volatile import PRINT_MOUNTS, Volatile, check_lasting, describe_volatile, find_volatile
from tests.unit.builders import emptied, healthy
from tests.unit.local_shell import LocalShell


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ("/var/lib/etcd//ext4 /", None),
        ("/tmp/disk/etcd//xfs /tmp/disk", None),
        ("/tmpdata/etcd//ext4 /", None),
        ("/tmp/etcd//ext4 /", Volatile("/tmp", is_deliberate=False)),
        ("/tmp/etcd//xfs /tmp", Volatile("/tmp", is_deliberate=False)),
        ("/run/etcd//tmpfs /run", Volatile("the tmpfs at /run", is_deliberate=False)),
        ("/var/lib/etcd//tmpfs /", Volatile("the tmpfs at /", is_deliberate=False)),
        ("/srv/my etcd/member//tmpfs /srv/my etcd", Volatile("the tmpfs at /srv/my etcd", is_deliberate=True)),
    ],
)
def test_a_place_is_judged_by_its_file_system_and_its_path(mount: str, expected: Volatile | None) -> None:
    assert find_volatile(["/var/lib/wal//ext4 /", mount]) == expected


def test_a_link_to_a_missing_directory_in_memory_is_followed(tmp_path: Path) -> None:
    (tmp_path / "etcd").symlink_to("/dev/shm/missing/etcd")
    output = LocalShell().run(PRINT_MOUNTS + call("print_mounts", f"{tmp_path}/etcd/member")).stdout
    assert requirements.parse(output).volatile == Volatile("the tmpfs at /dev/shm", is_deliberate=False)


def test_a_host_neither_joins_nor_is_restored_there() -> None:
    host = emptied(1)
    provisions = replace(host.machine.provisions, volatile=Volatile("/tmp", is_deliberate=False))
    host = replace(host, machine=replace(host.machine, provisions=provisions))
    snapshot = Snapshot("a.db", 1, "", 4, 3)
    assert [problem.code for problem in check_storage(host, healthy(0), keeps_data=False)] == ["data-dir-volatile"]
    assert [problem.code for problem in check_restorable(host, [host], host, snapshot, [])] == ["data-dir-volatile"]
    assert check_storage(host, healthy(0), keeps_data=True) == []


def test_a_tmpfs_that_the_operator_has_mounted_is_reported_but_not_refused() -> None:
    own = Volatile("the tmpfs at /var/lib/etcd", is_deliberate=True)
    assert check_lasting("a", own) == []
    assert [problem.code for problem in describe_volatile("a", own)] == ["data-dir-volatile"]
