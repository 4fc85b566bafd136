"""Turn off the parts of pytest's own output that Requorum replaces, and suspend its capture for a prompt."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext

import pytest

from requorum.plugin.output.progress_hooks import DISPLAY


def quieten_pytest(config: pytest.Config, *, is_brief: bool) -> None:
    """Turn off the header and the progress, and in the brief form the banners. Errors and warnings still appear."""
    reporter = config.pluginmanager.getplugin("terminalreporter")
    reporter.showfspath = False
    reporter.reportchars = "w"
    reporter._show_progress_info = False
    config.option.no_header = True
    if not config.option.collectonly:  # In a listing, this setting would keep -q from printing the node IDs.
        config._inicache["verbosity_test_cases"] = 0  # with -v, pytest would also print a line for each step
    if not is_brief:
        return
    config.option.verbose = -2
    reporter._report_keyboardinterrupt = lambda: None
    write_sep = reporter.write_sep
    reporter.write_sep = lambda sep, *args, **kwargs: None if sep == "!" else write_sep(sep, *args, **kwargs)
    write_line = reporter._tw.line  # pytest ends the session with an empty line, for which a screen has no room.
    reporter._tw.line = lambda text="", **markup: write_line(text, **markup) if text else None
    if session := config.pluginmanager.getplugin("dsession"):  # xdist announces its workers at any verbosity
        session.terminal = None
        config.pluginmanager.unregister(name="terminaldistreporter")


def take_failures(config: pytest.Config) -> Sequence[pytest.TestReport]:
    """Return the reports of the failed steps, and keep pytest from printing them."""
    stats = config.pluginmanager.getplugin("terminalreporter").stats
    taken = []
    for kind in ("failed", "error"):
        reports = stats.get(kind, [])
        taken += [report for report in reports if isinstance(report, pytest.TestReport)]
        reports[:] = [report for report in reports if not isinstance(report, pytest.TestReport)]
    return taken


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
