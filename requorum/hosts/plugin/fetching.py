"""Wait at the end of a run for the backups that are still being fetched."""

from __future__ import annotations

import signal
import threading

from requorum.hosts.recovery.backups.fetch import BackgroundFetch
from requorum.plugin import signals
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.screen import Write

QUIET_SECONDS = 1.0
"""A shorter wait is not announced."""


def finish_fetching(background: BackgroundFetch, write: Write) -> None:
    """Wait for the pending fetches, unless Ctrl-C or SIGTERM skips them, and name the backups that are only on their hosts."""
    skipped = threading.Event()
    previous = {number: signal.getsignal(number) for number in signals.NUMBERS}
    for number in signals.NUMBERS:
        if number != signal.SIGHUP or previous[number] is not signal.SIG_IGN:
            signal.signal(number, lambda *_: skipped.set())
    try:
        if not signals.terminated.is_set() and not background.finish(QUIET_SECONDS) and not skipped.is_set():
            write(labelled("waiting", "Fetching the backups before the run ends. Press Ctrl-C to skip that."), "")
            while not (background.finish(0.1) or skipped.is_set()):
                continue
        background.close()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
    if left := background.unfetched():
        places = (f"{backup.host}:{backup.place}" for backup in left)
        write(
            labelled(
                "warning", "These backups are only on their hosts. A rerun fetches them, or a newer snapshot:", *places
            ),
            "",
        )
