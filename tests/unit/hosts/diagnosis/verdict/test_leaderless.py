"""Members that have their data and do not serve: what is restarted, what is refused, and what follows a failed start."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts import operations
from requorum.hosts.changes.restart import KillHung
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.activity import Activity, State
from requorum.hosts.facts.network.peers import Outcome
from requorum.hosts.launchers.facts.process import parse_open_files
from requorum.hosts.procedures.start.procedure import StartRepair
from requorum.hosts.survey.leaderless import should_have_leader
from requorum.run.verdict import Verdict
from tests.unit.builders import data, emptied, healthy, leaderless, name, names, stopped
from tests.unit.hosts.diagnosis.verdict.leaderless_members import after_start, running, with_survivor
from tests.unit.hosts.diagnosis.verdict.stopped_members import codes, diagnosed, run_for
from tests.unit.pods import container_unit, pod_unit


@pytest.mark.parametrize("peers", [(healthy(0), healthy(2)), (running(0), emptied(2))], ids=["quorum", "no quorum"])
def test_only_a_hung_process_is_restarted(peers: tuple[HostFacts, ...]) -> None:
    found = diagnosed(running(1, State.HUNG), *peers)
    assert (found.acts, found.to_start, found.settling) == (True, names(1), False)
    assert codes(diagnosed(running(1, State.BUSY), *peers))[-1] == "member-busy"
    stuck = diagnosed(running(1, State.STUCK_IN_IO), *peers).problems[-1]
    assert (stuck.code, "/dev/sdb on /srv" in stuck.summary) == ("disk-not-responding", True)
    assert [one.code for one in StartRepair(run_for(running(1, State.HUNG), *peers)).findings()] == ["member-hung"]


def test_fence_kills_only_a_hung_process() -> None:
    for unit in (leaderless(0).unit, container_unit(), pod_unit()):
        for state in State:
            changes = operations.fence.fence_host(replace(running(0, state), unit=unit))
            assert any(isinstance(one, KillHung) for one in changes) is (state is State.HUNG)


def test_process_with_deleted_files_is_never_killed() -> None:
    process = replace(
        leaderless(1).processes[0], only_open=parse_open_files("7 /var/lib/etcd/member/snap/db (deleted)//")
    )
    host = replace(leaderless(1), processes=(process,), activity=Activity(process, State.HUNG))
    assert not diagnosed(healthy(0), host, healthy(2)).to_start
    assert not any(isinstance(one, KillHung) for one in operations.etcd.stop(host))


@pytest.mark.parametrize("outcome", [one for one in Outcome if one not in (Outcome.ANSWERED, Outcome.CONNECTED)])
def test_blocked_network_is_never_worked_around(outcome: Outcome) -> None:
    hosts = [after_start(running(n, outcome=outcome)) for n in range(3)]
    for found in (with_survivor(*hosts, accept_loss=True), diagnosed(healthy(0), hosts[1], healthy(2))):
        assert codes(found) == ["peer-port-blocked"]
        assert f"{name(1)}  {name(2)}  https://{name(2)}:2380  {outcome.value}" in found.problems[0].summary


def test_without_a_cause_the_errors_are_quoted_and_a_survivor_can_be_forced() -> None:
    hosts = [running(n) for n in range(3)]
    (problem,) = diagnosed(*hosts).problems
    assert all(f"error of m{n}" in problem.summary for n in range(3))
    assert not problem.decisions
    assert with_survivor(*hosts).verdict is Verdict.LOST
    assert not diagnosed(healthy(0), hosts[1], healthy(2)).problems[0].decisions


def test_running_member_is_not_replaced_because_a_start_has_not_helped() -> None:
    (problem,) = diagnosed(healthy(0), after_start(running(1)), healthy(2)).problems
    assert (problem.code, problem.decisions) == ("member-stopped", Decisions())
    assert "--replace" not in problem.remedy
    assert "restart" not in problem.remedy


def test_force_after_a_failed_start_needs_the_loss_accepted() -> None:
    hosts = running(0), after_start(stopped(1, data(1, last=(2, 105)))), emptied(2)
    assert diagnosed(*hosts).to_start == names(1)
    assert [one.decisions for one in with_survivor(*hosts).problems] == [Decisions(survivor=name(0), accept_loss=True)]
    assert with_survivor(*hosts, accept_loss=True).acts


def test_named_survivor_is_not_forced_while_a_start_can_help() -> None:
    assert with_survivor(stopped(0), stopped(1), emptied(2), accept_loss=True).to_start == names(0, 1)


def test_ordinary_states_are_not_probed() -> None:
    assert not should_have_leader([healthy(0), healthy(1), stopped(2)])
    assert not should_have_leader([leaderless(0), stopped(1), emptied(2)])
    assert should_have_leader([leaderless(0), leaderless(1)])
    assert should_have_leader([healthy(0), healthy(1), leaderless(2)])


def test_a_locked_database_is_refused_only_if_the_cluster_needs_it() -> None:
    locked = running(1, State.LOCKED_OUT)
    assert codes(diagnosed(running(0), locked, emptied(2)))[-1] == "data-locked"
    assert codes(diagnosed(healthy(0), locked, healthy(2))) == ["data-locked"]
    restart = diagnosed(stopped(0), locked, stopped(2))
    assert (restart.acts, restart.to_start) == (True, names(0, 2))
    assert with_survivor(running(0), locked, emptied(2)).acts
    assert "data-locked" in codes(with_survivor(running(0, State.LOCKED_OUT), running(1), emptied(2)))
