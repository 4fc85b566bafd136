"""`--abort` on the command line: which steps run, the confirmation, refusals and output. No host is contacted."""

import getpass
from pathlib import Path

import pytest

from requorum.audit.journal.records import ChangeIntended, Confirmed, Ended
from tests.plugin import command_line
from tests.plugin.small_project import Project


def test_only_the_abort_steps_run_and_in_order(project: Project) -> None:
    result = project.run("--abort")
    result.assert_output(
        0,
        "abort Recovery r1 was started by ada@desk. Its survivor is a.",
        "Confirmed by --confirm small",
        "ABORTED Every host is back in its original state.",
    )
    assert "The backups stay on the hosts: /backup/etcd-*-r1" in result.output
    assert project.applied == ["91 a", "92 b"]
    assert [(record.result, record.exit) for record in project.records(Ended)] == [("aborted", 0)]


def test_abort_works_with_workers(project: Project) -> None:
    assert project.run("--abort", "-n2").exit == 0
    assert project.applied == ["91 a", "92 b"]


def test_temporary_directories_of_other_pytest_sessions_are_left_alone(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With workers, pytest would delete them first and delay the verdict."""
    left = {tmp_path / f"pytest-of-{getpass.getuser()}" / f"pytest-{number}" for number in range(5)}
    for folder in left:
        folder.mkdir(parents=True, mode=0o700)
    environment = command_line.environment
    monkeypatch.setattr(
        command_line, "environment", lambda **more: environment(**more, PYTEST_DEBUG_TEMPROOT=str(tmp_path))
    )
    project.run("--abort", "-n2").assert_output(0, "The backups stay on the hosts")
    assert {*left.pop().parent.glob("pytest-[0-9]*")} >= left


def test_abort_needs_confirmation_like_a_recovery(project: Project) -> None:
    with project.at_prompt("--abort") as (started, types):
        for line in (
            "Recovery r1 was started by ada@desk",
            "will roll back that recovery of cluster small",
            "a: etcd is started",
            "b: the fence is lifted",
        ):
            assert line in started.output
        assert project.records(ChangeIntended) == []
        types(b"smal\n")
        result = started.finish()
    result.assert_output(6, "You typed 'smal', but the cluster's name is 'small'.", "Nothing was changed")
    assert project.applied == []


def test_nothing_to_roll_back(project: Project) -> None:
    """There is no prompt."""
    result = project.start("--abort", at_undo="nothing").finish()
    result.assert_output(0, "No host has a recovery marker.", "There is nothing to roll back. Nothing was changed.")
    assert project.applied == []
    assert project.records(Confirmed) == []


def test_abort_is_refused_after_the_point_of_no_return(project: Project) -> None:
    result = project.run("--abort", at_undo="problem")
    result.assert_output(6, "[abort-too-late]", "next Finish the recovery instead.", "REFUSED", "Nothing was changed")
    assert result.flat.count("The point of no return has passed.") == result.flat.count("Finish the recovery") == 1
    assert project.applied == []


@pytest.mark.parametrize("other", ["--plan", "--preconditions"])
def test_abort_cannot_be_combined_with_another_mode(project: Project, other: str) -> None:
    project.run("--abort", other).assert_output(4, f"{other} and --abort cannot be combined", "Give only one of them")


def test_a_subset_of_the_abort_steps_is_refused(project: Project) -> None:
    project.run("--abort", "-k", "survivor").assert_output(4, "-k is refused for a run that changes hosts")


def test_a_failure_says_how_to_continue(project: Project) -> None:
    result = project.run("--abort", at_91_a="failed")
    result.assert_output(1, "run the same command again")
    assert project.applied == []


def test_an_interruption_says_how_to_continue(project: Project) -> None:
    assert "The same command inspects the hosts and resumes." in project.run("--abort", at_91_a="interrupt").flat
    assert project.run("--abort").exit == 0
    assert project.applied == ["91 a", "92 b"]


def test_only_a_run_that_changes_hosts_can_break_a_lock(project: Project) -> None:
    result = project.run("--plan", "--break-lock", "r0")
    result.assert_output(4, "--break-lock cannot be used with --plan, which takes no locks")


@pytest.mark.parametrize("mode", [(), ("--abort",)], ids=["recovery", "abort"])
def test_breaking_a_lock_that_no_run_holds_is_reported(project: Project, mode: tuple[str, ...]) -> None:
    """The run continues: an interrupted run that broke a lock is resumed with the same command."""
    result = project.run(*mode, "--break-lock", "r0")
    result.assert_output(0, "No reachable host is locked, by run r0", "nothing to break")
