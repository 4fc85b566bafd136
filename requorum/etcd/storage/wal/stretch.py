"""Consecutive WAL entries, which may come from several members.

Invariant: two stretches are joined only where both have the same entries. By Raft's log matching, all earlier ones are then
the same too.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import chain
from operator import eq

from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.log import Entries, Entry

_COMPARED = 16
"""How many entries are compared. One is not enough, because a leader's first entry is the same in every cluster."""


@dataclass(frozen=True, eq=False)
class Stretch:
    """Verified entries without a gap. They are decoded lazily, and can be iterated repeatedly."""

    parts: tuple[tuple[str, Entries], ...] = ()
    """The entries in order, each part with the label of its WAL. No part is empty."""
    commit: int = 0
    holders: frozenset[str] = frozenset()
    """The labels of all WALs that have some of these entries."""
    node_ids: frozenset[int] = frozenset()
    """The members that wrote those WALs."""
    changes: tuple[ConfChange, ...] = ()
    may_be_restored: bool = False
    """The cluster may have had keys before its first entry."""
    before_jump: Stretch | None = None
    """The entries that directly precede these, if a recovery has raised the index between them. See `index_jump`."""

    def __len__(self) -> int:
        return sum(len(entries.locations) for _, entries in self.parts)

    def __iter__(self) -> Iterator[Entry]:
        return chain.from_iterable(entries for _, entries in self.parts)

    def requests_backwards(self) -> Iterator[bytes]:
        """Yield the data of each entry, newest first. A membership change has none."""
        return chain.from_iterable(entries.requests_backwards() for _, entries in reversed(self.parts))

    @property
    def first(self) -> int:
        """The index of the first entry. There must be one."""
        return self.parts[0][1].first

    @property
    def last(self) -> int:
        """The index of the last entry. There must be one."""
        return self.first + len(self) - 1

    @property
    def label(self) -> str:
        return " and ".join(dict.fromkeys(label for label, _ in self.parts))

    @property
    def needs_no_base(self) -> bool:
        """Whether the entries account for all of the cluster's data."""
        return self.first == 1 and not self.may_be_restored

    def term_at(self, index: int) -> int:
        """Return the term of an entry; 0 if it is not in this stretch."""
        return next((entry.term for entry in self.between(index, index)), 0)

    def between(self, first: int, last: int) -> Stretch:
        """Return the entries from one index up to and including another."""
        parts = []
        for label, entries in self.parts:
            start, end = max(0, first - entries.first), max(0, last + 1 - entries.first)
            if locations := entries.locations[start:end]:
                parts.append((label, Entries(entries.contents, entries.first + start, locations)))
        has_start = bool(parts) and first <= self.first
        return replace(self, parts=tuple(parts), before_jump=self.before_jump if has_start else None)

    def close_jumps(self) -> tuple[Stretch, int]:
        """Return these entries after those before the jump, numbered without a gap, and how far their indexes fell."""
        if self.before_jump is None:
            return self, 0
        earlier = self.before_jump.close_jumps()[0]
        shift = self.first - earlier.last - 1
        parts = [(label, replace(entries, first=entries.first - shift)) for label, entries in self.parts]
        changes = [change for change in earlier.changes if change.index <= earlier.last]
        changes += [
            replace(change, index=change.index - shift) for change in self.changes if change.index >= self.first
        ]
        return replace(earlier, parts=(*earlier.parts, *parts), changes=tuple(changes)), shift

    def agrees_with(self, other: Stretch) -> bool | None:
        """Return whether both belong to one history; None if they do not overlap enough to tell."""
        first, last = max(self.first, other.first), min(self.last, other.last)
        committed = min(last, self.commit, other.commit)
        for end in (last, committed):
            start = max(first, end - _COMPARED + 1)
            if start <= end and all(map(eq, self.between(start, end), other.between(start, end), strict=False)):
                return True
        return False if first <= committed else None

    def extended_by(self, other: Stretch) -> Stretch:
        """Return this stretch, preceded by the earlier entries of one that agrees with it."""
        return Stretch(
            (*other.between(0, self.first - 1).parts, *self.parts),
            self.commit,
            self.holders | other.holders,
            self.node_ids | other.node_ids,
            (*(change for change in other.changes if change.index < self.first), *self.changes),
            other.may_be_restored if other.first < self.first else self.may_be_restored,
            other.before_jump if other.first < self.first else self.before_jump,
        )
