"""Run a parallel step on all its hosts at once, in threads of one process. xdist's workers take seconds to start.

pytest sets up one item at a time. So the call of the step's first item runs the function for every host, and waits for
all of them. Each further item then goes through pytest as usual, and its call only returns or raises its host's result.

A shipped step gets Requorum's fixtures directly, and a site step has its fixtures set up early. Another plugin's
`pytest_runtest_setup` could skip an item, so it makes every step run host by host.
"""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from functools import partial

import pytest

from requorum.common.threads import start_daemon
from requorum.plugin.deployments import OF_THE_RUN
from requorum.plugin.scheduling.ordering import PlaceOf
from requorum.plugin.site.early_fixtures import set_up_early
from requorum.plugin.site.nodes import site_of
from requorum.plugin.site.repetition import find_repetition
from requorum.plugin.steps.definition import ATTRIBUTE, DECLARATION, parameter_names
from requorum.remote.step_local import own_step
from requorum.run.base_run import BaseRun

_KNOWN_PLUGINS = ("_pytest", "requorum", "xdist", "allure_pytest")
"""The packages whose setup hooks do nothing for an item without marks."""

Call = Callable[[pytest.Function, Callable[[], object]], object]
"""Runs a step's function as an item's step, between its two journal records."""


class ConcurrentHosts:
    """Calls the items of a parallel step together, and keeps each result until pytest calls that item."""

    def __init__(self, run: BaseRun, place_of: PlaceOf) -> None:
        self._run, self._place_of = run, place_of
        self._results: dict[pytest.Function, Future[object]] = {}

    def has_result(self, item: pytest.Function) -> bool:
        """Return whether an item has already run, together with an earlier one."""
        return item in self._results

    def result(self, item: pytest.Function) -> None:
        """Raise what the item's step raised, if anything."""
        self._results.pop(item).result(timeout=0)

    def group_from(self, first: pytest.Function) -> list[pytest.Function]:
        """Return this item and the later ones that may run with it; empty if it has to run alone."""
        place, items = self._place_of(first), first.session.items
        if not place.parallel or not self._is_enabled(first.config):
            return []
        later = (item for item in items[items.index(first) :] if item not in self._results)
        same = [item for item in later if self._place_of(item).batch == place.batch]
        if site_of(first):
            return _prepare_site_group(first, same[1:])
        group = [item for item in same if isinstance(item, pytest.Function) and _is_plain(item, first)]
        return group if len(group) == len(same) > 1 else []

    def _is_enabled(self, config: pytest.Config) -> bool:
        """A plan's steps share one model, and those of `--preconditions` one assumed outage. `-n 0` asks for no concurrency."""
        setups = config.hook.pytest_runtest_setup.get_hookimpls()
        return (
            self._run.mode in ("recovery", "abort", "checks")
            and not hasattr(config, "workerinput")
            and getattr(config.option, "numprocesses", None) is None
            and all(hook.function.__module__.partition(".")[0] in _KNOWN_PLUGINS for hook in setups)
        )

    def run(self, group: Sequence[pytest.Function], call: Call) -> None:
        """Run every item of the group, whose first is set up, and wait for all. An interruption leaves the threads running."""
        kinds = {name: type(value) for name, value in group[0].funcargs.items()}
        bodies: dict[pytest.Function, Callable[[], object]] = {}
        for item in group:
            if site_of(item):
                bodies[item] = partial(item.obj, **{name: item.funcargs[name] for name in item._fixtureinfo.argnames})
            else:
                bodies[item] = bind(item.obj, kinds, self._run, self._place_of(item).host)

        def run_one(item: pytest.Function) -> object:
            with own_step():
                return call(item, bodies[item])

        results = {item: start_daemon(run_one, item, name=item.name) for item in group}
        wait(results.values())
        self._results |= results


def bind(function: Callable[..., object], kinds: Mapping[str, type], run: BaseRun, host: str) -> Callable[[], object]:
    """Return a step's function with fixtures for a host. `kinds` has the type of each fixture."""

    def fixture(name: str) -> object:
        if name == "target":
            return host
        return kinds[name](run, host) if name == "host" else kinds[name](run)

    return partial(function, **{name: fixture(name) for name in parameter_names(function)})


def _prepare_site_group(first: pytest.Function, later: Sequence[pytest.Item]) -> list[pytest.Function]:
    """Set up the later items of a site step, and return those that can run with the first. pytest sees to the others."""
    if not hasattr(first.obj, DECLARATION):
        return []  # A plain check has not asked for threads.
    if getattr(first.obj, ATTRIBUTE).last:
        return []  # After an interruption, the journal accepts only the main thread.
    ready = []
    for item in later:
        if isinstance(item, pytest.Function) and not find_repetition(item) and set_up_early(item):
            ready.append(item)
    return [first, *ready] if ready else []


def _is_plain(item: pytest.Function, first: pytest.Function) -> bool:
    """Return whether an item is the first one's shipped step, without marks and with Requorum's own fixtures only."""
    return (
        item.obj is first.obj
        and not any(item.iter_markers())
        and set(item.fixturenames) <= {"request", "target", "host", *OF_THE_RUN}
        and "request" not in parameter_names(item.obj)
    )
