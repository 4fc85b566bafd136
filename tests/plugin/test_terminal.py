"""What is printed and journaled, in which order, including for interrupted steps."""

import os
import re
import select
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from lab import wait
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import ChangeEnded, Ended, PhaseEnded, Planned, StepBegan, StepEnded
from tests.plugin.command_line import Result, steps_in
from tests.plugin.small_project import STEPS, Project

both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
RESUMES = "The same command inspects the hosts and resumes."

SLOW = """
import json
import os
import time
from pathlib import Path

import pytest


def pytest_collection_finish(session):
    \"\"\"Stall worker gw0 after xdist's hook has sent its node ids, until another worker has run a step.\"\"\"
    if os.environ.get("PYTEST_XDIST_WORKER") != "gw0":
        return
    journal = next(Path(os.environ["DISK"]).glob("small/*/journal.jsonl"))
    end = time.monotonic() + 20
    while '"kind":"step-ended"' not in journal.read_text():
        if time.monotonic() > end:
            raise TimeoutError("waited 20 s for another worker")
        time.sleep(0.01)
"""


@pytest.mark.parametrize(
    ("args", "to_file"), [((), True), (("-n3",), True), (("-s",), False)], ids=["file", "n3-file", "s-pipe"]
)
def test_a_log_is_in_order(project: Project, tmp_path: Path, args: tuple[str, ...], to_file: bool) -> None:
    """pytest's lines and ours go through different streams."""
    result = project.real(*args, log=tmp_path / "log" if to_file else None, at_30_a="postcondition")
    assert result.exit == 1, result.output
    parts = ["verdict   lost", " 10  Look", " 20  Touch the others, on b, c", " 30  Touch the survivor, on a",
             "blocked   2 later", "report    ", "FAILED    A step failed", "Expected: it is touched", "rerun     pytest",
             "\n1 failed, 3 passed"]  # fmt: skip
    places = [result.output.find(part) for part in parts]
    assert -1 not in places, result.output
    assert places == sorted(places), result.output


def test_a_slow_survey_says_which_host_it_is_waiting_for_and_for_how_long(project: Project) -> None:
    """A blank screen would look like a hang."""
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write("from requorum.plugin.output import survey\nsurvey.REPORT_SECONDS = 2\n")
    started = project.start("--confirm=small", survey="wait")
    line = re.compile(r"^waiting   for b to respond \(\d+ s so far\)$", re.MULTILINE)
    started.until(lambda: bool(line.search(started.output)), "the progress line")
    (project.folder / "go").touch()
    started.finish().assert_output(0)
    assert "so far" not in project.run().output, "a fast survey prints no progress"


@both
def test_with_v_each_step_has_one_line(project: Project, args: tuple[str, ...]) -> None:
    result = project.run("-v", *args)
    assert result.exit == 0, result.output
    assert "::" not in result.output, result.output
    assert result.output.count(": Touch the survivor (") == 1


@both
def test_every_step_has_one_line_for_the_hosts_on_which_it_ended_alike(project: Project, args: tuple[str, ...]) -> None:
    steps = project.folder / "runbook" / "test_1_all.py"
    skip = '    if host.name == "c":\n        skip("It is not needed.")\n    run_phases(40, host.name)'
    steps.write_text(
        STEPS.replace("    run_phases(40, host.name)", skip).replace("require, step", "require, skip, step")
    )
    result = project.run(*args)
    assert steps_in(result.output) == [
        "ok 10 Look",
        "ok 20 Touch the others, on b, c",
        "note 30 a: Point of no return: the old cluster ends here.",
        "ok 30 Touch the survivor, on a",
        "ok 40 Touch one by one, on b",
        "skipped 40 Touch one by one, on c (It is not needed)",
    ]
    assert result.output.index("Confirmed by") < result.output.index("  Look")


@pytest.mark.parametrize("args", [(), ("--plan",), ("-v",)], ids=["run", "plan", "verbose"])
def test_the_verdict_is_shown_once_and_first(project: Project, args: tuple[str, ...]) -> None:
    output = project.run(*args).output
    assert output.startswith("verdict   lost. Cluster small ")
    assert "\nverdict " not in output


LATE_ERROR = """
from requorum.plugin.cluster import EarlyChangeError

def survey_and_fail(run, **_):
    fake_survey(run)
    raise EarlyChangeError("b could not be fenced.", "Look at b.")

inspection.examine = survey_and_fail
"""


def test_with_v_a_refusal_within_the_survey_has_its_verdict(project: Project) -> None:
    with (project.folder / "conftest.py").open("a") as conftest:
        conftest.write(LATE_ERROR)
    project.run("-v").assert_output(6, "verdict lost. Cluster small", "cause b could not be fenced.", "next Look at b.")


def count_workers(project: Project, *args: str) -> int:
    """Run, and return how many workers xdist has started."""
    hook = 'def pytest_testnodeready(node):\n    open(f"worker-{node.gateway.id}", "w").close()\n'
    (project.folder / "runbook" / "conftest.py").write_text(hook)
    project.run(*args).assert_output(0)
    return len(list(project.folder.glob("worker-*")))


def test_no_more_workers_than_hosts(project: Project) -> None:
    assert count_workers(project, "-n99") == 3


def test_a_plan_is_simulated_in_one_process(project: Project) -> None:
    """Each step sees the simulated effects of the earlier steps."""
    assert count_workers(project, "--plan", "-n3") == 1
    assert [change.result for change in project.records(ChangeEnded)] == ["planned"] * 5


@both
def test_a_failure_shows_everything_that_was_found(project: Project, args: tuple[str, ...]) -> None:
    """pytest would truncate the comparison, and the operator has nothing else to go by."""
    steps = project.folder / "runbook" / "test_1_all.py"
    found = [f"etcd-{number}.a-long-name.example.com: its data differs" for number in range(20)]
    expected = f'    with precondition("all the same"):\n        assert {found!r} == []\n    run_phases(20, host.name)'
    steps.write_text(STEPS.replace("    run_phases(20, host.name)", expected))
    result = project.run(*args)
    result.assert_output(6, "Found: the following:", *found)
    assert "..." not in result.output


@both
def test_control_characters_from_a_host_are_made_visible(project: Project, args: tuple[str, ...]) -> None:
    """etcd's errors name buckets that contain NUL bytes, which make grep treat a log as binary."""
    steps = project.folder / "runbook" / "test_1_all.py"
    expected = (
        '    note("bucket \\0\\x1b[2J\\x07")\n    with precondition("a bucket"):\n'
        '        assert not "found \\0\\x1b[2J", "found \\0\\x1b[2J"\n    run_phases(20, host.name)'
    )
    text = STEPS.replace("    run_phases(20, host.name)", expected).replace("LOST, action,", "LOST, action, note,")
    steps.write_text(text)
    result = project.run(*args)
    result.assert_output(6, "bucket ⟨U+0000⟩⟨U+001B⟩[2J⟨U+0007⟩", "Found: found ⟨U+0000⟩⟨U+001B⟩[2J")
    (journal,) = project.reports.glob("small/*/journal.jsonl")
    for written in (result.output.encode(), journal.read_bytes()):
        assert set(written) & (set(range(32)) - set(b"\n\r\t")) <= set(), written


def test_the_plan_is_journaled_before_any_worker_starts(project: Project) -> None:
    """The worker that journals it may be the slowest after the collection."""
    (project.folder / "runbook" / "conftest.py").write_text(SLOW)
    first, rest = STEPS.index("@step(10"), STEPS.index("@step(20")
    (project.folder / "runbook" / "test_1_all.py").write_text(STEPS[:first] + STEPS[rest:])
    result = project.run("-n3")
    assert result.exit == 0, result.output
    (journal,) = project.reports.glob("small/*/journal.jsonl")
    kinds = [type(entry.record) for entry in Journal(journal).entries()]
    assert kinds.index(Planned) < kinds.index(StepBegan)
    assert " 20  Touch the others, on b, c" in result.output


# The result, the plan's summary, and layout


def last_block(result: Result) -> list[str]:
    """Return the lines after the last blank line."""
    return result.output.rpartition("\n\n")[2].splitlines()


@pytest.mark.parametrize(
    ("args", "faults", "start"),
    [
        ((), {}, "RECOVERED 3 of 3 members are healthy."),
        ((), {"verdict": "healthy"}, "HEALTHY   1 of 3 members are healthy."),
        ((), {"survey": "problem"}, "REFUSED   It is not safe to continue."),
        ((), {"at_30_a": "failed"}, "FAILED    A step failed"),
        ((), {"at_30_a": "interrupt"}, "INTERRUPTED The run is unfinished"),
        (("--abort",), {}, "ABORTED   Every host is back in its original state."),
        (("--plan",), {}, "PLANNED   Nothing was changed."),
        (("--preconditions",), {}, "READY     Every precondition is met"),
    ],
    ids=lambda value: value.split()[0] if isinstance(value, str) else "",
)
def test_the_last_block_starts_with_the_outcome_and_prose_fits_120_columns(
    project: Project, args: tuple[str, ...], faults: dict[str, str], start: str
) -> None:
    result = project.run(*args, **faults)
    assert last_block(result)[0].startswith(start), result.output
    unbreakable = ("report    ", "mount -o", "pytest ", "rerun     pytest runbook/ ")
    assert [
        line for line in result.output.splitlines() if len(line) > 120 and not line.strip().startswith(unbreakable)
    ] == []


@pytest.mark.parametrize(
    "args", [(), ("-n2",), ("--tb=no",), ("--plan", "-k", "nothing"), ("--collect-only",)], ids=" ".join
)
def test_a_refusal_prints_its_evidence_and_its_remedy_once(project: Project, args: tuple[str, ...]) -> None:
    result = project.run(*args, survey="problem")
    for message in ("Only a was inspected in full.", "Its data directory could not be read.", "Mount the data volume"):
        assert result.flat.count(message) == 1, result.output
    command = "mount -o ro,noatime /dev/mapper/a-volume-group-with-a-long-name-etcd--data /var/lib/etcd"
    assert command in map(str.strip, result.output.splitlines()), "a command is on one line of its own"


def test_a_remedy_for_several_hosts_is_printed_once(project: Project) -> None:
    result = project.run(survey="shared remedy")
    assert (result.exit, result.flat.count("Bring the host up, then rerun.")) == (6, 1), result.output


@both
def test_require_shows_code_summary_and_remedy_and_journals_the_code(project: Project, args: tuple[str, ...]) -> None:
    project.run("-v", *args, survey="problem").assert_output(
        6,
        "found: [too-few-hosts] b: Its data directory could not be read.",
        "next: Mount the data volume on b:",
        "For details, run `requorum explain too-few-hosts`.",
        "FAILED 10 control node: Look",
    )
    assert [record.codes for record in project.records(PhaseEnded)] == [("too-few-hosts",)]


@both
def test_advice_for_several_hosts_is_printed_once(project: Project, args: tuple[str, ...]) -> None:
    result = project.run(*args, at_20_b="precondition", at_20_c="precondition")
    result.assert_output(6, "cause b (similar on c)", "b is not ready")
    assert result.flat.count("make it ready, and run again") == 1


def test_members_that_were_not_measured_are_not_counted(project: Project) -> None:
    assert "0 of 3" not in project.run(survey="problem").output
    result = project.run("--plan", "-v")
    result.assert_output(0, "members no quorum")
    assert "0 of 3" not in result.output


@pytest.mark.parametrize("verbose", [False, True])
def test_a_plan_lists_its_steps_and_shows_its_changes_only_with_v(project: Project, verbose: bool) -> None:
    result = project.run("--plan", *["-v"] * verbose, at_30_a="diff")
    assert "Touch the survivor" in result.output.partition("\nplan      1.")[0]
    result.assert_output(0, "data loss None.", "PLANNED")
    summary = "Summary: what a recovery of cluster small will do"
    for detail in (summary, "Data loss: None.", "+new line", "A recovery would apply 5 changes on 3 hosts."):
        assert (detail in result.output) == verbose, result.output


def test_a_manual_task_appears_only_in_the_last_block(project: Project) -> None:
    task = '    note("Restart the node service.", topic="manual-task")\n    run_phases(30, host.name)'
    text = STEPS.replace("    run_phases(30, host.name)", task).replace("LOST, action,", "LOST, action, note,")
    (project.folder / "runbook" / "test_1_all.py").write_text(text)
    result = project.run()
    assert "to do     Restart the node service." in last_block(result)
    assert result.flat.count("Restart the node service.") == 1


# Interrupted steps


@both
@pytest.mark.parametrize(
    ("fault", "status", "changed"),
    [
        ("cut before", "stopped", "This step had changed nothing."),
        ("interrupt", "UNKNOWN", "It is unknown whether this was applied: touch /30"),
        ("cut after", "stopped", "This step had applied 1 change."),
    ],
)
def test_an_interrupted_step_says_what_it_had_changed(
    project: Project, args: tuple[str, ...], fault: str, status: str, changed: str
) -> None:
    result = project.run("-v", *args, at_30_a=fault)
    assert result.exit == 2, result.output
    assert re.search(rf"Z {status}  30  a: Touch the survivor \(.* s\)\n", result.output)
    assert f"changed: {changed}" in result.flat
    assert result.flat.count(f"changed: {changed}") == 1
    ends = [record.outcome for record in project.records(StepEnded) if record.step == "test_survivor[a]"]
    assert ends == ["interrupted"]


@both
def test_ctrl_c_in_an_action_is_journaled_as_interrupted(project: Project, args: tuple[str, ...]) -> None:
    started = project.start("--confirm=small", "-v", *args, at_30_a="wait")
    started.until(lambda: "30 a" in project.applied, "the action")
    assert started.process.pid is not None
    os.killpg(started.process.pid, signal.SIGINT)
    if args:
        (project.folder / "go").touch()  # a worker handles the signal only once the test lets it continue
    result = started.finish()
    result.assert_output(2, RESUMES, "members not checked")
    assert "!!!" not in result.output, result.output  # pytest's own message about Ctrl-C
    assert project.applied == ["20 b", "20 c", "30 a"]
    ends = {record.step: record.outcome for record in project.records(StepEnded)}
    assert ends["test_survivor[a]"] in ("interrupted", "passed") if args else ends["test_survivor[a]"] == "interrupted"
    assert ends["test_joiners[b]"] == ends["test_joiners[c]"] == "blocked"
    assert len(project.records(StepEnded)) == len(ends) == 6
    (ended,) = project.records(Ended)
    assert (ended.result, ended.exit, ended.healthy, ended.missing) == ("interrupted", 2, (), ())


NEVER_BEGINS = """
import time

import pytest


@pytest.fixture(autouse=True)
def ready(request):
    while request.node.name == "test_others[c]":
        time.sleep(0.05)
"""


def test_a_released_step_that_never_started_is_not_called_interrupted(project: Project) -> None:
    (project.folder / "runbook" / "conftest.py").write_text(NEVER_BEGINS)
    started = project.start("--confirm=small", "-v", "-n2", at_20_b="wait")
    started.until(lambda: "20 b" in project.applied, "the action")
    assert started.process.pid is not None
    os.killpg(started.process.pid, signal.SIGINT)
    (project.folder / "go").touch()
    result = started.finish()
    result.assert_output(2, RESUMES, "this step was next on c", "ended before it started")
    assert {record.step: record.outcome for record in project.records(StepEnded)}["test_others[c]"] == "blocked"
    assert "started on c" not in result.flat


def test_a_second_ctrl_c_does_not_lose_the_report(project: Project) -> None:
    """The run waits for a worker that is still in its action, whatever else is pressed."""
    started = project.start("--confirm=small", "-n2", at_30_a="wait")
    started.until(lambda: "30 a" in project.applied, "the action")
    assert started.process.pid is not None
    os.kill(started.process.pid, signal.SIGINT)
    started.until(lambda: len(project.records(StepEnded)) >= 5, "the records of the blocked steps")
    os.kill(started.process.pid, signal.SIGINT)
    (project.folder / "go").touch()
    started.finish().assert_output(2, RESUMES, "report.html")


@both
def test_a_confirmed_run_goes_on_after_a_hang_up(project: Project, args: tuple[str, ...]) -> None:
    """After the operator's SSH session drops, every write to its terminal fails."""
    pid, terminal = project.on_a_terminal("--confirm=small", *args, at_30_a="wait")
    shown, deadline = b"", time.monotonic() + 30
    while "30 a" not in project.applied and time.monotonic() < deadline:
        if select.select([terminal], [], [], 0.05)[0]:
            shown += os.read(terminal, 65536)
    assert "30 a" in project.applied, shown.decode(errors="replace")
    os.close(terminal)
    os.killpg(pid, signal.SIGHUP)  # as the operator's shell does
    (project.folder / "go").touch()
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
    assert {record.outcome for record in project.records(StepEnded)} == {"passed"}
    assert [record.exit for record in project.records(Ended)] == [0]
    assert len(list(project.reports.glob("small/*/report.html"))) == 1


def test_a_confirmed_run_goes_on_without_the_reader_of_its_output(project: Project) -> None:
    """A hang-up also ends the `tee` behind the run."""
    command = [sys.executable, "-m", "pytest", *project._arguments("--confirm=small")]
    variables = os.environ | project._variables("lost", {"at_30_a": "wait"})
    with subprocess.Popen(command, cwd=project.folder, env=variables, stdout=subprocess.PIPE) as process:
        wait.until(lambda: "30 a" in project.applied, "the action has begun", 60)
        process.stdout.close()
        (project.folder / "go").touch()
    assert process.returncode == 0
    assert {record.outcome for record in project.records(StepEnded)} == {"passed"}


def test_the_record_from_the_worker_of_a_step_takes_precedence(project: Project) -> None:
    """Only the controller is interrupted. It reports every step, and then the worker finishes its step."""
    started = project.start("--confirm=small", "-v", "-n2", at_30_a="wait")
    started.until(lambda: "30 a" in project.applied, "the action")
    assert started.process.pid is not None
    os.kill(started.process.pid, signal.SIGINT)
    started.until(lambda: len(project.records(StepEnded)) >= 5, "the records of the blocked steps")
    (project.folder / "go").touch()
    result = started.finish()
    assert result.exit == 2, result.output
    ends = [record.outcome for record in project.records(StepEnded) if record.step == "test_survivor[a]"]
    assert len(ends) == 1
    assert (ends == ["passed"]) == ("did not finish" not in result.flat)


AFTER_THE_RECORD = """
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import StepEnded

def add(journal, record, original=Journal.add):
    original(journal, record)
    if isinstance(record, StepEnded) and (record.step, record.outcome) == ("test_survivor[a]", "passed"):
        raise KeyboardInterrupt

Journal.add = add
"""
IN_THE_TEARDOWN = """
def pytest_runtest_teardown(item):
    if item.name == "test_survivor[a]":
        raise KeyboardInterrupt
"""


@pytest.mark.parametrize("moment", [AFTER_THE_RECORD, IN_THE_TEARDOWN], ids=["record", "teardown"])
def test_ctrl_c_at_the_end_of_a_step_leaves_it_finished(project: Project, moment: str) -> None:
    (project.folder / "runbook" / "conftest.py").write_text(moment)
    junit = project.folder / "junit.xml"
    result = project.start("--confirm=small", "-v", f"--junitxml={junit}").finish()
    result.assert_output(2, RESUMES)
    assert [one.outcome for one in project.records(StepEnded) if one.step == "test_survivor[a]"] == ["passed"]
    assert "did not finish" not in result.flat + junit.read_text()
    assert 'failures="0"' in junit.read_text()
    assert "FAIL" not in result.flat


def test_selecting_no_step_is_reported(project: Project) -> None:
    result = project.run("--plan", "-k", "nothing_of_this_name")
    result.assert_output(5, "SKIPPED None of the selected steps applies", "Nothing was changed")
    assert "A recovery would apply" not in result.output
    (ended,) = project.records(Ended)
    assert (ended.result, ended.exit) == ("plan", 5)
