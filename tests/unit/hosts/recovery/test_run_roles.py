"""A run computes its roles once, and again whenever the survey or the diagnosis changes."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.plugin import readiness
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.definition import Step
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, healthy, inventory, leaderless, name, survey, unreachable


def test_roles_are_kept_until_their_basis_changes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(leaderless(0), emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    monkeypatch.setattr(run, "orders", orders := Mock(wraps=run.orders))
    assert run.hosts(Role.SURVIVOR) == (name(0),)
    assert run.hosts(Role.JOINERS) == (name(1), name(2))
    assert orders.call_count == 1
    run.diagnosis = replace(run.diagnosis, joiners=(name(1),), others=(name(1),))
    assert run.hosts(Role.JOINERS) == (name(1),)
    run.survey = survey(leaderless(0), emptied(1), unreachable(2))
    assert run.hosts(Role.REACHED) == (name(0), name(1))


def test_each_assumed_outage_has_its_roles_computed_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = Run("preconditions", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(healthy(0), healthy(1), healthy(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    monkeypatch.setattr(run, "orders", orders := Mock(wraps=run.orders))
    step = Step(1, "Join", Role.JOINERS, frozenset({Verdict.LOST, Verdict.DEGRADED}), False, False, True)
    for _ in range(3):
        assert sorted(readiness.hosts(run, step)) == [name(0), name(1), name(2)]
    assert orders.call_count == 6
