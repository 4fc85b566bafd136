"""How the data of a healthy member relates to that of the others."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Agreement:
    """A group of healthy members that have the same data."""

    hosts: tuple[str, ...]
    revision: int
    ahead_of: frozenset[str] = frozenset()
    """The hosts that lack, or may lack, a write that this group has."""
    differences: tuple[str, ...] = ()
    """The first keys that differ from those of the largest group, without their values."""
