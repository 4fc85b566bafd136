"""Suspend pytest's capture while the operator is prompted or another pytest prints."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

import pytest

from requorum.plugin.output.progress_hooks import DISPLAY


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
