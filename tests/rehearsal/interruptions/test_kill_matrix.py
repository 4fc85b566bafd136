"""Inject a fault at every command of a recovery. A rerun must have the same result as an undisturbed run."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from lab import Lab
from tests.rehearsal.helpers import matrix_results
from tests.rehearsal.helpers.runbook_runs import chance
from tests.rehearsal.helpers.sabotage import (
    DISK_MIB,
    FULL,
    Point,
    assert_bumped_once,
    lost_for_matrix,
    one_round,
    parse,
    recorded,
    rounds,
    sabotaged,
)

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
    marks = [pytest.mark.always] if (point, how) in SAMPLE else [pytest.mark.on_request]
    if name in PASSED:
        marks.append(pytest.mark.skip(reason="passed before, with the same code"))
    return pytest.param(point, how, id=name, marks=marks)


@pytest.fixture(scope="session")
def table() -> Iterator[None]:
    """Write the table at the end of the session, whatever its result."""
    yield
    matrix_results.write_table(ROUNDS)


@pytest.mark.parametrize("bumps", [False, True], ids=["without a bump", "with a bump"])
def test_recorded_points_match_an_undisturbed_run(labs: Callable[..., Lab], tmp_path: Path, bumps: bool) -> None:
    """points.txt and points-with-bump.txt must be up to date, so that every new change is in the matrix."""
    lab, path = labs(whole=False), tmp_path / "points"
    writes = lost_for_matrix(lab, bumps=bumps)
    done = sabotaged(lab, {"record": str(path)})
    assert done.returncode == 0, done.stdout
    found = [point for point in parse(path.read_text()) if point.counts]
    path.write_text("".join(f"{one} {one.host} {one.change}".rstrip() + "\n" for one in found))
    expected = {(str(one), one.change) for one in recorded(bumps=bumps)}
    assert {(str(one), one.change) for one in found} == expected, f"the current points are in {path}"
    if bumps:
        assert_bumped_once(lab, writes)


@pytest.mark.usefixtures("table")
@pytest.mark.parametrize(("point", "how"), [_param(*one) for one in ROUNDS])
def test_rerun_recovers_after_a_fault(labs: Callable[..., Lab], tmp_path: Path, point: Point, how: str) -> None:
    lab = labs(whole=False, disk_mib=DISK_MIB if how in FULL else 0)
    with matrix_results.recorded(lab, point, how) as timing:
        timing.append(one_round(lab, point, how, tmp_path, partial(lost_for_matrix, bumps=point.bumps)))
