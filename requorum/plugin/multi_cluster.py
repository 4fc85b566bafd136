"""Check several clusters by running one pytest for each, in turn."""

from __future__ import annotations

import signal
import sys
from collections.abc import Sequence
from types import FrameType

import pytest

from requorum import invocation
from requorum.inventory import Inventory
from requorum.plugin import options, passwords
from requorum.plugin.outcome import DONE, FAILED, INTERRUPTED, NONE_CHOSEN
from requorum.plugin.uncaptured import uncaptured

OPTION = "--inventory"
_PYTEST_WITH_PATH = "import sys; sys.path[:] = {!r}; import pytest; sys.exit(pytest.main())"
"""Unlike `python -m pytest`, this imports nothing from the current directory, which may be another project."""
_RESULTS = {
    DONE: "every check passed",
    FAILED: "a check failed",
    INTERRUPTED: "interrupted",
    NONE_CHOSEN: "no check was selected",
}


def check_each(config: pytest.Config) -> int | None:
    """Run the checks for each inventory and return the exit code; None unless checks/ got several inventories.

    The exit code is the highest of all runs. An interruption stops the rest. A killed run counts as interrupted.
    Raises UsageError for an invalid inventory, before any host is contacted.
    """
    if len(config.option.inventory or ()) < 2 or options.place(config) != "checks":
        return None
    options.refuse_without_needed(config)
    inventories = options.inventories_of(config)
    arguments, given = _without_inventories(config.invocation_params.args)
    if len(given) != len(inventories):
        raise options.usage_error(f"Give every {OPTION} on the command line itself, not in PYTEST_ADDOPTS.")
    passwords.prepare(config, inventories)
    codes: dict[str, int] = {}
    with uncaptured(config):
        for path, inventory in zip(given, inventories, strict=True):
            codes[inventory.cluster] = _run([*arguments, f"{OPTION}={path}"])
            if codes[inventory.cluster] == INTERRUPTED:
                break
        _print_summary(codes, inventories)
    return INTERRUPTED if INTERRUPTED in codes.values() or min(codes.values()) < 0 else max(codes.values())


def _without_inventories(args: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split the command line into the other arguments and the inventory paths."""
    arguments, given = list[str](), list[str]()
    left = iter(args)
    for argument in left:
        name, has_value, value = argument.partition("=")
        if name != OPTION:
            arguments.append(argument)
        else:
            given.append(value if has_value else next(left))
    return arguments, given


def _run(args: Sequence[str]) -> int:
    """Run one pytest and return its exit code, which is negative if it was killed (for example, out of memory).

    Ctrl-C reaches it directly and SIGTERM is forwarded, so that it reports its own outcome.
    """
    start = ("-c", _PYTEST_WITH_PATH.format(sys.path)) if invocation.is_command() else ("-m", "pytest")
    child = passwords.start_child([sys.executable, *start, *args])

    def forward(number: int, frame: FrameType | None) -> None:
        if number == signal.SIGTERM:
            child.send_signal(number)

    before = {number: signal.signal(number, forward) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        return child.wait()
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _print_summary(codes: dict[str, int], inventories: Sequence[Inventory]) -> None:
    """Print one line for each cluster."""
    lines = [f"{one.cluster}: {_describe(codes.get(one.cluster))}" for one in inventories]
    print("", *(f"{'clusters' if not n else '':9} {line}" for n, line in enumerate(lines)), sep="\n", flush=True)


def _describe(code: int | None) -> str:
    if code is None:
        return "not started"
    return "killed" if code < 0 else _RESULTS.get(code, f"exit {code}")
