"""What a preview and a drill assume of a healthy cluster, and when they are refused. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.plugin.exercises import assume_outage
from requorum.hosts.procedures.preview import list_variables
from requorum.plugin.output.confirm import NotConfirmedError
from requorum.run.diagnosis import Exercise
from requorum.run.verdict import Verdict
from tests.unit.builders import conf, emptied, healthy, leaderless, members, name, names, recovery_marker, stopped
from tests.unit.hosts.procedures.quota.full_members import HEALTHY


def exercise(run, **request):
    run.request = replace(run.request, **request)
    assume_outage(run)
    return run.current_diagnosis


@pytest.mark.parametrize(
    ("lost", "verdict"), [((0, 1), Verdict.LOST), ((1, 2), Verdict.LOST), ((0,), Verdict.DEGRADED)]
)
def test_a_preview_recovers_from_the_hosts_that_are_left(examine, lost, verdict):
    diagnosis = exercise(examine(*HEALTHY), assume_lost=names(*lost))
    assert (diagnosis.verdict, diagnosis.reported_verdict) == (verdict, Verdict.HEALTHY)
    assert diagnosis.joiners == names(*lost)
    assert diagnosis.survivor not in names(*lost)


def test_a_drill_stops_a_majority_without_its_survivor(examine):
    diagnosis = exercise(examine(*HEALTHY), drill=True)
    assert sorted([diagnosis.survivor, *diagnosis.plan(Exercise).hosts]) == list(names(0, 1, 2))
    assert diagnosis.bump.amount, "The confirmation has to announce the bump."


@pytest.mark.parametrize(
    ("hosts", "asked", "reason"),
    [
        (HEALTHY, {"assume_lost": names(0, 1, 2)}, "only a restore"),
        ([healthy(0), healthy(1), stopped(2)], {"assume_lost": names(0)}, "needs a healthy cluster"),
        ([healthy(0), healthy(1), stopped(2)], {"drill": True}, "needs a healthy cluster"),
        ([leaderless(0), emptied(1), emptied(2)], {"drill": True}, "needs a healthy cluster"),
        (
            [healthy(0, members(0, 1)), healthy(1, members(0, 1)), emptied(2)],
            {"drill": True},
            "needs a healthy cluster",
        ),
    ],
)
def test_an_exercise_needs_a_healthy_cluster_and_a_survivor(examine, hosts, asked, reason):
    with pytest.raises(NotConfirmedError, match=reason):
        exercise(examine(*hosts), **asked)


@pytest.mark.parametrize("setting", [{"keep_tail": False}, {"survivor": name(1)}])
def test_a_drill_is_refused_if_a_setting_could_lose_writes(examine, setting):
    run = examine(*HEALTHY)
    run.inventory = replace(run.inventory, etcd=replace(run.inventory.etcd, **setting))
    with pytest.raises(NotConfirmedError, match=next(iter(setting))):
        exercise(run, drill=True)


def test_a_drill_is_refused_if_its_members_could_not_be_told_from_emptied_ones(examine):
    run = examine(*HEALTHY)
    run.diagnosis = replace(run.current_diagnosis, never_written=True)
    with pytest.raises(NotConfirmedError, match="at least one key"):
        exercise(run, drill=True)


@pytest.mark.parametrize(("is_drill", "verdict"), [(True, Verdict.LOST), (False, Verdict.RESTARTABLE)])
def test_only_a_drill_forces_a_cluster_whose_majority_could_be_started(examine, is_drill, verdict):
    hosts = [leaderless(0), stopped(1, fenced=True), stopped(2, fenced=True)]
    if is_drill:
        marker = replace(recovery_marker(), survivor=name(0), members=member_lines(healthy(0)), drill=True)
        hosts = [replace(facts, marker=marker_for(healthy(n), marker)) for n, facts in enumerate(hosts)]
    assert examine(*hosts).current_diagnosis.verdict is verdict


def test_the_commands_by_hand_get_the_file_of_each_host_that_they_fit(examine):
    own_wal = replace(healthy(2), conf=conf(2, ETCD_WAL_DIR="/wal"))
    run = examine(healthy(0), healthy(1), own_wal)
    exercise(run, assume_lost=names(0, 1))
    assert ["\nCONF=/etc/etcd/etcd.conf\n" in line for _, line in list_variables(run)] == [True, True, False]
