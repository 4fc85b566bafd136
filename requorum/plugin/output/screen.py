"""The controller's output stream."""

import io
import os
import sys
from collections.abc import Callable

import pytest
from _pytest.config import create_terminal_writer

from requorum.audit.progress_display import ProgressDisplay
from requorum.common.text import visible
from requorum.plugin.output.layout import set_width
from requorum.plugin.output.progress_hooks import ProgressHooks

Write = Callable[[str, str], None]
"""Prints a text in a tone: a step outcome, "warning", "bold", or "" for plain."""

_MARKUP = {
    "failed": "red",
    "interrupted": "red",
    "blocked": "yellow",
    "skipped": "yellow",
    "warning": "yellow",
    "passed": "green",
    "bold": "bold",
}
MIN_WIDTH, MAX_WIDTH = 60, 120
"""A screen follows the terminal's width within these limits. A log gets the upper one."""


class Screen:
    """Writes to the real standard output, even while pytest captures the output of a step. Thread-safe."""

    def __init__(self, config: pytest.Config) -> None:
        with config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
            if isinstance(sys.stdout, io.TextIOWrapper):
                # In a file or a pipe, pytest's own lines would otherwise stay buffered and appear after ours.
                sys.stdout.reconfigure(line_buffering=True)
            stream = os.fdopen(os.dup(sys.stdout.fileno()), "w", encoding="utf-8", errors="replace")
        self._writer = create_terminal_writer(config, stream)
        self._display = ProgressDisplay(stream)
        config.pluginmanager.register(ProgressHooks(config, self._display))
        self.columns = (os.get_terminal_size(stream.fileno()).columns or None) if stream.isatty() else None
        """The width of the terminal; None for a file or a pipe."""
        self.is_verbose: bool = config.option.verbose > 0
        """-v was given. This is read early, because `quieten_pytest` changes the option."""
        set_width(max(MIN_WIDTH, min(self.columns or MAX_WIDTH, MAX_WIDTH)))
        config.add_cleanup(set_width)

    def status(self, text: str) -> None:
        """Show what is going on in a line that the next call replaces. A log gets nothing."""
        self._display.status = text

    def write(self, text: str, tone: str = "") -> None:
        """Print a text at once, above any progress bars. It may quote hosts, so control characters are made visible."""
        marked = self._writer.markup(visible(text), **({_MARKUP[tone]: True} if tone in _MARKUP else {}))
        self._display.write(f"{marked}\n")
