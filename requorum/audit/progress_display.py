"""Show long work: as bars below the other output on a terminal, and as a line every ten seconds in a log."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from requorum import progress
from requorum.audit.journal import utc_now
from requorum.audit.meter import Meter, lay_out

BAR_AFTER_SECONDS = 2.0
"""Shorter work gets no bar."""
LINE_SECONDS = 10.0
REFRESH_SECONDS = 0.25

# The cursor rests at the start of the first bar, so erasing them all needs no count of lines, which a resize would change.
_ERASE_BELOW, _ERASE_LINE_END = "\r\x1b[J", "\x1b[K"
_WRAP_OFF, _WRAP_ON = "\x1b[?7l", "\x1b[?7h"


class ProgressDisplay:
    """Draws the running tasks on a stream. All other output to it must go through `write`, or come while it is paused."""

    def __init__(self, stream: TextIO, clock: Callable[[], float] = time.monotonic) -> None:
        self._stream, self._clock = stream, clock
        self._draws_bars = stream.isatty() and os.environ.get("TERM") != "dumb"
        self._updates: list[progress.Update] = []
        self._meters: dict[str, Meter] = {}
        self._logged: dict[str, float] = {}
        self._bars = ""
        self._pauses = 0
        self._lock = threading.Lock()
        self.sources: list[Callable[[], Iterable[progress.Update]]] = []
        """Each returns the new updates of another process."""

    def receive(self, update: progress.Update) -> None:
        """Queue an update. This takes no lock, so that a blocked terminal never holds up the work."""
        self._updates.append(update)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Show the tasks of this process and of the sources inside this block, and leave no bar behind."""
        stopping = threading.Event()

        def keep_refreshing() -> None:
            while not stopping.wait(REFRESH_SECONDS):
                self.refresh()

        thread = threading.Thread(target=keep_refreshing, name="requorum-progress", daemon=True)
        with progress.listening(self.receive):
            thread.start()
            try:
                yield
            finally:
                stopping.set()
                thread.join()
                with self._lock:
                    self._pauses += 1  # for good: after an interrupt, some tasks never end
                    self._draw("")

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Show nothing inside this block, so that a prompt or another writer has the stream to itself."""
        with self._lock:
            self._pauses += 1
            self._draw("")
        try:
            yield
        finally:
            with self._lock:
                self._pauses -= 1

    def write(self, text: str) -> None:
        """Print complete lines above the bars."""
        with self._lock:
            self._take_updates()
            bars = self._render_bars()
            self._stream.write(f"{_ERASE_BELOW if self._bars else ''}{text}{bars}")
            self._bars = bars
            self._stream.flush()

    def refresh(self) -> None:
        """Redraw the bars, or print the lines that are due."""
        with self._lock:
            self._take_updates()
            if self._draws_bars:
                self._draw(self._render_bars())
            elif not self._pauses:
                self._send(self._due_lines())

    def _take_updates(self) -> None:
        count = len(self._updates)
        updates = self._updates[:count]
        del self._updates[:count]
        for update in (*updates, *(update for source in self.sources for update in source())):
            if update.has_ended:
                self._meters.pop(update.task, None)
                self._logged.pop(update.task, None)
            elif update.task in self._meters:
                self._meters[update.task].add(update)
            else:
                self._meters[update.task] = Meter(update, self._clock())

    def _due_lines(self) -> str:
        now, lines = self._clock(), ""
        for task, meter in self._meters.items():
            if now - self._logged.get(task, meter.began) >= LINE_SECONDS:
                self._logged[task] = now
                lines += f"{utc_now()[11:19]}Z {'running':12} {meter.label}: {meter.figures(now)}\n"
        return lines

    def _render_bars(self) -> str:
        now = self._clock()
        meters = [meter for meter in self._meters.values() if now - meter.began >= BAR_AFTER_SECONDS]
        if not meters or not self._draws_bars or self._pauses:
            return ""
        columns = rows = 0
        with suppress(OSError):
            columns, rows = os.get_terminal_size(self._stream.fileno())
        lines = lay_out(meters, now, (columns or 80) - 1, (rows or 24) // 2)
        body = "".join(f"{line}{_ERASE_LINE_END}\n" for line in lines)
        return f"\r{_WRAP_OFF}{body}{_WRAP_ON}{_ERASE_BELOW}\x1b[{len(lines)}A"

    def _draw(self, bars: str) -> None:
        if bars != self._bars:
            self._send(bars or _ERASE_BELOW)
            self._bars = bars

    def _send(self, text: str) -> None:
        if text:
            with suppress(OSError):  # the terminal may be gone, and the work must go on
                self._stream.write(text)
                self._stream.flush()
