"""The draw can be repeated, gives every test a turn, and ends on time."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.draw import LENGTH, SEED, TESTS_PER_FILE, draw
from tests.releases import PROJECT

HUGE_FILE = [f"test_huge.py::test_case[{number}]" for number in range(100)]
SMALL_FILES = [f"test_small_{number}.py::test_case" for number in range(10)]
NODE_IDS = HUGE_FILE + SMALL_FILES


def test_the_seed_alone_decides_the_order() -> None:
    assert draw(NODE_IDS, "a") == draw(reversed(NODE_IDS), "a")
    assert draw(NODE_IDS, "a") != draw(NODE_IDS, "b")


def test_a_new_test_leaves_the_draw_of_the_other_files_alone() -> None:
    new_test = "test_new.py::test_case"
    drawn = draw([*NODE_IDS, new_test], "a")
    drawn.remove(new_test)
    assert drawn == draw(NODE_IDS, "a")


def test_a_new_test_displaces_at_most_one_of_its_file() -> None:
    for seed in "abcdef":
        before = set(draw(HUGE_FILE, seed))
        after = set(draw([*HUGE_FILE, "test_huge.py::test_added"], seed))
        assert after - before <= {"test_huge.py::test_added"}


def test_every_test_can_come_first_and_a_huge_file_leaves_room() -> None:
    times_first = Counter(draw(NODE_IDS, str(seed))[0] for seed in range(2000))
    assert set(times_first) == set(NODE_IDS)
    assert sum(times_first[node_id] for node_id in SMALL_FILES) > 800


def test_a_few_tests_of_a_file_run_in_a_row() -> None:
    drawn = draw(NODE_IDS, "a")
    positions = [position for position, node_id in enumerate(drawn) if node_id in HUGE_FILE]
    assert positions == list(range(positions[0], positions[0] + TESTS_PER_FILE))


def run_draw(directory: Path, source: str, minutes: str = "5", seed: str = "seven") -> subprocess.CompletedProcess[str]:
    (directory / "test_drawn.py").write_text(f"import pytest\n{source}\n")
    variables = {
        "PYTHONPATH": str(PROJECT),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "REQUORUM_DRAW": seed,
        "REQUORUM_MINUTES": minutes,
    }
    command = [sys.executable, "-m", "pytest", "-p", "tests.draw", "-m", "not on_request"]
    return subprocess.run(
        command, cwd=directory, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False
    )


def test_the_repository_decides_the_seed_and_the_length(tmp_path: Path) -> None:
    for number in range(LENGTH + 5):
        (tmp_path / f"test_{number}.py").write_text("def test_good(): pass")
    stored = run_draw(tmp_path, "", minutes="", seed="")
    assert f"    REQUORUM_DRAW={SEED} tox -e rotating\n" in stored.stdout
    assert f" {LENGTH} passed" in stored.stdout
    assert f" {LENGTH + 5} passed" in run_draw(tmp_path, "").stdout


def test_a_failure_names_the_test_and_the_seed(tmp_path: Path) -> None:
    done = run_draw(tmp_path, "def test_broken(): assert False")
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert "    pytest test_drawn.py::test_broken\n" in done.stdout
    assert "    REQUORUM_DRAW=seven REQUORUM_MINUTES=5 tox -e rotating\n" in done.stdout


def test_a_test_that_is_not_selected_is_not_drawn(tmp_path: Path) -> None:
    done = run_draw(tmp_path, "def test_good(): pass\n@pytest.mark.on_request\ndef test_matrix(): assert False")
    assert done.returncode == pytest.ExitCode.OK, done.stdout


def test_no_test_begins_after_the_deadline_and_an_empty_draw_fails(tmp_path: Path) -> None:
    done = run_draw(tmp_path, "def test_good(): pass", minutes="0")
    assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED
    assert "it ran no test" in done.stdout
    assert "skipped" not in done.stdout
