"""Run the site steps with `last=True`, once a confirmed run's outcome is known and before its reports are written.

Invariant: they run however the other steps have ended. They have a session of their own, because the run's session may
have been interrupted, or have had its steps in other processes.
"""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from requorum.audit.integrity.seal import REPORT
from requorum.audit.journal.file import Entry, JournalError, utc_now
from requorum.audit.journal.records import Ended
from requorum.common.wording import lines
from requorum.plugin.inner_session import BorrowingRunner, InnerSession
from requorum.plugin.site.outcome import Outcome
from requorum.run.base_run import BaseRun
lazy from requorum.audit.report.account import account_of
lazy from requorum.audit.report.builder import build_report


class _LastRunner(BorrowingRunner):
    runs_last_steps = True

    def pytest_ignore_collect(self, collection_path: Path) -> bool:
        """Leave out every shipped file. The site's files are not found this way."""
        return collection_path.suffix == ".py"


class LastSteps(InnerSession):
    """The session of the last steps."""

    runner_type = _LastRunner

    def __init__(self, outer: pytest.Config) -> None:
        super().__init__(outer)
        self.failed: list[pytest.TestReport] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self.failed.append(report)


def describe_outcome(run: BaseRun, ended: Ended, find_members: Callable[[], tuple[str, ...] | None]) -> Outcome:
    """Return the `outcome` fixture's value for a run that would end with this record."""
    cause = (lines(*ended.causes) or ended.answer) if ended.exit else ""
    if ended.result == "interrupted" and not ended.causes:
        cause = "The run was interrupted."
    # If only last steps were pending, nothing has changed yet. They finish the recovery all the same.
    result = "recovered" if ended.result == "healthy" else ended.result
    return Outcome(result, run.folder / REPORT, run.request.reason, cause, _state_loss(run, ended), find_members)


def _state_loss(run: BaseRun, ended: Ended) -> str:
    """Return the headline of the loss that the report is going to have."""
    with suppress(JournalError):
        entries = list(run.journal.entries(with_commands=False))
        report = build_report([*entries, Entry(entries[-1].number + 1, utc_now(), run.controller, ended, "")])
        loss = account_of(report).answers.get("data_loss")
        return loss.headline if loss else ""
    return "Possible. The journal cannot be read."
