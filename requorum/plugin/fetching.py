"""Finish fetching the backups when a run ends early."""

from __future__ import annotations

import signal
import threading

from requorum.engine.backup_fetch import BackgroundFetch
from requorum.plugin.layout import labelled
from requorum.plugin.screen import Write

QUIET_SECONDS = 1.0
"""A shorter wait is not announced."""


def finish_fetching(background: BackgroundFetch, write: Write) -> None:
    """Wait for the pending fetches, unless the operator skips them, and name the backups that are only on their hosts."""
    skipped = threading.Event()
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    previous = {number: signal.getsignal(number) for number in numbers}
    for number in numbers:
        if number != signal.SIGHUP or previous[number] is not signal.SIG_IGN:
            signal.signal(number, lambda *_: skipped.set())
    try:
        if not background.finish(QUIET_SECONDS) and not skipped.is_set():
            write(labelled("waiting", "Fetching the backups before the run ends. Press Ctrl-C to skip that."), "")
            while not (background.finish(0.1) or skipped.is_set()):
                continue
        background.close()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
    if left := background.unfetched():
        places = (f"{one.host}:{one.place}" for one in left)
        write(labelled("warning", "These backups are only on their hosts. A rerun fetches them:", *places), "")
