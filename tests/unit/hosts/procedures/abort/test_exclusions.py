"""What an abort leaves alone: removed members stay fenced, and an earlier forced start stays recorded."""

import json
from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.hosts import operations
from requorum.hosts.clients.flannel import config as flanneld_conf
from requorum.hosts.clients.flannel.facts import Flannel
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.facts import COMPONENTS, Master
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.facts import marker as markers
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback
from requorum.run.change import Change
from requorum.run.unknown import UnreachableHost
from tests.unit.builders import (
    data,
    healthy,
    inventory,
    leaderless,
    members,
    name,
    node,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)

FORCED = replace(recovery_marker(), recovery="20260101-0000")
"""The earlier recovery, which forced host 0."""

ALONE = replace(healthy(0, members(0)), forced_by=FORCED)
BEGUN = replace(recovery_marker(), members=member_lines(ALONE))


def marked(now: HostFacts, before: HostFacts, *, removed: bool = False) -> HostFacts:
    return replace(now, marker=marker_for(before, BEGUN, removed=removed))


def plan_for(*hosts: HostFacts | UnreachableHost, lost: tuple[int, ...] = ()) -> HostRollbackPlan:
    return plan_rollback(inventory(len(hosts), lost=lost), survey(*hosts))


def applied(changes: list[Change], to: HostFacts) -> HostFacts:
    for change in changes:
        to = change.after(to)
    return to


MASTER_CONFIG = "etcdClientInfo:\n  urls:\n  - https://etcd-{}.example.com:2379\n"

SURVIVOR = marked(ALONE, ALONE)
REMOVED = [marked(stopped(n, fenced=True), leaderless(n), removed=True) for n in (1, 2)]


# -- removed members


def test_removed_member_stays_fenced() -> None:
    """It is fenced before its marker is written, and the marker is built from a survey that predates the fence."""
    rollback_plan = plan_for(SURVIVOR, *REMOVED)
    assert rollback_plan.acts
    assert rollback_plan.actions == tuple(f"{name(n)}: Only remove the marker." for n in range(3))
    for n, host in enumerate(REMOVED, 1):
        assert operations.fence.restore_fence(host) == []
        assert operations.etcd.restore_run_state(host) == []
        [entry] = [line for line in rollback_plan.left if line.startswith(f"{name(n)} stays fenced")]
        assert "its member was removed" in entry
        assert "Do not start etcd there" in entry


def test_removed_members_are_not_started_in_place_of_a_stopped_survivor() -> None:
    down = replace(stopped(0, data(0, members(0), removed=(node(1), node(2)))), forced_by=FORCED)
    rollback_plan = plan_for(marked(down, down), *REMOVED)
    assert rollback_plan.acts
    assert rollback_plan.actions == tuple(f"{name(n)}: Only remove the marker." for n in range(3))


def test_baseline_of_a_removed_member_includes_its_fence() -> None:
    """The marker is the same as if the run had been killed after fencing, and the next run had written it."""
    again = marker_for(stopped(1, fenced=True), BEGUN)
    assert marker_for(leaderless(1), BEGUN, removed=True) == again
    [change] = operations.marker.write_marker(leaderless(1), BEGUN, removed=True)
    assert change.after(leaderless(1)).marker == again


def test_fence_that_is_lifted_is_not_reported_as_remaining() -> None:
    others = [marked(stopped(n, fenced=True), leaderless(n)) for n in (1, 2)]
    assert not [line for line in plan_for(SURVIVOR, *others).left if "stays fenced" in line]


# -- an earlier force


@pytest.mark.parametrize(
    "hosts", [(SURVIVOR, *REMOVED), (ALONE, unreachable(1), unreachable(2))], ids=["to undo", "nothing to undo"]
)
def test_earlier_force_is_reported(hosts: tuple[HostFacts | UnreachableHost, ...]) -> None:
    rollback_plan = plan_for(*hosts, lost=(1, 2))
    [entry] = [line for line in rollback_plan.left if "forced a new cluster" in line]
    assert entry.startswith(f"The earlier recovery {FORCED.recovery} forced a new cluster on {name(0)}.")
    assert "not rolled back" in entry


def test_earlier_force_is_reported_after_this_recovery_has_recorded_its_own() -> None:
    [change] = operations.marker.write_force_marker(SURVIVOR, BEGUN)
    [entry] = [line for line in plan_for(change.after(SURVIVOR), *REMOVED).left if "forced a new cluster" in line]
    assert FORCED.recovery in entry


def test_no_force_is_reported_if_there_was_none() -> None:
    begun = replace(recovery_marker(), members=member_lines(leaderless(0)))
    hosts = [replace(leaderless(n), marker=marker_for(leaderless(n), begun)) for n in range(3)]
    recorded = applied(operations.marker.write_force_marker(hosts[0], begun), hosts[0])
    assert not [line for line in plan_for(recorded, *hosts[1:]).left if "forced a new cluster" in line]


def test_abort_restores_the_record_of_the_earlier_force() -> None:
    """The run is killed just after recording its forced start, then resumed, then killed again."""
    recorded = applied(operations.marker.write_force_marker(SURVIVOR, BEGUN), SURVIVOR)
    recorded = applied(operations.marker.write_force_marker(recorded, BEGUN), recorded)
    assert recorded.forced_by is not None
    assert (recorded.forced_by.recovery, recorded.forced_by.earlier) == (BEGUN.recovery, FORCED)
    undone = applied(operations.marker.remove_marker_after_abort(recorded), recorded)
    assert (undone.forced_by, undone.marker) == (FORCED, None)


def test_only_the_latest_earlier_force_is_kept() -> None:
    """The one before was superseded by a completed forced start, and no abort goes back that far."""
    twice = replace(SURVIVOR, forced_by=replace(FORCED, earlier=replace(FORCED, recovery="20250101-0000")))
    [change] = operations.marker.write_force_marker(twice, BEGUN)
    recorded = change.after(twice).forced_by
    assert recorded is not None
    assert recorded.earlier == FORCED


def test_force_record_round_trip() -> None:
    recorded = replace(BEGUN, earlier=FORCED)
    assert markers.parse(recorded.text()) == recorded
    fields = json.loads(FORCED.text())
    assert "earlier" not in fields, "an earlier version rejects unknown keys"
    assert markers.parse(json.dumps({**fields, "earlier": None})) == FORCED, "some versions wrote null"


# -- masters


@pytest.mark.parametrize(
    ("forces", "now", "restarts"),
    [(False, healthy, True), (False, leaderless, False), (True, leaderless, False), (True, healthy, False)],
    ids=["with a quorum", "quorum lost since", "no quorum", "quorum returned by itself"],
)
def test_masters_are_restarted_only_with_quorum_then_and_now(
    forces: bool, now: Callable[[int], HostFacts], restarts: bool
) -> None:
    """An API server does not start without quorum. In that case the operator is told how to restart it later."""
    marker = replace(recovery_marker(), members=member_lines(leaderless(0)), forces=forces)
    edited = Master(master_config.parse(MASTER_CONFIG.format("0")), master_config.parse(MASTER_CONFIG.format("1")))
    hosts = [replace(now(n), marker=marker_for(leaderless(n), marker)) for n in range(3)]
    hosts[0] = with_clients(hosts[0], edited)
    rollback_plan = plan_for(*hosts)
    assert rollback_plan.acts
    assert rollback_plan.restarts == restarts
    assert [line.partition(":")[0] for line in rollback_plan.left if "master-restart api" in line] == [name(0)] * (
        not restarts
    )


@pytest.mark.parametrize("began", [False, True])
def test_interrupted_restart_is_reported_when_quorum_is_lost(began: bool) -> None:
    """The restart is still pending, but the process may already be running with the edited file."""
    config, original = (master_config.parse(MASTER_CONFIG.format(n)) for n in "01")
    edited = Master(config, original, pending_restarts=COMPONENTS, began=("api",) if began else ())
    conf, original_conf = (flanneld_conf.parse(f"FLANNEL_ETCD_ENDPOINTS=http://etcd-{n}:2379\n") for n in "01")
    assert conf is not None
    daemon = Flannel(conf, original_conf, pending_restarts=("flanneld",), active="active", began=("flanneld",) * began)
    host = with_clients(marked(leaderless(0), leaderless(0)), edited, daemon)
    left = [line for line in plan_for(host, leaderless(1), leaderless(2)).left if "not restarted" in line]
    assert len(left) == 2 * began
