"""A pytest plugin that runs a seeded draw of the selected tests until the time is up. `tox -e rotating` loads it.

REQUORUM_DRAW is the seed. By default it is the day of the commit, so that a fix meets the draw that has found the fault.
No test begins after REQUORUM_MINUTES.
"""

from __future__ import annotations

import math
import os
import random
import shlex
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterable

import pytest

DEFAULT_MINUTES = 60
TESTS_PER_FILE = 3
"""The tests of a file tend to share a lab, so a few of them run in a row."""


def draw(node_ids: Iterable[str], seed: str) -> list[str]:
    """Return a few tests of every file, in the order in which they run."""
    tests_of_file = defaultdict(list)
    for node_id in sorted(node_ids):
        tests_of_file[node_id.partition("::")[0]].append(node_id)

    batches = []
    for file, tests in tests_of_file.items():
        # Each file has its own generator, so that a new test does not change the draw of the other files.
        chance = random.Random(f"{seed} {file}")
        # A file with 100 tests comes first ten times as often as a file with one, so that neither crowds out the other.
        position = chance.expovariate(math.sqrt(len(tests)))
        batches.append((position, chance.sample(tests, min(len(tests), TESTS_PER_FILE))))
    return [node_id for _, batch in sorted(batches) for node_id in batch]


class Draw:
    """The hooks of one draw. With xdist, each worker makes the same draw, and the controller reports it."""

    def __init__(self, seed: str, minutes: float) -> None:
        self.seed = seed
        self.minutes = minutes
        self.deadline = time.monotonic() + 60 * minutes
        self.has_judged_a_test = False
        self.failed: list[str] = []

    def describe(self) -> list[str]:
        return [
            f"The draw has the seed {self.seed}. To repeat it on this commit:",
            f"    REQUORUM_DRAW={shlex.quote(self.seed)} REQUORUM_MINUTES={self.minutes:g} tox -e rotating",
        ]

    def pytest_report_header(self) -> list[str]:
        return self.describe()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Draw from the tests that `-m` and `-k` have left."""
        tests = {test.nodeid: test for test in items}
        items[:] = [tests[node_id] for node_id in draw(tests, self.seed)]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self) -> bool | None:
        """After the deadline, tell pytest that the test is done, so that it is neither run nor listed as skipped."""
        return True if time.monotonic() >= self.deadline else None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and report.nodeid not in self.failed:
            self.failed.append(report.nodeid)
            # The summary may be an hour away. A worker's output is discarded, so only the controller's appears.
            print(f"\n{report.longreprtext}\n{report.capstdout}", flush=True)
        if report.failed or (report.passed and report.when == "call"):
            self.has_judged_a_test = True

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        is_worker = hasattr(session.config, "workerinput")
        if is_worker or session.config.option.collectonly:
            return
        if session.exitstatus == pytest.ExitCode.OK and not self.has_judged_a_test:
            session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
        terminalreporter.section("the draw")
        for line in self.describe():
            terminalreporter.write_line(line)
        if not self.has_judged_a_test and not config.option.collectonly:
            terminalreporter.write_line("The draw has FAILED, because it ran no test.", red=True)
        for node_id in self.failed:
            terminalreporter.write_line("A drawn test has FAILED. To run it alone:", red=True)
            terminalreporter.write_line(f"    pytest {shlex.quote(node_id)}")


def _read_seed(config: pytest.Config) -> str:
    if seed := os.environ.get("REQUORUM_DRAW"):
        return seed
    try:
        day = subprocess.check_output(["git", "log", "-1", "--format=%cs"], cwd=config.rootpath, text=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise pytest.UsageError("git cannot date the commit. Set REQUORUM_DRAW to any seed.") from error
    return day.strip()


def _read_minutes() -> float:
    minutes = os.environ.get("REQUORUM_MINUTES") or DEFAULT_MINUTES
    try:
        return float(minutes)
    except ValueError as error:
        raise pytest.UsageError(f"REQUORUM_MINUTES must be a number, but is {minutes}.") from error


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Draw(_read_seed(config), _read_minutes()))
