"""State of the running step, which is the same in the whole process unless a thread runs a step of its own.

A plain context variable would not do: the threads that a step starts do not inherit it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Generic, TypeVar, cast

Value = TypeVar("Value")

_own: ContextVar[dict[object, object] | None] = ContextVar("step_local", default=None)


class StepLocal(Generic[Value]):
    """One value for the process, which a thread inside `own_step` can replace for itself."""

    def __init__(self, initial: Value) -> None:
        self._shared = initial

    def get(self) -> Value:
        """Return this thread's value if it has set one, and otherwise the process's."""
        return cast("Value", (_own.get() or {}).get(self, self._shared))

    def set(self, value: Value) -> None:
        """Set the value: inside `own_step` for this thread, and otherwise for the process."""
        own = _own.get()
        if own is None:
            self._shared = value
        else:
            own[self] = value


@contextmanager
def own_step() -> Iterator[None]:
    """Within the block, this thread's values are its own. A thread that runs in a copy of its context shares them."""
    token = _own.set({})
    try:
        yield
    finally:
        _own.reset(token)
