"""Turn the updates of one task into text: the amount done, the rate and the time left."""

from __future__ import annotations

from collections import deque

from requorum.audit.text import first_line, size
from requorum.progress import BYTES, Update

RATE_SECONDS = 15.0
"""The rate is the average over about this long, so that it follows a link that slows down."""
STALL_SECONDS = 5.0
"""After this long without progress, that is shown instead of a rate."""
_BAR_WIDTHS = (8, 30)
_FIGURES_WIDTH = len("999 MB of 999 MB, 999 MB/s, 99 min left")


class Meter:
    """The recent history of one task. All times are on the caller's monotonic clock."""

    def __init__(self, first: Update, now: float) -> None:
        self._last = first
        self.began = now - first.seconds
        self._samples = deque([(0.0, 0)])  # the task's age and amount, at each change of the amount
        self.add(first)

    def add(self, update: Update) -> None:
        """Take in a newer update."""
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
            return ", ".join([*(parts if total else ()), f"{duration(age)} so far"])
        if done == total:
            parts.append("finishing")
        elif age - last_age >= STALL_SECONDS:
            parts.append(f"no progress for {duration(age - last_age)}")
        elif last_age > first_age:
            rate = (done - first_done) / (last_age - first_age)
            parts.append(f"{self._amount(rate)}/s")
            parts.append(f"{duration((total - done) / rate)} left" if total else f"{duration(age)} so far")
        return ", ".join(parts)

    def bar(self, now: float, columns: int, label_width: int) -> str:
        """Return one line of at most `columns` characters. In a narrow window, the bar goes first, then the label's end."""
        figures = self.figures(now)
        width = min(_BAR_WIDTHS[1], columns - label_width - _FIGURES_WIDTH - len(" [] "))
        if width >= _BAR_WIDTHS[0]:
            return f"{self.label:{label_width}} [{self._filling(now, width):{width}}] {figures}"[:columns]
        room, label = max(columns - len(figures) - 2, 10), self.label
        return f"{label if len(label) <= room else label[: room - 1] + '…'}  {figures}"[:columns]

    def _filling(self, now: float, width: int) -> str:
        if self._total:
            return "#" * (width * self._last.done // self._total)
        travel = width - 3  # without a total, a block moves back and forth
        return " " * abs(int((now - self.began) * 4) % (2 * travel) - travel) + "###"

    def _amount(self, count: float) -> str:
        return size(count) if self._last.unit == BYTES else f"{count:,.0f}"


def duration(seconds: float) -> str:
    """Return a rounded time, such as ``45 s``, ``12 min`` or ``2.5 h``."""
    if seconds < 99.5:
        return f"{max(1, seconds):.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 99.5 * 60 else f"{seconds / 3600:.1f} h"
