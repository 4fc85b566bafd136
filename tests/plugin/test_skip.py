"""A skipped step is reported as skipped, with its reason, in every record of the run."""

import json

import pytest

from requorum.audit.journal.records import PhaseEnded, StepEnded
from tests.plugin.small_project import Project

STEPS = """
import pytest
from requorum.api import LOST, precondition, skip, step


@step(11, "In a phase", on="survivor", when=LOST)
def test_in_phase():
    with precondition("it is readable"):
        skip("no permission")


@step(12, "With pytest", on="survivor", when=LOST)
def test_with_pytest():
    pytest.skip("no tool")


@pytest.mark.skip(reason="not here")
@step(13, "With a mark", on="survivor", when=LOST)
def test_with_mark():
    pass
"""
REASONS = {"test_in_phase[a]": "no permission", "test_with_pytest[a]": "no tool", "test_with_mark[a]": "not here"}


@pytest.mark.parametrize("args", [(), ("-n", "2")], ids=["one process", "workers"])
def test_a_skip_reaches_every_report(project: Project, args: tuple[str, ...]) -> None:
    (project.folder / "runbook" / "test_2_skips.py").write_text(STEPS)
    project.run("--preconditions", *args).assert_output(0, "1 passed, 8 skipped")
    assert {end.step: end.reason for end in project.records(StepEnded) if end.outcome == "skipped"} == REASONS
    assert [end.outcome for end in project.records(PhaseEnded) if end.step == "test_in_phase[a]"] == ["skipped"]
    [directory] = (path.parent for path in project.reports.glob("small/*/summary.json"))
    summary = json.loads((directory / "summary.json").read_text())
    assert summary["steps"]["skipped"] == 3
    assert {one["step"]: one["reason"] for one in summary["skipped"]} == REASONS
    results = [json.loads(path.read_text()) for path in directory.glob("allure-results/*-result.json")]
    messages = {result["statusDetails"]["message"] for result in results if result["status"] == "skipped"}
    assert messages >= {f"SKIPPED: {reason}" for reason in REASONS.values()}
    assert all(reason in (directory / "report.html").read_text() for reason in REASONS.values())
