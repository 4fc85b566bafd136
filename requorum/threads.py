"""Run a function in a daemon thread. A ThreadPoolExecutor would make Ctrl-C and the exit wait for it."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")


def start_daemon(function: Callable[..., T], *args: object, name: str | None = None) -> Future[T]:
    """Start the call, and return the future that gets its result or whatever it raises."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(function(*args))
        except BaseException as error:  # noqa: BLE001  # `result` raises it
            future.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return future
