"""Evaluate the runbook's preconditions as part of a check, on the check's survey and over its connections.

Site steps need pytest for their fixtures, so `pytest runbook/ --preconditions` runs as a session inside the check's.
That session has a temporary journal, from which the check keeps the commands.
"""

import tempfile
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace
from io import StringIO
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import CommandRan, PhaseEnded
from requorum.common import invocation
from requorum.common.options import OPTIONS
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.plugin import activation, fixtures, options
from requorum.plugin.scheduling.runner import StepRunner, failure_of, title_of
from requorum.plugin.site.skipping import find_problems
from requorum.plugin.state import current_run
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import current_step, set_current_step, skip
from requorum.run.base_run import BaseRun


class _BorrowingRunner(StepRunner):
    def pytest_unconfigure(self) -> None:
        """Leave the connections open for the later checks."""


class _Evaluation:
    """The plugin of the inner session. It gathers what the steps find."""

    def __init__(self, check: pytest.Config) -> None:
        self._check = check
        self._titles: dict[str, str] = {}
        self.problems: list[Problem] = []

    def pytest_addoption(self, parser: pytest.Parser) -> None:
        options.add_options(parser)

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        for option in OPTIONS.values():  # A site's fixture may read them.
            setattr(config.option, option.attribute, self._check.getoption(option.attribute))
        config.pluginmanager.register(fixtures)
        self._steps = _BorrowingRunner(config, current_run(self._check))
        activation.start_steps(config, self._steps)

    def pytest_runtestloop(self, session: pytest.Session) -> None:
        self._titles = {item.nodeid: title_of(item) for item in session.items}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if failure := failure_of(report):
            heading = f'The step "{self._titles[report.nodeid]}" would fail in a recovery.'
            summary = lines(heading, f"Expected: {failure.expected}.", f"Found: {failure.found}")
            self.problems += failure.problems or [Problem("precondition-failed", failure.host, summary, failure.advice)]

    def pytest_sessionfinish(self) -> None:
        if self._steps.sites:
            self.problems += find_problems(self._steps.sites)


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
            with pytest.MonkeyPatch.context() as patch, redirect_stdout(StringIO()), redirect_stderr(StringIO()):
                patch.delenv("PYTEST_ADDOPTS", raising=False)  # Its selections and output files are the check's.
                with run.as_preconditions(journal):
                    status = pytest.main(_list_arguments(config, Path(directory)), plugins=[evaluation])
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


def _list_arguments(config: pytest.Config, directory: Path) -> list[str]:
    """Return a command line with the check's configuration and plugins, and none of its other options."""
    arguments = [str(options.RUNBOOK), f"--rootdir={config.rootpath}", f"--basetemp={directory / 'tmp'}"]
    arguments += ["--capture=sys", "-Wignore::pytest.PytestAssertRewriteWarning"]
    if config.inipath:
        arguments.append(f"--config-file={config.inipath}")
    if config.option.disable_plugin_autoload:
        arguments.append("--disable-plugin-autoload")
    for plugin in (*config.option.plugins, "no:requorum.plugin.hooks"):  # That one would begin another run.
        arguments += ["-p", plugin]
    return arguments
