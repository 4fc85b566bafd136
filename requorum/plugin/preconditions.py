"""Evaluate the runbook's preconditions as part of a check or a drill, on that run's survey and over its connections.

`pytest runbook/ --preconditions` runs as a session inside the run's own.
That session has a temporary journal, from which the run keeps the commands.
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
from requorum.plugin.scheduling.runner import failure_of, step_of, title_of
from requorum.plugin.site import groups
from requorum.plugin.site.skipping import find_problems
from requorum.plugin.state import current_run
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import current_step, set_current_step, skip
from requorum.run.base_run import BaseRun


class _Evaluation(InnerSession):
    """The session of the preconditions. It gathers what the steps find."""

    def __init__(self, outer: pytest.Config, *, only_blocking: bool) -> None:
        super().__init__(outer)
        self._only_blocking = only_blocking
        self._items: dict[str, pytest.Item] = {}
        self.has_failure = False
        self.problems: list[Problem] = []

    def pytest_runtestloop(self, session: pytest.Session) -> None:
        self._items = {item.nodeid: item for item in session.items}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        failure = failure_of(report)
        if failure is None:
            return
        self.has_failure = True
        item = self._items[report.nodeid]
        step = step_of(item)
        if self._only_blocking and (step.last or not step.blocks or groups.UNREACHABLE in failure.codes):
            return  # A recovery would go on.
        heading = f'The step "{title_of(item)}" would fail in a recovery.'
        summary = lines(heading, f"Expected: {failure.expected}.", f"Found: {failure.found}")
        self.problems += failure.problems or [Problem("precondition-failed", failure.host, summary, failure.advice)]

    def pytest_sessionfinish(self) -> None:
        if self.steps.sites and not self._only_blocking:
            self.problems += find_problems(self.steps.sites)


def require_preconditions(config: pytest.Config) -> None:
    """Fail the current phase if `--preconditions` would fail. What an earlier check has reported is not repeated."""
    run = current_run(config)
    check = current_step()
    try:
        problems = evaluate_preconditions(config, run, check.id)
    finally:
        set_current_step(check)
    records = (entry.record for entry in run.journal.entries(with_commands=False))
    reported = {code for record in records if isinstance(record, PhaseEnded) for code in record.codes}
    require(problem for problem in problems if problem.code not in reported)
    if problems:
        skip("an earlier check has failed for the same reason")


def evaluate_preconditions(
    config: pytest.Config, run: BaseRun, step: str = "", *, only_blocking: bool = False
) -> list[Problem]:
    """Run the inner session, and return its problems. Raises KeyboardInterrupt if it is interrupted.

    Args:
        step: The step under which the session's commands are journaled.
        only_blocking: Leave out the problems after which a recovery would go on.
    """
    evaluation = _Evaluation(config, only_blocking=only_blocking)
    with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
        journal = Journal(Path(directory) / "journal.jsonl", syncs_steps=False)
        journal.path.touch()
        try:
            with run.as_preconditions(journal):
                status = evaluation.run()
        finally:
            for entry in journal.entries():
                if isinstance(entry.record, CommandRan):
                    run.journal.add(replace(entry.record, step=step))
    if status == pytest.ExitCode.INTERRUPTED:
        raise KeyboardInterrupt
    if status == pytest.ExitCode.OK or evaluation.problems or evaluation.has_failure:
        return evaluation.problems
    remedy = lines("To see why, run:", command(invocation.plain("preconditions")))
    return [Problem("precondition-failed", "", "The preconditions could not be evaluated.", remedy)]
