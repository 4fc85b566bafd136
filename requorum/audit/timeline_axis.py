"""Map times to positions along the timeline, in percent of its width. No I/O.

The scale is linear, except that a long period in which nothing happens is cut to a narrow, marked break.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise

IDLE_SECONDS = 90.0
"""A longer period without activity is cut."""

_BREAK, _ALL_BREAKS, _MARGIN_SECONDS = 9.0, 36.0, 1.0
_TICK_SECONDS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 86400)


@dataclass(frozen=True, slots=True)
class Stretch:
    """A period in Unix time, and where it is drawn."""

    began: float
    ended: float
    left: float
    right: float
    is_cut: bool


class Axis:
    """The time axis for some periods of activity, of which there must be at least one."""

    def __init__(self, active: Iterable[tuple[float, float]]) -> None:
        periods: list[list[float]] = []
        for began, ended in sorted(active):
            if periods and began - periods[-1][1] <= IDLE_SECONDS:
                periods[-1][1] = max(periods[-1][1], ended + _MARGIN_SECONDS)
            else:
                periods.append([began, max(began, ended) + _MARGIN_SECONDS])
        breaks = len(periods) - 1
        cut = min(_BREAK, _ALL_BREAKS / breaks) if breaks else 0.0
        self._scale = (100 - cut * breaks) / sum(ended - began for began, ended in periods)
        self.stretches: list[Stretch] = []
        left = 0.0
        for index, (began, ended) in enumerate(pairwise(edge for period in periods for edge in period)):
            is_cut = index % 2 == 1
            right = left + (cut if is_cut else (ended - began) * self._scale)
            self.stretches.append(Stretch(began, ended, left, right, is_cut))
            left = right

    def position(self, time: float) -> float:
        """Return where a time is drawn. One outside of the axis is drawn at its edge."""
        for one in self.stretches:
            if time <= one.ended:
                return one.left + (one.right - one.left) * max(0.0, time - one.began) / (one.ended - one.began)
        return 100.0

    def ticks(self, spacing: float) -> Iterator[float]:
        """Yield the times to label: the start of each stretch if there are cuts, then round times `spacing` percent apart."""
        step = next((seconds for seconds in _TICK_SECONDS if seconds * self._scale >= spacing), None)
        step = step or math.ceil(spacing / self._scale)
        linear = [one for one in self.stretches if not one.is_cut]
        if len(linear) > 1:
            yield from (one.began for one in linear)
        for one in linear:
            yield from range(math.ceil(one.began / step) * step, math.ceil(one.ended - _MARGIN_SECONDS), step)
