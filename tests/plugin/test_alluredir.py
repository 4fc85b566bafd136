"""`--alluredir` receives the results that are derived from the journal, and no others."""

import json
from pathlib import Path

import pytest

from tests.plugin.small_project import Project


def statuses(directory: Path) -> dict[str, str]:
    return {file.name: json.loads(file.read_text())["status"] for file in directory.glob("*-result.json")}


@pytest.mark.parametrize("args", [(), ("-n2",)])
def test_clean_alluredir_removes_only_earlier_results(project: Project, tmp_path: Path, args: tuple[str, ...]) -> None:
    directory = tmp_path / "results"
    directory.mkdir()
    (directory / "old-result.json").write_text('{"status": "passed"}')
    (directory / "notes.txt").write_text("mine")
    project.run(f"--alluredir={directory}", "--clean-alluredir", *args, at_20_b="precondition")
    [own] = project.reports.glob("small/*/allure-results")
    assert statuses(directory) == statuses(own)
    assert {"failed", "skipped"} <= set(statuses(directory).values())
    assert (directory / "notes.txt").read_text() == "mine"


def test_the_results_of_an_earlier_run_cannot_be_replaced(project: Project) -> None:
    project.run("--plan")
    [own] = project.reports.glob("small/*/allure-results")
    before = statuses(own)
    project.run(f"--alluredir={own}", "--clean-alluredir").assert_output(4, "is inside the directory of a run")
    assert statuses(own) == before != {}
    assert project.applied == []
