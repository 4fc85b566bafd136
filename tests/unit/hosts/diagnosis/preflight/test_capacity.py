"""Quotas, alarms and disk space are checked before the survivor is forced."""

from dataclasses import replace

import pytest

from requorum.etcd.config.env_file import PATH
from requorum.etcd.storage.backend import Alarm
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts import operations
from requorum.hosts.changes.membership import DisarmNoSpace
from requorum.hosts.diagnosis.preflight.capacity import (
    check_capacity,
    check_quota,
    check_room_for_bump,
    check_room_for_snapshot,
    has_alarm,
)
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.requirements import Disk, Provisions
from requorum.remote.probes.disk import Room
from requorum.remote.probes.space import SEGMENT
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    healthy_api,
    inventory,
    leaderless,
    machine,
    members,
    process,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.etcd import units
from tests.unit.hosts.diagnosis.preflight.sized_members import GIB, of_size, with_quota
from tests.unit.hosts.runtimes.data_only_hosts import in_container


def raised(kind: str = "NOSPACE") -> DataDir:
    """Return data with an alarm. For NOSPACE, the database has the size of the default quota."""
    found = data(0)
    assert found.db is not None
    return replace(found, db=replace(found.db, alarms=(Alarm(1, kind),), size=2 * GIB if kind == "NOSPACE" else 20480))


FULL = leaderless(0, raised())


@pytest.mark.parametrize("quota", ["", "0", "2147483648", str(2 * GIB + 1000)])
def test_reached_quota_is_reported_before_forcing(quota: str) -> None:
    [problem] = check_quota(with_quota(FULL, quota), FULL)
    assert "The database has 2147483648 bytes" in problem.summary
    assert "`ETCD_QUOTA_BACKEND_BYTES=8589934592`" in problem.remedy


@pytest.mark.parametrize("quota", ["8589934592", "-1"])
def test_recovery_clears_the_alarm_once_the_quota_is_raised(quota: str) -> None:
    host = with_quota(FULL, quota)
    assert check_quota(host, host) == []
    assert operations.etcd.disarm_nospace(host) == [DisarmNoSpace(host.name)]


def test_quota_flag_overrides_the_variable() -> None:
    host = with_quota(FULL, str(8 * GIB))
    flagged = replace(host, unit=replace(host.unit, exec_start="/usr/bin/etcd --quota-backend-bytes=2147483648"))
    [problem] = check_quota(flagged, flagged)
    assert "etcd.service, set `--quota-backend-bytes=8589934592`" in problem.remedy


def test_joiner_with_a_small_quota_would_raise_the_alarm_again() -> None:
    [problem] = check_quota(emptied(1), with_quota(FULL, "8589934592"))
    assert "of etcd-0.example.com has 2147483648 bytes, and the quota on this host is 2147483648" in problem.summary


def test_no_alarm_means_no_problem() -> None:
    for host in (leaderless(0), healthy(0), facts(0)):
        assert check_quota(host, host) == check_quota(emptied(1), host) == []
        assert operations.etcd.disarm_nospace(host) == []


@pytest.mark.parametrize("survivor", [healthy(0), leaderless(0)])
@pytest.mark.parametrize(
    ("size", "of_survivor", "of_joiner", "refused"),
    [
        (3 * GIB, str(8 * GIB), "", True),
        (3 * GIB, "-1", "", True),
        (3 * GIB, str(8 * GIB), str(8 * GIB), False),
        (3 * GIB, str(8 * GIB), "-1", False),
        (2 * GIB - 4096, str(8 * GIB), "", True),
        (2 * GIB - 4096, "", "", False),
        (GIB, str(8 * GIB), "", False),
    ],
)
def test_joiner_whose_quota_would_stop_all_writes(
    survivor: HostFacts, size: int, of_survivor: str, of_joiner: str, refused: bool
) -> None:
    """It would raise NOSPACE for the whole cluster at its first write, although no alarm exists yet."""
    found = check_quota(with_quota(emptied(1), of_joiner), of_size(size, survivor, of_survivor))
    assert [
        f"has {size} bytes, and the quota on this host is 2147483648. With that" in problem.summary for problem in found
    ] == ([True] * refused)
    assert all("`ETCD_QUOTA_BACKEND_BYTES=8589934592`" in problem.remedy for problem in found)


def test_survivor_above_its_quota_is_refused_only_if_it_will_restart() -> None:
    """A serving member may run with another quota than its file has. One just below its quota can keep it."""
    assert check_quota(*[of_size(3 * GIB, healthy(0))] * 2) == []
    assert check_quota(*[of_size(2 * GIB - 4096, leaderless(0))] * 2) == []
    [problem] = check_quota(*[of_size(2 * GIB, leaderless(0))] * 2)
    assert "The database has 2147483648 bytes" in problem.summary


FLAG = "--quota-backend-bytes="


@pytest.mark.parametrize(
    ("line", "given", "in_conf", "refused"),
    [
        (f'/bin/bash -c /usr/bin/etcd --name="${{ETCD_NAME}}" {FLAG}"{8 * GIB}"', "", "", False),
        ("/usr/bin/etcd $DAEMON_ARGS", f"{FLAG}{8 * GIB}", "", False),
        ("/usr/bin/etcd $DAEMON_ARGS", f"{FLAG}{GIB}", "", True),
        (f"/usr/bin/etcd {FLAG}${{ETCD_QUOTA_BACKEND_BYTES}}", f"{FLAG}{GIB}", str(8 * GIB), False),
    ],
)
def test_quota_flag_is_recognized_in_any_spelling(line: str, given: str, in_conf: str, refused: bool) -> None:
    """Otherwise the remedy asks for a flag that is already there, and the recovery is refused forever."""
    survivor = with_quota(of_size(3 * GIB, leaderless(0)), in_conf)
    argv = tuple(filter(None, ("/usr/bin/etcd", given)))
    survivor = replace(
        survivor, unit=replace(survivor.unit, exec_start=line), processes=(replace(process(), argv=argv),)
    )
    assert bool(check_quota(survivor, survivor)) == refused


@pytest.mark.parametrize(("quota", "refused"), [(8 * GIB, False), (GIB, True)])
def test_quota_flag_in_a_variable_that_exec_start_expands(quota: int, refused: bool) -> None:
    """etcd is stopped. From 3.4 on, it would not start with ETCD_QUOTA_BACKEND_BYTES set next to the flag."""
    survivor = of_size(3 * GIB, stopped(0))
    line = replace(survivor.unit, exec_start="/usr/bin/etcd $DAEMON_ARGS")
    survivor = replace(survivor, unit=line, conf=conf(0, DAEMON_ARGS=f'"{FLAG}{quota}"'))
    found = check_quota(survivor, survivor)
    assert [f"{PATH}, set `{FLAG}{8 * GIB}`" in problem.remedy for problem in found] == [True] * refused


def test_joiner_needs_space_for_the_survivors_data() -> None:
    survivor = of_size(3 * GIB, leaderless(0))
    need = 3 * GIB + 2 * SEGMENT
    for free, refused in ((need, False), (need - 1, True)):
        found = check_capacity(replace(emptied(1), machine=machine(1, data_free=free)), survivor)
        assert [f"needs 3.4 GB for the data of {survivor.name}" in problem.summary for problem in found] == [
            True
        ] * refused


@pytest.mark.parametrize(
    ("at", "remedy"),
    [
        ("/var/lib/etcd/member", "mount it at /var/lib/etcd with its contents in a directory `member`"),
        ("/var/lib/etcd/member/wal", "&& mv -T /var/lib/etcd/member/wal.copy /var/lib/etcd/member/wal\n"),
        ("/log", f"Only then set ETCD_WAL_DIR in {PATH} to /log/wal"),
        ("/var/lib/etcd/snapshots", "\n  umount /var/lib/etcd/snapshots"),
    ],
)
def test_file_system_mounted_inside_a_joiners_data(at: str, remedy: str) -> None:
    """It cannot be moved, and would hide the new WAL after a boot. etcd cannot create a WAL in a mount point."""
    settings = conf(1, ETCD_WAL_DIR="/log") if at == "/log" else conf(1)
    [problem] = check_capacity(
        replace(emptied(1), conf=settings, machine=machine(1, mounted_within=(at,))), leaderless(0)
    )
    assert f" is mounted at {at}, " in problem.summary
    assert problem.code == ("wal-mount-point" if at == "/log" else "data-nested-mount")
    assert remedy in problem.remedy


@pytest.mark.parametrize("kind", ["NOSPACE", "CORRUPT"])
def test_alarm_is_read_from_the_database_if_the_status_has_none(kind: str) -> None:
    """etcd 3.2 and 3.3 list no alarms in their status, which a survivor that kept running still returns."""
    host = leaderless(0, raised(kind))
    quiet = replace(host, api=replace(healthy_api(0, members(0)), members=None, linear=False))
    assert host.data is not None
    assert host.data.db is not None
    quiet = of_size(host.data.db.size, quiet)
    assert has_alarm(quiet, kind)
    assert [kind in problem.summary for problem in check_quota(quiet, quiet)] == [True] * (kind == "NOSPACE")
    assert operations.etcd.disarm_nospace(quiet) == ([DisarmNoSpace(host.name)] if kind == "NOSPACE" else [])


@pytest.mark.parametrize(
    ("forced", "remembered", "verdict"),
    [(True, True, Verdict.UNFINISHED), (False, True, Verdict.UNFINISHED), (False, False, Verdict.RESTARTABLE)],
)
def test_run_interrupted_after_forcing_resumes_despite_nospace(
    forced: bool, remembered: bool, verdict: Verdict
) -> None:
    """The resumed run clears the alarm, whether or not etcd is still forced. Other clusters need it cleared by hand."""
    api = healthy_api(0, members(0))
    assert api.status is not None
    full = replace(api, status=replace(api.status, errors=("memberID:1 alarm:NOSPACE ",)))
    host = facts(0, api=full, processes=(process(forced=forced),), marker=recovery_marker())
    found = diagnose(inventory(1), survey(replace(host, forced_by=recovery_marker() if remembered else None)))
    assert (found.verdict, found.may_continue) == (verdict, remembered)


@pytest.mark.parametrize(
    ("mount", "wal_dir", "has_etcd_files"),
    [
        ("member/snap", "member/wal", True),
        ("member", "wal", True),
        ("wal", "wal", True),
        ("fast", "fast/wal", True),
        ("member.bak", "member/wal", False),
        ("wal-copies", "wal", False),
    ],
)
def test_a_mount_with_etcds_files_is_copied_before_it_is_unmounted(mount, wal_dir, has_etcd_files):
    """A plain unmount would take the database or the WAL away from the member."""
    host = replace(
        stopped(1),
        conf=conf(1, ETCD_WAL_DIR=f"/var/lib/etcd/{wal_dir}"),
        machine=machine(1, mounted_within=(f"/var/lib/etcd/{mount}",)),
    )
    snapshot_problems = check_room_for_snapshot(host, 20480, is_staged=True)
    for [problem] in (check_capacity(host, leaderless(0)), check_room_for_bump(host), snapshot_problems):
        assert (problem.code, problem.host) == ("data-nested-mount", host.name)
        assert (f"cp -aT /var/lib/etcd/{mount} " in problem.remedy) == has_etcd_files


DATABASE, USED = 10_000_000, 100_000_000


def with_free_bytes(host, free):
    """Return the host with its data and its backups on one file system."""
    disks = tuple(Disk(kind, 1, 0, Room(free)) for kind in ("data", "backup"))
    return replace(host, machine=replace(host.machine, data_used=USED, data_free=free, provisions=Provisions(disks)))


def assert_needs(check, host, needed):
    assert check(with_free_bytes(host, needed)) == []
    assert [problem.code for problem in check(with_free_bytes(host, needed - 1))] == ["data-no-space"]


@pytest.mark.parametrize(("marker", "backup"), [(None, USED), (recovery_marker(), 0)], ids=["first run", "resumed"])
def test_a_bump_needs_room_for_the_backup_a_snapshot_and_the_copy(marker, backup):
    survivor = of_size(DATABASE, leaderless(0, marker=marker))
    assert_needs(check_room_for_bump, survivor, backup + DATABASE + USED + SEGMENT)


@pytest.mark.parametrize(
    ("joiner", "backup"),
    [
        (stopped(1), USED),
        (replace(emptied(1), db_only_revision=50), USED),
        (emptied(1), 0),
        (stopped(1, marker=recovery_marker()), 0),
    ],
    ids=["data", "database without a WAL", "emptied", "resumed"],
)
def test_a_joiner_needs_room_to_back_up_what_it_has(joiner, backup):
    survivor = of_size(DATABASE, leaderless(0))
    assert_needs(lambda host: check_capacity(host, survivor), joiner, backup + DATABASE + 2 * SEGMENT)


@pytest.mark.parametrize(("marker", "upload"), [(None, DATABASE), (recovery_marker(), 0)], ids=["first run", "resumed"])
def test_a_restore_needs_room_for_the_snapshot_and_the_restored_data(marker, upload):
    host = emptied(0, marker=marker)
    needed = upload + DATABASE + 2 * SEGMENT
    assert_needs(lambda host: check_room_for_snapshot(host, DATABASE, is_staged=False), host, needed)
    assert check_room_for_snapshot(with_free_bytes(host, 0), DATABASE, is_staged=True) == []


@pytest.mark.parametrize(("size", "codes"), [(2 * GIB - 1, []), (2 * GIB, ["quota-too-small"])])
def test_a_snapshot_must_be_smaller_than_the_quota(size, codes):
    assert [problem.code for problem in check_room_for_snapshot(emptied(0), size, is_staged=True)] == codes


def test_a_snapshot_above_the_quota_is_refused_with_both_sizes():
    [problem] = check_room_for_snapshot(emptied(0), 3 * GIB, is_staged=True)
    assert f"has {3 * GIB} bytes, and the quota on this host is {2 * GIB}." in problem.headline


def test_the_advised_quota_is_set_where_the_member_reads_it():
    text = f"{units.YAML_TEXT}quota-backend-bytes: {GIB}\n"
    start = units.unit(f"ExecStart=/usr/bin/etcd --config-file {units.YAML}")
    host = replace(FULL, conf=units.parsed({units.OWN: start, units.YAML: text}))
    [problem] = check_quota(host, host)
    assert f"In {units.YAML}, set `quota-backend-bytes: {8 * GIB}`" in problem.remedy
    assert "daemon-reload" not in problem.remedy

    host = replace(FULL, conf=units.parsed({units.OWN: units.unit(f"ExecStart=/usr/bin/etcd{units.flags()}")}))
    [problem] = check_quota(host, host)
    assert f"In {units.OWN}, append `{FLAG}{8 * GIB}`" in problem.remedy
    assert "systemctl daemon-reload" in problem.remedy

    host = in_container(FULL)
    [problem] = check_quota(host, host)
    assert str(8 * GIB) in problem.remedy
    assert "--quota SIZE" not in problem.remedy
    assert "sed -i" not in problem.remedy
