"""Merge the records of several databases of one history."""

from __future__ import annotations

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
        self.trees = {one.file: one for one in trees}
        self.newest = max(one.newest for one in trees)
        self.compacted = max(one.compacted for one in trees)
        self.covered = Ranges(span for one in trees for span in one.covered).whole_revisions()
        """The revisions of which no record is missing, except those that a compaction has removed."""
        uncompacted = (
            (max(first, one.compacted + 1 << SUB_BITS), last) for one in trees for first, last in one.covered
        )
        self.recorded = Ranges([(0, 1), *Ranges(uncompacted).whole_revisions()])
        """The revisions of which every change is known."""
        self.records: list[bytes] = []
        with progress.task("Compare the records", total=sum(len(one.records) for one in trees), unit="records") as task:
            for _, group in groupby(heapq.merge(*(one.records for one in trees)), prefix_of):
                self.records.append(self._choose(copies := list(group)))
                task.advance(len(copies))
        for one in trees:
            one.records = []

    def at(self, revision: int) -> list[Record]:
        return find_records(self.records, revision << SUB_BITS, revision + 1 << SUB_BITS)

    def current_at(self, record: Record) -> int:
        """Return the revision up to which a key's last record is known not to have been replaced."""
        return max(record.revision, 0 if record.is_loose else self.trees[record.file].current_at)

    def read_value(self, record: Record) -> bytes:
        """Return the value of a record. Raises OSError."""
        with self.trees[record.file].database.path.open("rb", buffering=0) as file:
            return os.pread(file.fileno(), record.size, record.offset)

    def _choose(self, packed: list[bytes]) -> bytes:
        copies = [unpack(one) for one in packed]
        best = copies[0]
        if len(copies) == 1 and not best.is_loose and len(self.trees) == 1 and not self.trees[best.file].is_stale:
            return packed[0]
        rivals = [one for one in copies if one.condition == best.condition]
        best = min(rivals, key=lambda one: (one.is_loose, self.trees[one.file].is_stale, -self.current_at(one)))
        saved = (one for one in rivals if self.trees[one.file].database.is_backup and not one.is_loose)
        best = next((one for one in saved if one.crc != best.crc and one.content[:-1] == best.content[:-1]), best)
        tree, condition = self.trees[best.file], best.condition
        may_be_stale = best.is_loose or tree.is_stale
        is_disputed = any(one.content != best.content and (may_be_stale or not one.is_loose) for one in rivals)
        # Lost writes hit recent pages. In any other, only a page in the middle of a value escapes every check.
        has_middle = (best.offset + best.size) // tree.page_size - best.offset // tree.page_size > 1
        is_exposed = (best.overflows and best.revision > tree.compacted) or (has_middle and tree.is_stale)
        if is_disputed or (may_be_stale and is_exposed and len(rivals) == 1):
            condition = max(condition, SUSPECT)
        holders = [self.trees[one.file] for one in copies if not one.is_loose]
        kept_at = max((one.compacted for one in holders if not one.is_stale), default=-1)
        is_compacted = any(
            one.compacted > kept_at
            and best.revision <= one.compacted
            and one.has_removed(best, sum(copy.file == one.file for copy in copies))
            for one in self.trees.values()
        )
        is_loose = not any(one.current_at >= tree.current_at for one in holders)
        best = best._replace(condition=condition, is_loose=is_loose, is_compacted=is_compacted)
        return packed[0] if best == copies[0] else best.pack()
