"""Turn off the parts of pytest's own output that Requorum replaces, and suspend its capture for a prompt."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

import pytest

from requorum.common import invocation
from requorum.plugin.output.progress_hooks import DISPLAY


def quieten_pytest(config: pytest.Config) -> None:
    """Turn off pytest's header, progress, banners and failure blocks. Errors in the collection and warnings still appear."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    reporter.showfspath = False
    reporter.reportchars = "w"
    reporter._show_progress_info = False
    config.option.no_header = True
    if config.option.collectonly:
        return  # The listing is pytest's own output, and depends on its verbosity.
    config.option.verbose = -2 if invocation.is_command() else -1  # -1 keeps the last line, with pytest's counts.
    config._inicache["verbosity_test_cases"] = 0
    all_reports = reporter.getreports
    reporter.getreports = lambda kind: [report for report in all_reports(kind) if not _is_of_step(report)]
    reporter._report_keyboardinterrupt = lambda: None
    write_sep = reporter.write_sep
    reporter.write_sep = lambda sep, *args, **kwargs: None if sep == "!" else write_sep(sep, *args, **kwargs)
    write_line = reporter._tw.line  # pytest ends the session with an empty line, for which a screen has no room.
    reporter._tw.line = lambda text="", **markup: write_line(text, **markup) if text else None
    if session := config.pluginmanager.getplugin("dsession"):  # xdist announces its workers at any verbosity
        session.terminal = None
        config.pluginmanager.unregister(name="terminaldistreporter")


def _is_of_step(report: object) -> bool:
    return isinstance(report, pytest.TestReport)


def list_failures(config: pytest.Config) -> list[pytest.TestReport]:
    """Return the reports of the steps that pytest counts as failed."""
    stats = config.pluginmanager.getplugin("terminalreporter").stats
    return [report for kind in ("failed", "error") for report in stats.get(kind, ()) if _is_of_step(report)]


@contextmanager
def uncaptured(config: pytest.Config) -> Iterator[None]:
    """Read input from the operator's terminal inside this block, and show no progress.

    Afterwards input is captured again but output is not, which is how pytest starts a session. Otherwise pytest would
    hold back its own output.
    """
    capture = config.pluginmanager.getplugin("capturemanager")
    capture.suspend_global_capture(in_=True)
    try:
        with config.stash[DISPLAY].paused() if DISPLAY in config.stash else nullcontext():
            yield
    finally:
        capture.resume_global_capture()
        capture.suspend_global_capture()
