"""A kill matrix in which two members have data. The one with more data must survive, wherever the run is killed.

In the main matrix only one host has data, so the survivor is always the same. Here etcd-0 has the most data and is stopped,
while etcd-4 is behind and running. A rerun that chose again, based on what the first run left, could pick the wrong one.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab
from tests.rehearsal.helpers import matrix_results
from tests.rehearsal.helpers.hazards import stale_member_running
from tests.rehearsal.helpers.runbook_runs import chance
from tests.rehearsal.helpers.sabotage import KILLS, Point, one_round

pytestmark = pytest.mark.bump_revision(False)

CHANGES = {
    ("test_fence", "etcd-4"): 3,
    ("test_list_only_survivor", "etcd-0"): 1,
    ("test_stop_survivor", "etcd-0"): 1,
    ("test_force_new_cluster", "etcd-0"): 8,
    ("test_restart_without_force", "etcd-0"): 5,
    ("test_move_data_aside", "etcd-4"): 1,
    ("test_join", "etcd-4"): 7,
    ("test_restart_survivor", "etcd-0"): 2,
}
"""The number of changes, by step and host, for the steps that alter the state of either member."""
ROUNDS = 12


def _random_rounds() -> list[tuple[Point, str]]:
    """Return one round per step, and further ones up to ROUNDS. The points and the kinds of kill are random."""
    draw = chance("kill matrix of five")
    points = [
        Point(f"{step}[{host}.example.com]", "change", number, f"{host}.example.com")
        for (step, host), count in CHANGES.items()
        for number in range(1, count + 1)
    ]
    first = [
        draw.choice([one for one in points if one.step == step]) for step in dict.fromkeys(one.step for one in points)
    ]
    others = draw.sample([one for one in points if one not in first], ROUNDS - len(first))
    return [(point, draw.choice(KILLS)) for point in (*first, *others)]


@pytest.mark.on_request
@pytest.mark.parametrize(("point", "how"), _random_rounds(), ids=lambda one: str(one).replace(".example.com", ""))
def test_member_with_more_data_survives(labs: Callable[..., Lab], tmp_path: Path, point: Point, how: str) -> None:
    kind = f"{how}, five members"
    if (earlier := matrix_results.results().get(matrix_results.name_of(point, kind))) and not earlier["why"]:
        pytest.skip("passed before, with the same code")
    lab = labs(members=5)
    with matrix_results.recorded(lab, point, kind):
        one_round(lab, point, how, tmp_path, broken_by=stale_member_running)
