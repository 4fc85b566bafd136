"""docs/kill-matrix.md tells of the rounds that there are: a change that came after it was made is not in it."""

from __future__ import annotations

import re
from datetime import datetime
from importlib import import_module
from pathlib import Path

import pytest

PROJECT = Path(__file__).parents[2]
TEXT = (PROJECT / "docs/kill-matrix.md").read_text(encoding="utf-8")
HEAD = TEXT.partition("\n|")[0]
"""What a reader sees before the table."""
SECONDS = 60
"""The median of a round at most: a state put back, a run that is cut off, and a recovery of some 20 s, held against what was."""
LABS = 2
"""So many labs side by side have a processor each; more of them wait for their turn, and a round takes that much longer."""
AGAIN = "make it again: `tox -e matrix`"


def told() -> tuple[int, int, int, int]:
    """Passed, of how many, failed, not made: as the page's head has it."""
    found = re.search(r"^\*\*(\d+) of (\d+) rounds passed\*\*, (\d+) failed, (\d+) not made\.", HEAD, re.MULTILINE)
    assert found, HEAD
    passed, rounds, failed, not_made = map(int, found.groups())
    return passed, rounds, failed, not_made


def cells() -> list[tuple[int, int]]:
    """Passed and made, of each cell of the table; those of the last row are the sums."""
    return [(int(passed), int(made)) for passed, made in re.findall(r" (\d+)/(\d+) ", TEXT)]


def last_row() -> str:
    found = re.search(r"^\| \*\*all\*\* \|(.*)\|$", TEXT, re.MULTILINE)
    assert found, TEXT
    return found[1]


def side_by_side() -> float:
    """How many labs were at work, on average, by the page's head."""
    found = re.search(r"(\S+) to (\S+); (\d+) minutes of one lab", HEAD)
    assert found, HEAD
    return 60 * int(found[3]) / (datetime.fromisoformat(found[2]) - datetime.fromisoformat(found[1])).total_seconds()


def test_the_committed_table_has_every_round(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(PROJECT / "tests/rehearsal")
    rounds = import_module("sabotage").rounds()
    _, all_, _, not_made = told()
    made = sum(int(count) for count in re.findall(r"\d+/(\d+)", last_row()))
    assert (all_, made + not_made) == (len(rounds), len(rounds)), AGAIN


def test_no_round_of_the_table_failed() -> None:
    """Neither by the page's head, nor by a cell of its table, nor in its list."""
    passed, rounds, failed, not_made = told()
    assert (failed, passed + not_made) == (0, rounds), HEAD
    assert [f"{passed}/{made}" for passed, made in cells() if passed != made] == []
    assert sum(made for _, made in cells()) == 2 * passed, "each round in its step's row, and in the last one"
    assert "- failed:" not in TEXT


def test_every_round_was_made() -> None:
    """A page without some says so in its head; whoever runs the tests is told, too."""
    if not_made := told()[-1]:
        pytest.xfail(f"docs/kill-matrix.md says of itself: {not_made} rounds not made; {AGAIN}")


def test_a_round_stays_near_the_time_of_a_recovery() -> None:
    """The saved states keep it there: without them a lab is built for each."""
    found = re.search(r"a round (\d+) s \(median\)", HEAD)
    assert found, HEAD
    assert int(found[1]) == int(last_row().split("|")[-1])
    assert int(found[1]) <= SECONDS * max(1, side_by_side() / LABS)


def test_the_page_names_the_steps_that_no_round_reaches(monkeypatch: pytest.MonkeyPatch) -> None:
    """A table that is all green says nothing of what is not in it."""
    monkeypatch.syspath_prepend(PROJECT / "tests/rehearsal")
    told_ = "\n".join(import_module("matrix_results").not_reached())
    assert "- 33 name remaining: `test_apart.py`, `test_masters.py`" in told_
    assert "fence\n" not in told_, "the rounds reach it"
    assert TEXT.endswith(f"\n\n{told_}\n"), f"docs/kill-matrix.md is to end with:\n{told_}"
