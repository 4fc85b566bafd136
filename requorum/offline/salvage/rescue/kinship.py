"""Decide whether two databases have the same history. Merging two histories would give keys that never existed together."""

from dataclasses import dataclass, field
from enum import Enum, auto

from requorum.offline.salvage.rescue.records import END, SOUND, find_records, unpack
from requorum.offline.salvage.rescue.tree import Tree

_SAME_PER_DIFFERENT = 10
"""In one history, there are more than so many equal records for each damaged one."""


class Kinship(Enum):
    SAME = auto()
    DIFFERENT = auto()
    UNKNOWN = auto()
    """The databases have no position at which they can be compared."""


@dataclass
class _Tally:
    """How many records are the same and how many differ, each with the position of the last one."""

    same: int = 0
    last_same: int = 0
    different: int = 0
    last_different: int = 0
    other_values: set[int] = field(default_factory=set)
    """The positions at which only the bytes of the value differ."""

    def add(self, tree: Tree, other: Tree) -> None:
        """Look up each record of one database in the other."""
        fork = min(tree.fork or END, other.fork or END)
        for record in map(unpack, tree.records):
            if record.condition != SOUND:
                continue  # Known damage says nothing about the history.
            if record.revision >= fork:
                continue  # One member has used these revisions twice, so they differ even within one cluster.
            position = record.position
            copies = find_records(other.records, position, position + 1)
            if any(copy.content == record.content for copy in copies):
                self.same += 1
                self.last_same = max(self.last_same, position)
                continue
            if copies:
                best = copies[0]
                if best.condition != SOUND:
                    continue
                if best.metadata == record.metadata and best.size == record.size:
                    self.other_values.add(position)
            elif record.revision <= other.compacted or position not in other.covered:
                continue  # The other database may have compacted the record, lost it, or not received it yet.
            self.different += 1
            self.last_different = max(self.last_different, position)


def compare_histories(accepted: Tree, candidate: Tree) -> Kinship:
    tally = _Tally()
    tally.add(accepted, candidate)
    tally.add(candidate, accepted)
    if not tally.same and not tally.different:
        return Kinship.UNKNOWN
    if tally.same <= _SAME_PER_DIFFERENT * tally.different:
        return Kinship.DIFFERENT  # Damage changes only a few records here and there.
    if tally.last_different > tally.last_same and not _ends_at_damaged_value(candidate, accepted, tally):
        return Kinship.DIFFERENT  # Histories that have parted differ to the end.
    return Kinship.SAME


def _ends_at_damaged_value(candidate: Tree, accepted: Tree, tally: _Tally) -> bool:
    """Return whether an older backup differs at its end by only one value.

    That value is likely to be damaged in the member. If the backup were left out, it would be kept without a warning.
    """
    if not candidate.database.is_backup or candidate.newest > accepted.newest:
        return False
    if tally.last_different not in tally.other_values:
        return False
    return not find_records(candidate.records, tally.last_same + 1, tally.last_different)
