"""Which surveys count as work on a healthy cluster, in which only the site steps that opt in run. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.hosts.procedures.maintenance import is_maintenance
from tests.unit.builders import emptied, healthy, leaderless, members, name, recovery_marker, stopped
from tests.unit.hosts.procedures.quota.full_members import FULL, GIB, HEALTHY

TWO = [healthy(number, members(0, 1)) for number in (0, 1)]


@pytest.mark.parametrize(
    ("hosts", "flags", "expected"),
    [
        pytest.param(HEALTHY, {"quota": 8 * GIB}, True, id="raised quota"),
        pytest.param(HEALTHY, {"replace": (name(2),)}, True, id="healthy member replaced"),
        pytest.param([*TWO, emptied(2)], {}, True, id="new member"),
        pytest.param(FULL, {"quota": 8 * GIB}, False, id="full quota"),
        pytest.param([*HEALTHY[:2], emptied(2)], {}, False, id="emptied member"),
        pytest.param([*HEALTHY[:2], emptied(2)], {"quota": 8 * GIB}, False, id="quota and emptied member"),
        pytest.param([*HEALTHY[:2], stopped(2)], {}, False, id="stopped member"),
        pytest.param([leaderless(0), emptied(1), emptied(2)], {}, False, id="lost quorum"),
        pytest.param([replace(facts, marker=recovery_marker()) for facts in HEALTHY], {}, False, id="resumed"),
    ],
)
def test_only_work_without_a_failure_is_maintenance(examine, hosts, flags, expected):
    run = examine(*hosts, **flags)
    assert run.acts, run.current_diagnosis.problems
    assert is_maintenance(run) == expected
