"""Merge the records of several databases of one history."""

import heapq
import os
from collections.abc import Sequence
from itertools import groupby

from requorum.common import progress
from requorum.offline.salvage.rescue.records import SUB_BITS, SUSPECT, Ranges, Record, find_records, prefix_of, unpack
from requorum.offline.salvage.rescue.tree import Tree


class History:
    """The best copy of every record that any page has. It takes the records out of the trees."""

    def __init__(self, trees: Sequence[Tree]) -> None:
        self.trees = {tree.file: tree for tree in trees}
        self.newest = max(tree.newest for tree in trees)
        self.compacted = max(tree.compacted for tree in trees)
        covered: list[tuple[int, int]] = []
        uncompacted: list[tuple[int, int]] = []
        for tree in trees:
            after_compaction = (tree.compacted + 1) << SUB_BITS
            covered += tree.covered
            uncompacted += [(max(first, after_compaction), last) for first, last in tree.covered]
        self.covered = Ranges(covered).whole_revisions()
        """The revisions of which no record is missing, except those that a compaction has removed."""
        self.recorded = Ranges([(0, 1), *Ranges(uncompacted).whole_revisions()])
        """The revisions of which every change is known. Revisions 0 and 1 never have any."""
        self.records: list[bytes] = []
        total = sum(len(tree.records) for tree in trees)
        with progress.task("Compare the records", total=total, unit="records") as task:
            for _, group in groupby(heapq.merge(*(tree.records for tree in trees)), prefix_of):
                copies = list(group)
                self.records.append(self._merge(copies))
                task.advance(len(copies))
        for tree in trees:
            tree.records = []

    def at(self, revision: int) -> list[Record]:
        return find_records(self.records, revision << SUB_BITS, (revision + 1) << SUB_BITS)

    def current_at(self, record: Record) -> int:
        """Return the revision up to which a key's last record is known not to have been replaced."""
        if record.is_loose:
            return record.revision  # A free page keeps a record long after it was replaced.
        return max(record.revision, self.trees[record.file].current_at)

    def read_value(self, record: Record) -> bytes:
        """Return the value of a record. Raises OSError."""
        with self.trees[record.file].database.path.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), record.size, record.offset)

    def _merge(self, packed: list[bytes]) -> bytes:
        """Return the best of the sorted copies of a record, marked with what the other pages say about it."""
        copies = [unpack(copy) for copy in packed]
        first = copies[0]
        is_alone = len(copies) == 1 and len(self.trees) == 1
        if is_alone and not self._may_be_stale(first):
            return packed[0]  # This is the usual case, and no other page has anything to add.
        rivals = [copy for copy in copies if copy.condition == first.condition]
        best = self._choose(rivals)
        condition = best.condition
        if self._is_suspect(best, rivals):
            condition = max(condition, SUSPECT)
        holders = [self.trees[copy.file] for copy in copies if not copy.is_loose]
        # `current_at` goes by the file of the chosen copy. A tree that is older than that file cannot vouch for so much.
        is_loose = not any(holder.current_at >= self.trees[best.file].current_at for holder in holders)
        is_compacted = self._is_compacted(best, copies, holders)
        best = best._replace(condition=condition, is_loose=is_loose, is_compacted=is_compacted)
        return packed[0] if best == first else best.pack()

    def _may_be_stale(self, record: Record) -> bool:
        return record.is_loose or self.trees[record.file].is_stale

    def _choose(self, rivals: list[Record]) -> Record:
        """Return the most reliable of several copies that are in the same condition."""
        best = min(rivals, key=lambda copy: (copy.is_loose, self.trees[copy.file].is_stale, -self.current_at(copy)))
        for copy in rivals:
            if copy.is_loose or not self.trees[copy.file].database.is_backup:
                continue
            # If only the values differ, one of them is damaged. The member's file is the one that is known to have damage.
            if copy.crc != best.crc and copy.metadata == best.metadata:
                return copy
        return best

    def _is_suspect(self, best: Record, rivals: list[Record]) -> bool:
        """Return whether the value of the chosen copy may be wrong, even if its own bytes show no damage."""
        if not self._may_be_stale(best):
            # Only another tree can dispute it. The overflow pages of a free leaf may have been reused.
            return any(copy.content != best.content and not copy.is_loose for copy in rivals)
        if len(rivals) > 1:
            # Copies that agree confirm each other.
            return any(copy.content != best.content for copy in rivals)
        tree = self.trees[best.file]
        if best.overflows and best.revision > tree.compacted:
            return True  # Lost writes hit recent pages, and an overflow page has no header that would show it.
        # In an older record, only a page in the middle of the value escapes every check.
        first_page = best.offset // tree.page_size
        last_page = (best.offset + best.size) // tree.page_size
        return tree.is_stale and last_page - first_page > 1

    def _is_compacted(self, record: Record, copies: list[Record], holders: list[Tree]) -> bool:
        """Return whether a compaction has removed a record. `holders` are the databases that have it in their trees."""
        kept_at = max((holder.compacted for holder in holders if not holder.is_stale), default=-1)
        for tree in self.trees.values():
            if tree.compacted <= kept_at:
                continue  # A sound tree still has the record after that compaction.
            if record.revision > tree.compacted:
                continue  # No compaction has reached the record there. If it is absent, it is lost.
            if tree.has_removed(record, sum(copy.file == tree.file for copy in copies)):
                return True
        return False
