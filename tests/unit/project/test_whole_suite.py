"""A run of the whole suite continues where it stopped, and is complete only if nothing is missing."""

import os
import subprocess
import sys
import tarfile
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.releases import PROJECT
from tests.whole_suite import coverage, record
from tests.whole_suite.ledger import Result
from tests.whole_suite.summary import read_shipped_steps, summarize

SHIPPED = {"runbook": ["10 verdict", "30 fence"], "runbook/statefulset": ["10 verdict", "60 join"]}
ON_HOSTS, IN_PODS = SHIPPED.values()


def run_python(directory, *arguments, minutes=""):
    variables = {
        "PYTHONPATH": str(PROJECT),
        "PYTHONDONTWRITEBYTECODE": "1",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "REQUORUM_LEDGER": str(directory / "suite.jsonl"),
        "REQUORUM_MINUTES": minutes,
    }
    command = [sys.executable, "-u", *arguments]
    return subprocess.run(
        command, cwd=directory, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False
    )


def run_suite(directory, source, *options, minutes=""):
    """Run these tests with the ledger, and return the exit code and the names of those that ran."""
    (directory / "test_some.py").write_text(f"import os, pytest\n{source}")
    arguments = ["-m", "pytest", "-p", "tests.whole_suite.plugin", "-v", "--tb=no", "-rN", *options]
    done = run_python(directory, *arguments, minutes=minutes)
    lines = [line for line in done.stdout.splitlines() if line.startswith("test_some.py::test_")]
    return done.returncode, sorted({line.split()[0].partition("::test_")[2] for line in lines})


@pytest.mark.always
def test_a_second_call_runs_only_what_has_not_passed(tmp_path):
    good = "def test_good(): pass\n"
    broken = "def test_broken(): assert os.path.exists('repaired')\n"
    killed = "def test_killed(): os.path.exists('repaired') or os._exit(9)\n"
    unclean = (
        "@pytest.fixture\ndef lab():\n    yield\n    assert os.path.exists('repaired')\ndef test_unclean(lab): pass\n"
    )
    source = good + broken + unclean + killed
    assert run_suite(tmp_path, source, minutes="0") == (0, [])
    assert run_suite(tmp_path, source) == (9, ["broken", "good", "killed", "unclean"])

    with (tmp_path / "suite.jsonl").open("a") as ledger:
        ledger.write('\n{"test": "test_some.py::test_kil')
    (tmp_path / "repaired").touch()
    assert run_suite(tmp_path, source) == (0, ["broken", "killed", "unclean"])
    assert run_suite(tmp_path, source) == (0, [])

    edited = source.replace("def test_good(): pass", "def test_good(): assert False")
    assert run_suite(tmp_path, edited) == (1, ["good"])


@pytest.mark.always
def test_only_the_code_that_has_run_counts_as_passed(tmp_path):
    editing = "def test_editing(): os.system('sed -i /^def.test_later/s/pass/fail/ test_some.py')\n"
    source = editing + "def test_later(): pass\n"
    run_suite(tmp_path, source, "--setup-plan")
    assert run_suite(tmp_path, source) == (0, ["editing", "later"])
    assert run_suite(tmp_path, editing + "def test_later(): fail\n") == (1, ["later"])


SUMMARY = """
import sys
from pathlib import Path
from tests.whole_suite.__main__ import main

sys.exit(main(Path(), {}, Path("record.json")))
"""


@pytest.mark.always
def test_only_a_whole_run_is_recorded_and_the_summary_succeeds_only_once(tmp_path):
    record_file = tmp_path / "record.json"
    source = "def test_first(): pass\ndef test_second(): assert os.path.exists('repaired')\n"
    run_suite(tmp_path, source, "-k", "first")
    partial = run_python(tmp_path, "-c", SUMMARY)
    assert (partial.returncode, "1 have not run" in partial.stdout) == (1, True), partial.stdout
    assert not record_file.exists()

    run_suite(tmp_path, source)
    assert run_python(tmp_path, "-c", SUMMARY).returncode == 1
    failed = record.read(record_file)
    assert (failed.result, list(failed.not_passed)) == ("incomplete", ["test_some.py::test_second"])

    (tmp_path / "repaired").touch()
    run_suite(tmp_path, source)
    assert run_python(tmp_path, "-c", SUMMARY).returncode == 0
    assert (tmp_path / "suite-finished.jsonl").exists()
    assert run_python(tmp_path, "-c", SUMMARY).returncode == 1
    passed = record.read(record_file)
    assert (passed.result, passed.outcomes) == ("complete", {"passed": 2})


def result(test, outcome="passed", entered=()):
    return Result(test, "", outcome, "the reason", 1, "2027-01-01T00:00:00+00:00", "abc", list(entered), [])


def test_the_record_has_the_time_of_the_run_and_of_each_file():
    results = [
        replace(result("b.py::long"), seconds=600),
        replace(result("a.py::one"), seconds=1.5),
        replace(result("a.py::two"), seconds=60, at="2027-01-01T00:02:00+00:00"),
    ]
    described = record.describe_run(results, is_complete=True)
    assert (described.commits, described.minutes) == (["abc"], 10)
    assert described.seconds_of_file == {"a.py": 61.5, "b.py": 600}


def summarize_with(*results):
    return summarize(["a.py::one", "a.py::two"], {own.test: own for own in results}, SHIPPED)


def test_a_complete_suite_may_have_skipped_tests_but_names_them():
    summary = summarize_with(result("a.py::one", entered=[ON_HOSTS, IN_PODS]), result("a.py::two", "skipped"))
    assert summary.is_complete
    assert "    a.py::two: the reason" in summary.lines


@pytest.mark.parametrize(
    ("results", "line"),
    [
        ([], "    1 in a.py"),
        ([result("a.py::two", "failed", [IN_PODS])], "    a.py::two: the reason"),
        ([result("a.py::two", "failed", [IN_PODS])], "    runbook/statefulset: 60 join"),
        ([result("a.py::two")], "    runbook/statefulset: 10 verdict"),
    ],
    ids=["not-run", "failed", "entered-by-a-failed-test", "entered-only-on-hosts"],
)
def test_an_incomplete_suite_names_what_is_missing(results, line):
    summary = summarize_with(result("a.py::one", entered=[ON_HOSTS]), *results)
    assert not summary.is_complete
    assert line in summary.lines


def test_the_journal_of_a_real_run_names_shipped_steps(tmp_path):
    with tarfile.open(PROJECT / "examples/recorded-run.tar.xz") as archive:
        archive.extractall(tmp_path)
    measured = coverage.measure([tmp_path], since=datetime(2020, 1, 1, tzinfo=UTC))
    [entered], [changed] = measured.entered, measured.changed
    assert {"10 verdict", "51 join"} <= set(entered) <= set(read_shipped_steps()["runbook"])
    assert "join" in changed
    assert "verdict" not in changed
    assert coverage.measure([tmp_path], since=datetime.max.replace(tzinfo=UTC)) == coverage.Coverage()
