"""The draw can be repeated, and gives every test its turn."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.draw import TURN, TURNS, is_drawn
from tests.releases import PROJECT

NODE_IDS = [f"test_drawn.py::test_case[{number}]" for number in range(20 * TURNS)]


def draw(turn):
    return [node_id for node_id in NODE_IDS if is_drawn(node_id, turn)]


@pytest.mark.parametrize("first", [0, 5, 1000])
def test_consecutive_turns_run_every_test_once(first):
    drawn = [node_id for turn in range(first, first + TURNS) for node_id in draw(turn)]
    assert sorted(drawn) == sorted(NODE_IDS)


def test_the_turns_have_similar_sizes():
    assert max(len(draw(turn)) for turn in range(TURNS)) < 2 * len(NODE_IDS) / TURNS


def run_draw(directory: Path, body: str, turn: str = "") -> subprocess.CompletedProcess[str]:
    source = f"import pytest\n@pytest.mark.parametrize('number', range({len(NODE_IDS)}))\ndef test_case(number): {body}"
    (directory / "test_drawn.py").write_text(source)
    variables = {"PYTHONPATH": str(PROJECT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "REQUORUM_TURN": turn}
    command = [sys.executable, "-m", "pytest", "-p", "tests.draw", "--tb=no"]
    return subprocess.run(
        command, cwd=directory, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False
    )


def test_the_repository_decides_the_turn(tmp_path):
    done = run_draw(tmp_path, "pass")
    assert done.returncode == pytest.ExitCode.OK, done.stdout
    assert f"    REQUORUM_TURN={TURN} tox -e rotating\n" in done.stdout
    assert f" {len(draw(TURN))} passed" in done.stdout


def test_a_failure_names_the_test_and_the_turn(tmp_path):
    done = run_draw(tmp_path, "assert False", turn="7")
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert f"    pytest '{draw(7)[0]}'\n" in done.stdout
    assert "    REQUORUM_TURN=7 tox -e rotating\n" in done.stdout


def test_a_draw_that_only_skips_fails(tmp_path):
    done = run_draw(tmp_path, "pytest.skip()")
    assert done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED
    assert "it ran no test" in done.stdout
