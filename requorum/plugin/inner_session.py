"""Run steps in a pytest session inside the run's own, on its survey and over its connections.

Site steps need pytest for their fixtures, even where the outer session has no turn for them.
"""

import tempfile
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO

import pytest

from requorum.common.options import OPTIONS
from requorum.plugin import fixtures, options
from requorum.plugin.scheduling.runner import StepRunner
from requorum.plugin.session import start_steps
from requorum.plugin.state import current_run


class BorrowingRunner(StepRunner):
    def pytest_unconfigure(self) -> None:
        """Leave the connections open for the outer session."""


class InnerSession:
    """The plugin of such a session. A subclass gathers what it needs from pytest's hooks."""

    runner_type = BorrowingRunner

    def __init__(self, outer: pytest.Config) -> None:
        self._outer = outer

    def run(self) -> int:
        """Run the session without output, and return its exit status."""
        with tempfile.TemporaryDirectory(prefix="requorum-") as directory, pytest.MonkeyPatch.context() as patch:
            patch.delenv("PYTEST_ADDOPTS", raising=False)  # Its selections and output files are the outer session's.
            with redirect_stdout(StringIO()), redirect_stderr(StringIO()):
                return pytest.main(self._list_arguments(directory), plugins=[self])

    def _list_arguments(self, directory: str) -> list[str]:
        """Return a command line with the outer configuration and plugins, and none of its other options."""
        outer = self._outer
        arguments = [str(options.RUNBOOK), f"--rootdir={outer.rootpath}", f"--confcutdir={options.PROJECT}"]
        arguments += [f"--basetemp={directory}/tmp", "--capture=sys", "-Wignore::pytest.PytestAssertRewriteWarning"]
        if outer.inipath:
            arguments.append(f"--config-file={outer.inipath}")
        if outer.option.disable_plugin_autoload:
            arguments.append("--disable-plugin-autoload")
        for plugin in (*outer.option.plugins, "no:requorum.plugin.hooks"):  # That one would begin another run.
            arguments += ["-p", plugin]
        return arguments

    def pytest_addoption(self, parser: pytest.Parser) -> None:
        options.add_options(parser)

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        for option in OPTIONS.values():  # A site's fixture may read them.
            setattr(config.option, option.attribute, self._outer.getoption(option.attribute))
        config.pluginmanager.register(fixtures)
        self.steps = self.runner_type(config, current_run(self._outer))
        start_steps(config, self.steps)
