"""Overlap the reads of a step, to save round trips to the hosts. A run that changes nothing reads only when it asks."""

from collections.abc import Callable
from contextvars import copy_context
from functools import partial, wraps
from typing import Any, cast

from requorum.common.threads import start_daemon
from requorum.plugin.steps.definition import parameter_names
from requorum.plugin.steps.step import current_step

_Step = Callable[..., None]


def reads(*functions: Callable[..., object]) -> Callable[[_Step], _Step]:
    """Declare what a step's preconditions read. These reads all begin when the step does.

    The step still calls each function in the phase that needs it, and gets its result or its error there. A function
    must be marked with `declarable`, and its parameters must be named like the step's fixtures.

    Example:
        @step(41, "Commit the survivor's WAL", on=Role.SURVIVOR, when=LOST)
        @reads(forced_start.read_data)
        def test_commit_wal(host: Host) -> None:
            with precondition("the data is readable"):
                assert not forced_start.read_data(host).error
    """

    def decorate(step: _Step) -> _Step:
        @wraps(step)
        def begin_and_run(**fixtures: object) -> None:
            for function in functions:
                read = cast("Any", function).__wrapped__
                arguments = [fixtures[name] for name in parameter_names(read)]
                current_step().declared_reads[read] = read_ahead(partial(read, *arguments))
            step(**fixtures)

        return begin_and_run

    return decorate


def declarable[**Parameters, Value](read: Callable[Parameters, Value]) -> Callable[Parameters, Value]:
    """Let a step name this function in `reads`. Only the first call before the step's action gets the early result."""

    @wraps(read)
    def take_or_read(*args: Parameters.args, **kwargs: Parameters.kwargs) -> Value:
        context = current_step()
        result = context.declared_reads.pop(read, None)
        if result is None or context.action_began:
            return read(*args, **kwargs)
        return cast("Value", result())

    return take_or_read


def read_ahead[Value](read: Callable[[], Value]) -> Callable[[], Value]:
    """Begin a read that does not depend on the next one, and return the function that waits for its result or error.

    This is for the library, because a step declares its `reads`. Do not change a host before taking the result.
    """
    context = current_step()
    if not context.run.changes:
        return read
    future = start_daemon(copy_context().run, read)
    context.reads.append(future)
    return future.result
