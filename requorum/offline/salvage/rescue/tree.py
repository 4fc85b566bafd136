"""Work out what the pages of one database say about its keys.

Invariant: records are only appended, and only a compaction removes them. So a leaf had every record between its first and
its last one that still existed, even if it is free now. Such a range of positions is called a span.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from dataclasses import dataclass, field
from itertools import groupby, pairwise

from requorum.offline.salvage.rescue.buckets import Root, find_loose_items, find_roots
from requorum.offline.salvage.rescue.pages import Leaf, Pages
from requorum.offline.salvage.rescue.records import END, SUB_BITS, Ranges, Record, find_records, prefix_of, unpack
from requorum.offline.salvage.rescue.result import Database

_MAX_DEPTH = 12
_FEW = 10
"""Free pages may have one key in so many before the tree's first record, without the tree being doubted."""


@dataclass
class _Walk:
    """The readable part of a tree."""

    leaves: list[int] = field(default_factory=list)
    links: list[tuple[int, int]] = field(default_factory=list)
    """The positions between neighbouring leaves, where the tree has no record."""
    seen: set[int] = field(default_factory=set)
    first: int = 0
    last: int = 0
    """The tree's first and last position; 0 if that is unknown."""
    promised: int = 0
    """The last position that a branch names."""
    is_whole: bool = True
    is_stale: bool = False


class Tree:
    """The records of one database, from its tree and from its free pages. Raises OSError.

    Args:
        room: How many revisions the WAL may add to those of the pages.
    """

    def __init__(self, database: Database, file: int, room: int) -> None:
        self.database, self.file = database, file
        with database.path.open("rb") as opened:
            pages = Pages(opened.fileno(), file)
            self.page_size = pages.size
            self.roots = find_roots(pages) or [Root()]
            self.compacted = max(one.compacted for one in self.roots) or _last_skipped(pages)
            self.root, walk = self._choose_root(pages)
            lost = self.root.damaged & {b"lease", b"authUsers", b"authRoles", b"members"}
            self.loose_items = {name: find_loose_items(pages, name) for name in lost}
            links = walk.links + self._link_orphans(pages, walk)
        for number in walk.leaves:
            leaf = pages.leaves[number]
            leaf.records = tuple(unpack(one)._replace(is_loose=False).pack() for one in leaf.records)
        self.records: list[bytes] = []
        self._spans: list[tuple[int, int]] = []
        self.fork = self.shift = 0
        """etcd has used the revisions from `fork` on twice. The later records are renumbered by `shift`."""
        self._collect(pages)
        if fork := self._find_fork(walk.last):
            self._renumber(pages, fork, room)
            links = [one for one in links if one[1] < fork << SUB_BITS]
        self.revision = (walk.last >> SUB_BITS) + self.shift
        """The revision that the tree has reached; 0 if its end is unreadable."""
        self.revision = max(self.revision, self.root.compacted) if walk.last else 0
        self.newest = max(self.compacted, unpack(self.records[-1]).revision if self.records else 0)
        if self.newest < walk.promised >> SUB_BITS <= self.newest + self.root.applied:  # an entry adds at most one
            self.newest = walk.promised >> SUB_BITS
        self.first = walk.first if walk.first >> SUB_BITS <= max(2, self.compacted + 1) else 0
        """The position before which the tree claims to have no record."""
        self.is_stale = walk.is_stale or self.first != walk.first or 0 < self.revision < self.newest or bool(fork)
        """The file mixes pages of different transactions."""
        self._links = [*links, (0, self.first - 1)]
        if walk.last and not self.is_stale:
            self._links.append((walk.last + 1, (self.revision + 1 << SUB_BITS) - 1))
        if walk.leaves or walk.last:
            self._reopen_gaps()
        self.links = Ranges(self._links)
        self.covered = Ranges([*self._spans, *self.links])
        """The positions at which no record can be missing."""
        self._firsts, self._lasts = (sorted(one[end] for one in self._spans) for end in (0, 1))
        self._spans, self._links = [], []
        self.current_at = self.root.compacted if walk.is_whole else self.root.finished
        """No key has a later record up to this revision than the last one in the tree."""
        is_named = pages.meta is not None and pages.has_both_metas and pages.meta.root == self.root.page
        is_newest = all(one.applied <= self.root.applied for one in self.roots)
        self.has_last_root = is_named and (not self.is_stale or (is_newest and not self.root.buckets[b"authUsers"]))
        """No lost root is likely to have turned authentication on. One that a scan has found may be an old one."""

    def has_removed(self, record: Record, copies: int) -> bool:
        """Return whether a page shows that a record is gone, of which this file has so many copies."""
        position = record.position
        spans = bisect_right(self._firsts, position) - bisect_left(self._lasts, position)
        return spans > copies or position in self.links

    def agrees_with(self, other: Tree) -> bool | None:
        """Return whether two databases have one history; None if they have no record in common."""
        same = last_same = different = last_different = 0
        other_values: set[int] = set()  # the positions at which only the bytes of the value differ
        for one, two in ((self, other), (other, self)):
            for record in map(unpack, one.records):
                if record.condition or 0 < min(one.fork or END, two.fork or END) <= record.revision:
                    continue
                copies = find_records(two.records, record.position, record.position + 1)
                if any(copy.content == record.content for copy in copies):
                    same, last_same = same + 1, max(last_same, record.position)
                elif (copies and not copies[0].condition) or (
                    not copies and record.revision > two.compacted and record.position in two.covered
                ):
                    different, last_different = different + 1, max(last_different, record.position)
                    if copies and (copies[0].content[:-1], copies[0].size) == (record.content[:-1], record.size):
                        other_values.add(record.position)
        if other.database.is_backup and other.newest <= self.newest and last_different in other_values:
            before = find_records(other.records, last_same + 1, last_different)
            last_different = last_different if before else 0  # one damaged value may be the last of an older backup
        # Damage changes a few records here and there. Histories that have parted differ to the end.
        return last_same >= last_different and same > 10 * different if same or different else None

    def _collect(self, pages: Pages) -> None:
        self.records = sorted(one for leaf in pages.leaves.values() for one in leaf.records)
        self._spans = [span for leaf in pages.leaves.values() for span in leaf.spans]

    def _choose_root(self, pages: Pages) -> tuple[Root, _Walk]:
        """Return the meta page's root, unless another one is newer and leads to at least as much."""
        best, walk = self.roots[0], self._walk_root(pages, self.roots[0])
        for root in self.roots[1:]:
            if (root.applied, root.finished) >= (best.applied, best.finished):
                other = self._walk_root(pages, root)
                is_newer = root.applied > best.applied and root.member_ids == best.member_ids
                if other.is_whole and (other.last, is_newer and not pages.has_both_metas) > (walk.last, False):
                    other.is_stale = pages.has_both_metas
                    best, walk = root, other
        if pages.meta and pages.has_both_metas and best.page != pages.meta.root:
            walk.is_stale |= not pages.is_blank(pages.meta.root)
        return best, walk

    def _walk_root(self, pages: Pages, root: Root) -> _Walk:
        walk = _Walk()
        if root.keys is None:
            walk.is_whole = False
        elif root.keys.inline is None:
            self._walk(pages, walk, root.keys.root, 0, END)
        elif leaf := pages.decode_leaf(root.keys.inline, root.keys_offset):
            pages.leaves[root.page] = leaf
            self._walk(pages, walk, root.page, 0, END)
        elif root.keys.inline.count:
            walk.is_whole = False
        else:
            walk.last = max(1, root.compacted) << SUB_BITS
            walk.first = walk.last + 1
        return walk

    def _walk(self, pages: Pages, walk: _Walk, number: int, low: int, high: int, depth: int = 0) -> None:
        """Add a subtree that must begin at `low`, unless that is 0, and end before `high`."""
        leaf, children = pages.leaves.get(number), pages.branches.get(number)
        if children and low in (0, children[0][0]) and children[-1][0] < high and depth < _MAX_DEPTH:
            walk.seen.add(number)
            walk.promised = max(walk.promised, children[-1][0])
            walk.first = walk.first or children[0][0]
            for (first, child), (following, _) in pairwise([*children, (high, 0)]):
                self._walk(pages, walk, child, first, following, depth + 1)
        elif leaf and leaf.has_start and low in (0, leaf.spans[0][0]) and leaf.spans[-1][1] < high:
            walk.first = walk.first or leaf.spans[0][0]
            walk.leaves.append(number)
            walk.is_whole &= leaf.has_end and len(leaf.spans) == 1
            last = leaf.spans[-1][1]
            if not leaf.has_end or high == last + 1:
                return
            if high == END:
                walk.last = last
            elif high <= max(self.compacted, last >> SUB_BITS) + 1 << SUB_BITS:
                walk.links.append((last + 1, high - 1))
            else:  # no revision is skipped after the last compaction
                walk.is_whole, walk.is_stale = False, True
        else:
            walk.is_whole = False
            walk.is_stale |= not pages.is_blank(number)

    def _link_orphans(self, pages: Pages, tree: _Walk) -> list[tuple[int, int]]:
        """Return the links of the intact subtrees that have lost their parent."""
        links: set[tuple[int, int]] = set()
        seen = set(tree.seen)
        known = Ranges([*tree.links, *(span for one in tree.leaves for span in pages.leaves[one].spans)])
        for number in pages.branches:
            if number not in seen:
                self._walk(pages, walk := _Walk(), number, 0, END)
                if walk.is_whole:
                    seen |= walk.seen
                    links.update(one for one in walk.links if one[0] not in known and one[1] not in known)
        return list(links)

    def _find_fork(self, last: int) -> int:
        """Return the first revision that free pages have with another change than the tree; 0 if there is none."""
        found = []
        for _, group in groupby(self.records, prefix_of):
            if len(copies := list(group)) > 1:
                first, *others = map(unpack, copies)
                sound = [one for one in others if not one.condition and one.content != first.content]
                if not first.is_loose and any(one.content[:-1] != first.content[:-1] for one in sound):
                    found.append(first.position)
        if not (last and self.records and last < unpack(self.records[-1]).position):
            return found[0] >> SUB_BITS if len(found) > 1 or found == [last] else 0  # one may be a flipped bit
        # The rival records may have been overwritten. A key that the tree creates although it existed shows a fork too.
        created: dict[bytes, Record] = {}
        for one in map(unpack, self.records):
            if not one.is_loose and one.version == 1 and one.revision > self.compacted:
                created[one.key] = one
            elif (new := created.get(one.key)) and 0 < one.created < new.revision:
                found.append(new.position)
        return min(found, default=0) >> SUB_BITS

    def _renumber(self, pages: Pages, fork: int, room: int) -> None:
        """Move the records that etcd wrote after it had lost keys behind all others."""
        self.fork, self.shift = fork, unpack(self.records[-1]).revision + 1 + room - fork
        start, distance = fork << SUB_BITS, self.shift << SUB_BITS
        later = {one.content for one in map(unpack, self.records) if one.revision >= fork and not one.is_loose}
        for leaf in pages.leaves.values():
            records = [unpack(one) for one in leaf.records]
            if any(
                one.revision >= fork and (one.version or not one.is_loose) and one.content in later for one in records
            ):
                moved = (one._replace(revision=one.revision + self.shift * (one.revision >= fork)) for one in records)
                leaf.records = tuple(one.pack() for one in moved)
                leaf.spans = (
                    *((one.position, one.position) for one in records if one.revision < fork),
                    *((max(first, start) + distance, last + distance) for first, last in leaf.spans if last >= start),
                )
        self._collect(pages)

    def _reopen_gaps(self) -> None:
        """Stop believing the tree where it skips a large share of the keys, as it does if its root is a stale page."""
        gap_of: dict[bytes, int] = {}  # by key, the gap that has its last record
        compacted: set[int] = set()
        bounds = [-1]
        for one in map(unpack, self.records):
            if not one.is_loose:
                bounds.append(one.position)
                if one.revision <= self.root.finished and not one.is_deletion:  # a compaction leaves one for each key
                    self.is_stale |= hash(one.key) in compacted
                    compacted.add(hash(one.key))
            if one.is_deletion or one.position == bounds[-1]:
                gap_of.pop(one.key, None)
            else:
                gap_of[one.key] = len(bounds) - 1
        counts, size = Counter(gap_of.values()), len(bounds) - 1
        is_cut = bool(self.fork) or counts[0] * _FEW > size
        bounds.append(max(bounds[-1] + 1, self.revision << SUB_BITS))
        for gap, count in counts.items():
            if count * (_FEW if is_cut else 1) > size:
                low, high = bounds[gap] + 1, bounds[gap + 1] - 1
                links = [one for one in self._links if not (one[0] <= low and min(high, bounds[-1]) <= one[1])]
                across = [one for one in self._spans if one[0] < low and high < one[1]]
                self.is_stale |= bool(across) or len(links) < len(self._links)
                self._links = links
                self._spans = [one for one in self._spans if not (one[0] < low and high < one[1])]
                self._spans += [part for first, last in across for part in ((first, low - 1), (high + 1, last))]


def _last_skipped(pages: Pages) -> int:
    """Return the last revision that a leaf skips, which a compaction must have reached."""

    def skipped(leaf: Leaf) -> int:
        revisions = [int.from_bytes(one[:8], "big") for one in leaf.records] if len(leaf.spans) == 1 else []
        return max((after - 1 for before, after in pairwise(revisions) if after > before + 1), default=0)

    return max(map(skipped, pages.leaves.values()), default=0)
