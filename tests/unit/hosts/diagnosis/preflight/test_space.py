"""Every check for room counts bytes and inodes, and says what is missing."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.preflight.hosts import check_backup_space
from requorum.hosts.diagnosis.preflight.stopped import check_startable
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.requirements import Disk, Provisions
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.procedures.backup.rules import check_host_space
from requorum.remote.probes.disk import Room
from tests.unit.builders import inventory, leaderless, names, stopped, survey

MB = 1_000_000
PLENTY = Room(9000 * MB, 9000)
NO_INODES = Room(9000 * MB, 0)


def host(data: Room = PLENTY, wal: Room = PLENTY, backup: Room = PLENTY, entries=("member",)) -> HostFacts:
    """Return a stopped member with 151 MB of data, and three file systems."""
    disks = (Disk("data", 1, 0, data), Disk("wal", 2, 0, wal), Disk("backup", 3, 0, backup))
    machine = replace(
        stopped(1).machine,
        data_used=151 * MB,
        data_entries=entries,
        data_free=data.free,
        backup_free=backup.free,
        provisions=Provisions(disks),
    )
    return replace(stopped(1), machine=machine)


@pytest.mark.parametrize("place", ["data", "wal"])
@pytest.mark.parametrize(("room", "expected"), [(NO_INODES, "0 free inodes"), (Room(0), "0 bytes free")])
def test_no_member_is_started_on_a_full_disk(place: str, room: Room, expected: str) -> None:
    [problem] = check_startable(host(**{place: room}))
    assert problem.code == "data-no-space"
    assert f"the {place} directory" in problem.summary.lower()
    assert expected in problem.summary


def test_backups_need_inodes() -> None:
    facts = host(backup=NO_INODES)
    [of_recovery] = check_backup_space(facts, may_have_tail=False)
    [of_backup] = check_host_space(facts, inventory(), with_v2=False)
    assert "0 free inodes" in of_recovery.summary
    assert "0 free inodes" in of_backup.summary


@pytest.mark.parametrize(
    ("used", "entries", "expected"),
    [
        (151, ("member",), "Enlarge that file system by at least 310 MB. etcd's own data fills it."),
        (171, ("member",), "Enlarge that file system by at least 310 MB. Other files take only 20 MB there."),
        (900, ("member",), "Free at least 310 MB"),
        (151, ("member", "old.tar"), "Free at least 310 MB"),
    ],
)
def test_disk_must_grow_if_too_little_can_be_freed(used: int, entries: tuple[str, ...], expected: str) -> None:
    [problem] = check_startable(host(Room(0, used=used * MB), entries=entries))
    assert problem.remedy.startswith(expected)


def test_the_advised_amount_is_enough_for_the_recovery() -> None:
    enlarged = host(Room(310 * MB))
    assert check_startable(enlarged) + check_backup_space(enlarged, may_have_tail=False) == []


@pytest.mark.parametrize(("free", "codes"), [(40, ["data-no-space"]), (400, [])])
def test_etcd_can_run_out_of_space_before_the_disk_is_full(free: int, codes: list[str]) -> None:
    facts = host(Room(free * MB))
    assert check_startable(facts) == []
    ended = replace(facts, ending=Ending(at=0, errors=("failed to preallocate space: no space left on device",)))
    assert [problem.code for problem in check_startable(ended)] == codes


def test_the_full_disk_of_a_running_member_is_named_with_the_others() -> None:
    running = replace(leaderless(0), machine=replace(leaderless(0).machine, data_free=0))
    diagnosis = diagnose(inventory(), survey(running, host(Room(0)), stopped(2)), capabilities=Capabilities({"start"}))
    assert {problem.host for problem in diagnosis.problems} == set(names(0, 1))
