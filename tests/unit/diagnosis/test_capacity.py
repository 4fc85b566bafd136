"""A survivor whose database has reached its quota: known before it is forced, and what to type."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum import operations
from requorum.changes import DisarmNoSpace
from requorum.diagnosis.capacity import SEGMENT, check_capacity, check_quota
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.etcd.config.env_file import PATH
from requorum.etcd.storage.backend import Alarm
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.host import HostFacts
from tests.unit.builders import (
    answers,
    conf,
    data,
    deaf,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    mark,
    members,
    process,
    stopped,
    survey,
)

GIB = 1 << 30


def raised(kind: str = "NOSPACE") -> DataDir:
    """Data with an alarm; its database is as large as a quota is where none is set, if that is the alarm."""
    found = data(0)
    assert found.db is not None
    return replace(found, db=replace(found.db, alarms=(Alarm(1, kind),), size=2 * GIB if kind == "NOSPACE" else 20480))


def with_quota(host: HostFacts, quota: str) -> HostFacts:
    return replace(host, conf=conf(0, ETCD_QUOTA_BACKEND_BYTES=quota))


FULL = deaf(0, raised())


@pytest.mark.parametrize("quota", ["", "0", "2147483648", str(2 * GIB + 1000)])
def test_a_quota_that_is_reached_is_known_before_the_force(quota: str) -> None:
    [problem] = check_quota(with_quota(FULL, quota), FULL)
    assert "its database has 2147483648 bytes" in problem
    assert "-e '$a ETCD_QUOTA_BACKEND_BYTES=8589934592' -e" in problem


@pytest.mark.parametrize("quota", ["8589934592", "-1"])
def test_with_a_larger_quota_the_recovery_lifts_the_alarm(quota: str) -> None:
    host = with_quota(FULL, quota)
    assert check_quota(host, host) == []
    assert operations.etcd.disarm_nospace(host) == [DisarmNoSpace(host.name)]


def test_a_flag_wins_over_the_variable() -> None:
    host = with_quota(FULL, str(8 * GIB))
    flagged = replace(host, unit=replace(host.unit, exec_start="/usr/bin/etcd --quota-backend-bytes=2147483648"))
    [problem] = check_quota(flagged, flagged)
    assert "--quota-backend-bytes=8589934592 on etcd's command line" in problem


def test_a_joiner_with_a_small_quota_would_raise_it_again() -> None:
    [problem] = check_quota(emptied(1), with_quota(FULL, "8589934592"))
    assert "the database of etcd-0.example.com has 2147483648 bytes, and the quota here is 2147483648" in problem


def test_without_an_alarm_nothing_is_asked() -> None:
    for host in (deaf(0), healthy(0), facts(0)):
        assert check_quota(host, host) == check_quota(emptied(1), host) == []
        assert operations.etcd.disarm_nospace(host) == []


def of_size(size: int, host: HostFacts, quota: str = "") -> HostFacts:
    """A member that answers, or data at rest, without an alarm."""
    host = with_quota(host, quota)
    if host.api.status is not None:
        return replace(host, api=replace(host.api, status=replace(host.api.status, db_bytes=size)))
    assert host.data is not None
    assert host.data.db is not None
    return replace(host, data=replace(host.data, db=replace(host.data.db, size=size)))


@pytest.mark.parametrize("survivor", [healthy(0), deaf(0)])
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
def test_a_joiner_whose_quota_would_stop_all_writes(
    survivor: HostFacts, size: int, of_survivor: str, of_joiner: str, refused: bool
) -> None:
    """It raised NOSPACE for the whole cluster at the first write that it applied, and no alarm had been there."""
    found = check_quota(with_quota(emptied(1), of_joiner), of_size(size, survivor, of_survivor))
    assert [f"has {size} bytes, and the quota here is 2147483648: once etcd" in problem for problem in found] == (
        [True] * refused
    )
    assert all("-e '$a ETCD_QUOTA_BACKEND_BYTES=8589934592' -e" in problem for problem in found)


def test_a_survivor_above_its_quota_is_refused_only_where_it_is_started_again() -> None:
    """A quorum that serves has another quota than the file says; one that nearly reached its own goes on with it."""
    assert check_quota(*[of_size(3 * GIB, healthy(0))] * 2) == []
    assert check_quota(*[of_size(2 * GIB - 4096, deaf(0))] * 2) == []
    [problem] = check_quota(*[of_size(2 * GIB, deaf(0))] * 2)
    assert "its database has 2147483648 bytes" in problem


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
def test_a_quota_on_the_command_line_however_it_is_written(line: str, given: str, in_conf: str, refused: bool) -> None:
    """What was told to be typed was there already, and the recovery was refused for good."""
    survivor = with_quota(of_size(3 * GIB, deaf(0)), in_conf)
    argv = tuple(filter(None, ("/usr/bin/etcd", given)))
    survivor = replace(
        survivor, unit=replace(survivor.unit, exec_start=line), processes=(replace(process(), argv=argv),)
    )
    assert bool(check_quota(survivor, survivor)) == refused


@pytest.mark.parametrize(("quota", "refused"), [(8 * GIB, False), (GIB, True)])
def test_a_quota_in_a_variable_for_the_command_line(quota: int, refused: bool) -> None:
    """Etcd is stopped. From 3.4 on it would not start with ETCD_QUOTA_BACKEND_BYTES beside the flag, as was told to be typed."""
    survivor = of_size(3 * GIB, stopped(0))
    line = replace(survivor.unit, exec_start="/usr/bin/etcd $DAEMON_ARGS")
    survivor = replace(survivor, unit=line, conf=conf(0, DAEMON_ARGS=f'"{FLAG}{quota}"'))
    found = check_quota(survivor, survivor)
    assert ["on etcd's command line" in problem for problem in found] == [True] * refused


def test_a_joiner_has_room_for_the_survivor_s_data() -> None:
    survivor = of_size(3 * GIB, deaf(0))
    need = 3 * GIB + SEGMENT
    for free, refused in ((need, False), (need - 1, True)):
        found = check_capacity(replace(emptied(1), machine=machine(1, data_free=free)), survivor)
        assert [f"has {free} bytes free; the data of {survivor.name}" in problem for problem in found] == [
            True
        ] * refused


@pytest.mark.parametrize(
    ("at", "words"),
    [
        ("/var/lib/etcd/member", "mount it at /var/lib/etcd, with all it holds in a folder `member`"),
        ("/var/lib/etcd/member/wal", "&& mv -T /var/lib/etcd/member/wal.copy /var/lib/etcd/member/wal`"),
        ("/log", f"ETCD_WAL_DIR=/log/wal in {PATH}, and have etcd's user own /log, too"),
        ("/var/lib/etcd/snapshots", "`umount /var/lib/etcd/snapshots`, and mount it elsewhere"),
    ],
)
def test_a_file_system_within_a_joiner_s_data(at: str, words: str) -> None:
    """It could not be moved, or was mounted over the new log at the next boot; etcd makes no log in a mount point."""
    settings = conf(1, ETCD_WAL_DIR="/log") if at == "/log" else conf(1)
    [problem] = check_capacity(replace(emptied(1), conf=settings, machine=machine(1, mounted_within=(at,))), deaf(0))
    assert f"a file system is mounted at {at}, " in problem
    assert words in problem


@pytest.mark.parametrize("kind", ["NOSPACE", "CORRUPT"])
def test_a_status_without_alarms_proves_none(kind: str) -> None:
    """That of etcd 3.2 and 3.3 has none: a survivor that has run since before the loss answers with it."""
    host = deaf(0, raised(kind))
    quiet = replace(host, api=replace(answers(0, members(0)), members=None, linear=False))
    assert host.data is not None
    assert host.data.db is not None
    quiet = of_size(host.data.db.size, quiet)
    assert [kind in problem for problem in check_quota(quiet, quiet)] == [True]
    assert operations.etcd.disarm_nospace(quiet) == ([DisarmNoSpace(host.name)] if kind == "NOSPACE" else [])


def test_whose_data_is_right_nobody_knows() -> None:
    corrupt = deaf(0, raised("CORRUPT"))
    [problem] = check_quota(corrupt, corrupt)
    assert "CORRUPT is raised" in problem
    assert check_quota(emptied(1), corrupt) == []


@pytest.mark.parametrize(
    ("forced", "remembered", "verdict"),
    [(True, True, Verdict.UNFINISHED), (False, True, Verdict.UNFINISHED), (False, False, Verdict.RESTARTABLE)],
)
def test_a_run_that_was_cut_after_the_force_is_carried_on(forced: bool, remembered: bool, verdict: Verdict) -> None:
    """It lifts the alarm in step 44, whether etcd was started without the force by then, or not.

    Any other cluster has to be given space by hand.
    """
    api = answers(0, members(0))
    assert api.status is not None
    full = replace(api, status=replace(api.status, errors=("memberID:1 alarm:NOSPACE ",)))
    host = facts(0, api=full, processes=(process(forced=forced),), marker=mark())
    found = diagnose(inventory(1), survey(replace(host, forced_by=mark() if remembered else None)))
    assert (found.verdict, found.path) == (verdict, remembered)
