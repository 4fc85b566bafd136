"""Keep a trial of advice from contacting any host. See `run.advice`."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_is_trial = ContextVar("is_trial", default=False)


class UnreadDataError(Exception):
    """A trial needs data that the run has not read, so its result is unknown."""


@contextmanager
def as_trial() -> Iterator[None]:
    """Within the block, and in the threads of `map_concurrently`, whatever would read more raises UnreadDataError."""
    token = _is_trial.set(True)
    try:
        yield
    finally:
        _is_trial.reset(token)


def is_trial() -> bool:
    return _is_trial.get()


def forbid_in_trial() -> None:
    if is_trial():
        raise UnreadDataError
