"""Say what a slow survey is waiting for."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from requorum.plugin.output.layout import LABEL_WIDTH, labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.run_hooks import hooks_of
from requorum.run.base_run import BaseRun

REPORT_SECONDS = 15
"""How often a slow survey prints what it is waiting for."""


@contextmanager
def reporting_progress(run: BaseRun, write: Write, status: Callable[[str], None]) -> Iterator[None]:
    """While a survey runs inside this block, say regularly what it is waiting for. A fast survey prints nothing.

    `status` shows a line until the next call replaces it. Only a long wait is printed with `write` too.
    """
    began, finished = time.monotonic(), threading.Event()

    def report() -> None:
        seconds = 0
        while not finished.wait(1):
            seconds += 1
            what = ", ".join(hooks_of(run).describe_wait(began, time.monotonic()))
            status(f"{'waiting':{LABEL_WIDTH}}{what}")
            if seconds % REPORT_SECONDS == 0:
                write(labelled("waiting", what), "")

    thread = threading.Thread(target=report, name="requorum-survey-progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
        status("")
