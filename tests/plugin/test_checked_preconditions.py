"""A check of a healthy cluster fails whenever `--preconditions` would."""

import shutil
from pathlib import Path

import pytest

from requorum.audit.journal.records import CommandRan, Ended, StepEnded
from tests.plugin import command_line
from tests.plugin.healthy_project import STEPS, SURVEY
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

CHECK = "test_preconditions[bastion]"
COUNTED = """
def counted_survey(run, **_):
    with (HERE / "surveys").open("a") as file:
        file.write("x")
    healthy_survey(run)


Run.all_hosts = property(lambda run: run.survey)
inspection.examine = counted_survey
inspection.take_hosts_checkpoint = lambda *_: None
"""
PAGER = """
@pytest.fixture
def webhook(pytestconfig):
    import os
    assert pytestconfig.getoption("--inventory") == ["inventory.yaml"]
    return os.environ["PAGER_WEBHOOK"]

@step("Page the team", before="survivor", on="bastion")
def test_page(webhook, host):
    with precondition("the pager is known"):
        host.check_output(f"echo {webhook}")
    with action("page"):
        pathlib.Path("BASE/paged").touch()
"""


@pytest.fixture
def checked(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    with (project.folder / "conftest.py").open("a") as file:
        file.write(SURVEY + COUNTED)
    (project.folder / "runbook" / "test_2_more.py").write_text(STEPS)
    for name in ("test_8_site.py", "test_9_recovery.py"):
        shutil.copy(Path(command_line.CHECKS, name), project.folder / "checks")
    sites.write("site/checks/test_own.py", "def test_own(): pass")
    project.part = "checks/"
    return sites


def outcomes(sites: Sites) -> dict[str, str]:
    return {end.step: end.outcome for end in sites.project.records(StepEnded)}


@pytest.mark.parametrize("args", [(), ("-n", "2"), ("-k", "test_preconditions")], ids=str)
def test_an_obstacle_in_one_outage_fails_the_check(checked: Sites, args: tuple[str, ...]) -> None:
    result = checked.project.start(*args, verdict="healthy", blocked="a c").finish()
    result.assert_output(1, "[precondition-failed] a:", '"Pairs" would fail', "It is blocked.", "Open the port.")
    assert (checked.project.folder / "surveys").read_text() == "x"


def test_deferred_preconditions_pass_without_a_word(checked: Sites) -> None:
    result = checked.check()
    result.assert_output(0, "Every check passed.", "4 passed")
    assert "deferred " not in result.output
    assert "old clock" not in result.output
    assert checked.project.applied == []


def test_an_unhealthy_cluster_has_no_such_check(checked: Sites) -> None:
    checked.project.start(verdict="lost", blocked="a c").finish()
    assert outcomes(checked)
    assert CHECK not in outcomes(checked)


def test_a_site_step_needs_its_variable(checked: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    checked.write("site/runbook/test_pager.py", PAGER)
    checked.check().assert_output(1, "[precondition-failed]", "Page the team", "PAGER_WEBHOOK")

    secret = "https://pager.example.com/T0123456789abcdef"
    monkeypatch.setenv("PAGER_WEBHOOK", secret)
    checked.check().assert_output(0)
    assert not (checked.base / "paged").exists()
    ran = next(record for record in checked.project.records(CommandRan) if record.step == CHECK)
    assert "echo" in ran.command
    assert secret not in ran.command + ran.stdout


def test_an_unknown_fixture_fails_the_check(checked: Sites) -> None:
    checked.write("site/runbook/test_pager.py", '@step("Page", before="survivor")\ndef test_page(pagr): pass')
    checked.check().assert_output(1, "[site-code-unusable]", "There is no fixture named 'pagr'.")


def test_the_finding_of_an_earlier_check_is_not_repeated(checked: Sites) -> None:
    checked.write("site/runbook/test_pager.py", "import absent")
    checked.check().assert_output(1, "No module named 'absent'")
    assert len(checked.project.records(Ended)[0].causes) == 1
    assert outcomes(checked)[CHECK] == "skipped"


def test_an_interruption_ends_the_check(checked: Sites) -> None:
    checked.project.start(verdict="healthy", at_20_b="cut before").finish().assert_output(2, "INTERRUPTED")
    assert outcomes(checked)[CHECK] == "interrupted"
