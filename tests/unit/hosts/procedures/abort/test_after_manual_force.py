"""An abort after an operator has forced a new cluster on another host by hand."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.log import ConfChange
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.rollback import HostRollbackPlan
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import plan_rollback
from tests.unit.builders import data, inventory, leaderless, members, name, node, recovery_marker, stopped, survey

BEGUN = replace(recovery_marker(), members=member_lines(leaderless(0)))


def plan_for(second: HostFacts) -> HostRollbackPlan:
    """Plan the rollback of a recovery that has stopped its survivor and fenced the third host, which has its data."""
    now = (stopped(0), second, stopped(2, fenced=True))
    return plan_rollback(
        inventory(), survey(*(replace(f, marker=marker_for(leaderless(n), BEGUN)) for n, f in enumerate(now)))
    )


@pytest.mark.parametrize("host", [stopped, leaderless])
def test_too_late_after_a_manual_force_on_another_host(host: Callable[[int, DataDir], HostFacts]) -> None:
    """The survivor's member list is unchanged. With the third host, it would form the old quorum next to the new cluster."""
    removals = tuple(ConfChange(101 + k, "remove", node(n), "", ()) for k, n in enumerate((0, 2)))
    alone = data(1, members(1), last=(4, 150), commit=150, consistent=150, changes=removals, removed=(node(0), node(2)))
    rollback_plan = plan_for(host(1, alone))
    assert not rollback_plan.acts
    summary = f"{name(1)} has permanently removed the member on {name(0)}"
    assert any(one.code == "abort-too-late" and summary in one.summary for one in rollback_plan.problems)
    assert plan_for(host(1, data(1))).acts
