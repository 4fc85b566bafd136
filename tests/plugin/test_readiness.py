"""`--preconditions` on a healthy cluster evaluates the steps for assumed outages."""

from collections import Counter

import pytest

from requorum.audit.journal.records import StepEnded
from requorum.plugin.output.layout import flatten
from tests.plugin.healthy_project import STEPS, SURVEY
from tests.plugin.small_project import Project


@pytest.fixture
def healthy(project: Project) -> Project:
    with (project.folder / "conftest.py").open("a") as file:
        file.write(SURVEY)
    (project.folder / "runbook" / "test_2_more.py").write_text(STEPS)
    return project


@pytest.mark.parametrize("args", [(), ("-n", "2")], ids=["one process", "workers"])
def test_each_precondition_is_passed_or_deferred_with_its_reason(healthy: Project, args: tuple[str, ...]) -> None:
    result = healthy.run("--preconditions", "-v", *args, verdict="healthy")
    result.assert_output(0, "READY")
    for line in (
        "passed 50 it reaches the survivor (3 hosts) note 50 It has an old clock. deferred",
        "deferred 51 it is stopped (step 30 establishes it)",
        "deferred 51 no client is connected (needs lost quorum)",
        "deferred 51 quorum is still lost (needs lost quorum)",
        "deferred 51 nothing has come back (needs lost quorum)",
        "passed 51 it is the survivor (3 hosts)",
        "passed 52 two members remain (3 hosts)",
        "deferred 54 Stale (needs a removed member)",
        "skipped 55 Unreadable (no permission)",
        "preconditions: 7 passed, 0 failed, 5 deferred, 1 skipped",
    ):
        assert line in flatten(result.output), result.output
    outcomes = Counter(end.outcome for end in healthy.records(StepEnded))
    counts = f"{outcomes['passed']} passed, {outcomes['deferred'] + outcomes['skipped']} skipped"
    assert result.output.splitlines()[-1].startswith(counts)
    assert "It would join" not in result.output
    assert {end.outcome for end in healthy.records(StepEnded) if "only_action" in end.step} == {"deferred"}
    assert healthy.applied == []
    [page] = healthy.reports.glob("small/*/report.html")
    assert "READY FOR A RECOVERY" in page.read_text()


def test_without_v_each_step_has_one_line_and_only_true_notes_remain(healthy: Project) -> None:
    result = healthy.run("--preconditions", verdict="healthy")
    result.assert_output(0, "passed 50 Pairs, on a, b, c", "deferred 51 Outage", "note It has an old clock.")
    for hidden in ("It would join", "Assuming that", "it reaches the survivor"):
        assert hidden not in result.flat
    assert result.output.splitlines()[-2].strip().startswith("pytest runbook/ --plan ")


def test_an_obstacle_between_any_two_hosts_fails_the_run(healthy: Project) -> None:
    result = healthy.run("--preconditions", "-v", verdict="healthy", blocked="a c")
    result.assert_output(6, "It is blocked.", "Open the port.", "6 passed, 1 failed, 5 deferred")
    assert "FAILED 50 it reaches the survivor (a)" in flatten(result.output)


@pytest.mark.parametrize("args", [(), ("--plan",)], ids=["recovery", "plan"])
def test_other_modes_assume_no_outage(healthy: Project, args: tuple[str, ...]) -> None:
    healthy.run(*args, verdict="healthy").assert_output(0, "There is nothing to do.")
    assert [end.step for end in healthy.records(StepEnded)] == ["test_look[bastion]"]
