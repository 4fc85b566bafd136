"""The figures of the recovery benchmark, and their targets."""

from __future__ import annotations

import statistics
from bisect import bisect
from collections.abc import Sequence
from dataclasses import dataclass

from bench.recovery_rounds import DEAD, EMPTY, STOPPED, WITH_BUMP, RecoveryLeg
from bench.rounds import Round
from bench.sizes import Size

LARGE, VERY_LARGE = 100_000_000, 1_000_000_000
"""The sizes in bytes from which the targets for 200 MB and for 2 GB apply."""
MEMORY = 200_000_000
"""The limit of the control node's peak memory, in bytes."""
_AGAINST_BEST = "first_write_against_best"
"""The time to the first write, divided by the lowest of the bare commands. Every other figure is an attribute of the legs."""
_FIGURES = (
    ("without_writes", "time without writes", "s"),
    ("survivor_without_writes", "the same, on the survivor alone", "s"),
    ("first_write", "time to the first write", "s"),
    (_AGAINST_BEST, "the same, against the best round", "s"),
    ("full_membership", "time to full membership", "s"),
    ("seconds", "whole recovery", "s"),
    ("total_cpu", "CPU time on all machines", "s"),
    ("memory", "control node's peak memory", "MB"),
    ("etcd_memory", "etcd's peak memory", "MB"),
    ("etcd_memory_serving", "etcd's peak after the first write", "MB"),
)


@dataclass(frozen=True, slots=True)
class Figure:
    """One figure over all rounds of a size."""

    name: str
    title: str
    unit: str
    floor: float
    """The median or the best round of the bare commands, in `unit`."""
    runbook: float
    ratio: float
    """The median of the rounds' ratios."""
    lowest_ratio: float
    highest_ratio: float
    target: str
    """The limit for display; empty if there is none."""
    is_met: bool


def is_large(size: Size) -> bool:
    """Return whether the targets for a large database apply."""
    return size.bytes >= LARGE


def _limits(size: Size, case: str) -> dict[str, float]:
    """Return the highest ratio that each figure may have."""
    if case == STOPPED:
        return {}
    if case == DEAD:
        return {_AGAINST_BEST: 2.5}
    if case in WITH_BUMP:
        return {"without_writes": 1.2, "seconds": 1.7}
    without_writes = (0.9, 0.8, 0.6)[bisect((LARGE, VERY_LARGE), size.bytes)]
    limits = {"without_writes": without_writes, "seconds": 1.4, "etcd_memory": 1.2, "etcd_memory_serving": 1.2}
    return limits if is_large(size) else {**limits, "first_write": 1.5}


def figures(
    size: Size, rounds: Sequence[Round[RecoveryLeg]], case: str = EMPTY, *, is_far: bool = False
) -> list[Figure]:
    """Compare the rounds with the targets. The limit of the control node's memory applies to every round and link."""
    compared = []
    for name, title, unit in _FIGURES:
        scale = 1e6 if unit == "MB" else 1
        field = "first_write" if name == _AGAINST_BEST else name
        floors = [getattr(round_.floor, field) / scale for round_ in rounds]
        runbooks = [getattr(round_.runbook, field) / scale for round_ in rounds]
        if name == _AGAINST_BEST:
            floors = [min(floors)] * len(rounds)
        ratios = [runbook / floor for runbook, floor in zip(runbooks, floors, strict=True)]
        bare, ours, ratio = map(statistics.median, (floors, runbooks, ratios))
        limit = None if is_far else _limits(size, case).get(name)
        target, is_met = ("", True) if limit is None else (f"{limit:.2f} ×", ratio <= limit)
        if name == "memory":
            target, is_met = f"{MEMORY / scale:.0f} MB", all(round_.runbook.memory <= MEMORY for round_ in rounds)
        compared.append(Figure(name, title, unit, bare, ours, ratio, min(ratios), max(ratios), target, is_met))
    return compared
