"""`--run-step`, which tries site steps on a healthy cluster."""

import json
from pathlib import Path

import pytest

from requorum.audit.journal.file import SEAL
from requorum.audit.journal.records import Planned
from tests.plugin.command_line import Result
from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

STEPS = """
@step("Silence the alert", before="survivor", when=LOST)
def test_silence():
    with action("silence it"):
        pathlib.Path("BASE/did-silence").touch()


@step("Restart the shop", after="survivor", on=Role.SURVIVOR, when=ABORT)
def test_restart(host):
    with action("restart it"):
        host.check_output("touch BASE/did-restart-$FAKE_HOST")
    with postcondition("the shop is healthy"):
        assert not pathlib.Path("BASE/broken").exists()


@step("Tell the client", after="survivor", on=Role.CLIENT_HOSTS)
def test_tell(host):
    pass
"""


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_shop.py", STEPS)
    return sites


def try_steps(sites: Sites, *args: str) -> Result:
    return sites.project.run(*args, verdict="healthy")


def done(sites: Sites) -> list[str]:
    return sorted(path.name.removeprefix("did-") for path in sites.base.glob("did-*"))


def test_only_the_named_step_runs_and_the_reports_call_it_a_trial(sites: Sites) -> None:
    try_steps(sites, "--run-step=restart").assert_output(
        0, "Try the site step restart (Restart the shop) on a.", "TRIED"
    )
    assert done(sites) == ["restart-a"]
    [planned] = sites.project.records(Planned)
    assert [step.title for step in planned.steps] == ["Restart the shop"]
    summary = json.loads((sites.run_directory / "summary.json").read_text())
    assert (summary["mode"], summary["class"], summary["point_of_no_return"]) == ("trial", "tried", "")
    assert "a trial of restart, not a recovery" in (sites.run_directory / "report.html").read_text()
    assert "Point of no return" not in (sites.run_directory / "report.html").read_text()
    assert (sites.run_directory / SEAL).exists()


@pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
def test_several_steps_run_in_the_order_of_the_runbook(sites: Sites, args: tuple[str, ...]) -> None:
    assert try_steps(sites, "--run-step=restart", "--run-step=test_silence", *args).exit == 0
    assert list(sites.outcomes) == ["test_silence[bastion]", "test_restart[a]"]


def test_tried_steps_share_memory_and_ignore_once(sites: Sites) -> None:
    steps = """
@step("Open", before="survivor", once=True)
def test_open(memory):
    with action("open it"):
        memory["ticket"] = "T1"


@step("Close", after="survivor", once=True)
def test_close(memory):
    with action("close it"):
        pathlib.Path("BASE/did-close-" + memory.pop("ticket")).touch()
"""
    sites.write("site/runbook/test_ticket.py", steps)
    for _ in range(2):
        assert try_steps(sites, "--run-step=open", "--run-step=close").exit == 0
        assert list(sites.outcomes.values()) == ["passed", "passed"]
    assert done(sites) == ["close-T1"]


def test_a_plan_or_a_missing_confirmation_runs_no_action(sites: Sites) -> None:
    try_steps(sites, "--run-step=silence", "--plan").assert_output(0, "Try the site step silence", "--run-step=silence")
    assert not (sites.run_directory / "plan.json").exists()
    assert sites.project.start("--run-step=silence", verdict="healthy").finish().exit == 6
    assert done(sites) == []


def test_a_failed_trial_is_no_part_of_the_next_incident(sites: Sites) -> None:
    (sites.base / "broken").touch()
    failed = try_steps(sites, "--run-step=restart")
    assert failed.exit == 1, failed.output
    assert "--skip-step" not in failed.output
    try_steps(sites).assert_output(0, "HEALTHY", "Nothing was changed.")
    assert try_steps(sites, "--run-step=restart").exit == 1
    assert sites.project.run().exit == 0
    summary = json.loads((sites.run_directory / "summary.json").read_text())
    assert summary["earlier_attempts"] == summary["earlier_runs"] == []


@pytest.mark.parametrize(
    ("args", "verdict", "exit_code", "message"),
    [
        (["--run-step=silence"], "lost", 6, "needs a healthy cluster, but the verdict is lost"),
        (["--run-step=silence"], "degraded", 6, "needs a healthy cluster"),
        (["--run-step=silence", "--run-step=tell"], "healthy", 6, "selects no host of this healthy cluster"),
        (["--run-step=survivor"], "healthy", 4, "Requorum's own steps cannot be run alone"),
        (["--run-step=silence", "--abort"], "healthy", 4, "cannot be combined with --abort"),
        (["--run-step=silence", "--replace=b"], "healthy", 4, "cannot be combined with --replace"),
    ],
)
def test_refusals(sites: Sites, args: list[str], verdict: str, exit_code: int, message: str) -> None:
    sites.project.run(*args, verdict=verdict).assert_output(exit_code, message)
    assert (done(sites), sites.project.applied) == ([], [])
