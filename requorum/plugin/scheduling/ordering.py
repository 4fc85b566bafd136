"""The order of steps: by number, then by host."""

import itertools
import runpy
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from requorum.plugin import options
from requorum.plugin.deployments import IMPLEMENTATIONS
from requorum.plugin.steps.definition import ATTRIBUTE, Step

Location = tuple[str, int | None, str]
"""Where an item is defined, as pytest shows it: file, line (from 0) and name."""


@dataclass(frozen=True, slots=True)
class Place:
    number: float
    host: str
    rank: int
    """The host's position in the inventory."""
    parallel: bool
    blocks: bool = True
    """A failure blocks everything after it."""
    later: bool = False
    """It runs after the hosts of the same step that are not `later`."""
    order: int = 0
    """Its position among the steps with the same number. That of a shipped step is 0, so it comes first."""

    @property
    def batch(self) -> tuple[float, int, bool]:
        """What the items that may run concurrently have in common. Batches run in ascending order."""
        return self.number, self.order, self.later


@dataclass(frozen=True, slots=True)
class Placed:
    nodeid: str
    location: Location
    place: Place

    @property
    def step(self) -> str:
        """The step without its host, for messages: ``step 40 (test_force_new_cluster)``."""
        return f"step {self.place.number} ({self.nodeid.rpartition('::')[2].partition('[')[0]})"


PlaceOf = Callable[[pytest.Item], Place]


def put_in_order(items: list[pytest.Item], place_of: PlaceOf) -> tuple[Placed, ...]:
    """Sort `items` in place by step number and host, and return them with their positions.

    Every process arrives at the same order, whatever reordered the items before: the node id breaks ties.
    """
    places = {item: place_of(item) for item in items}
    items.sort(key=lambda item: (places[item].batch, places[item].rank, item.nodeid))
    return tuple(Placed(item.nodeid, item.location, places[item]) for item in items)


def groups_of(plan: Sequence[Placed]) -> tuple[tuple[int, ...], ...]:
    """Split the indices of `plan` into consecutive groups whose items may run concurrently.

    A parallel step is one group, plus one for its `later` hosts. Any other step is one group per host, in inventory order.
    """
    groups: list[tuple[int, ...]] = []
    for _, same in itertools.groupby(range(len(plan)), key=lambda index: plan[index].place.batch):
        members = tuple(same)
        if all(plan[index].place.parallel for index in members):
            groups.append(members)
        else:
            groups.extend((index,) for index in members)
    return tuple(groups)


@cache  # Every step asks, and the collection is part of the outage.
def find_steps_folder(directory: Path, roots: tuple[Path, ...]) -> str | None:
    """Return the `steps_folder` of the deployment that a directory belongs to; None if it is in none of the roots."""
    resolved = directory.resolve()
    for root in roots:
        if resolved.is_relative_to(root):
            name = str(resolved.relative_to(root))
            return name if name in IMPLEMENTATIONS else ""
    return None


def list_step_files(directory: Path) -> list[Path]:
    """Return the files of steps in a directory and in its folders by subject, but not those of other deployments."""
    paths = directory.rglob("test_*.py")
    return sorted(path for path in paths if path.relative_to(directory).parts[0] not in IMPLEMENTATIONS)


@cache
def read_steps(directory: Path) -> Mapping[str, Step]:
    """Return the steps in the files of a directory, by name, whether or not pytest has collected them."""
    steps = {}
    for path in list_step_files(directory):
        for value in runpy.run_path(str(path)).values():
            step = getattr(value, ATTRIBUTE, None)
            if isinstance(step, Step):
                steps[step.name] = step
    return steps


def is_after(step: Step, name: str) -> bool:
    """Return whether the runbook for hosts has a step of this name that runs before the given one."""
    named = read_steps(options.RUNBOOK).get(name)
    return named is not None and named.position < step.position
