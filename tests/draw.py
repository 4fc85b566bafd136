"""A pytest plugin that runs a seeded draw of the selected tests. `tox -e rotating` loads it.

The seed and the length are stored here, so a commit runs the same tests on every day and on every machine.
For further rehearsals, REQUORUM_DRAW sets another seed, and REQUORUM_MINUTES sets a time in place of the length.
"""

import math
import os
import random
import shlex
import time
from collections import defaultdict
from collections.abc import Iterable

import pytest

SEED = "148"
"""Advance it once for each issue, and run the draw before you submit."""
LENGTH = 16
"""The number of tests. It is chosen so that all of CI takes about 45 minutes."""
TESTS_PER_FILE = 3
"""The tests of a file tend to share a lab, so a few of them run in a row."""


def draw(node_ids: Iterable[str], seed: str) -> list[str]:
    """Return a few tests of every file, in the order in which they run."""
    tests_of_file = defaultdict(list)
    for node_id in sorted(node_ids):
        tests_of_file[node_id.partition("::")[0]].append(node_id)

    batches = []
    for file, tests in tests_of_file.items():
        # Each file and each test has its own generator, so that a new test does not shuffle the others.
        tests.sort(key=lambda node_id: random.Random(f"{seed} {node_id}").random())
        # A file with 100 tests comes first ten times as often as a file with one, so that neither crowds out the other.
        position = random.Random(f"{seed} {file}").expovariate(math.sqrt(len(tests)))
        batches.append((position, tests[:TESTS_PER_FILE]))
    return [node_id for _, batch in sorted(batches) for node_id in batch]


class Draw:
    """The hooks of one draw. With xdist, each worker makes the same draw, and the controller reports it."""

    def __init__(self, seed: str, minutes: float | None) -> None:
        self.seed = seed
        self.minutes = minutes
        self.deadline = math.inf if minutes is None else time.monotonic() + 60 * minutes
        self.has_judged_a_test = False
        self.failed: list[str] = []

    def describe(self) -> list[str]:
        limit = "" if self.minutes is None else f" REQUORUM_MINUTES={self.minutes:g}"
        return [
            f"The draw has the seed {self.seed}. To repeat it on this commit:",
            f"    REQUORUM_DRAW={shlex.quote(self.seed)}{limit} tox -e rotating",
        ]

    def pytest_report_header(self) -> list[str]:
        return self.describe()

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Draw from the tests that `-m` and `-k` have left."""
        tests = {test.nodeid: test for test in items}
        drawn = draw(tests, self.seed)
        if self.minutes is None:
            drawn = drawn[:LENGTH]
        items[:] = [tests[node_id] for node_id in drawn]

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


def _read_minutes() -> float | None:
    minutes = os.environ.get("REQUORUM_MINUTES")
    if not minutes:
        return None
    try:
        return float(minutes)
    except ValueError as error:
        raise pytest.UsageError(f"REQUORUM_MINUTES must be a number, but is {minutes}.") from error


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Draw(os.environ.get("REQUORUM_DRAW") or SEED, _read_minutes()))
