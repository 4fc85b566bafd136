"""The scheduler for pytest-xdist: one lane per worker, each host always in the same lane, one group at a time.

An xdist worker does not start the last item it was sent until it gets another item or a shutdown. This look-ahead serves
as the barrier: each worker waits with its next item queued, and sending the one after releases it. xdist's own
schedulers cannot be used, because they reorder steps and rerun an item whose worker died.

When a worker is shut down or its controller dies, xdist lets it start the item that it was waiting with. To prevent
that, an item starts only with a permit: a file that the controller creates and the worker removes. A file can be removed
only once, so no item starts twice in any process.
"""

import os
import pickle
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

import pytest

from requorum.plugin.scheduling import ordering
from requorum.plugin.scheduling.ordering import Placed, PlaceOf

if TYPE_CHECKING:
    from xdist.workermanage import WorkerController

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


@dataclass(slots=True)
class Lane:
    """One worker's items as indices of the plan: not yet sent, sent and waiting, and running."""

    todo: deque[int] = field(default_factory=deque)
    queued: int | None = None
    running: int | None = None


class StepBarriers(Protocol):
    """What the lanes need of `barriers.Barriers`, which documents these methods."""

    def set_plan(self, plan: Sequence[Placed]) -> None: ...

    def advance(self) -> tuple[int, ...]: ...

    def block(self, reason: str) -> None: ...

    def began(self, index: int) -> None: ...

    def withdrew(self, index: int) -> None: ...

    def interrupted(self, index: int, why: str) -> None: ...


class Lanes:
    """An implementation of xdist's `Scheduling` protocol. The barriers decide what may start, and this carries it out."""

    def __init__(self, barriers: StepBarriers, permits: Permits, workers: int) -> None:
        self._barriers, self._permits, self._workers = barriers, permits, workers
        self._lanes: dict[WorkerController, Lane] = {}
        self._collections: dict[WorkerController, list[str]] = {}
        self._group: set[int] = set()
        self._finished = False

    @property
    def nodes(self) -> list[WorkerController]:
        return list(self._lanes)

    @property
    def collection_is_completed(self) -> bool:
        return len(self._collections) >= self._workers

    @property
    def tests_finished(self) -> bool:
        """Whether nothing is running and nothing more may start. xdist then shuts the workers down."""
        return self._finished

    @property
    def has_pending(self) -> bool:
        return any(lane.queued is not None or lane.running is not None for lane in self._lanes.values())

    def add_node(self, node: WorkerController) -> None:
        self._lanes[node] = Lane()

    def add_node_collection(
        self, node: WorkerController, collection: Sequence[str], group_names: Sequence[str | None] | None = None
    ) -> None:
        self._collections[node] = list(collection)

    def schedule(self) -> None:
        """Assign hosts to lanes, queue each worker's first item, and start the first group."""
        plan = self._agreed_plan()
        self._barriers.set_plan(plan)
        ranks = sorted({placed.place.rank for placed in plan})
        lanes = list(self._lanes.values())
        for index, placed in enumerate(plan):
            lanes[ranks.index(placed.place.rank) % len(lanes)].todo.append(index)
        for node, lane in self._lanes.items():
            self._queue_next(node, lane)
        self._advance()

    def _agreed_plan(self) -> tuple[Placed, ...]:
        plans = {node.gateway.id: self._permits.read_plan(node.gateway.id) for node in self._collections}
        first, *others = plans
        for other in others:
            if plans[other] != plans[first]:
                self._barriers.block(f"worker {other} collected different steps from worker {first}")
        return plans[first]

    def _advance(self) -> None:
        self._group = set(self._barriers.advance())
        self._finished = not self._group
        for node, lane in list(self._lanes.items()):
            self._release(node, lane)

    def _release(self, node: WorkerController, lane: Lane) -> None:
        if lane.queued is None or lane.queued not in self._group:
            return
        if node.shutting_down:  # the shutdown releases the item, but it has no permit
            return self._abandon(lane)
        lane.running, lane.queued = lane.queued, None
        self._barriers.began(lane.running)
        self._permits.grant(lane.running)
        self._queue_next(node, lane)

    def _queue_next(self, node: WorkerController, lane: Lane) -> None:
        """Send the worker its next item, or a shutdown at the end of its lane. Either releases the previous item."""
        if not lane.todo:
            return node.shutdown()
        lane.queued = lane.todo.popleft()
        try:
            node.send_runtest_some([lane.queued])
        except OSError:
            return  # the worker died; xdist is about to call remove_node, which ends the lane

    def _abandon(self, lane: Lane) -> None:
        lost = {*lane.todo, *(() if lane.queued is None else (lane.queued,))}
        lane.todo.clear()
        lane.queued = None
        self._group -= lost

    def mark_test_complete(self, node: WorkerController, item_index: int, duration: float = 0) -> None:
        """Handle a finished item: the lane's next item or the next group may start."""
        lane = self._lanes[node]
        if item_index != lane.running:  # released by a shutdown without a permit, so it did nothing
            return
        lane.running = None
        self._group.discard(item_index)
        self._release(node, lane)
        if not self._group:
            self._advance()

    def remove_node(self, node: WorkerController) -> str | None:
        """Remove a worker that exited or died. Its running item is reported here, so none is returned to xdist.

        Raises KeyError if the worker never started, as xdist expects.
        """
        lane, was_active = self._lanes.pop(node), bool(self._group)
        running, lane.running = lane.running, None
        if running is not None:
            self._group.discard(running)
            if self._permits.take(running):
                self._barriers.withdrew(running)
            else:
                self._barriers.interrupted(running, f"its worker {node.gateway.id} died")
        self._abandon(lane)
        if was_active and not self._group:
            self._advance()
        if not self._lanes and not self._finished:
            self._barriers.block("every worker exited before the steps were finished")
            self._finished = True  # otherwise xdist would wait for them and report an internal error
        return None

    def mark_test_pending(self, item: str) -> None:
        """Refuse to rerun an item: the effect of an interrupted step is unknown."""
        raise RuntimeError(f"{item} cannot be rerun: a step starts at most once per run")

    def remove_pending_tests_from_node(self, node: WorkerController, indices: Sequence[int]) -> None:
        raise RuntimeError(f"items {list(indices)} cannot leave worker {node.gateway.id}: steps never change lanes")
