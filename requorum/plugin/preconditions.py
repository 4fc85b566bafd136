"""Evaluate the runbook's preconditions as part of a check, on the check's survey and over its connections.

`pytest runbook/ --preconditions` runs as a session inside the check's.
That session has a temporary journal, from which the check keeps the commands.
"""

import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import CommandRan, PhaseEnded
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.plugin.inner_session import InnerSession
from requorum.plugin.scheduling.runner import failure_of, title_of
from requorum.plugin.site.skipping import find_problems
from requorum.plugin.state import current_run
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import current_step, set_current_step, skip
from requorum.run.base_run import BaseRun


class _Evaluation(InnerSession):
    """The session of the preconditions. It gathers what the steps find."""

    def __init__(self, check: pytest.Config) -> None:
        super().__init__(check)
        self._titles: dict[str, str] = {}
        self.problems: list[Problem] = []

    def pytest_runtestloop(self, session: pytest.Session) -> None:
        self._titles = {item.nodeid: title_of(item) for item in session.items}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if failure := failure_of(report):
            heading = f'The step "{self._titles[report.nodeid]}" would fail in a recovery.'
            summary = lines(heading, f"Expected: {failure.expected}.", f"Found: {failure.found}")
            self.problems += failure.problems or [Problem("precondition-failed", failure.host, summary, failure.advice)]

    def pytest_sessionfinish(self) -> None:
        if self.steps.sites:
            self.problems += find_problems(self.steps.sites)


def require_preconditions(config: pytest.Config) -> None:
    """Fail the current phase if `--preconditions` would fail. What an earlier check has reported is not repeated."""
    run = current_run(config)
    problems = _evaluate(config, run)
    records = (entry.record for entry in run.journal.entries(with_commands=False))
    reported = {code for record in records if isinstance(record, PhaseEnded) for code in record.codes}
    require(problem for problem in problems if problem.code not in reported)
    if problems:
        skip("an earlier check has failed for the same reason")


def _evaluate(config: pytest.Config, run: BaseRun) -> list[Problem]:
    """Run the inner session, and return its problems. Raises KeyboardInterrupt if it is interrupted."""
    check = current_step()
    evaluation = _Evaluation(config)
    with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
        journal = Journal(Path(directory) / "journal.jsonl", syncs_steps=False)
        journal.path.touch()
        try:
            with run.as_preconditions(journal):
                status = evaluation.run()
        finally:
            set_current_step(check)
            for entry in journal.entries():
                if isinstance(entry.record, CommandRan):
                    run.journal.add(replace(entry.record, step=check.id))
    if status == pytest.ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    if status == pytest.ExitCode.OK or evaluation.problems:
        return evaluation.problems
    remedy = lines("To see why, run:", command(invocation.plain("preconditions")))
    return [Problem("precondition-failed", "", "The preconditions could not be evaluated.", remedy)]
