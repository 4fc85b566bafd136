"""Rounds of a benchmark. In each, the bare commands (the floor) and Requorum repair the same failure."""

import os
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from bench.steps import Spent

IDLE = 0.7
"""The machine counts as quiet when this share of its processors' time was idle for a quarter of a second."""
SETTLE = 20.0
"""The longest wait for a quiet machine, in seconds. The load average is recorded either way."""


@dataclass(frozen=True)
class Leg:
    """The measurements of one verified run. A benchmark adds its own in a subclass."""

    seconds: float
    """Until the command ends."""
    cpu: float
    """CPU seconds on the control node, excluding the hosts."""
    memory: int
    """The peak resident bytes of all the command's processes on the control node."""
    load: float
    """This machine's load average at the start."""
    spent: tuple[Spent, ...]


AnyLeg = TypeVar("AnyLeg", bound=Leg)


@dataclass(frozen=True)
class Round(Generic[AnyLeg]):
    """Both recoveries of one round."""

    floor: AnyLeg
    runbook: AnyLeg

    def ratio(self, figure: str = "seconds") -> float:
        """Return a field of Requorum's leg divided by the same field of the floor's."""
        return float(getattr(self.runbook, figure) / getattr(self.floor, figure))


def in_turns(floor: Callable[[], AnyLeg], runbook: Callable[[], AnyLeg], rounds: int) -> Iterator[Round[AnyLeg]]:
    """Measure rounds. The floor goes first in every other one, beginning with the first."""
    for number in range(rounds):
        if number % 2 == 0:
            yield Round(floor=floor(), runbook=runbook())
        else:
            yield Round(runbook=runbook(), floor=floor())


def median_ratio(rounds: Sequence[Round[AnyLeg]], figure: str = "seconds") -> float:
    """Return the median of the rounds' ratios."""
    return statistics.median(round_.ratio(figure) for round_ in rounds)


def settle(within: float = SETTLE) -> float:
    """Write out the page cache, wait up to `within` seconds for a quiet machine, and return the load average."""
    os.sync()  # or a leg would pay for the writes of its preparation
    deadline = time.monotonic() + within
    while time.monotonic() < deadline and _idle_share(0.25) < IDLE:
        pass
    return os.getloadavg()[0]


def _idle_share(seconds: float) -> float:
    """Return the share of CPU time that is idle during the next `seconds`."""
    idle, whole = _cpu_times()
    time.sleep(seconds)
    idle_then, whole_then = _cpu_times()
    return (idle_then - idle) / max(1, whole_then - whole)


def _cpu_times() -> tuple[int, int]:
    """Return idle (including iowait) and total CPU ticks since boot. See proc(5)."""
    with open("/proc/stat", encoding="ascii") as stream:
        ticks = [int(word) for word in stream.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
