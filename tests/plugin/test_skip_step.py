"""Site code cannot hold up a recovery: `--skip-step`, steps that do not block, and files that cannot be used."""

from __future__ import annotations

from pathlib import Path

import pytest

from requorum.audit.journal.records import Confirmed, Run, StepEnded
from tests.plugin.sites import Sites
from tests.plugin.small_project import ORDER, Project

PAGER = """
@pytest.fixture(scope="module")
def pager():
    pathlib.Path("BASE/fixture-ran").touch()

@step("Page the team", before="survivor")
def test_page(pager):
    with action("page"):
        raise OSError("the pager is down")

@step("Restart the shop", after="joiners")
def test_shop():
    with action("restart"):
        pass
"""
SKIPPED = {"test_page[bastion]": "skipped", "test_shop[bastion]": "passed"}


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_pager.py", PAGER)
    return sites


@pytest.mark.parametrize("args", [("page",), ("test_pager.py::test_page", "-n2")], ids=["plain", "n2"])
def test_a_skipped_step_is_a_recorded_decision(sites: Sites, args: tuple[str, ...]) -> None:
    sites.project.run("--skip-step", *args).assert_output(0, "RECOVERED")
    assert sites.project.applied == ORDER
    assert sites.outcomes == SKIPPED
    assert not (sites.base / "fixture-ran").exists()
    [confirmed] = sites.project.records(Confirmed)
    assert f"--skip-step {args[0]}" in confirmed.text
    [skipped] = [end for end in sites.project.records(StepEnded) if end.outcome == "skipped"]
    [run] = sites.project.records(Run)
    assert skipped.reason == f"{run.operator} gave `--skip-step {args[0]}`."
    assert f"{run.operator} gave" in (sites.run_directory / "report.html").read_text()


@pytest.mark.parametrize("name", ["survivor", "test_survivor", "pager", ""])
def test_only_a_site_step_can_be_skipped(sites: Sites, name: str) -> None:
    sites.project.run(f"--skip-step={name}").assert_output(4, "not a site step", "page (in site/runbook/test_pager.py)")
    assert not sites.project.reports.exists()


def test_a_name_that_two_files_use_needs_its_file(sites: Sites) -> None:
    sites.write("site/runbook/test_other.py", "@step(21)\ndef test_page(): pass")
    sites.project.run("--skip-step=page").assert_output(4, "ambiguous", "site/runbook/test_other.py::page")
    sites.project.run("--skip-step=site/runbook/test_pager.py::page").assert_output(0)
    ends = {end.step: end.outcome for end in sites.project.records(StepEnded)}
    assert ends["site:site/runbook/test_other.py::test_page[bastion]"] == "passed"
