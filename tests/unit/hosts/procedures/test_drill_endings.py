"""A drill refuses while the cluster serves, and can be ended after any failure. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.audit.journal.records import StepBegan
from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.fetched import CopyPlaces
from requorum.common.request import Request
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.hosts import check_backup_space
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine.requirements import Disk
from requorum.hosts.facts.marker import parse
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.plugin.exercises import assume_outage
from requorum.hosts.recovery.fixtures.cluster import Cluster, LaterSurvey
from requorum.internal import forced_start
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import STOPPED_SERVING, outcome
from requorum.plugin.output.confirm import NotConfirmedError
from requorum.plugin.screens.next_step import Stop, with_next_step
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import INSPECT_HOST
from requorum.remote.probes.disk import Room
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    leaderless,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.procedures.quota.full_members import HEALTHY, codes

MARKER = replace(recovery_marker(), members=member_lines(healthy(0)), drill=True, uninspected=names(0))
MB = 10**6


@pytest.fixture(autouse=True)
def typed_drill(monkeypatch):
    typed = ("requorum", "recover", "-i", "prod.yaml", "--drill")
    monkeypatch.setattr(invocation, "_current", Request(inventory="prod.yaml", typed=typed, drill=True))


def leader():
    return leaderless(0, marker=marker_for(healthy(0), MARKER))


def follower(n, *, before_force=True):
    return replace(stopped(n, fenced=True), marker=marker_for(healthy(n), MARKER, before_force=before_force))


def end(run, monkeypatch, *hosts, status=1, failures=()):
    """Return the last record of a run whose final survey finds these hosts."""
    later = survey(*hosts)
    serving = tuple(host.name for host in hosts if hasattr(host, "api") and host.api.is_healthy)
    diagnosis = replace(diagnose(run.inventory, later), serving=serving).with_plan(LaterSurvey(later))
    monkeypatch.setattr(Cluster, "diagnose_again", lambda *_, **__: diagnosis)
    run.journal.path.touch()
    final = cluster_of(run).diagnose_at_end()
    return with_next_step(outcome(run, final, stopped=False, status=status), run, Stop(failures), final)


def test_the_room_for_a_drill_includes_its_snapshot(examine):
    facts = healthy(0)
    disks = tuple(Disk(place, 1, 0, Room(0)) for place in ("data", "backup"))
    provisions = replace(facts.machine.provisions, disks=disks)
    machine = replace(
        facts.machine, data_used=100 * MB, data_free=230 * MB, backup_free=230 * MB, provisions=provisions
    )
    api = replace(facts.api, status=replace(facts.api.status, db_bytes=40 * MB))
    run = examine(replace(facts, machine=machine, api=api), healthy(1), healthy(2))
    assert check_backup_space(run.reached[name(0)], may_have_tail=False) == []

    run.request = replace(run.request, drill=True)
    assume_outage(run)

    problem = check_backup_space(run.reached[name(0)], may_have_tail=False)[0]
    assert "has 230 MB free, and needs 240 MB for a snapshot and" in problem.summary


def test_a_member_that_may_not_start_again_is_not_stopped(examine):
    damaged = replace(healthy(1), live_data=data(1, error="the WAL has a wrong checksum"))
    run = examine(*HEALTHY)
    run.survey = survey(healthy(0), damaged, healthy(2))
    run.request = replace(run.request, drill=True)
    with pytest.raises(NotConfirmedError, match="wrong checksum"):
        assume_outage(run)


@pytest.mark.parametrize("lost", [(), names(0)])
def test_the_stopped_members_are_started_if_the_leader_dies(examine, lost):
    run = examine(unreachable(0), follower(1), follower(2), lost=lost)
    diagnosis = run.current_diagnosis
    assert codes(run) == []
    assert diagnosis.verdict is Verdict.RESTARTABLE
    assert sorted(diagnosis.to_start) == list(names(1, 2))
    assert "forced" not in diagnosis.loss
    assert not run.is_drill
    assert not run.marker.forces
    assert run.marker.uninspected == ()


def test_a_quorum_is_started_if_a_stopped_member_dies(examine):
    diagnosis = examine(leader(), follower(1), unreachable(2)).current_diagnosis
    assert (diagnosis.verdict, diagnosis.to_start, diagnosis.acts) == (Verdict.RESTARTABLE, names(1), True)


@pytest.mark.parametrize("hosts", [(unreachable(0), follower(1), follower(2)), (leader(), follower(1), unreachable(2))])
def test_an_abort_does_not_wait_for_a_dead_host(examine, hosts):
    run = examine(*hosts, mode="abort")
    assert codes(run) == []
    assert f"{name(1)}: Lift the fence. Start etcd." in run.rollback_plan.actions


def test_no_member_is_started_once_the_unreachable_leader_may_have_been_forced(examine):
    hosts = (unreachable(0), follower(1), follower(2, before_force=False))
    assert codes(examine(*hosts)) == ["forced-data-unavailable"]
    assert "abort-survivor-unreachable" in codes(examine(*hosts, mode="abort"))


def test_the_stopped_members_learn_of_the_forced_start(examine):
    run = examine(leader(), follower(1), follower(2))
    writes = forced_start.announce_in_drill(Cluster(run))
    assert [write.host for write in writes] == list(names(1, 2))
    assert all(parse(write.content).may_have_forced for write in writes)


@pytest.mark.parametrize(
    ("hosts", "arguments"),
    [
        ((leader(), follower(1), follower(2)), "abort -i prod.yaml"),
        ((unreachable(0), follower(1), follower(2)), "abort -i prod.yaml"),
        ((leader(), unreachable(1), follower(2)), "abort -i prod.yaml"),
        ((emptied(0, marker=leader().marker), follower(1), follower(2)), "recover -i prod.yaml"),
        (
            (unreachable(0), follower(1, before_force=False), follower(2, before_force=False)),
            f"recover -i prod.yaml --lost {name(0)}",
        ),
    ],
)
def test_the_next_step_of_a_failed_drill_brings_the_cluster_back(examine, monkeypatch, hosts, arguments):
    run = examine(leader(), follower(1), follower(2), mode="recovery")
    run.request = replace(run.request, drill=True)
    assert end(run, monkeypatch, *hosts).next_command == f"requorum {arguments}"


@pytest.mark.parametrize("has_backup", [True, False])
def test_a_restore_is_advised_if_the_survivor_dies_with_the_only_data(examine, monkeypatch, tmp_path, has_backup):
    run = examine(leader(), follower(1), follower(2), mode="recovery")
    run.request = replace(run.request, drill=True)
    copies = tmp_path / "copies"
    copies.mkdir()
    run.places = CopyPlaces(copies, copies, is_encrypted=False)
    expected = f"requorum plan -i prod.yaml --lost {name(0)}"
    if has_backup:
        (copies / f"{name(0)}-data.tar.gz").touch()
        expected = f"requorum recover -i prod.yaml --restore {copies} --lost {name(0)}"
    joiners = [replace(emptied(n), marker=follower(n, before_force=False).marker) for n in (1, 2)]
    assert end(run, monkeypatch, unreachable(0), *joiners).next_command == expected


@pytest.mark.parametrize(("step", "advises_abort"), [("test_fence", True), ("test_force_new_cluster", False)])
def test_an_interrupted_drill_advises_an_abort_until_the_forced_start(examine, step, advises_abort):
    run = examine(leader(), follower(1), follower(2), mode="recovery")
    run.journal.path.touch()
    run.journal.add(StepBegan(f"{step}[{name(0)}]", name(0)))
    ended = with_next_step(outcome(run, None, stopped=True), run, Stop())
    assert (" abort " in ended.next_command) is advises_abort


def test_an_abort_of_a_drill_fails_if_the_cluster_stays_down(examine, monkeypatch):
    run = examine(leader(), follower(1), follower(2), mode="abort")
    ended = end(run, monkeypatch, leaderless(0), stopped(1), stopped(2), status=0)
    assert (ended.exit, ended.next_command) == (1, "requorum recover -i prod.yaml")


def test_a_decision_about_a_real_failure_is_advised_without_the_flag_of_the_drill():
    assert invocation.again(Decisions(replace=("a",))) == "requorum recover -i prod.yaml --replace a"


def test_an_ending_says_that_the_cluster_has_stopped_serving(examine, monkeypatch):
    run = examine(*HEALTHY, mode="recovery")
    ended = end(run, monkeypatch, leaderless(0, data(0, members(0, 1))), unreachable(1))
    assert ended.answer.startswith(STOPPED_SERVING)
    assert ended.next_command == f"requorum recover -i prod.yaml --lost {name(1)}"


def test_an_ending_names_the_member_whose_stop_has_ended_the_quorum(examine, monkeypatch):
    two = members(0, 1)
    failure = Failure("action", "state unknown", name(0), "a removal", ("a timeout",), (INSPECT_HOST,))
    hosts = (leaderless(0, data(0, two)), stopped(1, data(1, two)))
    ended = end(examine(*HEALTHY, mode="recovery"), monkeypatch, *hosts, failures=[failure])
    assert ended.answer.startswith(STOPPED_SERVING)
    assert "etcd is inactive" in ended.causes[0]
    assert ended.next_step == "To bring the cluster back, run:"


@pytest.mark.parametrize("hosts", [(healthy(0), healthy(1), unreachable(2)), tuple(map(unreachable, range(3)))])
def test_an_ending_does_not_claim_an_outage_that_it_has_not_seen(examine, monkeypatch, hosts):
    assert STOPPED_SERVING not in end(examine(*HEALTHY, mode="recovery"), monkeypatch, *hosts).answer
