"""The members table, and what a slow survey says it is waiting for."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.survey import describe_wait, last_indexes, list_members
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.readers import PendingRead
from requorum.remote.lock import HostLock
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    stopped,
    survey,
    unreachable,
)


def surveyed(directory: Path, *hosts: HostFacts | UnreachableHost) -> Run:
    run = Run("recovery", inventory(), directory, "r1", "ada@desk", 1, (), survey(*hosts))
    run.diagnosis = diagnose(run.inventory, run.survey)
    return run


def test_the_table_of_a_cluster_that_lost_quorum(tmp_path: Path) -> None:
    run = surveyed(tmp_path, leaderless(0, data(0, last=(2, 345))), emptied(1), unreachable(2))
    assert [(host, state, kept.partition(",")[0]) for host, state, kept in list_members(run)] == [
        ("host", "etcd", "data"),
        (name(0), "does not serve", "present"),
        (name(1), "has failed", "gone"),
        (name(2), "unreachable", "-"),
    ]
    assert last_indexes(run) == {name(0): 345}


def test_the_table_after_a_forced_start(tmp_path: Path) -> None:
    survivor = healthy(0, members(0))
    assert survivor.api.status is not None
    run = surveyed(tmp_path, survivor, stopped(1, fenced=True), replace(unreachable(2), alive=True))
    assert [(state, kept.partition(",")[0]) for _, state, kept in list_members(run)[1:]] == [
        ("healthy", "present"),
        ("fenced", "stale"),
        ("SSH error", "-"),
    ]
    assert last_indexes(run)[name(0)] == survivor.api.status.raft_index


@pytest.mark.parametrize("kind", ["NOSPACE", "CORRUPT"])
def test_a_member_with_an_alarm_is_not_shown_as_healthy(tmp_path: Path, kind: str) -> None:
    api = healthy(0).api
    assert api.status is not None
    status = replace(api.status, errors=(f"memberID:1 alarm:{kind}",))
    run = surveyed(tmp_path, replace(healthy(0), api=replace(api, status=status)), healthy(1), healthy(2))
    assert list_members(run)[1][1] == f"refuses writes ({kind})"


def test_only_slow_hosts_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pending = {name(0): PendingRead(what="facts", since=111.9), name(1): PendingRead(what="data", since=105.0)}
    monkeypatch.setattr(Run, "pending_hosts", lambda run: pending)
    assert describe_wait(surveyed(tmp_path, healthy(0), healthy(1), healthy(2)), 100.0, 112.0) == [
        f"for {name(1)} to send its WAL and database (7 s so far)"
    ]


def test_an_election_and_another_run_are_named(tmp_path: Path) -> None:
    lock = HostLock("aaa 7 9 2026-11-05T03:00:00Z r0 bob@desk", alive=True, busy=False)
    run = surveyed(tmp_path, replace(healthy(0), lock=lock), healthy(1), healthy(2))
    assert describe_wait(run, 100.0, 103.0) == [f"for another run to unlock {name(0)} (3 s so far)"]
    run.diagnosis = HostDiagnosis(Verdict.RESTARTABLE, (), settling=True)
    assert describe_wait(run, 100.0, 103.0) == ["for the members to elect a leader (3 s so far)"]
