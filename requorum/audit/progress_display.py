"""Show long work: as bars below the other output on a terminal, and as a line every ten seconds in a log."""

import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TextIO

from requorum.audit.journal.file import utc_now
from requorum.audit.stdout import give_up
from requorum.common import progress, times
from requorum.common.progress import BYTES, Update
from requorum.common.text import and_more, first_line, size

RATE_SECONDS = 15.0
"""The rate is the average over about this long, so that it follows a link that slows down."""
STALL_SECONDS = 5.0
"""After this long without progress, that is shown instead of a rate."""
_MIN_BAR, _MAX_BAR = 8, 30

BAR_AFTER_SECONDS = 2.0
"""Shorter work gets no bar."""
LINE_SECONDS = 10.0
REFRESH_SECONDS = 0.25

# The cursor rests at the start of the first bar, so erasing them all needs no count of lines, which a resize would change.
_ERASE_BELOW, _ERASE_LINE_END = "\r\x1b[J", "\x1b[K"
_WRAP_OFF, _WRAP_ON = "\x1b[?7l", "\x1b[?7h"


class Meter:
    """The recent history of one task. All times are on the caller's monotonic clock."""

    def __init__(self, first: Update, now: float) -> None:
        self._last = first
        self.began = now - first.seconds
        self._samples = deque([(0.0, 0)])  # the task's age and amount, at each change of the amount
        self.add(first)

    def add(self, update: Update) -> None:
        self._last = update
        if update.done < self._samples[-1][1]:  # the work has started again
            self._samples = deque([(update.seconds, update.done)])
        elif update.done > self._samples[-1][1]:
            self._samples.append((update.seconds, update.done))
        while len(self._samples) > 2 and update.seconds - self._samples[1][0] >= RATE_SECONDS:
            self._samples.popleft()

    @property
    def label(self) -> str:
        """The host and the title. They may come from a host, so control characters are made visible."""
        return first_line(": ".join(filter(None, (self._last.host, self._last.title))).expandtabs(1))

    @property
    def _total(self) -> int:
        """The total; 0 if it is unknown, or was an estimate that has proved too low."""
        return self._last.total if self._last.done <= self._last.total else 0

    def figures(self, now: float) -> str:
        """Return a text such as ``1.2 GB of 2.0 GB, 85 MB/s, 9 s left``."""
        done, total, age = self._last.done, self._total, now - self.began
        (first_age, first_done), (last_age, _) = self._samples[0], self._samples[-1]
        parts = [f"{self._amount(done)} of {self._amount(total)}" if total else self._amount(done)]
        if self._last.unit != BYTES:
            parts[0] += f" {self._last.unit}"
        if not done:
            return ", ".join([*(parts if total else ()), f"{times.age(age)} so far"])
        if done == total:
            parts.append("finishing")
        elif age - last_age >= STALL_SECONDS:
            parts.append(f"no progress for {times.age(age - last_age)}")
        elif last_age > first_age:
            rate = (done - first_done) / (last_age - first_age)
            parts.append(f"{self._amount(rate)}/s")
            parts.append(f"{times.age(max(1, (total - done) / rate))} left" if total else f"{times.age(age)} so far")
        return ", ".join(parts)

    @property
    def figures_width(self) -> int:
        """The most room that `figures` usually needs. It hardly changes, so that the bars keep their length."""
        if self._last.unit == BYTES:
            return len("999 MB of 999 MB, no progress for 99 min")
        count = self._amount(max(self._last.total, self._last.done))
        return len(f"{count} of {count} {self._last.unit}, no progress for 99 min")

    def bar(self, now: float, width: int) -> str:
        """Return the bar with `width` cells, unless those are too few, and the figures."""
        bar = f"[{self._filling(now, width):{width}}] " if width >= _MIN_BAR else ""
        return bar + self.figures(now)

    def _filling(self, now: float, width: int) -> str:
        if self._total:
            return "#" * (width * self._last.done // self._total)
        travel = width - 3  # without a total, a block moves back and forth
        return " " * abs(int((now - self.began) * 4) % (2 * travel) - travel) + "###"

    def _amount(self, count: float) -> str:
        return size(count) if self._last.unit == BYTES else f"{count:,.0f}"


def lay_out(meters: Sequence[Meter], now: float, columns: int, rows: int) -> list[str]:
    """Return aligned bars that fit this area. In a narrow window, each is on a line below its label."""
    label_width = max(len(meter.label) for meter in meters)
    room = columns - max(meter.figures_width for meter in meters) - len("[] ")
    if (width := room - label_width - 1) >= _MIN_BAR:
        blocks = [[f"{meter.label:{label_width}} {meter.bar(now, min(width, _MAX_BAR))}"] for meter in meters]
    else:
        blocks = [[meter.label, f"  {meter.bar(now, min(room - 2, _MAX_BAR))}"] for meter in meters]
    if len(blocks) * len(blocks[0]) > rows:
        shown = max(1, (rows - 1) // len(blocks[0]))
        blocks[shown:] = [[and_more(len(blocks) - shown)]] if shown < len(blocks) else []
    return [line[:columns] for block in blocks for line in block]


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
        self.status = ""
        """A line that a terminal shows while there is no bar."""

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
        with progress.listening(self.receive), progress.showing_warnings(self.write):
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
            self._send(f"{_ERASE_BELOW if self._bars else ''}{text}{bars}")
            self._bars = bars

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
        has_content = meters or self.status
        if not has_content or not self._draws_bars or self._pauses:
            return ""
        columns = rows = 0
        with suppress(OSError):
            columns, rows = os.get_terminal_size(self._stream.fileno())
        room = (columns or 80) - 1
        lines = lay_out(meters, now, room, (rows or 24) // 2) if meters else [first_line(self.status)[:room]]
        body = "".join(f"{line}{_ERASE_LINE_END}\n" for line in lines)
        return f"\r{_WRAP_OFF}{body}{_WRAP_ON}{_ERASE_BELOW}\x1b[{len(lines)}A"

    def _draw(self, bars: str) -> None:
        if bars != self._bars:
            self._send(bars or _ERASE_BELOW)
            self._bars = bars

    def _send(self, text: str) -> None:
        if not text:
            return
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError as error:  # The terminal or the reader is gone, and the work must go on.
            give_up(self._stream, error)
