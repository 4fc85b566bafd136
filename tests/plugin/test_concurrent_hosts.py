"""Without `-n`, the hosts of a parallel step run in threads of one process."""

import os
import signal

import pytest

from requorum.audit.journal.records import ChangeEnded, Ended, PhaseEnded, StepBegan, StepEnded
from tests.plugin.small_project import ORDER, Project

SETUP_HOOK = """

def pytest_runtest_setup(item):
    if item.name == "test_others[c]":
        pytest.fail("c may not be touched")
"""


def outcomes(project: Project) -> dict[str, str]:
    ends = project.records(StepEnded)
    assert len({end.step for end in ends}) == len(ends)
    return {end.step: end.outcome for end in ends}


def test_a_host_does_not_wait_for_another_but_the_next_step_does(project: Project) -> None:
    started = project.start("--confirm=small", at_20_b="wait")
    started.until(lambda: "20 b" in project.applied and "test_others[c]" in outcomes(project), "the end on c")
    assert project.applied == ["20 b", "20 c"]
    (project.folder / "go").touch()
    started.finish().assert_output(0, "6 passed")
    assert project.applied == ORDER
    assert {(one.step, one.host) for one in project.records(ChangeEnded) if one.step.startswith("test_others")} == {
        ("test_others[b]", "b"),
        ("test_others[c]", "c"),
    }


def test_a_failure_is_reported_for_its_own_host_and_blocks_the_later_steps(project: Project) -> None:
    project.run(at_20_c="postcondition").assert_output(1, "it is gone again", "1 failed, 2 passed")
    found = outcomes(project)
    assert [found[step] for step in ("test_others[b]", "test_others[c]", "test_survivor[a]")] == [
        "passed",
        "failed",
        "blocked",
    ]


def test_ctrl_c_ends_the_step_on_every_host_without_waiting(project: Project) -> None:
    started = project.start("--confirm=small", at_20_b="wait", at_20_c="wait")
    started.until(lambda: project.applied == ["20 b", "20 c"], "both actions")
    assert started.process.pid is not None
    os.kill(started.process.pid, signal.SIGINT)
    result = started.finish()
    result.assert_output(2, "INTERRUPTED The run is unfinished", "UNKNOWN 20 Touch the others, on b, c")
    assert "Traceback" not in result.output
    found = outcomes(project)
    assert found["test_others[b]"] == found["test_others[c]"] == "interrupted"
    assert sorted(one.host for one in project.records(PhaseEnded) if one.outcome == "interrupted") == ["b", "c"]
    assert [one.exit for one in project.records(Ended)] == [2]


@pytest.mark.parametrize(("args", "began"), [(("-n0",), ["b"]), ((), ["b", "c"])])
def test_n_0_runs_the_hosts_one_after_another(project: Project, args: tuple[str, ...], began: list[str]) -> None:
    assert project.run(*args, at_20_b="interrupt").exit == 2
    assert sorted(one.host for one in project.records(StepBegan) if one.step.startswith("test_others")) == began


def test_another_plugin_can_still_keep_a_host_from_starting(project: Project) -> None:
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(SETUP_HOOK)
    assert project.run().exit != 0
    assert project.applied == ["20 b"]
