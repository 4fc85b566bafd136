"""Site steps with `last=True`, and the fixture `outcome`."""

import json
import os
import signal
from pathlib import Path

import pytest

from tests.plugin.sites import Sites
from tests.plugin.small_project import Project

STEPS = """
import json, time

@step("Announce", last=True)
def test_announce(outcome, memory):
    with action("announce"):
        if pathlib.Path("BASE/down").exists():
            raise OSError("the chat is down")
        told = {name: getattr(outcome, name) for name in ("result", "reason", "cause", "loss", "members", "report")}
        with open("BASE/told", "a") as file:
            print(json.dumps(told | {"memory": dict(memory)}, default=str), file=file)
        deadline = time.monotonic() + 30
        while pathlib.Path("BASE/hang").exists() and time.monotonic() < deadline:
            time.sleep(0.01)

@step("Remember", before="others")
def test_remember(memory):
    with action("remember"):
        memory["silence"] = 7
"""

both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_last.py", STEPS)
    return sites


def told(sites):
    file = sites.base / "told"
    return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []


@both
def test_a_last_step_learns_of_a_success(sites, args):
    sites.project.run("--reason=INC-7", *args).assert_output(0, "999 Announce, at the end, whatever happens")
    summary = json.loads((sites.run_directory / "summary.json").read_text())
    assert told(sites) == [
        {
            "result": "recovered",
            "reason": "INC-7",
            "cause": "",
            "loss": summary["account"]["data_loss"]["headline"],
            "members": ["a", "b", "c"],
            "report": str(sites.run_directory / "report.html"),
            "memory": {"silence": 7},
        }
    ]
    assert sites.outcomes == {"test_remember[bastion]": "passed", "test_announce[bastion]": "passed"}


@both
def test_a_last_step_runs_after_a_failure(sites, args):
    sites.project.run(*args, at_30_a="postcondition").assert_output(1, "it is gone again")
    [outcome] = told(sites)
    assert outcome["result"] == "failed"
    assert "it is gone again" in outcome["cause"]


@both
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_last_step_runs_after_a_signal(sites, args, number):
    started = sites.project.start("--confirm=small", *args, at_20_b="wait")
    started.until(lambda: "20 b" in sites.project.applied, "the change on b")
    os.kill(started.process.pid, number)
    if args:  # A worker finishes its step.
        (sites.project.folder / "go").touch()
    started.finish().assert_output(2)
    [outcome] = told(sites)
    assert (outcome["result"], outcome["members"]) == ("interrupted", ["a", "b", "c"])
    assert sites.outcomes["test_announce[bastion]"] == "passed"


def test_ctrl_c_ends_a_last_step_that_hangs_and_keeps_the_report(sites):
    (sites.base / "hang").touch()
    started = sites.project.start("--confirm=small", at_30_a="cut after")
    started.until(lambda: told(sites), "the last step")
    os.kill(started.process.pid, signal.SIGINT)
    started.finish().assert_output(2, "Press Ctrl-C again")
    assert sites.outcomes["test_announce[bastion]"] == "interrupted"
    assert (sites.run_directory / "report.html").is_file()


@both
def test_a_failed_last_step_fails_the_run_and_stays_pending(sites, args):
    (sites.base / "down").touch()
    sites.project.run(*args).assert_output(1, "the chat is down", "--skip-step announce")
    (sites.base / "down").unlink()
    sites.project.run(*args, verdict="healthy").assert_output(0, "RECOVERED")
    sites.project.run(*args, verdict="healthy").assert_output(0, "HEALTHY")
    assert [outcome["result"] for outcome in told(sites)] == ["recovered"]


def test_a_last_step_follows_an_abort(sites):
    sites.project.run("--abort").assert_output(0)
    assert [outcome["result"] for outcome in told(sites)] == ["aborted"]


def test_no_last_step_acts_unless_a_recovery_was_confirmed(sites):
    sites.project.start().finish().assert_output(6, "needs confirmation")
    sites.project.run("--plan").assert_output(0, "999 Announce")
    sites.project.run("--preconditions", verdict="healthy").assert_output(0)
    sites.project.run(verdict="healthy").assert_output(0)
    sites.project.run("--skip-step=announce").assert_output(0)
    assert told(sites) == []


def test_a_last_step_runs_under_an_approved_plan(sites):
    sites.project.run("--plan").assert_output(0)
    result = sites.project.run(f"--plan-file={sites.run_directory}")
    result.assert_output(0, "7 done as planned")
    assert len(told(sites)) == 1


def test_a_last_step_can_be_tried(sites):
    sites.project.run("--run-step=announce", verdict="healthy").assert_output(
        0, "Try the site step announce (Announce)."
    )
    assert [outcome["result"] for outcome in told(sites)] == ["trial"]


def test_only_a_last_step_can_use_the_outcome(sites):
    sites.write("site/runbook/test_early.py", "@step(35)\ndef test_early(outcome): pass")
    sites.project.run().assert_output(4, "Only a step with last=True can use the fixture `outcome`.")
