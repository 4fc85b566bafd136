"""The brief output of the `requorum` command."""

import os
import re
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.audit.journal.records import Ended
from tests.plugin.command_line import steps_in
from tests.plugin.sites import Sites
from tests.plugin.small_project import CONFTEST, STEPS, Project

TYPED = "requorum recover -i inventory.yaml"
both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])


@pytest.fixture(autouse=True)
def started_by_the_command(project: Project) -> None:
    (project.folder / "conftest.py").write_text(
        f"{CONFTEST}\nfrom requorum.common import invocation, request\n"
        f"invocation.remember(request.Request(typed={tuple(TYPED.split())!r}))"
    )


def edit(project: Project, name: str, old: str, new: str) -> None:
    text = (project.folder / name).read_text()
    assert old in text
    (project.folder / name).write_text(text.replace(old, new))


@both
def test_a_step_has_one_line_and_pytest_has_none(project: Project, args: tuple[str, ...]) -> None:
    result = project.run(*args)
    result.assert_output(0, "The test sets this verdict.", "RECOVERED 3 of 3", "data loss None.")
    assert steps_in(result.output) == [
        "ok 20 Touch the others, on b, c",
        "note 30 a: Point of no return: the old cluster ends here.",
        "ok 30 Touch the survivor, on a",
        "ok 40 Touch one by one, on b, c",
    ]
    assert not re.search(r"===|collected|nodes|workers|\d passed|\x1b|\n\n\n", result.output), result.output


def test_a_host_is_listed_if_the_step_on_another_host_changed_it(project: Project) -> None:
    changes = '[Touch(one, number, fault) for one in "bc" if host == "b"]'
    edit(project, "runbook/test_1_all.py", "[Touch(host, number, fault)]", changes)
    assert "ok 20 Touch the others, on b, c" in steps_in(project.run().output)


def test_a_host_with_nothing_to_do_is_not_listed(project: Project) -> None:
    edit(
        project, "runbook/test_1_all.py", "[Touch(host, number, fault)]", '[Touch(host, number, fault)] * (host == "b")'
    )
    assert "ok 20 Touch the others, on b" in steps_in(project.run().output)


def test_a_site_step_with_a_shipped_number_has_its_own_line(project: Project, tmp_path: Path) -> None:
    source = '@step(20, "Touch the others", on="others")\ndef test_others():\n    pass\n'
    Sites(project, tmp_path).write("site/runbook/test_twin.py", source)
    lines = [line for line in steps_in(project.run().output) if " 20 " in line]
    assert lines == ["ok 20 Touch the others, on b, c", "ok 20 Touch the others (site), on b, c"]


def test_verbose_keeps_the_full_listing(project: Project) -> None:
    project.run("-v").assert_output(0, "control node: Look", "20 b: Touch", "20 c: Touch")


@both
def test_hosts_that_differ_have_their_own_lines(project: Project, args: tuple[str, ...]) -> None:
    result = project.run(*args, at_40_c="postcondition")
    assert steps_in(result.output)[-2:] == ["ok 40 Touch one by one, on b", "FAILED 40 Touch one by one, on c"]
    result.assert_output(1, "Step 40: Touch one by one, on c", "it is touched", "it is gone again")
    assert result.output.splitlines()[-1].endswith(TYPED)
    assert "===" not in result.output


def test_notes_and_manual_tasks_of_an_unlisted_step_are_shown(project: Project) -> None:
    step = """
from requorum.api import note

@step(15, "Only look", on="others", when=LOST, parallel=True)
def test_notes(host):
    note("The disk is slow.")
    note(f"Replace the disk of {host.name}.", topic="manual-task")
"""
    (project.folder / "runbook/test_1_all.py").write_text(STEPS + step)
    result = project.run()
    result.assert_output(0, "b, c: The disk is slow.", "to do Replace the disk of b.", "to do Replace the disk of c.")
    assert "Only look" not in result.output


def test_a_refusal_ends_with_the_cause_and_the_command(project: Project) -> None:
    result = project.run(survey="shared remedy")
    assert result.exit == 6
    assert result.output.splitlines()[-4:] == [
        "cause     [host-unreachable] b, c: It is unreachable.",
        "next      Bring the host up, then rerun.",
        "          bring up more hosts",
        f"rerun     {TYPED}",
    ]


def test_a_missing_confirmation_ends_with_the_command_that_gives_it(project: Project) -> None:
    result = project.start().finish()
    assert (result.exit, result.output.splitlines()[-1].strip()) == (6, f"{TYPED} --confirm small")


def test_only_a_verbose_plan_has_its_steps_and_its_approval(project: Project) -> None:
    brief, verbose = project.start("--plan").finish(), project.start("--plan", "-v").finish()
    for detail in ("Touch the others", "touch /20", "--plan-file", "seal"):
        assert (detail in brief.output, detail in verbose.output) == (False, True), detail
    [command] = {ended.next_command for ended in project.records(Ended)}
    assert brief.output.splitlines()[-1].strip() == command
    assert command.startswith(TYPED)


@both
def test_an_interrupted_change_is_unknown(project: Project, args: tuple[str, ...]) -> None:
    result = project.run(*args, at_40_b="interrupt")
    result.assert_output(2, "UNKNOWN 40 Touch one by one, on b", "unknown whether this was applied: touch /40")
    assert not re.search("!!!|KeyboardInterrupt", result.output), result.output


def test_a_bug_keeps_its_traceback(project: Project) -> None:
    edit(project, "runbook/test_1_all.py", "run_phases(30, host.name)", "1 / 0")
    result = project.run()
    assert (result.exit, "in test_survivor\n    1 / 0" in result.output) == (1, True), result.output


def test_a_long_wait_is_announced(project: Project) -> None:
    shorten = "from requorum.plugin.output import terminal\nterminal.LONG_WAIT_SECONDS = 0.2"
    edit(project, "conftest.py", "PENDING = {}", f"PENDING = {{}}\n{shorten}")
    started = project.start("--confirm=small", at_30_a="wait")
    started.until(lambda: "waiting   30  a: `touch /30`" in started.output, "the waiting line")
    (project.folder / "go").touch()
    assert started.finish().exit == 0


@pytest.mark.parametrize("no_color", ["", "1"])
def test_a_terminal_has_a_status_line_and_colour(
    project: Project, monkeypatch: pytest.MonkeyPatch, no_color: str
) -> None:
    monkeypatch.delenv("PY_COLORS", raising=False)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("NO_COLOR", no_color)
    pid, terminal = project.on_a_terminal("--confirm=small", at_30_a="wait")
    output = b""
    with suppress(OSError):  # the end of a terminal's output
        while chunk := os.read(terminal, 4096):
            output += chunk
            if b"running   Touch the survivor" in output:
                (project.folder / "go").touch()
    os.close(terminal)
    assert os.waitpid(pid, 0)[1] == 0, output
    assert bool(re.search(rb"\x1b\[\d+m", output)) != bool(no_color)
