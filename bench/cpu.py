"""Read the CPU time of control groups."""

from collections.abc import Sequence
from pathlib import Path

from bench.memory import Samples
from lab import cgroups


def read_microseconds(directory: Path) -> int:
    """Return the CPU time that a group and its subgroups have used since it was created."""
    lines = (directory / "cpu.stat").read_text(encoding="ascii").splitlines()
    return int(dict(line.split() for line in lines)["usage_usec"])


def read_total(groups: Sequence[str]) -> int:
    """Return the microseconds that these groups have used together."""
    tree = cgroups.trees()[0]
    return sum(read_microseconds(tree / group) for group in groups)


def of_groups(groups: Sequence[str]) -> Samples:
    """Sample the microseconds that these groups use from now on. `peak(until=...)` then gives the total up to a time."""
    directories = [cgroups.trees()[0] / group for group in groups]
    before = read_total(groups)
    return Samples(lambda: sum(map(read_microseconds, directories)) - before)
