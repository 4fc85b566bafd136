"""A data directory that was deleted, moved or replaced while etcd was running. The disk must not be trusted."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory, find_deleted_data, processes_to_save
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.state.v2_api import DENIED
from requorum.hosts.launchers.facts.process import OpenFile, Process
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    THREE,
    conf,
    data,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    members,
    name,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.hazards.deleted_files import DELETED, MEMBER, gone, with_open_files
from tests.unit.hosts.diagnosis.messages import advice, codes, text
from tests.unit.hosts.diagnosis.observed_members import DOCKER
from tests.unit.hosts.runtimes.data_only_hosts import in_container

MOVED = (OpenFile(13, "/var/lib/etcd/old/wal/0-0.wal"), OpenFile(9, "/var/lib/etcd/old/snap/db"))
HIDDEN = (OpenFile(9, f"{MEMBER}/snap/db (not seen from the host)"),)


def refused(found: HostDiagnosis) -> str:
    assert (found.verdict, found.may_continue, found.survivor) == (Verdict.UNPROVEN, False, "")
    return text(found)


@pytest.mark.parametrize("lost", [(), (1,), (1, 2)])
def test_deleted_data_of_a_running_member_is_not_gone(lost: tuple[int, ...]) -> None:
    """Otherwise the member with the newest data is stopped and an older one forced, declared lost or not."""
    hosts = survey(stopped(0), gone(1), unreachable(2) if 2 in lost else emptied(2))
    found = diagnose(inventory(lost=lost), hosts)
    output = refused(found)
    assert codes(found) == [("data-dir-deleted", name(1))]
    assert f"{name(1)}: Do not stop or restart etcd or the host" in output
    assert "It puts the open files back" in output


def test_older_copy_under_a_running_member_is_not_its_data() -> None:
    """Otherwise the copy on the disk is forced, although the process has newer data."""
    alone = with_open_files(facts(0, data=data(0)))
    found = diagnose(inventory(), survey(alone, emptied(1), emptied(2)))
    assert "It puts the open files back" in refused(found)
    assert processes_to_save([alone, emptied(1)]) == {name(0): alone.processes[0]}


def test_moved_files_are_put_back_but_never_below_a_missing_mount() -> None:
    unmounted = replace(gone(2), machine=machine(2, has_wal=False, unmounted=("/var/lib/etcd",)))
    assert list(processes_to_save([gone(0, MOVED), gone(1, HIDDEN), unmounted])) == [name(0)]
    output = refused(diagnose(inventory(), survey(stopped(0), gone(1, HIDDEN), unmounted)))
    assert "findmnt -T /var/lib/etcd" in output
    assert "mount /var/lib/etcd" in output


def test_quorum_is_not_trusted_next_to_such_a_member() -> None:
    """Emptied hosts may have bootstrapped it.

    Treated as a failed member, this one would be fenced and lose its data.
    """
    output = refused(diagnose(inventory(), survey(gone(0), healthy(1, leader=1), healthy(2, leader=1))))
    assert "This may be the newest data" in output


def test_open_files_are_saved_before_any_remedy_that_stops_etcd() -> None:
    """Both hosts show data of member 0. The remedy for a cloned member would stop the etcd that has the real data."""
    found = diagnose(inventory(), survey(stopped(0), with_open_files(facts(1, data=data(0))), emptied(2)))
    assert codes(found)[0] == ("data-dir-deleted", name(1))
    assert ("cloned-member", "") not in codes(found)


def test_healthy_member_gets_a_warning_and_the_cluster_stays_healthy() -> None:
    one = with_open_files(healthy(1))
    found = diagnose(inventory(), survey(healthy(0), one, healthy(2)))
    assert (found.verdict, found.may_continue) == (Verdict.HEALTHY, True)
    [problem] = check_data_directory(one)
    assert str(problem) in found.proof
    assert list(processes_to_save([healthy(0), one, healthy(2)])) == [name(1)]
    assert check_data_directory(healthy(0)) == []


def test_joiner_does_not_get_its_data_from_such_a_member() -> None:
    """etcd reads a snapshot from the directory. It would send nothing, or whatever was put there."""
    leads, follows = (
        diagnose(inventory(), survey(healthy(0, leader=n), with_open_files(healthy(1, leader=n)), emptied(2)))
        for n in (1, 0)
    )
    assert (leads.verdict, leads.may_continue) == (Verdict.DEGRADED, False)
    assert "It puts the open files back" in advice(leads)
    assert (follows.verdict, follows.may_continue, follows.survivor) == (Verdict.DEGRADED, True, name(0))


def test_host_that_is_no_longer_a_member_does_not_join_through_it_either() -> None:
    two = members(0, 1)
    found = diagnose(
        inventory(), survey(healthy(0, two, leader=1), with_open_files(healthy(1, two, leader=1)), emptied(2))
    )
    assert (found.joiners, found.may_continue) == ((name(2),), False)
    assert "It puts the open files back" in advice(found)


@pytest.mark.parametrize(("leader", "saved"), [(0, []), (1, [name(1)])])
def test_follower_that_the_quorum_needs_keeps_running(leader: int, saved: list[str]) -> None:
    hosts = [healthy(0, leader=leader), with_open_files(healthy(1, leader=leader)), emptied(2)]
    assert list(processes_to_save(hosts)) == saved
    assert list(processes_to_save(hosts[:2])) == saved, "the third host is unreachable"


WAL = (OpenFile(13, "/srv/wal/0-0.wal"),)
FLAGGED = Process(100, 1, ("etcd", "--wal-dir=/srv/wal"), {}, "", WAL)
BEFORE_AN_EDIT = Process(100, 1, ("etcd",), {"ETCD_WAL_DIR": "/srv/wal"}, "", WAL)


def test_other_etcd_or_wal_configured_elsewhere_is_not_reported_as_deleted() -> None:
    """Each has a problem code of its own."""
    other = Process(100, 1, ("etcd", "--data-dir", "/tmp/dev.etcd"), {}, "", DELETED)
    for running in (other, FLAGGED, BEFORE_AN_EDIT):
        assert check_data_directory(replace(healthy(0), conf=conf(0, THREE), processes=(running,))) == []
    deleted = replace(BEFORE_AN_EDIT, only_open=(OpenFile(13, "/srv/wal/0-0.wal (deleted)"),))
    assert processes_to_save([replace(healthy(0, members(0)), processes=(deleted,))]) == {name(0): deleted}


@pytest.mark.parametrize("running", [FLAGGED, BEFORE_AN_EDIT])
def test_wal_of_a_running_member_is_not_gone_because_the_settings_point_elsewhere(running: Process) -> None:
    """Advising `mv -T` would take the WAL away from etcd, and ignoring it would count the member as lost."""
    one = replace(facts(1, machine=machine(1, has_wal=False)), processes=(running,))
    output = refused(diagnose(inventory(), survey(stopped(0), one, emptied(2))))
    assert f"{name(1)}: Do not stop or restart etcd.\nSet ETCD_WAL_DIR in /etc/etcd/etcd.conf to /srv/wal" in output
    assert codes(diagnose(inventory(), survey(stopped(0), one, emptied(2)))) == [("wal-dir-differs", name(1))]
    assert "mv -T" not in output


def test_a_wal_that_was_moved_without_the_database_is_put_back() -> None:
    """Its settings are unchanged. Otherwise the member would count as having no data, and be stopped."""
    member = gone(1, (OpenFile(13, "/var/lib/etcd/old/wal/0-0.wal"),))
    assert codes(diagnose(inventory(), survey(stopped(0), member, emptied(2)))) == [("data-dir-deleted", name(1))]
    assert list(processes_to_save([stopped(0), member])) == [name(1)]


def test_a_data_directory_with_another_path_on_the_host_is_not_blamed_on_the_wal_setting() -> None:
    """The process and the settings agree on `wal-dir`, so advice to edit that would be wrong."""
    member = replace(gone(1, MOVED), machine=machine(1, has_wal=False, bound="/srv/etcd /var/lib/etcd"))
    assert find_deleted_data(survey(member)) == []


def test_a_container_that_a_stop_would_remove_needs_its_commands_before_a_recovery():
    host = in_container(gone(1), replace(DOCKER, is_lost_on_stop=True))
    found = diagnose(inventory(), survey(stopped(0), host, emptied(2)))
    assert codes(found) == [("data-dir-deleted", name(1)), ("container-removed-on-stop", name(1))]
    assert "`start_command`" in found.problems[0].remedy


@pytest.mark.parametrize("record", ["marker", "forced_by"])
def test_the_survivor_of_a_recovery_is_saved_although_the_quorum_needs_it(record):
    survivor = replace(with_open_files(healthy(1)), **{record: recovery_marker(1)})
    assert list(processes_to_save([healthy(0), survivor, emptied(2)])) == [name(1)]


def test_a_follower_waits_only_while_the_quorum_needs_it_and_the_cluster_can_grow():
    pair = [healthy(0, members(0, 1)), with_open_files(healthy(1, members(0, 1)))]
    assert processes_to_save(pair)
    assert not processes_to_save([*pair, emptied(2)])
    assert processes_to_save([healthy(0), with_open_files(healthy(1)), healthy(2), emptied(3)])


@pytest.mark.parametrize("sign", [{"has_keys": True}, {"error": DENIED}])
def test_a_process_is_not_ended_while_it_may_have_the_only_v2_keys(sign):
    v2 = replace(gone(1).v2, **sign)
    serving = replace(with_open_files(healthy(1)), v2=v2)
    assert not processes_to_save([healthy(0), replace(gone(1), v2=v2)])
    assert not processes_to_save([serving])
    assert processes_to_save([serving], accepts_loss=True)
    assert processes_to_save([healthy(0), serving, healthy(2)])
    assert processes_to_save([replace(gone(1, MOVED), v2=v2)])
