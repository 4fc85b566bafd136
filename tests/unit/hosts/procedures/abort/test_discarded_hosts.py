"""An abort judges the point of no return by the kept history, and not by one that the recovery was to discard."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.assessment.capabilities import HISTORIES
from requorum.hosts.diagnosis.assessment.histories import identity
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.facts.bump import aside_id, staging_id
from requorum.hosts.facts.restore import STAGING_PREFIX, Stage
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
    name,
    node,
    recovery_marker,
    stopped,
    survey,
)
from tests.unit.hosts.diagnosis.verdict.other_history import OTHER
from tests.unit.pods import BARE, pod_unit

BEGUN = replace(recovery_marker(), members=member_lines(leaderless(0)))


def discarding(other, marker=BEGUN):
    """Return the marker of a recovery that has decided to discard the data of this host."""
    return replace(marker, repairs=(RepairWork(HISTORIES, (other.name,), ((other.name, identity(other)),)),))


def plan_for(marker, *hosts, given=None):
    marked = [replace(facts, marker=marker_for(facts, marker)) for facts in hosts]
    return plan_rollback(given or inventory(), survey(*marked))


def codes(plan):
    return [(problem.code, problem.host) for problem in plan.problems]


@pytest.mark.parametrize("kind", ["forced by hand", "forced by hand and serving"])
def test_the_removals_of_a_discarded_history_do_not_prevent_an_abort(kind):
    hosts = stopped(0), emptied(1), OTHER[kind]
    assert plan_for(discarding(OTHER[kind]), *hosts).acts
    assert codes(plan_for(BEGUN, *hosts)) == [("abort-too-late", "")]


@pytest.mark.parametrize(("kept", "restarts"), [(stopped, False), (healthy, True)])
def test_clients_are_restarted_only_if_the_kept_cluster_serves(kept, restarts):
    other = OTHER["bootstrapped and serving"]
    plan = plan_for(discarding(other, replace(BEGUN, forces=False)), kept(0), kept(1), other)
    assert (plan.acts, plan.restarts) == (True, restarts)


def test_a_discarded_host_must_be_stopped_before_the_survivor_restarts():
    survivor = replace(leaderless(0), unit=pod_unit(pod=BARE))
    other = replace(OTHER["forced by hand and serving"], unit=pod_unit())
    plan = plan_for(discarding(other), survivor, stopped(1, fenced=True), other)
    [problem] = [problem for problem in plan.problems if problem.code == "abort-empty-host-can-start"]
    assert problem.host == name(2)
    assert "has no data," not in problem.summary


def test_a_discarded_copy_does_not_stand_for_a_member_whose_host_is_not_in_the_inventory():
    """The recovery may have fenced the real host of member 2, and the abort could not lift that fence."""
    copy = replace(stopped(1, data(2)), conf=conf(1))
    plan = plan_for(discarding(copy), stopped(0), copy, given=inventory(2))
    assert codes(plan) == [("abort-member-not-in-inventory", "")]
    assert f"Member {node(2):x} " in plan.problems[0].summary


def test_a_survivor_that_has_bootstrapped_another_cluster_does_not_show_the_member_list():
    """Its new cluster has the old IDs, which would hide a forced start."""
    other = OTHER["bootstrapped and stopped"]
    plan = plan_for(discarding(other, replace(BEGUN, survivor=name(2))), stopped(0), stopped(1), other)
    assert codes(plan) == [("abort-member-list-unknown", "")]


def test_a_cluster_that_was_bootstrapped_during_a_swap_is_not_taken_for_the_old_data():
    """The old data was moved aside, and etcd started on the empty directory before the forced copy was installed."""
    staged = f"{STAGING_PREFIX}{staging_id(BEGUN.recovery, 'force')}.{Stage.STAGED.value}"
    aside = frozenset({aside_id(BEGUN.recovery, "force")})
    other = replace(
        OTHER["bootstrapped and serving"], machine=machine(2, data_entries=("member", staged), data_aside=aside)
    )
    plan = plan_for(discarding(other, replace(BEGUN, survivor=name(2))), stopped(0), stopped(1), other)
    assert codes(plan) == [("abort-too-late", name(2))]
