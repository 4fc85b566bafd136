"""Poll for a condition until a deadline. Steps never sleep for a fixed time.

A host that is briefly unreachable is polled again. Modes that change nothing read once and do not wait.
"""

import operator
import time
from collections.abc import Callable, Sequence
from typing import TypeVar

from requorum.audit.journal.records import WaitBegan
from requorum.common.problems import Problem
from requorum.plugin.steps.assertions import ProblemsFoundError, describe_mismatch
from requorum.plugin.steps.step import current_step
from requorum.remote import RemoteError
from requorum.remote.errors import LastingError

Value = TypeVar("Value")

FIRST_INTERVAL, MAX_INTERVAL = 0.1, 0.5
"""Seconds between polls. The interval grows because each poll adds load to a host that may be struggling."""
MAX_PERIODS = 10
"""How many timeouts a wait may last while there is progress. A member that never catches up must still fail."""


def wait_until(condition: Callable[[], object], timeout: float = 30) -> None:
    """Wait until `condition()` is true. Fail the current phase after `timeout` seconds.

    Example:
        with postcondition("etcd is healthy"):
            wait_until(etcd.is_healthy, timeout=60)
    """
    wait_for(lambda: bool(condition()), True, timeout)


def wait_for(read: Callable[[], object], expected: object, timeout: float = 30) -> None:
    """Wait until `read()` equals `expected`. Fail the current phase after `timeout` seconds, showing the last value.

    If that value is a list of problems, the failure looks like one from `require`.

    Example:
        wait_for(etcd.voter_names, ["etcd-0"], timeout=60)
    """
    require_result(expected, *poll(read, expected, timeout))


def require_result(expected: object, last: object, waited: float) -> None:
    if last == expected:
        return
    if isinstance(last, (list, tuple)) and last and all(isinstance(item, Problem) for item in last):
        raise ProblemsFoundError(last, waited)
    raise AssertionError("\n".join(describe_mismatch(last, expected, waited)))


def becomes_true(condition: Callable[[], object], timeout: float = 30) -> bool:
    """Return whether `condition()` becomes true within `timeout` seconds. Unlike `wait_until`, this never fails."""
    return poll(lambda: bool(condition()), True, timeout)[0] is True


def poll(
    read: Callable[[], Value], expected: object, timeout: float, progress: Callable[[], Sequence[int]] = tuple
) -> tuple[Value | RemoteError, float]:
    """Read until the value is the expected one or time is up. Return the last result and the time that was allowed.

    The time starts over if any number from `progress` has grown. A first read that takes all the time, as the hash of
    a large database can, is still repeated once.
    """
    context = current_step()
    timeout = timeout if context.run.changes else 0
    interval, deadline = FIRST_INTERVAL, time.monotonic() + timeout
    periods = 0
    amounts: Sequence[int] = ()
    while True:
        last: Value | RemoteError
        try:
            last = read()
        except LastingError:
            raise
        except RemoteError as error:
            last = error
        if last == expected or timeout <= 0:
            return last, timeout
        if not periods or time.monotonic() > deadline:
            before, amounts = amounts, progress()
            if periods:
                if periods == MAX_PERIODS or not any(map(operator.gt, amounts, before, strict=False)):
                    return last, timeout * periods
                deadline = time.monotonic() + timeout
            periods += 1
            context.run.journal.add(WaitBegan(context.id, context.host, context.text, timeout))
        time.sleep(interval)
        interval = min(MAX_INTERVAL, interval * 1.2)
