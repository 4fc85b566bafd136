"""When OpenShift's API servers restart before the comparisons."""

from pathlib import Path

import pytest

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery import roles
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from tests.unit.builders import emptied, inventory, leaderless, name, survey


@pytest.mark.parametrize(
    ("size", "bumps", "early"), [(2 << 30, False, True), (2 << 30, True, False), (1 << 20, False, False)]
)
def test_only_for_a_large_database_without_a_bump(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, size: int, bumps: bool, early: bool
) -> None:
    monkeypatch.setattr(roles, "client_roles", lambda facts: {Role.MASTERS.value} if facts.name == name(1) else set())
    monkeypatch.setattr("requorum.hosts.diagnosis.preflight.capacity.database_bytes", lambda _: size)
    monkeypatch.setattr(roles, "is_out_of_space", lambda _: False)
    monkeypatch.setattr(roles, "is_bump_pending", lambda *_: bumps)
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(leaderless(0), emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert run.hosts(Role.EARLY_MASTERS) == ((name(1),) if early else ())
