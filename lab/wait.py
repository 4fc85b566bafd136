"""Wait for a condition, with a deadline."""

import time
from collections.abc import Callable

from lab.errors import LabError


def until(condition: Callable[[], bool], what: str, within: float, every: float = 0.05) -> None:
    """Poll `condition` until it is true.

    Args:
        condition: the function to poll.
        what: the awaited condition, for the error message.
        within: seconds.
        every: seconds between polls.

    Raises:
        LabError: it did not become true in time.
    """
    deadline = time.monotonic() + within
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"timed out after {within:g} s waiting until {what}")
        time.sleep(every)


def until_passes(attempt: Callable[[], object], what: str, within: float, every: float = 0.5) -> None:
    """Like `until`, for a function that raises LabError until it succeeds. A timeout reports its last error."""
    deadline = time.monotonic() + within
    while True:
        try:
            attempt()
        except LabError as error:
            if time.monotonic() > deadline:
                raise LabError(f"timed out after {within:g} s waiting until {what}: {error}") from error
            time.sleep(every)
        else:
            return
