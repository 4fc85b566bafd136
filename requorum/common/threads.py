"""Run functions in other threads."""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import copy_context
from typing import TypeVar

T = TypeVar("T")
Item = TypeVar("Item")


def start_daemon(function: Callable[..., T], *args: object, name: str | None = None) -> Future[T]:
    """Return the future of a call. Unlike a ThreadPoolExecutor, it makes neither Ctrl-C nor the exit wait."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(function(*args))
        except BaseException as error:  # noqa: BLE001  # `result` raises it
            future.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future


def map_concurrently(function: Callable[[Item], T], items: Iterable[Item]) -> list[T]:
    """Make all calls at once, and return their results in order. An error is raised after the others have ended."""
    listed = list(items)
    with ThreadPoolExecutor(max_workers=max(1, len(listed))) as pool:
        futures = [pool.submit(copy_context().run, function, item) for item in listed]
        return [future.result() for future in futures]


def read_each(names: Iterable[str], read: Callable[[str], T]) -> dict[str, T]:
    """Return the results of `map_concurrently` by host."""
    return dict(map_concurrently(lambda name: (name, read(name)), names))
