"""A pytest plugin that runs one turn of the selected tests. `tox -e rotating` loads it.

A test's name decides its turn, so it runs once in every TURNS consecutive turns, whatever other tests are added or removed.
The turn is stored here, so a commit runs the same tests on every day and on every machine. REQUORUM_TURN selects another one.
"""

import hashlib
import os
import shlex

import pytest

TURN = 7
"""Increase it by one for each issue, and run the draw before you submit."""
TURNS = 32
"""It is chosen so that all of CI takes about 45 minutes."""


def is_drawn(node_id: str, turn: int) -> bool:
    own_turn = int.from_bytes(hashlib.sha256(node_id.encode()).digest())
    return own_turn % TURNS == turn % TURNS


class Draw:
    """The hooks of one draw. With xdist, each worker makes the same draw, and the controller reports it."""

    def __init__(self, turn: int) -> None:
        self.turn = turn
        self.has_judged_a_test = False
        self.failed: list[str] = []

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Draw from the tests that `-m` and `-k` have left."""
        items[:] = [test for test in items if is_drawn(test.nodeid, self.turn)]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and report.nodeid not in self.failed:
            self.failed.append(report.nodeid)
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
        terminalreporter.write_line(f"This was turn {self.turn}. To repeat it:")
        terminalreporter.write_line(f"    REQUORUM_TURN={self.turn} tox -e rotating")
        if not self.has_judged_a_test and not config.option.collectonly:
            terminalreporter.write_line("The draw has FAILED, because it ran no test.", red=True)
        for node_id in self.failed:
            terminalreporter.write_line("A drawn test has FAILED. To run it alone:", red=True)
            terminalreporter.write_line(f"    pytest {shlex.quote(node_id)}")


def pytest_configure(config: pytest.Config) -> None:
    turn = os.environ.get("REQUORUM_TURN") or str(TURN)
    if not turn.isdecimal():
        raise pytest.UsageError(f"REQUORUM_TURN must be a whole number, but is {turn}.")
    config.pluginmanager.register(Draw(int(turn)))
