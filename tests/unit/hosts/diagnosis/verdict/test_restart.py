"""Which stopped members a run starts, what it replaces afterwards, and when it refuses."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.preflight.start_failures import start_obstacles
from requorum.hosts.diagnosis.preflight.stopped import EXITS
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.state.ending import Ending
from requorum.hosts.procedures.registry import capabilities_of, uncorrected
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    names,
    node,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.verdict.stopped_members import codes, diagnosed, run_for, start_marker, with_machine


def test_newest_wal_starts_first_and_the_emptied_member_is_replaced() -> None:
    found = diagnosed(stopped(0), stopped(1, data(1, last=(2, 105))), emptied(2))
    assert (found.verdict, found.acts, found.to_start) == (Verdict.RESTARTABLE, True, names(1, 0))
    assert found.others == found.joiners == names(2)
    assert [member.id for member in found.removals] == [node(2)]


def test_learner_keeps_its_data_and_is_promoted() -> None:
    listed = members(0, 1, 2, learners=[2])
    found = diagnosed(*(stopped(n, data(n, listed)) for n in range(3)))
    assert (found.acts, found.members, found.joiners) == (True, names(0, 1), names(2))
    assert (found.others, found.removals) == ((), ())


def test_emptied_learner_is_replaced() -> None:
    listed = members(0, 1, 2, learners=[2])
    found = diagnosed(stopped(0, data(0, listed)), stopped(1, data(1, listed)), emptied(2))
    assert found.others == found.joiners == names(2)
    assert [member.id for member in found.removals] == [node(2)]


def test_only_member_is_started() -> None:
    found = diagnosed(stopped(0, data(0, members(0))))
    assert (found.acts, found.to_start) == (True, names(0))


def test_intact_majority_is_started_although_the_inventory_names_one_of_it_as_survivor() -> None:
    hosts = (stopped(0), stopped(1), emptied(2))
    diagnosis = diagnose(inventory(survivor=0), survey(*hosts), capabilities=capabilities_of(run_for(*hosts)))
    assert (diagnosis.verdict, diagnosis.to_start) == (Verdict.RESTARTABLE, names(0, 1))


@pytest.mark.parametrize("marker", [None, start_marker()], ids=["first run", "resumed"])
def test_member_is_started_next_to_a_quorum(marker: Marker | None) -> None:
    found = diagnosed(healthy(0, marker=marker), stopped(1, marker=marker), healthy(2))
    assert (found.acts, found.to_start, found.joiners, found.removals, found.missing) == (True, names(1), (), (), ())


def test_running_members_are_not_started() -> None:
    assert diagnosed(leaderless(0), stopped(1), stopped(2)).to_start == names(1, 2)
    assert codes(diagnosed(leaderless(0), leaderless(1), leaderless(2))) == ["members-stopped"]
    assert codes(diagnosed(healthy(0), leaderless(1), healthy(2))) == ["member-stopped"]


@pytest.mark.parametrize("lost", [(), (2,)])
def test_unreachable_member_is_removed_only_if_declared_lost(lost: tuple[int, ...]) -> None:
    resumed = [healthy(n, marker=start_marker()) for n in (0, 1)]
    for hosts in ([stopped(0), stopped(1)], resumed):
        found = diagnosed(*hosts, unreachable(2), lost=lost)
        assert (found.acts, found.missing) == (True, names(2))
        assert [member.id for member in found.removals] == [node(n) for n in lost]


def test_no_member_is_replaced_while_another_is_in_doubt() -> None:
    five = members(*range(5))
    found = diagnosed(*(stopped(n, data(n, five)) for n in range(3)), emptied(3), unreachable(4))
    assert not found.acts
    assert [problem.host for problem in found.problems] == [name(3), name(4)]


@pytest.mark.parametrize("peers", [(healthy(0), healthy(2)), (stopped(0), stopped(2))], ids=["quorum", "no quorum"])
@pytest.mark.parametrize(
    ("host", "code"),
    [
        (with_machine(stopped(1), ports=frozenset({2380})), "port-in-use"),
        (with_machine(stopped(1), data_free=0), "data-no-space"),
        (with_machine(stopped(1), etcd_version=""), "etcd-missing"),
        (stopped(1, masked=True), "unit-masked"),
    ],
)
def test_cause_outside_etcd_is_refused(peers: tuple[HostFacts, ...], host: HostFacts, code: str) -> None:
    found = diagnosed(host, *peers)
    assert (found.acts, codes(found)) == (False, [code])


@pytest.mark.parametrize(("written_by", "is_refused"), [("3.5.0", True), ("3.4.0", False), ("3.3.0", False)])
def test_binary_older_than_the_data_is_refused(written_by: str, is_refused: bool) -> None:
    own = data(1)
    assert own.db is not None
    host = stopped(1, replace(own, db=replace(own.db, cluster_version=written_by)))
    for problems in (diagnosed(stopped(0), host, stopped(2)).problems, start_obstacles(host)):
        assert [problem.code for problem in problems] == ["etcd-older-than-data"] * is_refused
        assert [problem.host for problem in problems] == [name(1)] * is_refused
        assert all("3.4.23" in one.summary and "Install etcd 3.5" in one.remedy for one in problems)


def test_owner_is_corrected_for_a_forced_start() -> None:
    survivor = with_machine(stopped(0), wrong_owner="/var/lib/etcd/member")
    run = run_for(survivor, emptied(1), emptied(2))
    assert run.current_diagnosis.verdict is Verdict.LOST
    assert [problem.code for problem in start_obstacles(survivor)] == ["data-permissions"]
    assert uncorrected(run, start_obstacles(survivor)) == []


def test_members_that_return_before_the_forced_start_are_started() -> None:
    found = diagnosed(stopped(0, marker=recovery_marker()), stopped(1), stopped(2))
    assert (found.verdict, found.acts, found.to_start) == (Verdict.RESTARTABLE, True, names(0, 1, 2))


def exiting_after_a_wait(n):
    facts = stopped(n)
    return replace(facts, ending=Ending(at=facts.machine.clock, seconds=60, status=1, times=3))


def test_member_that_exits_after_a_wait_is_started_only_if_another_start_can_give_it_a_quorum():
    helped = diagnosed(exiting_after_a_wait(0), stopped(1), emptied(2))
    assert (helped.acts, helped.to_start) == (True, names(0, 1))
    refused = diagnosed(exiting_after_a_wait(0), exiting_after_a_wait(1), emptied(2))
    assert not refused.acts
    assert tuple(problem.host for problem in refused.problems if problem.code == EXITS) == names(0, 1)


def test_intact_member_that_was_declared_lost_is_started_and_not_removed():
    diagnosis = diagnosed(healthy(0), healthy(1), stopped(2), lost=(2,))
    assert (diagnosis.acts, diagnosis.to_start) == (True, names(2))
    assert (diagnosis.removals, diagnosis.joiners, diagnosis.others) == ((), (), ())
