"""The clock of a pod's node."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class ClockOffset:
    """How many seconds a clock is ahead of the control node's. A slow answer widens the range."""

    least: float
    most: float

    @property
    def certain(self) -> float:
        """The value in the range that is closest to 0."""
        return min(max(0.0, self.least), self.most)
