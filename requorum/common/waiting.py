"""Wait for a condition, with a deadline."""

import time
from collections.abc import Callable
from typing import TypeVar

Obstacle = TypeVar("Obstacle")

MAX_INTERVAL = 1.0


def wait_out(find_obstacle: Callable[[], Obstacle], seconds: float, interval: float = 0.2) -> Obstacle:
    """Call a function until it returns no obstacle or the time is up. Return its last result.

    The pause between two calls begins at `interval` seconds, and grows slowly.
    """
    deadline = time.monotonic() + seconds
    while (obstacle := find_obstacle()) and time.monotonic() < deadline:
        time.sleep(min(interval, MAX_INTERVAL))
        interval *= 1.1
    return obstacle
