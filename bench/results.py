"""The rows of the benchmark's result, and how they are printed."""

import statistics
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

OURS, OTHER, PEER = "ours", "other", "peer"
"""The sides of a row: this checkout, that of `--against`, and the bare commands."""
FIGURES = {
    "first_write": "first write, s",
    "without_writes": "without writes, s",
    "full_membership": "until the cluster is whole, s",
    "seconds": "whole run, s",
    "total_cpu": "CPU in all, s",
    "hosts_cpu": "CPU on the hosts, s",
    "memory": "peak memory, MB",
}
_LEAST_DIVISOR = 0.005
"""A smaller figure is printed as zero, and gives no meaningful ratio."""


@dataclass
class Row:
    """All runs of one command on one store."""

    command: str
    store: str
    link: str
    """Empty for a direct connection."""
    legs: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    """The verified runs of each side."""
    errors: dict[str, str] = field(default_factory=dict)
    """Why a side has failed. It then has no figure, even if it passed in another round."""

    def figure(self, side: str, name: str) -> float | None:
        """Return the highest memory in MB, or the median of any other figure. None if the side does not have it."""
        legs = self.legs.get(side)
        if not legs or side in self.errors:
            return None
        if name == "memory":
            return float(max(leg["memory"] for leg in legs)) / 1e6
        if name == "total_cpu":
            return float(statistics.median(leg["cpu"] + leg["hosts_cpu"] for leg in legs))
        if name not in legs[0]:
            return None
        return float(statistics.median(leg[name] for leg in legs))


def describe(row: Row, other_release: str) -> Iterator[str]:
    """Yield the lines of a table with the figures of each side, and with ours divided by those of the others."""
    titles = {OTHER: other_release, PEER: "peer"}
    compared = [side for side in (OTHER, PEER) if side in row.legs]
    heading = ", ".join(filter(None, (row.command, row.store, row.link)))
    yield f"{heading:44}{'Requorum':>9}" + "".join(f"{titles[side]:>11}{'ratio':>7}" for side in compared)
    for name, title in FIGURES.items():
        ours = row.figure(OURS, name)
        others = [row.figure(side, name) for side in compared]
        if not ours and not any(others):
            continue
        line = f"  {title:42}{_format(ours):>9}"
        for other in others:
            ratio = ours / other if ours and other and other >= _LEAST_DIVISOR else None
            line += f"{_format(other):>11}{_format(ratio):>7}"
        yield line
    for side, error in row.errors.items():
        yield f"  FAILED ({titles.get(side, 'Requorum')}): {error.splitlines()[0][:100]}"


def _format(number: float | None) -> str:
    return "-" if number is None else f"{number:.2f}"
