"""Site code cannot hold up a recovery: `--skip-step`, steps that do not block, and files that cannot be used."""

import shlex
import shutil
from pathlib import Path

import pytest

from requorum.audit.journal.records import Confirmed, Ended, Run, StepEnded
from tests.plugin import command_line
from tests.plugin.command_line import Result
from tests.plugin.sites import Sites
from tests.plugin.small_project import ORDER, Project, approve

PAGER = """
@pytest.fixture(scope="module")
def pager():
    pathlib.Path("BASE/fixture-ran").touch()

@step("Page the team", before="survivor")
def test_page(pager):
    with action("page"):
        raise OSError("the pager is down")

@step("Restart the shop", after="joiners")
def test_shop():
    with action("restart"):
        pass
"""
SKIPPED = {"test_page[bastion]": "skipped", "test_shop[bastion]": "passed"}


@pytest.fixture
def sites(project: Project, tmp_path: Path) -> Sites:
    sites = Sites(project, tmp_path)
    sites.write("site/runbook/test_pager.py", PAGER)
    return sites


@pytest.mark.parametrize("args", [("page",), ("test_pager.py::test_page", "-n2")], ids=["plain", "n2"])
def test_a_skipped_step_is_a_recorded_decision(sites: Sites, args: tuple[str, ...]) -> None:
    sites.project.run("--skip-step", *args).assert_output(0, "RECOVERED", f"skipped The site step `{args[0]}`")
    assert sites.project.applied == ORDER
    assert sites.outcomes == SKIPPED
    assert not (sites.base / "fixture-ran").exists()
    [confirmed] = sites.project.records(Confirmed)
    assert f"--skip-step {args[0]}" in confirmed.text
    assert "Page the team" not in confirmed.text
    [skipped] = [end for end in sites.project.records(StepEnded) if end.outcome == "skipped"]
    [run] = sites.project.records(Run)
    assert skipped.reason == f"{run.operator} gave `--skip-step {args[0]}`."
    assert f"{run.operator} gave" in (sites.run_directory / "report.html").read_text()


@pytest.mark.parametrize("name", ["survivor", "test_survivor", "pager", ""])
def test_only_a_site_step_can_be_skipped(sites: Sites, name: str) -> None:
    sites.project.run(f"--skip-step={name}").assert_output(4, "not a site step", "page (in site/runbook/test_pager.py)")
    assert not sites.project.reports.exists()


def test_a_name_that_two_files_use_needs_its_file(sites: Sites) -> None:
    sites.write("site/runbook/test_other.py", "@step(21)\ndef test_page(): pass")
    sites.project.run("--skip-step=page").assert_output(4, "ambiguous", "site/runbook/test_other.py::page")
    sites.project.run("--skip-step=site/runbook/test_pager.py::page").assert_output(0)
    ends = {end.step: end.outcome for end in sites.project.records(StepEnded)}
    assert ends["site:site/runbook/test_other.py::test_page[bastion]"] == "passed"


def last_line(result: Result) -> str:
    """Return the last line of the screen, which pytest's own counts follow."""
    return [line for line in result.output.splitlines() if line and not line[0].isdigit()][-1]


def paste_last_line(project: Project, result: Result) -> Result:
    """Run the command with which a screen ends."""
    program, *words = shlex.split(last_line(result))
    assert program == "pytest", result.output
    return command_line.start(*words, folder=project.folder, **project._variables("lost", {})).finish()


FAILURES = {
    "action": ("", 1, "the pager is down"),
    "fixture": ("@pytest.fixture\ndef pager():\n    raise OSError('no token')", 1, "no token"),
    "interrupted fixture": ("@pytest.fixture\ndef pager():\n    raise KeyboardInterrupt", 2, "was interrupted"),
    "unknown fixture": ("del pager", 4, "There is no fixture named 'pager'."),
}


@pytest.mark.parametrize("case", FAILURES)
def test_the_screen_of_a_failed_step_ends_with_the_flag(sites: Sites, case: str) -> None:
    source, exit, cause = FAILURES[case]
    sites.write("site/runbook/test_pager.py", PAGER + source)
    failed = sites.project.run()
    failed.assert_output(exit, cause, "To go on without `page`", *["a rerun repeats it"] * (exit != 4))
    assert last_line(failed).endswith(" --skip-step page")
    paste_last_line(sites.project, failed).assert_output(0, "RECOVERED")
    assert sites.outcomes == SKIPPED


def test_later_commands_keep_the_flag(sites: Sites) -> None:
    sites.write("site/runbook/test_pager.py", PAGER.replace('    with action("page"):', "    if pager is None:"))
    refused = sites.project.run("--plan")
    refused.assert_output(6, "The site step `page` failed", "the pager is down")
    planned = paste_last_line(sites.project, refused)
    planned.assert_output(0, "PLANNED")
    assert last_line(planned).endswith(" --skip-step page")


def test_the_failure_of_a_shipped_step_does_not_offer_the_flag(sites: Sites) -> None:
    sites.write("site/runbook/test_pager.py", PAGER.replace('"survivor"', '"survivor", blocks=False'))
    result = sites.project.run(at_40_b="failed")
    assert result.exit == 1
    assert "--skip-step" not in result.output


def test_a_recovery_states_its_result_although_a_step_has_failed(sites: Sites) -> None:
    sites.write("site/runbook/test_pager.py", PAGER.replace('"survivor"', '"survivor", blocks=False'))
    result = sites.project.run()
    result.assert_output(1, "3 of 3 members are healthy", "--skip-step page")
    assert "\ndata loss" in result.output.partition("Confirmed by")[2]


# Site code that cannot be used

BROKEN = {
    "site/runbook/test_broken.py": "import no_such_module",
    "site/runbook/deeper/conftest.py": "raise OSError('no_such_module')",
    "site/conftest.py": "def pytest_configure(no_such_module): pass",
}


@pytest.mark.parametrize("file", BROKEN)
def test_a_recovery_goes_on_without_a_broken_file(sites: Sites, file: str) -> None:
    sites.write("site/runbook/test_pager.py", "@step(21)\ndef test_good(): pass")
    sites.write("site/runbook/deeper/test_more.py", "@step(22)\ndef test_more(): pass")
    sites.write(file, BROKEN[file])
    (sites.project.folder / "site").symlink_to(sites.base / "site")  # The value is then a path that pytest can find.
    refused = sites.project.run()
    refused.assert_output(6, "no_such_module", "Nothing was changed")
    assert sites.project.applied == []
    assert last_line(refused).endswith(f" --skip-step={file}")
    paste_last_line(sites.project, refused).assert_output(0, "RECOVERED", "skipped Every site step in site/")
    assert len(sites.outcomes) == 2 - list(BROKEN).index(file)


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_recovery_goes_on_without_a_missing_directory(sites: Sites, is_empty: bool) -> None:
    shutil.rmtree(sites.base / ("site/runbook" if is_empty else "site"))
    refused = sites.project.run("--skip-step=page")
    refused.assert_output(6, "contains neither" if is_empty else "No such file", "--skip-step=site/")
    paste_last_line(sites.project, refused).assert_output(0, "RECOVERED")


PLAIN = "@pytest.mark.parametrize('absent', [1])\ndef test_plain(no_such_fixture):\n    assert False"


@pytest.mark.parametrize("args", [(), ("--plan",), ("--abort",)], ids=str)
def test_a_test_without_a_position_is_left_out(sites: Sites, args: tuple[str, ...]) -> None:
    sites.write("site/runbook/test_pager.py", PLAIN)
    sites.project.run(*args).assert_output(0, "is left out of every recovery: site/runbook/test_pager.py::test_plain")
    assert sites.outcomes == {}


@pytest.mark.parametrize(
    ("source", "said"),
    [
        (PLAIN, '@step("Title", before='),
        ("import absent", "No module named 'absent'"),
        ("@step('x')\ndef test_x(): pass", "needs a place"),
    ],
    ids=["plain", "import", "place"],
)
def test_a_mistake_is_rejected_in_peacetime(sites: Sites, source: str, said: str) -> None:
    shutil.copy(Path(command_line.CHECKS, "test_8_site.py"), sites.project.folder / "checks")
    sites.write("site/checks/test_own.py", "def test_own(): pass")
    sites.check().assert_output(0)
    sites.write("site/runbook/test_pager.py", source)
    sites.check().assert_output(1, said)
    assert sites.outcomes == {"test_own[bastion]": "passed"}
    assert sites.project.records(Ended)[0].causes[0].startswith("[site-code-unusable]")
    sites.project.part = "runbook/"
    sites.project.run("--preconditions", verdict="healthy").assert_output(6, said)


# Plans

NEEDS_TOKEN = """
@pytest.fixture
def token():
    assert not pathlib.Path("BASE/fixture").exists(), "There is no token."

@step("Page the team", before="survivor", blocks=False)
def test_page(token):
    assert not pathlib.Path("BASE/body").exists(), "There is no token."
    with precondition("the pager has its token"):
        assert not pathlib.Path("BASE/precondition").exists(), "There is no token."
    with action("page"):
        pass
"""


@pytest.mark.parametrize("where", ["fixture", "body", "precondition"])
def test_a_step_that_does_not_block_does_not_refuse_a_plan(sites: Sites, where: str) -> None:
    sites.write("site/runbook/test_pager.py", NEEDS_TOKEN)
    (sites.base / where).touch()
    sites.project.run("--plan").assert_output(0, "This step would fail", "There is no token.", "To carry this out")
    assert (sites.run_directory / "plan.json").exists()
    sites.project.run("--preconditions").assert_output(6, "There is no token.")


def test_a_step_that_does_not_block_does_not_refuse_an_approved_recovery(sites: Sites) -> None:
    sites.write("site/runbook/test_pager.py", NEEDS_TOKEN)
    plan = approve(sites.project)
    (sites.base / "precondition").touch()
    sites.project.run(f"--plan-file={plan}").assert_output(1, "--skip-step page")
    assert sites.project.applied == ORDER


@pytest.mark.parametrize("fault", ["fails now", "was not planned", "cannot be imported"])
def test_an_approved_plan_allows_a_skip(sites: Sites, fault: str) -> None:
    source = NEEDS_TOKEN.replace(", blocks=False", "") if fault == "fails now" else NEEDS_TOKEN
    sites.write("site/runbook/test_pager.py", source)
    trouble = sites.base / "precondition"
    if fault == "was not planned":
        trouble.touch()
    plan = approve(sites.project)
    trouble.unlink(missing_ok=True)
    if fault == "fails now":
        trouble.touch()
    if fault == "cannot be imported":
        sites.write("site/runbook/test_pager.py", "import absent")
    refused = sites.project.run(f"--plan-file={plan}")
    refused.assert_output(6, "--skip-step")
    assert f"--plan-file={plan}" in last_line(refused)
    paste_last_line(sites.project, refused).assert_output(0, "RECOVERED", "5 done as planned")


def test_a_skip_excuses_no_other_difference_from_the_plan(sites: Sites) -> None:
    plan = approve(sites.project)
    sites.project.run(f"--plan-file={plan}", "--skip-step=page", at_40_b="diff").assert_output(6, "does not cover")
    assert sites.project.applied == []
