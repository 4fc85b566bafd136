"""Split the members of a cluster by their revisions, while clients may be writing.

A linearizable read returns at least the revision that any member with the same data has reported before. So a member that
returns less has other data.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Level:
    """Members whose data can be compared at one revision."""

    names: tuple[str, ...]
    revision: int
    behind: frozenset[str]
    """The members that have not reached that revision."""


def split_by_revision(before: Mapping[str, int], now: Mapping[str, int]) -> Iterator[Level]:
    """Yield the levels, highest first, given two successive readings of each member's revision."""
    remaining = list(now)
    while remaining:
        revision = max(min(before[name], now[name]) for name in remaining)
        names = tuple(name for name in remaining if now[name] >= revision)
        remaining = [name for name in remaining if name not in names]
        yield Level(names, revision, frozenset(remaining))
