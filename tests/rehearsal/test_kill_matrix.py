"""Inject a fault at every command of a recovery. A rerun must have the same result as an undisturbed run."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from lab import Lab
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal import matrix_results
from tests.rehearsal.runbook_runs import chance
from tests.rehearsal.sabotage import DISK_MIB, FULL, Point, lost, one_round, parse, recorded, rounds, sabotaged

ROUNDS = rounds()
IN_CI = 1
"""The number of rounds that CI has time for."""


def _sample() -> set[tuple[Point, str]]:
    """Return a random sample of rounds for CI, each of another kind."""
    kinds = chance("kinds of fault").sample(sorted({(how, point.kind) for point, how in ROUNDS}), IN_CI)
    return {
        chance("kill matrix", *kind).choice([one for one in ROUNDS if (one[1], one[0].kind) == kind]) for kind in kinds
    }


SAMPLE = _sample()
PASSED = {name for name, result in matrix_results.results().items() if not result["why"]}


def _param(point: Point, how: str) -> object:
    name = matrix_results.name_of(point, how)
    marks = [] if (point, how) in SAMPLE else [pytest.mark.full]
    if name in PASSED:
        marks.append(pytest.mark.skip(reason="passed before, with the same code"))
    return pytest.param(point, how, id=name, marks=marks)


@pytest.fixture(scope="session")
def table() -> Iterator[None]:
    """Write the table at the end of the session, whatever its result."""
    yield
    matrix_results.write_table(ROUNDS)


def test_recorded_points_match_an_undisturbed_run(lab3: Lab, tmp_path: Path) -> None:
    """points.txt must be up to date, so that every new change is in the matrix."""
    lost(lab3)
    done = sabotaged(lab3, {"record": str(tmp_path / "points")})
    assert done.returncode == 0, done.stdout
    found = parse((tmp_path / "points").read_text())
    assert {str(p) for p in found if p.counts} == {str(p) for p in recorded()}


@pytest.mark.usefixtures("table")
@pytest.mark.parametrize(("point", "how"), [_param(*one) for one in ROUNDS])
def test_rerun_recovers_after_a_fault(labs: Callable[..., Lab], tmp_path: Path, point: Point, how: str) -> None:
    lab = labs(whole=False, disk_mib=DISK_MIB if how in FULL else 0)
    with matrix_results.recorded(lab, point, how) as timing:
        timing.append(one_round(lab, point, how, tmp_path, broken_by=_without_quorum))


def _without_quorum(lab: Lab) -> list[Write]:
    """Call `lost` and verify that quorum is gone. If an emptied host had rejoined, the round would need no forced start."""
    writes = lost(lab)
    assert not any(in_parallel(lab.healthy, lab.hosts)), "the lab has not lost its quorum"
    return writes
