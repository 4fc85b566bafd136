"""An abort after somebody has forced another host by hand."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from requorum.diagnosis.rollback import RollbackPlan, member_lines, plan_rollback
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.log import ConfChange
from requorum.facts.host import HostFacts
from requorum.operations.marker import marker_for
from tests.unit.builders import data, deaf, inventory, mark, members, name, node, stopped, survey

BEGUN = replace(mark(), members=member_lines(deaf(0)))


def found(second: HostFacts) -> RollbackPlan:
    """A recovery has stopped its survivor, and fenced the third host, which has its data."""
    now = (stopped(0), second, stopped(2, fenced=True))
    return plan_rollback(
        inventory(), survey(*(replace(f, marker=marker_for(deaf(n), BEGUN)) for n, f in enumerate(now)))
    )


@pytest.mark.parametrize("held", [stopped, deaf])
def test_another_host_was_forced_by_hand_meanwhile(held: Callable[[int, DataDir], HostFacts]) -> None:
    """The survivor's list is as it was found; started with the third host, it would be the old quorum beside the new one."""
    removals = tuple(ConfChange(101 + k, "remove", node(n), "", ()) for k, n in enumerate((0, 2)))
    alone = data(1, members(1), last=(4, 150), commit=150, consistent=150, changes=removals, removed=(node(0), node(2)))
    rollback_plan = found(held(1, alone))
    assert not rollback_plan.acts
    assert f"{name(1)} has removed the member of {name(0)} for good" in "\n".join(rollback_plan.problems)
    assert found(held(1, data(1))).acts
