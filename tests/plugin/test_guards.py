"""A run starts only with Requorum's `host` fixture and the complete runbook. Other uses of pytest are unaffected."""

from pathlib import Path

import pytest

from requorum.audit.journal.records import Noted
from tests.plugin.command_line import ROOT, RUNBOOK, run
from tests.plugin.small_project import ORDER, STEPS, Project

GOOD = "cluster: prod\nssh: {port: 1}\netcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n"
HOST = "import pytest\n\n@pytest.fixture\ndef host():\n    return 'this machine'\n"
DROPPER = "def pytest_collection_modifyitems(items):\n    del items[2]\n"
both = pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])


def assert_nothing_began(project: Project, exit: int, output: str) -> None:
    assert exit in (4, 6), output
    assert project.applied == []
    assert "Traceback" not in output
    assert "INTERNALERROR" not in output


# The host fixture


@both
def test_a_host_fixture_in_the_runbook_conftest_is_refused(project: Project, args: tuple[str, ...]) -> None:
    """No step requests `host` here. It is enough that the fixture is available."""
    (project.folder / "runbook" / "conftest.py").write_text(HOST)
    result = project.run(*args)
    assert_nothing_began(project, result.exit, result.output)
    assert "The `host` fixture of" in result.flat
    assert "runbook/conftest.py" in result.output
    assert "Remove that definition. Nothing was changed." in result.flat


def test_a_host_fixture_in_a_step_file_is_refused(project: Project) -> None:
    (project.folder / "runbook" / "test_1_all.py").write_text(HOST + STEPS)
    result = project.run()
    result.assert_output(4, "The `host` fixture of", "It would act on the control node")
    assert project.applied == []


def test_the_host_fixture_of_testinfra_is_refused(project: Project) -> None:
    conftest = project.folder / "conftest.py"
    conftest.write_text(conftest.read_text().replace("def host(", "def another_name("))
    result = project.run()
    result.assert_output(4, "The `host` fixture of", "testinfra", "It would act on the control node")
    assert project.applied == []


def test_a_host_fixture_of_a_plugin_does_not_replace_ours(project: Project) -> None:
    """A conftest's fixture takes precedence over a plugin's."""
    (project.folder / "other_host.py").write_text(HOST)
    steps = project.folder / "runbook" / "test_1_all.py"
    steps.write_text(
        STEPS.replace("def test_survivor(host):", "def test_survivor(host):\n    assert host.backend.NAME != 'local'")
    )
    result = project.run("-p", "other_host")
    assert result.exit == 0, result.output
    assert project.applied == ORDER


SKIPPER = """
import pytest


def pytest_runtest_setup(item):
    pytest.skip("not today")
"""


# The complete runbook


@both
def test_a_plugin_that_drops_a_step_is_refused(project: Project, args: tuple[str, ...]) -> None:
    (project.folder / "runbook" / "conftest.py").write_text(DROPPER)
    result = project.run(*args)
    assert_nothing_began(project, result.exit, result.output)
    text = "A recovery must run every step, in order."
    lines = [line for line in result.output.splitlines() if text in line]
    assert [line.split()[0] for line in lines] == ["ERROR:"], result.output
    assert "1 step would be left out, starting with" in result.flat
    assert [record.text.startswith(text) for record in project.records(Noted)] == [True]


def test_a_test_that_is_not_a_step_is_refused(project: Project) -> None:
    (project.folder / "runbook" / "test_2_other.py").write_text("def test_other():\n    pass\n")
    result = project.run()
    result.assert_output(4, "test_other is not marked with @step")
    assert project.applied == []


@both
def test_an_import_error_prevents_every_step(project: Project, args: tuple[str, ...]) -> None:
    (project.folder / "runbook" / "test_2_other.py").write_text("import no_such_module\n")
    result = project.run(*args)
    assert result.exit != 0, result.output
    assert project.applied == []
    assert "no_such_module" in result.output


@both
def test_a_run_whose_steps_are_all_skipped_fails(project: Project, args: tuple[str, ...]) -> None:
    (project.folder / "skipper.py").write_text(SKIPPER)
    result = project.run("-p", "skipper", *args)
    result.assert_output(1, "6 planned steps did not run", "If a pytest plugin skips tests")
    assert project.applied == []


def test_a_plan_may_select_a_subset(project: Project) -> None:
    result = project.run("--plan", "-v", "-k", "survivor")
    result.assert_output(0, "plan", "touch /30", "Nothing was changed")
    assert "touch /20" not in result.output
    assert project.applied == []


# Other uses of pytest


@pytest.fixture
def inventory(tmp_path: Path) -> str:
    file = tmp_path / "prod.yaml"
    file.write_text(GOOD)
    return f"--inventory={file}"


def test_other_tests_are_left_alone(tmp_path: Path) -> None:
    """No inventory is needed, no host is contacted, and pytest's options and reporter work as usual."""
    before = sorted((ROOT / "reports").glob("*/*"))
    # Without --basetemp, it would delete the temporary directories of earlier sessions, which can take minutes.
    own_directory = f"--basetemp={tmp_path / 'nested'}"
    result = run("tests/unit/inventory/test_inventory_good.py", "-k", "defaults", "-x", "-v", own_directory)
    assert result.exit == 0, result.output
    assert " PASSED " in result.output
    assert "%]" in result.output
    assert "verdict" not in result.output.splitlines()[-1]
    assert "verdict  " not in result.output
    assert sorted((ROOT / "reports").glob("*/*")) == before


@pytest.mark.parametrize(
    ("text", "part"),
    [
        ("--help", "--inventory=FILE"),
        ("--fixtures", "cluster"),
        ("--markers", "@pytest.mark.rehearsal"),
        ("--version", "pytest"),
    ],
)
@pytest.mark.parametrize("path", [(), ("runbook/",)], ids=["checkout", "runbook"])
def test_the_informational_options_of_pytest_work(text: str, part: str, path: tuple[str, ...]) -> None:
    """They need no inventory."""
    result = run(*path, text)
    assert result.exit == 0, result.output
    assert part in result.output


def test_collect_only_lists_the_steps_and_writes_nothing(inventory: str, tmp_path: Path) -> None:
    result = run(RUNBOOK, inventory, "--collect-only", f"--reports={tmp_path / 'reports'}")
    result.assert_output(0, "surveys the hosts", "10 Check the verdict control node")
    assert not (tmp_path / "reports").exists()


def test_collect_only_follows_the_verdict(project: Project) -> None:
    listing = project.start("--collect-only", "-q").finish()
    listing.assert_output(0, "test_others[b]", "test_survivor[a]", "test_joiners[c]")
    assert not project.reports.exists()
    listing = project.start("--collect-only", "-q", verdict="healthy").finish()
    assert "test_look[bastion]" in listing.output
    assert "test_survivor" not in listing.output


def test_collect_only_starts_no_follower_thread(project: Project) -> None:
    """Its journal is deleted at the end, so a thread that was still reading would raise."""
    threads = "import threading\ndef pytest_unconfigure():\n    print([t.name for t in threading.enumerate()])\n"
    (project.folder / "print_threads.py").write_text(threads)
    listing = project.start("--collect-only", "-p", "print_threads").finish()
    listing.assert_output(0, "MainThread")
    assert "requorum-terminal" not in listing.output
