"""The order of hosts within a step. etcd adds no member while another one is added but not yet a running voter."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.scheduling import ordering, runner
from requorum.plugin.steps.definition import Step
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)


@dataclass(frozen=True)
class Item:
    """The parts of a pytest item that ordering needs."""

    nodeid: str
    location: tuple[str, int, str] = ("", 0, "")
    stash: pytest.Stash = field(default_factory=pytest.Stash)


def test_a_learner_left_by_an_interrupted_run_joins_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The run was killed between adding and promoting host 2. Since then host 1, declared lost, is back without data."""
    listed = members(0, 2, learners=[2], unstarted=[2])
    run = Run("recovery", inventory(lost=[1]), tmp_path, "r3", "eve@desk", 1, ())
    run.survey = survey(healthy(0, listed, marker=recovery_marker()), emptied(1), emptied(2, marker=recovery_marker()))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert run.current_diagnosis.joiners == names(1, 2)

    def hosts(on: str) -> list[str]:
        monkeypatch.setattr(
            runner,
            "step_of",
            lambda item: Step(51, "", on, frozenset(), parallel=False, destructive=False, blocks=True),
        )
        steps = runner.StepRunner(cast("pytest.Config", None), run)
        items = cast("list[pytest.Item]", [Item(f"test_x[{host}]") for host in names(1, 2)])
        return [placed.place.host for placed in ordering.put_in_order(items, steps.place_of)]

    assert hosts(Role.JOINERS) == [name(2), name(1)]
    assert hosts(Role.FINAL_MEMBERS) == [name(1), name(2)]


@pytest.mark.parametrize("survivor_first", [True, False])
def test_the_survivor_gets_its_marker_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, survivor_first: bool
) -> None:
    """Otherwise a kill in between, with its etcd down, would look like a lost marker, and no abort would start the others."""
    run = Run("recovery", inventory(lost=[2]), tmp_path, "r3", "eve@desk", 1, ())
    run.survey = survey(emptied(0, marker=recovery_marker(1)), stopped(1, data(1)), unreachable(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert (run.current_diagnosis.survivor, run.hosts(Role.AFFECTED)) == (name(1), names(0, 1))
    write_marker = Step(20, "", Role.AFFECTED, frozenset(), True, False, True, survivor_first)
    monkeypatch.setattr(runner, "step_of", lambda _: write_marker)
    steps = runner.StepRunner(cast("pytest.Config", None), run)
    items = cast("list[pytest.Item]", [Item(f"test_sign[{host}]") for host in names(0, 1)])
    plan = ordering.put_in_order(items, steps.place_of)
    assert [placed.place.host for placed in plan] == [name(n) for n in ((1, 0) if survivor_first else (0, 1))]
    assert ordering.groups_of(plan) == (((0,), (1,)) if survivor_first else ((0, 1),))
