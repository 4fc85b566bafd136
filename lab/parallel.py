"""Run a function on several hosts at once."""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

One = TypeVar("One")
T = TypeVar("T")


def in_parallel(work: Callable[[One], T], each: Iterable[One]) -> list[T]:
    """Call `work` on all items concurrently and return the results in order. Raise the first error once all have ended."""
    wanted = list(each)
    with ThreadPoolExecutor(max_workers=max(1, len(wanted))) as pool:
        return list(pool.map(work, wanted))
