"""When a change of the members is planned work, and when `--retire` is refused or left for later. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.unfinished_repairs import PostponedRepairs
from requorum.hosts.diagnosis.verdict.postponed import JOIN, PostponedWork, with_postponed
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Decided
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.maintenance import is_maintenance
from requorum.hosts.procedures.members import operations
from requorum.hosts.recovery.roles import Role
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import (
    STOPPED,
    emptied,
    healthy,
    leaderless,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    unreachable,
)
from tests.unit.hosts.procedures.quota.full_members import FULL, HEALTHY, codes

TWO = [healthy(number, members(0, 1)) for number in (0, 1)]
WITHOUT_FIRST = [healthy(number, members(1, 2)) for number in (1, 2)]


def begun(*hosts: HostFacts) -> list[HostFacts]:
    """Return the hosts with the markers of a run that retires host 0, which is also its survivor."""
    marker = replace(
        recovery_marker(),
        survivor=name(0),
        forces=False,
        members=member_lines(healthy(0)),
        repairs=(RepairWork("members", names(0, 2)),),
        decided=Decided((f"--retire {name(0)}",)),
    )
    return [replace(facts, marker=marker_for(healthy(n), marker)) for n, facts in enumerate(hosts)]


@pytest.mark.parametrize(
    ("hosts", "retire", "final"),
    [
        pytest.param([*TWO, emptied(2)], (), names(0, 1, 2), id="growth"),
        pytest.param(HEALTHY, names(2), names(0, 1), id="shrinking"),
        pytest.param([*TWO, emptied(2)], names(0, 1), names(2), id="move"),
    ],
)
def test_a_healthy_cluster_changes_its_members_as_maintenance(examine, hosts, retire, final):
    run = examine(*hosts, retire=retire)
    assert (codes(run), run.acts, run.current_diagnosis.is_planned) == ([], True, True)
    assert run.hosts(Role.FINAL_MEMBERS) == final
    assert not set(retire) & set(run.hosts(Role.OTHERS)), "The ordinary fence comes before the joins."
    assert is_maintenance(run)


@pytest.mark.parametrize(
    "hosts",
    [[*HEALTHY[:2], emptied(2)], [*TWO, stopped(2)], [*TWO, emptied(2, STOPPED, fenced=True)]],
    ids=["emptied member", "removed member", "left out by a recovery"],
)
def test_the_return_of_a_former_member_is_no_planned_work(examine, hosts):
    assert not examine(*hosts).current_diagnosis.is_planned


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([leaderless(0), emptied(1), emptied(2)], id="lost quorum"),
        pytest.param([*HEALTHY[:2], stopped(2)], id="stopped member"),
        pytest.param([*HEALTHY[:2], emptied(2)], id="emptied member"),
        pytest.param([*TWO, unreachable(2)], id="unreachable new host"),
        pytest.param(FULL, id="alarm"),
        pytest.param([replace(facts, marker=recovery_marker()) for facts in HEALTHY], id="unfinished recovery"),
    ],
)
def test_nothing_is_retired_from_a_cluster_with_a_fault(examine, hosts):
    run = examine(*hosts, retire=names(0))
    assert not run.acts
    assert codes(run)[0] == "retire-not-healthy"


def test_some_host_has_to_stay(examine):
    assert codes(examine(*HEALTHY, retire=names(0, 1, 2))) == ["retire-every-host"]


def test_a_resumed_run_only_fences_the_removed_survivor(examine):
    run = examine(*begun(stopped(0), *WITHOUT_FIRST))
    diagnosis = run.current_diagnosis
    assert (codes(run), diagnosis.retiring, diagnosis.joiners, diagnosis.stale_members) == ([], names(0), (), ())
    assert diagnosis.survivor != name(0)
    assert run.hosts(Role.AFFECTED) == names(0, 1, 2)
    assert operations.remove_member(run.reached[name(0)], run.reached[name(1)]) == []
    assert is_maintenance(run)


@pytest.mark.parametrize("retire", [(), names(0)], ids=["remembered", "typed"])
def test_an_interrupted_retirement_does_not_keep_members_stopped(examine, retire):
    run = examine(*begun(*map(stopped, range(3))), retire=retire)
    diagnosis = run.current_diagnosis
    assert (codes(run), set(diagnosis.to_start), diagnosis.retiring) == ([], set(names(0, 1, 2)), ())
    assert len(diagnosis.plan(PostponedRepairs).tasks) == 1


def test_clients_keep_the_old_members_if_a_join_is_postponed(examine):
    run = examine(*TWO, emptied(2), retire=names(0, 1))
    assert with_postponed(run.current_diagnosis, PostponedWork(name(2), JOIN, ""), run.inventory).retiring == ()
