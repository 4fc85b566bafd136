"""Permits and the plan: what the controller and its workers exchange outside pytest-xdist.

When a worker is shut down or its controller dies, xdist lets it start the item that it was waiting with. To prevent
that, an item starts only with a permit: a file that the controller creates and the worker removes. A file can be removed
only once, so no item starts twice in any process.
"""

from __future__ import annotations

import os
import pickle
from collections.abc import Sequence
from pathlib import Path

import pytest

from requorum.plugin.scheduling import ordering
from requorum.plugin.scheduling.ordering import Placed, PlaceOf

DIRECTORY, CONTROLLER = "requorum_permits", "requorum_controller"
"""Keys of xdist's `workerinput`: the directory of the permits, and the controller's process id."""


class Permits:
    """The permits of one run, in a directory that the controller created."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def _path(self, index: int) -> Path:
        return self.directory / f"permit-{index}"

    def grant(self, index: int) -> None:
        """Allow item `index` of the plan to start once. Called by the controller."""
        self._path(index).touch()

    def take(self, index: int) -> bool:
        """Use up the permit for item `index`. Return False if there is none or it is already used."""
        try:
            self._path(index).unlink()
        except FileNotFoundError:
            return False
        return True

    def write_plan(self, worker: str, plan: Sequence[Placed]) -> None:
        """Save a worker's plan for the controller. Call this before xdist reports the end of the collection."""
        (self.directory / f"plan-{worker}").write_bytes(pickle.dumps(plan))

    def read_plan(self, worker: str) -> tuple[Placed, ...]:
        """Return the plan that `worker` saved. Raises FileNotFoundError if there is none."""
        # Safe to unpickle: our own worker has just written it in a private directory.
        return tuple(pickle.loads((self.directory / f"plan-{worker}").read_bytes()))


class Gate:
    """A worker's plugin: it orders the items and lets each start only with a permit."""

    def __init__(self, config: pytest.Config, place_of: PlaceOf) -> None:
        workerinput: dict[str, object] = config.workerinput  # type: ignore[attr-defined]  # xdist sets it in its workers
        self._permits = Permits(Path(str(workerinput[DIRECTORY])))
        self._controller, self._worker = workerinput[CONTROLLER], str(workerinput["workerid"])
        self._place_of = place_of
        self._index: dict[str, int] = {}
        config.option.maxfail = 0  # the controller counts failures; a worker that stopped itself would skip hosts

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Sort the items and save the plan, before xdist's own hook sends the node ids."""
        plan = ordering.put_in_order(session.items, self._place_of)
        self._index = {placed.nodeid: index for index, placed in enumerate(plan)}
        self._permits.write_plan(self._worker, plan)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        """Skip an item that has no permit; the controller reports it. The permits of a dead controller are void."""
        if os.getppid() == self._controller and self._permits.take(self._index[item.nodeid]):
            return None
        return True
