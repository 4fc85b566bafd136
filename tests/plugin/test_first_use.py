"""What pytest and the commands of tox.ini do without an inventory, the `dev` extra or a lab."""

import os
import subprocess
import sys

import pytest

from tests import needs
from tests.releases import PROJECT

WITHOUT_ROOT = "import os; os.geteuid = lambda: 65534"
WITH_LAB = "from lab import requirements; requirements.find_obstacle = lambda: None"


def run_module(module: str, *arguments: str, setup: str = "", ci: str = "") -> subprocess.CompletedProcess[str]:
    code = f"import runpy, sys\n{setup}\nrunpy.run_module({module!r}, run_name='__main__')"
    command = [sys.executable, "-c", code, *arguments]
    environment = {**os.environ, "CI": ci}
    return subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True, timeout=300)


def test_all_steps_are_listed_in_order_without_an_inventory() -> None:
    result = run_module("pytest", "runbook/", "--collect-only", "-q")
    assert result.returncode == 0, result.stdout + result.stderr
    files = [line.partition("::")[0] for line in result.stdout.splitlines() if "::" in line]
    sources = [path.read_text(encoding="utf-8") for path in PROJECT.glob("runbook/**/test_*.py")]
    assert len(files) == sum(source.count("\ndef test_") for source in sources)
    in_order = ["test_1_survey", "data/test_restore", "test_6_finish", "statefulset/test_1_prepare"]
    positions = [files.index(f"runbook/{name}.py") for name in in_order]
    assert positions == sorted(positions)


@pytest.mark.parametrize(
    ("directory", "rows"),
    [
        (
            "runbook/",
            [
                "For etcd on hosts Step Title Hosts 10 Check the verdict The control node.",
                "42 Start the survivor as a cluster of one The survivor. Only if quorum is lost.",
                "47.3 Set the new member's quota The new members whose quota is raised.",
                "For a StatefulSet Step Title Hosts",
                "60 Join as a new member The pods that join as new members.",
            ],
        ),
        ("checks/", ["For etcd on hosts Step Title Hosts", "For a StatefulSet Step Title Hosts"]),
    ],
)
def test_the_listing_has_numbers_titles_and_hosts_in_plain_words(directory: str, rows: list[str]) -> None:
    result = run_module("pytest", directory, "--collect-only")
    assert result.returncode == 0, result.stdout + result.stderr
    words = " ".join(result.stdout.split())
    assert [row for row in rows if row not in words] == []
    tables = result.stdout.partition("For etcd on hosts")[2]
    assert [sign for sign in ("<Function", "@", "`") if sign in tables] == []
    sources = [path.read_text(encoding="utf-8") for path in PROJECT.glob(f"{directory}**/test_*.py")]
    numbered = [line for line in tables.splitlines() if line[:1].isdigit()]
    assert len(numbered) == sum(source.count("\ndef test_") for source in sources)


def test_plain_pytest_selects_the_quick_unit_tests() -> None:
    # Importing only a few files saves time.
    files = "python_files=test_tiers.py test_draw.py test_recovery.py"
    result = run_module("pytest", "--collect-only", "-q", "-o", files)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "test_draw.py::" in result.stdout
    assert "test_tiers.py::" not in result.stdout
    assert "tests/rehearsal" not in result.stdout


def test_one_line_names_the_missing_extra() -> None:
    result = run_module("pytest", "--collect-only", setup="sys.modules['playwright'] = None")
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    [line] = (result.stdout + result.stderr).strip().splitlines()
    assert line.endswith('pip install ".[dev]"')


def test_without_a_lab_the_rehearsal_is_left_out_with_the_reason() -> None:
    result = run_module("tests.if_lab", "--explain", "false", setup=WITHOUT_ROOT)
    assert result.returncode == 0, result.stderr
    assert "NOT rehearsed.\nThe lab must be run as root" in result.stdout


@pytest.mark.parametrize(("setup", "ci"), [(WITHOUT_ROOT, "true"), (WITH_LAB, "")], ids=["CI", "lab"])
def test_in_ci_or_with_a_lab_the_command_decides(setup: str, ci: str) -> None:
    assert run_module("tests.if_lab", "--explain", "sh", "-c", "exit 7", setup=setup, ci=ci).returncode == 7


def test_the_lab_refuses_before_any_dependency_is_installed() -> None:
    setup = f"{WITHOUT_ROOT}; sys.path = [path for path in sys.path if not path.endswith('-packages')]"
    result = run_module("lab", "check", "--before-install", setup=setup)
    assert result.returncode == 1
    assert "must be run as root" in result.stderr
    assert "examples/README.md" in result.stderr


@pytest.mark.parametrize(("ci", "outcome"), [("true", pytest.fail.Exception), ("", pytest.skip.Exception)])
def test_ci_skips_no_test_for_a_missing_program(monkeypatch: pytest.MonkeyPatch, ci: str, outcome: type) -> None:
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    with pytest.raises((pytest.fail.Exception, pytest.skip.Exception), match="needs no-such-program") as raised:
        needs.require_program("no-such-program")
    assert raised.type is outcome
