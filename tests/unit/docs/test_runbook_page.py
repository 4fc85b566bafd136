"""runbook/README.md shows the steps that an ordinary recovery runs, and the numbered files hold exactly those."""

import ast
import re
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.report.terms import explain_variables
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.plugin.targets import targets
from requorum.hosts.recovery.run import Run
from requorum.plugin.scheduling.ordering import list_step_files
from requorum.run.roles import CONTROL_NODE
from tests.runbook_page import LARGE, PAGE, WITH_BUMP, WITHOUT_BUMP, read_rows
from tests.unit.builders import emptied, inventory, name, stopped, survey
from tests.unit.docs.shipped_steps import PROJECT, steps_in, steps_of

RUNBOOK = PROJECT / "runbook"
NUMBERED_FILES = sorted(RUNBOOK.glob("test_[0-9]*.py"))


def test_the_table_has_the_steps_of_the_numbered_files() -> None:
    rows = read_rows(WITH_BUMP, WITHOUT_BUMP, LARGE)
    listed = dict.fromkeys(("".join(re.findall(r"\((.+)\)", row.stage)), row.number, row.title) for row in rows)
    assert list(listed) == [
        ("" if index else path.name, str(step.number), step.title)
        for path in NUMBERED_FILES
        for index, step in enumerate(steps_in(path))
    ]


def test_an_ordinary_recovery_runs_those_steps_on_those_hosts(tmp_path: Path) -> None:
    """A rehearsal compares the table with real journals, but its data is small."""
    run = Run("recovery", inventory(), tmp_path, "r1", "eve@desk", 1, ())
    run.survey = survey(replace(stopped(0), database_damage=None), emptied(1), emptied(2))
    run.diagnosis = diagnose(run.inventory, run.survey)
    selected = [(str(step.number), hosts) for step in steps_of("runbook") if (hosts := targets(run, step))]
    rows = read_rows(WITHOUT_BUMP, LARGE)
    assert selected == [(row.number, row.select(name(0), [name(1), name(2)], CONTROL_NODE)) for row in rows]


def test_only_the_ordinary_steps_are_at_the_top() -> None:
    assert sorted(RUNBOOK.glob("*.py")) == NUMBERED_FILES
    assert len(NUMBERED_FILES) == 6


@pytest.mark.parametrize("path", NUMBERED_FILES, ids=lambda path: path.name)
def test_an_ordinary_step_says_how_to_do_it_by_hand(path: Path) -> None:
    for step in steps_in(path):
        assert step.by_hand, step.name
        for variable in re.findall(r"\$([A-Z_]+)", "\n".join(step.by_hand)):
            assert f"`{variable}`" in PAGE
            assert explain_variables([f"${variable}"])


@pytest.mark.parametrize("path", NUMBERED_FILES, ids=lambda path: path.name)
def test_an_ordinary_step_has_its_one_action_in_its_own_body(path: Path) -> None:
    for function in ast.parse(path.read_bytes()).body:
        if isinstance(function, ast.FunctionDef):
            assert function.name.startswith("test_")
            assert ast.unparse(function).count("with action(") <= 1, function.name


def test_the_library_of_the_ordinary_steps_hides_no_phase() -> None:
    for path in PROJECT.glob("requorum/internal/*.py"):
        assert not re.search(r"with (action|precondition|postcondition)\(", path.read_text(encoding="utf-8")), path


def test_every_file_is_linked_and_every_link_resolves() -> None:
    links = set(re.findall(r"\]\((\S+?)\)", PAGE))
    assert {str(path.relative_to(RUNBOOK)) for path in list_step_files(RUNBOOK)} <= links
    assert [link for link in links if not (RUNBOOK / link).exists()] == []


def test_a_step_that_names_its_stage_uses_the_name_of_the_numbered_file() -> None:
    stages = {path.stem.removeprefix("test_").replace("_", " ") for path in RUNBOOK.glob("test_[0-9]*.py")}
    own = {step.stage for step in steps_of("runbook")} - stages
    assert own == {"", "1 verify snapshot", "5 restore", "9 abort"}
