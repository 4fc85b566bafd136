"""Steps and their phases, the output and the exit codes, with the real plugin and no hosts."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from requorum.api import Problem, action, note, note_each, postcondition, precondition, require
from requorum.audit.journal.records import ChangeEnded, ChangeIntended, Ended, Mode, Noted, PhaseEnded, StepEnded
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.run import Run
from requorum.inventory import load
from requorum.plugin.steps.failure import StepFailedError
from requorum.plugin.steps.step import StepContext, StepSkippedError, set_current_step, warn
from requorum.run.executor import Executor
from requorum.run.verdict import Verdict
from tests.plugin.small_project import ORDER, Project

LINE = re.compile(r"\d\d:\d\d:\d\dZ (ok|FAILED|UNKNOWN|later|waiting|note|plan) +\d+  (\S+|control node): \S.*")
"""The shape of a step's line."""


# The phases, without pytest


class Touch(ScriptChange):
    """A change that only counts how often it is applied."""

    applied = 0

    def describe(self) -> str:
        return "touch /x"

    def test(self) -> str:
        return "false"

    def act(self) -> str:
        return "true"

    def after(self, facts: HostFacts) -> HostFacts:
        return facts

    def do(self, shell: object) -> bool:
        Touch.applied += 1
        return True


@pytest.fixture
def begin(tmp_path: Path) -> Iterator[Callable[[Mode], StepContext]]:
    """A function that starts a step on host a of a cluster that has lost quorum."""
    file = tmp_path / "inventory.yaml"
    file.write_text("cluster: small\netcd: {hosts: {a: {address: 127.0.0.1}}}\n")
    Touch.applied = 0

    def step(mode: Mode) -> StepContext:
        found = HostDiagnosis(Verdict.LOST, ("as the test says",), survivor="a")
        run = Run(mode, load(file), tmp_path, "run", "op@here", os.getpid(), (), {}, diagnosis=found)
        at = StepContext(run, "test_x[a]", "a")
        set_current_step(at)
        return at

    yield step
    set_current_step(None)


def test_the_phases_run_in_order(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with precondition("it may begin"):
        pass
    with action("do it") as executor:
        executor.apply([Touch("a")])
    with postcondition("it is done"):
        pass
    assert Touch.applied == 1


@pytest.mark.parametrize("first", [action, postcondition])
def test_a_precondition_comes_first(
    begin: Callable[[Mode], StepContext], first: type[action] | type[postcondition]
) -> None:
    begin("recovery")
    with first("something"):
        pass
    with pytest.raises(RuntimeError, match="a precondition must come before the action"), precondition("late"):
        raise AssertionError("it was entered")


@pytest.mark.parametrize("first", [action, postcondition])
def test_there_is_one_action_before_the_postconditions(
    begin: Callable[[Mode], StepContext], first: type[action] | type[postcondition]
) -> None:
    begin("recovery")
    with first("something"):
        pass
    with pytest.raises(RuntimeError, match="a step has one action"), action("two"):
        raise AssertionError("it was entered")


def test_phases_cannot_be_nested(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with pytest.raises(RuntimeError, match="action inside precondition"), precondition("a"), action("b"):
        raise AssertionError("it was entered")
    begin("recovery")
    with pytest.raises(RuntimeError, match="postcondition inside action"), action("a"), postcondition("b"):
        raise AssertionError("it was entered")


def test_the_step_api_cannot_be_used_outside_a_step() -> None:
    for phase in (precondition("a"), action("a"), postcondition("a")):
        with pytest.raises(RuntimeError, match="outside a step"), phase:
            raise AssertionError("it was entered")
    with pytest.raises(RuntimeError, match="outside a step"):
        note("x")


def test_a_note_does_not_repeat_the_host_of_its_step(begin: Callable[[Mode], StepContext]) -> None:
    context = begin("checks")
    note_each([Problem("initial-cluster-incomplete", host, "It lacks c.", "Add it.") for host in ("a", "b")])
    records = [entry.record for entry in context.run.journal.entries()]
    notes = [(record.host, record.text) for record in records if isinstance(record, Noted)]
    assert notes == [("a", "It lacks c.\nAdd it."), ("a", "b: It lacks c.\nAdd it.")]


def test_a_warning_shows_and_records_its_code(begin: Callable[[Mode], StepContext]) -> None:
    context = begin("checks")
    warn(Problem("upgrade-v2-data", "", "It has v2 keys.", "Delete them."))
    [noted] = [entry.record for entry in context.run.journal.entries() if isinstance(entry.record, Noted)]
    assert (noted.code, noted.text) == ("upgrade-v2-data", "Warning: [upgrade-v2-data] It has v2 keys.\nDelete them.")


def test_the_executor_cannot_be_used_outside_the_action(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with action("do it") as executor:
        executor.apply([])
    with pytest.raises(RuntimeError, match="touch /x"):
        executor.apply([Touch("a")])
    assert Touch.applied == 0


@pytest.mark.parametrize("mode", ["preconditions", "checks"])
def test_read_only_modes_skip_the_action(begin: Callable[[Mode], StepContext], mode: Mode) -> None:
    begin(mode)
    with pytest.raises(StepSkippedError), action("do it"):
        raise AssertionError("it was entered")


def test_a_precondition_without_after_is_never_deferred(begin: Callable[[Mode], StepContext]) -> None:
    begin("preconditions")
    with pytest.raises(StepFailedError) as failed, precondition("it may begin"):
        raise AssertionError("it may not")
    assert failed.value.failure.effect == "nothing changed"


def test_in_a_recovery_nothing_is_deferred(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with pytest.raises(StepFailedError), precondition("it may begin", after=10):
        raise AssertionError("it may not")


def test_an_applied_change_that_cannot_be_journaled_is_unknown(
    begin: Callable[[Mode], StepContext], monkeypatch: pytest.MonkeyPatch
) -> None:
    at = begin("recovery")
    add = at.run.journal.add

    def full(record: object) -> None:
        if isinstance(record, ChangeEnded):
            from requorum.audit.journal.file import JournalError

            raise JournalError("no space left")
        add(record)  # type: ignore[arg-type]

    monkeypatch.setattr(at.run.journal, "add", full)
    with pytest.raises(StepFailedError) as failed, action("do it") as executor:
        executor.apply([Touch("a"), Touch("a")])
    assert failed.value.failure.effect == "state unknown"
    assert "no space left" in failed.value.failure.found
    assert Touch.applied == 1


def test_an_action_that_stops_at_a_finding_leaves_no_unknown_state(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")

    def step() -> None:
        with action("copy it") as executor:
            executor.apply([Touch("a")])
            require([Problem("verdict-changed", "", "The cluster has regained quorum.", "Rerun.")])

    with pytest.raises(StepFailedError) as failed:
        step()
    assert (failed.value.failure.effect, failed.value.failure.advice) == ("stopped", "Rerun.")


# Rollback


def make_rollback(text: str) -> Callable[[Executor], str]:
    def rollback(executor: Executor) -> str:
        executor.apply([Touch("a")])
        if text:
            raise AssertionError(text)
        return "a is out again"

    return rollback


@pytest.mark.parametrize("phase", ["action", "postcondition"])
def test_the_rollback_runs_if_the_step_fails(begin: Callable[[Mode], StepContext], phase: str) -> None:
    at = begin("recovery")

    def step() -> None:
        with action("do it", rollback=make_rollback("")):
            assert phase != "action", "it cannot be done"
        with postcondition("it is done"):
            raise AssertionError("it is not")

    with pytest.raises(StepFailedError) as failed:
        step()
    assert failed.value.failure.effect == "rolled back"
    assert failed.value.failure.found.endswith("\nRolled back: a is out again.")
    assert Touch.applied == 1
    notes = [entry.record for entry in at.run.journal.entries() if isinstance(entry.record, Noted)]
    assert [(one.topic, one.text) for one in notes] == [("rolled-back", "Rolled back: a is out again.")]


def test_a_failed_rollback_says_why(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with pytest.raises(StepFailedError) as failed, action("do it", rollback=make_rollback("no quorum")):
        raise AssertionError("it cannot be done")
    assert failed.value.failure.effect == "state unknown"
    assert "it cannot be done\nTHE ROLLBACK DID NOT FINISH" in failed.value.failure.found
    assert "Expected: roll back this step's changes.\nFound: no quorum" in failed.value.failure.found


def test_no_rollback_runs_if_the_step_passes(begin: Callable[[Mode], StepContext]) -> None:
    begin("recovery")
    with action("do it", rollback=make_rollback("")):
        pass
    with postcondition("it is done"):
        pass
    assert Touch.applied == 0


# Complete runs: failures and their output


def test_a_run_goes_through_its_steps_in_order(project: Project) -> None:
    result = project.run()
    result.assert_output(0, "3 of 3 members", "report.html")
    assert project.applied == ORDER
    hosts = [record.host for record in project.records(StepEnded)]  # b and c work at the same time
    assert [hosts[0], sorted(hosts[1:3]), hosts[3], sorted(hosts[4:])] == ["bastion", ["b", "c"], "a", ["b", "c"]]
    assert [(record.result, record.exit) for record in project.records(Ended)] == [("recovered", 0)]


@pytest.mark.parametrize("args", [("-p", "no:xdist"), ("-n3",)], ids=["plain", "n3"])
def test_step_lines_are_complete_in_order_and_without_colour(project: Project, args: tuple[str, ...]) -> None:
    """Also in a file and with workers, no lines are interleaved or truncated."""
    result = project.run("-v", *args)
    assert result.exit == 0, result.output
    assert "\x1b" not in result.output
    lines = [line for line in result.output.splitlines() if re.match(r"\d\d:\d\d:\d\dZ", line)]
    assert len(lines) == 7, result.output  # six steps, and the note of the point of no return
    assert all(LINE.fullmatch(line) for line in lines), lines
    numbers = [int(line.split()[2]) for line in lines]
    assert numbers == sorted(numbers)


def test_a_failing_precondition_says_what_where_and_what_next(project: Project) -> None:
    result = project.run("-v", at_10_bastion="precondition")
    result.assert_output(
        6, "The precondition failed on the control node", "expected: the verdict allows a recovery",
        "found:    too few hosts", "This step changed nothing. This run has changed nothing so far.",
        "next:     bring up more hosts", "blocked 5 later steps did not start",
        "REFUSED It is not safe to continue. Nothing was changed.",
    )  # fmt: skip
    assert project.applied == []
    assert project.records(ChangeIntended) == []
    assert [record.outcome for record in project.records(StepEnded)] == ["failed", *["blocked"] * 5]


END = "Point of no return: the old cluster ends here."


@pytest.mark.parametrize(
    ("fault", "expected"), [("precondition", []), ("cut before", []), ("failed", [END]), ("postcondition", [END])]
)
def test_the_point_of_no_return_is_announced_when_its_action_starts(
    project: Project, fault: str, expected: list[str]
) -> None:
    """It is not announced earlier, because the preconditions may wait for a minute and then fail."""
    result = project.run(at_30_a=fault)
    assert result.exit in (1, 2), result.output
    assert [record.text for record in project.records(Noted)] == expected
    assert (END in result.flat) == bool(expected)


@pytest.mark.parametrize(("mode", "expected"), [("--plan", 1), ("--preconditions", 0)])
def test_plan_shows_the_point_of_no_return_and_preconditions_does_not(
    project: Project, mode: str, expected: int
) -> None:
    result = project.run("-v", mode)
    assert result.flat.count("Point of no return: the old cluster would end here") == expected, result.output


def test_a_precondition_that_fails_on_one_host_lets_the_other_hosts_finish(project: Project) -> None:
    result = project.run("-v", at_20_b="precondition")
    result.assert_output(
        1, "precondition failed on b", "found:    b is not ready", "next:     make it ready, and run again"
    )
    assert project.applied == ["20 c"]


def test_a_failing_postcondition_says_that_the_step_changed_something(project: Project) -> None:
    result = project.run("-v", at_30_a="postcondition")
    result.assert_output(
        1, "postcondition failed on a", "expected: it is touched", "found:    it is gone again",
        "This step applied its changes, but the result is not as required. This run has applied 3 changes.",
    )  # fmt: skip
    assert project.applied == ["20 b", "20 c", "30 a"]


@pytest.mark.parametrize("fault", ["failed", "unknown"])
def test_an_unfinished_action_leaves_an_unknown_state(project: Project, fault: str) -> None:
    result = project.run("-v", at_30_a=fault)
    result.assert_output(1, "action failed on a", "touch /30", "The state is UNKNOWN", "run the same command again")
    assert [record.result for record in project.records(ChangeEnded)] == ["done", "done", fault]
    assert project.applied == ["20 b", "20 c"]


def test_preconditions_defers_what_an_earlier_step_establishes(project: Project) -> None:
    result = project.run("--preconditions", "-v", at_20_b="precondition")
    result.assert_output(0, "deferred 20  the host is ready (step 10 establishes it)", "Nothing was changed")
    assert project.applied == []
    assert {record.word for record in project.records(PhaseEnded)} == {"precondition"}
    deferred = [record for record in project.records(StepEnded) if "step 10 establishes it" in record.reason]
    assert [(record.step, record.outcome) for record in deferred] == [("test_others[b]", "deferred")]


def test_preconditions_checks_every_step_despite_failures(project: Project) -> None:
    result = project.run("--preconditions", at_10_bastion="precondition")
    result.assert_output(6, "Found: too few hosts")
    assert [record.outcome for record in project.records(StepEnded)] == ["failed", *["deferred"] * 5]


@pytest.mark.parametrize(("verdict", "steps"), [("healthy", 1), ("degraded", 1), ("lost", 6)])
def test_a_step_runs_only_if_the_verdict_calls_for_it(project: Project, verdict: str, steps: int) -> None:
    result = project.run(verdict=verdict)
    assert result.exit == 0, result.output
    assert len(project.records(StepEnded)) == steps
    assert len(project.applied) == steps - 1


# Runs that cannot continue


def test_a_second_run_is_refused_while_the_first_is_running(project: Project) -> None:
    first = project.start("--confirm=small", at_20_b="wait")
    first.until(lambda: "20 b" in project.applied, "the action")
    second = project.run()
    second.assert_output(6, "nother run is in progress", "Nothing was changed")
    (project.folder / "go").touch()
    assert first.finish().exit == 0


def test_a_full_disk_stops_before_the_change(project: Project) -> None:
    """No change without a record: the journal's file system is full when the intent is to be written."""
    project.reports.mkdir()
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=256k", "none", str(project.reports)], capture_output=True, check=False
    )
    if mounted.returncode != 0:
        pytest.skip(f"a small file system cannot be mounted here: {mounted.stderr!r}")
    try:
        result = project.run("-v", at_30_a="full")
    finally:
        subprocess.run(["umount", "-l", str(project.reports)], check=True)
    assert project.applied == ["20 b", "20 c"]
    result.assert_output(1, "journal.jsonl", "No space left on device")
    result.assert_output(1, "next:     First free disk space on the control node")


FULL_DIRECTORY = """
import errno, os

def open_unless_full(path, flags, *arguments, real_open=os.open, **options):
    if flags & os.O_CREAT and os.path.dirname(path) == {directory!r}:
        raise OSError(errno.ENOSPC, "No space left on device")
    return real_open(path, flags, *arguments, **options)

os.open = open_unless_full
"""


@pytest.mark.parametrize("left", ["report.html", ""], ids=["only the HTML exists", "nothing exists"])
def test_the_missing_report_of_a_killed_run_is_written_or_mentioned(project: Project, left: str) -> None:
    """If it cannot be written (full disk, another owner), the recovery still goes ahead."""
    project.run()
    [report] = project.reports.glob("small/*/report.html")
    shutil.rmtree(report.parent / "allure-results")
    for name in {"report.html", "summary.json", "seal.json"} - {left}:
        (report.parent / name).unlink()
    conftest = project.folder / "conftest.py"
    original = conftest.read_text()
    conftest.write_text(original + FULL_DIRECTORY.format(directory=str(report.parent)))
    result = project.run()
    result.assert_output(
        0, f"The report of run {report.parent.name} was not written: ", f"python -m requorum report {report.parent}"
    )
    conftest.write_text(original)
    project.run().assert_output(0)
    assert {"report.html", "summary.json", "allure-results"} <= {one.name for one in report.parent.iterdir()}
    assert not (report.parent / "seal.json").exists()


def test_no_room_for_reports_is_a_usage_error(project: Project) -> None:
    project.reports.write_text("a file, not a directory")
    result = project.run()
    result.assert_output(4, f"The directory for this run cannot be created in {project.reports}", "--reports DIR")
