"""A pytest plugin that records each result in the ledger, and leaves out the tests that have passed already.

If REQUORUM_MINUTES is set, no test begins after that time.
"""

import os
import subprocess
import time
from collections.abc import Generator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.whole_suite import coverage, ledger


class Recorder:
    """The hooks of one session. With xdist, each worker records its own tests."""

    def __init__(self, minutes: float) -> None:
        self.deadline = time.monotonic() + 60 * minutes
        self.commit = _read_commit()
        self.sources: dict[str, str] = {}
        self.began = datetime.now(UTC)
        self.reports: list[pytest.TestReport] = []
        self.coverage = coverage.Coverage()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        # The files may be edited while the run goes on, but it keeps the code that it has collected.
        self.sources = {test.nodeid: ledger.hash_source(test) for test in items}
        results = ledger.read_results(items)
        passed = {name for name, result in results.items() if result.outcome == "passed"}
        config.hook.pytest_deselected(items=[test for test in items if test.nodeid in passed])
        items[:] = [test for test in items if test.nodeid not in passed]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self) -> bool | None:
        """After the deadline, tell pytest that the test is done, so that it is neither run nor listed as skipped."""
        self.began = datetime.now(UTC)
        self.reports = []
        self.coverage = coverage.Coverage()
        return True if time.monotonic() >= self.deadline else None

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        self.reports.append(report)
        if report.when == "call":
            self.coverage = coverage.measure(_find_directories(item), self.began)
        elif report.when == "teardown" and self._has_outcome():
            ledger.append(self._summarize(item))
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            # pytest's summary may be hours away. A worker's output is discarded, so only the controller's appears.
            print(f"\n{report.nodeid}\n{report.longreprtext}\n{report.capstdout}", flush=True)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Succeed if every selected test has passed already. The summary decides whether the suite is complete."""
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK

    def _has_outcome(self) -> bool:
        """With `--setup-only` or `--setup-plan`, a test's fixtures pass although the test is never called."""
        return any(report.when == "call" or not report.passed for report in self.reports)

    def _summarize(self, test: pytest.Item) -> ledger.Result:
        failed = [report for report in self.reports if report.failed]
        skipped = [report for report in self.reports if report.skipped]
        decisive = (failed + skipped + self.reports)[0]
        return ledger.Result(
            test=test.nodeid,
            source=self.sources[test.nodeid],
            outcome=decisive.outcome,
            reason=_find_reason(decisive),
            seconds=round(sum(report.duration for report in self.reports), 2),
            at=self.began.isoformat(timespec="seconds"),
            commit=self.commit,
            entered=self.coverage.entered,
            changed=self.coverage.changed,
        )


def _find_directories(test: pytest.Function) -> list[Path]:
    """Return where the test's runs are. Unit tests make up their journals, so those do not count."""
    if test.nodeid.startswith("tests/unit/"):
        return []
    directories = list(test.stash.get(coverage.REPORTS, []))
    if isinstance(own := test.funcargs.get("tmp_path"), Path):
        directories.append(own)
    return directories


def _find_reason(report: pytest.TestReport) -> str:
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2]
    errors = [line for line in report.longreprtext.splitlines() if line.startswith("E ")]
    return errors[0].removeprefix("E").strip()[:200] if errors else ""


def _read_commit() -> str:
    command = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    return subprocess.run(command, cwd=ledger.PROJECT, capture_output=True, text=True, check=False).stdout.strip()


def pytest_configure(config: pytest.Config) -> None:
    minutes = os.environ.get("REQUORUM_MINUTES") or "inf"
    try:
        recorder = Recorder(float(minutes))
    except ValueError as error:
        raise pytest.UsageError(f"REQUORUM_MINUTES must be a number, but is {minutes}.") from error
    config.pluginmanager.register(recorder)
