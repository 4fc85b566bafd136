"""Work out what the pages of one database say about its keys.

Invariant: records are only appended, and only a compaction removes them. So a leaf had every record between its first and
its last one that still existed, even if it is free now. Such a range of positions is called a span.

A link is a range of positions in which the tree says that there is no record, such as that between two neighbouring leaves.
A page is stale if a write to it was lost, so that it still has an older, well-formed content. A fork arises if etcd starts
on a tree that has lost its end in this way: it then gives new writes the revisions of the lost ones.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from typing import NamedTuple

from requorum.offline.salvage.rescue.buckets import Root, find_loose_items, find_roots
from requorum.offline.salvage.rescue.pages import Leaf, Pages
from requorum.offline.salvage.rescue.records import (
    END,
    FIRST_REVISION,
    SOUND,
    SUB_BITS,
    Ranges,
    Record,
    prefix_of,
    unpack,
)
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
    """The branches that were followed."""
    first: int = 0
    last: int = 0
    """The tree's first and last position; 0 if that is unknown."""
    promised: int = 0
    """The last position that a branch names."""
    is_whole: bool = True
    """Every page and every record of the tree was readable."""
    is_stale: bool = False
    """Some page has a content that does not belong in its place."""


class _WalkedRoot(NamedTuple):
    root: Root
    walk: _Walk


class Tree:
    """The records of one database, from its tree and from its free pages. Raises OSError.

    Args:
        room: How many revisions the WAL may add to those of the pages.
    """

    def __init__(self, database: Database, file: int, room: int) -> None:
        self.database = database
        self.file = file
        with database.path.open("rb") as opened:
            pages = Pages(opened.fileno(), file)
            self.page_size = pages.size
            self.roots = find_roots(pages) or [Root()]
            self.compacted = max(root.compacted for root in self.roots) or _last_skipped(pages)
            self.root, walk = self._choose_root(pages)
            lost = self.root.damaged & {b"lease", b"authUsers", b"authRoles", b"members"}
            self.loose_items = {name: find_loose_items(pages, name) for name in lost}
            links = walk.links + self._link_orphans(pages, walk)
        for number in walk.leaves:
            leaf = pages.leaves[number]
            leaf.records = tuple(unpack(packed)._replace(is_loose=False).pack() for packed in leaf.records)
        self.records: list[bytes] = []
        self._spans: list[tuple[int, int]] = []
        self._collect(pages)

        self.fork = self._find_fork(walk.last)
        self.shift = 0
        """etcd has used the revisions from `fork` on twice. The later records are renumbered by `shift`."""
        if self.fork:
            self._renumber(pages, room)
            # From the fork on, the tree says nothing about the records that first had those positions.
            links = [(first, last) for first, last in links if last < self.fork << SUB_BITS]

        self.revision = 0
        """The revision that the tree has reached; 0 if its end is unreadable."""
        if walk.last:
            # A compaction removes even the last record if that is a deletion.
            self.revision = max((walk.last >> SUB_BITS) + self.shift, self.root.compacted)
        self.newest = self._find_newest(walk)
        """The highest revision of which any page has a trace."""
        self.first = walk.first
        """The position before which the tree claims to have no record; 0 if that is unknown or cannot be true."""
        if walk.first >> SUB_BITS > max(FIRST_REVISION, self.compacted + 1):
            self.first = 0  # No compaction explains why the tree begins so late.
        self.is_stale = self._has_stale_pages(walk)
        """The file mixes pages of different transactions."""

        self._links = [*links, (0, self.first - 1)]
        if walk.last and not self.is_stale:
            # The tree's end is the true one, so its last revision has no further record.
            self._links.append((walk.last + 1, ((self.revision + 1) << SUB_BITS) - 1))
        if walk.leaves or walk.last:
            self._reopen_gaps()
        self.links = Ranges(self._links)
        self.covered = Ranges([*self._spans, *self.links])
        """The positions at which no record can be missing."""
        self._firsts = sorted(first for first, _ in self._spans)
        self._lasts = sorted(last for _, last in self._spans)
        self._spans = []
        self._links = []

        # An unfinished compaction leaves outdated records. That matters only if their successors may be on lost pages.
        self.current_at = self.root.compacted if walk.is_whole else self.root.finished
        """No key has a later record up to this revision than the last one in the tree."""
        self.has_last_root = self._is_root_last(pages)
        """No lost root is likely to have turned authentication on."""

    def has_removed(self, record: Record, copies: int) -> bool:
        """Return whether a page shows that a record is gone, of which this file has so many copies."""
        position = record.position
        # Each copy lies in one span. Any further span around the position belongs to a leaf that skips the record.
        spans = bisect_right(self._firsts, position) - bisect_left(self._lasts, position)
        return spans > copies or position in self.links

    def _collect(self, pages: Pages) -> None:
        self.records = []
        self._spans = []
        for leaf in pages.leaves.values():
            self.records += leaf.records
            self._spans += leaf.spans
        self.records.sort()

    def _find_newest(self, walk: _Walk) -> int:
        newest = self.compacted
        if self.records:
            newest = max(newest, unpack(self.records[-1]).revision)
        # A branch still names the first revision of a lost leaf. An entry adds at most one, so a larger leap is damage.
        promised = walk.promised >> SUB_BITS
        if newest < promised <= newest + self.root.applied:
            return promised
        return newest

    def _has_stale_pages(self, walk: _Walk) -> bool:
        if walk.is_stale or self.fork:
            return True
        if self.first != walk.first:
            return True  # The tree looks well formed, but has lost its beginning.
        # Free pages are older than a sound tree, so they cannot have later revisions.
        return 0 < self.revision < self.newest

    def _is_root_last(self, pages: Pages) -> bool:
        if pages.meta is None or not pages.has_both_metas:
            return False  # A lost meta page may have named a later root.
        if pages.meta.root != self.root.page:
            return False  # A root that only the scan has found may be an old one.
        if not self.is_stale:
            return True
        if any(root.applied > self.root.applied for root in self.roots):
            return False
        # The root itself may be stale. But authentication cannot be enabled until there is a user.
        return not self.root.buckets[b"authUsers"]

    def _choose_root(self, pages: Pages) -> _WalkedRoot:
        """Return the meta page's root, unless another one is newer and leads to at least as much."""
        best = self.roots[0]
        best_walk = self._walk_root(pages, best)
        for root in self.roots[1:]:
            if (root.applied, root.finished) < (best.applied, best.finished):
                continue
            walk = self._walk_root(pages, root)
            if not walk.is_whole or walk.last < best_walk.last:
                continue
            if walk.last == best_walk.last:
                if pages.has_both_metas:
                    continue  # It has no further record, so nothing speaks against the meta pages.
                if root.applied <= best.applied:
                    continue
                if root.member_ids != best.member_ids:
                    continue  # A restore resets the index and the members, so a higher index may be from before it.
            # If both meta pages are readable and neither names this root, a write was lost.
            walk.is_stale = pages.has_both_metas
            best = root
            best_walk = walk
        if pages.meta and pages.has_both_metas and best.page != pages.meta.root:
            # Zeros in place of the named root are plain damage. Anything else may be an older page.
            best_walk.is_stale |= not pages.is_blank(pages.meta.root)
        return _WalkedRoot(best, best_walk)

    def _walk_root(self, pages: Pages, root: Root) -> _Walk:
        if root.keys is None:
            return _Walk(is_whole=False)
        walk = _Walk()
        if root.keys.inline is None:
            self._walk(pages, walk, root.keys.root, 0, END)
            return walk
        # bbolt stores a small bucket within the root page, where the scan has not looked for records.
        leaf = pages.decode_leaf(root.keys.inline, root.keys_offset)
        if leaf:
            pages.leaves[root.page] = leaf
            self._walk(pages, walk, root.page, 0, END)
        elif root.keys.inline.count:
            walk.is_whole = False  # It has records, but none is readable.
        else:
            # The bucket is empty. Nothing was ever written, or a compaction has removed everything.
            walk.last = max(1, root.compacted) << SUB_BITS
            walk.first = walk.last + 1
        return walk

    def _walk(self, pages: Pages, walk: _Walk, number: int, low: int, high: int, depth: int = 0) -> None:
        """Add a subtree that must begin at `low`, unless that is 0, and end before `high`."""
        leaf = pages.leaves.get(number)
        children = pages.branches.get(number)
        # The depth is limited because a damaged branch can lead back to itself.
        if children and depth < _MAX_DEPTH and _is_in_place(children[0][0], children[-1][0], low, high):
            walk.seen.add(number)
            walk.promised = max(walk.promised, children[-1][0])
            walk.first = walk.first or children[0][0]
            for (first, child), (following, _) in pairwise([*children, (high, 0)]):
                self._walk(pages, walk, child, first, following, depth + 1)
        elif leaf and leaf.has_start and _is_in_place(leaf.spans[0][0], leaf.spans[-1][1], low, high):
            walk.leaves.append(number)
            self._add_leaf(walk, leaf, high)
        else:
            walk.is_whole = False
            # Zeros are plain damage. Anything else may be an older page.
            walk.is_stale |= not pages.is_blank(number)

    def _add_leaf(self, walk: _Walk, leaf: Leaf, high: int) -> None:
        """Note what a leaf says about the positions up to `high`, where the next leaf begins."""
        walk.first = walk.first or leaf.spans[0][0]
        if len(leaf.spans) > 1:
            walk.is_whole = False  # A record in its middle is unreadable.
        if not leaf.has_end:
            walk.is_whole = False
            return  # A link would hide that its last records are lost.
        last = leaf.spans[-1][1]
        if high == last + 1:
            return
        next_revision = max(self.compacted, last >> SUB_BITS) + 1
        if high == END:
            walk.last = last
        elif high <= next_revision << SUB_BITS:
            walk.links.append((last + 1, high - 1))
        else:
            # No revision is skipped after the last compaction, so this is an older, shorter copy of the leaf.
            walk.is_whole = False
            walk.is_stale = True

    def _link_orphans(self, pages: Pages, tree: _Walk) -> list[tuple[int, int]]:
        """Return the links of the intact subtrees that have lost their parent."""
        ranges = list(tree.links)
        for number in tree.leaves:
            ranges += pages.leaves[number].spans
        known = Ranges(ranges)
        links: set[tuple[int, int]] = set()
        seen = set(tree.seen)
        for number in pages.branches:
            if number in seen:
                continue
            walk = _Walk()
            self._walk(pages, walk, number, 0, END)
            if not walk.is_whole:
                continue  # This may be an old branch whose children have been reused.
            seen |= walk.seen
            # Where the tree itself is readable, an orphan must not overrule it.
            links.update((first, last) for first, last in walk.links if first not in known and last not in known)
        return list(links)

    def _find_fork(self, last: int) -> int:
        """Return the first revision that etcd has used twice; 0 if there is none. `last` is the tree's last position."""
        positions = self._find_conflicts()
        if last and self.records and last < unpack(self.records[-1]).position:
            # Free pages go beyond the tree's end. The conflicting records may have been overwritten, so look further.
            positions += self._find_repeated_creations()
        elif len(positions) == 1 and positions[0] != last:
            return 0  # A single conflict in the middle of the tree may be a flipped bit.
        return min(positions, default=0) >> SUB_BITS

    def _find_conflicts(self) -> list[int]:
        """Return the positions at which a free page has another change than the tree."""
        positions = []
        for _, group in groupby(self.records, prefix_of):
            copies = list(group)
            if len(copies) == 1:
                continue
            best, *others = map(unpack, copies)
            if best.is_loose:
                continue
            # Values are not compared, because the overflow pages of a free leaf may have been reused.
            if any(other.condition == SOUND and other.metadata != best.metadata for other in others):
                positions.append(best.position)
        return positions

    def _find_repeated_creations(self) -> list[int]:
        """Return the positions at which the tree creates a key, although a later record shows that it existed already."""
        positions = []
        creations: dict[bytes, Record] = {}
        for record in map(unpack, self.records):
            if not record.is_loose and record.version == 1 and record.revision > self.compacted:
                creations[record.key] = record
                continue
            creation = creations.get(record.key)
            if creation and 0 < record.created < creation.revision:
                positions.append(creation.position)
        return positions

    def _renumber(self, pages: Pages, room: int) -> None:
        """Move the records that etcd wrote after it had lost keys behind all others, so that they count as the newest."""
        self.shift = unpack(self.records[-1]).revision + 1 + room - self.fork
        in_tree = (record for record in map(unpack, self.records) if not record.is_loose)
        later = {record.content for record in in_tree if record.revision >= self.fork}

        def is_later(record: Record) -> bool:
            if record.revision < self.fork:
                return False
            if record.is_loose and not record.version:
                return False  # All deletions of a key have the same content, so this may be one of the lost writes.
            return record.content in later

        # Free pages have copies of the later records too. One such record shows that its leaf was written after the fork.
        for leaf in pages.leaves.values():
            records = [unpack(packed) for packed in leaf.records]
            if any(map(is_later, records)):
                self._renumber_leaf(leaf, records)
        self._collect(pages)

    def _renumber_leaf(self, leaf: Leaf, records: list[Record]) -> None:
        packed = []
        spans = []
        for record in records:
            if record.revision >= self.fork:
                packed.append(record._replace(revision=record.revision + self.shift).pack())
            else:
                packed.append(record.pack())
                # etcd had lost keys when it wrote this leaf, so a record that it skips need not have been compacted.
                spans.append((record.position, record.position))
        start = self.fork << SUB_BITS
        distance = self.shift << SUB_BITS
        for first, last in leaf.spans:
            if last >= start:
                spans.append((max(first, start) + distance, last + distance))
        leaf.records = tuple(packed)
        leaf.spans = tuple(spans)

    def _reopen_gaps(self) -> None:
        """Stop believing the tree where it skips a large share of the keys, as it does if its root is a stale page.

        Otherwise those keys would pass for deleted and compacted, although free pages still have them.
        """
        bounds = [-1]  # the positions of the tree's records; gap N lies between bounds N and N + 1
        gap_of: dict[bytes, int] = {}  # for each key whose last record is a put outside the tree, the gap that has it
        compacted_keys: set[int] = set()  # hashes, to save memory
        finished = self.root.finished
        for record in map(unpack, self.records):
            if not record.is_loose:
                bounds.append(record.position)
                if record.revision <= finished and not record.is_deletion:
                    # A compaction leaves one record for each key, so a second one is on a page from before it.
                    self.is_stale |= hash(record.key) in compacted_keys
                    compacted_keys.add(hash(record.key))
            if record.is_deletion or record.position == bounds[-1]:
                gap_of.pop(record.key, None)
            else:
                gap_of[record.key] = len(bounds) - 1
        keys_in_gap = Counter(gap_of.values())
        tree_size = len(bounds) - 1
        bounds.append(max(bounds[-1] + 1, self.revision << SUB_BITS))
        # Deleted keys leave gaps too, so a gap must normally outweigh the whole tree. Less is enough if the tree has
        # lost its end or its beginning.
        is_cut = bool(self.fork) or keys_in_gap[0] * _FEW > tree_size
        weight = _FEW if is_cut else 1
        for gap, count in keys_in_gap.items():
            if count * weight > tree_size:
                self._reopen(bounds[gap] + 1, bounds[gap + 1] - 1)

    def _reopen(self, low: int, high: int) -> None:
        """Withdraw every claim that there is no record from `low` to `high`. A page that made one counts as stale."""
        links = []
        for first, last in self._links:
            if first <= low and high <= last:
                self.is_stale = True
            else:
                links.append((first, last))
        spans = []
        for first, last in self._spans:
            if first < low and high < last:
                self.is_stale = True
                spans += [(first, low - 1), (high + 1, last)]
            else:
                spans.append((first, last))
        self._links = links
        self._spans = spans


def _is_in_place(first: int, last: int, low: int, high: int) -> bool:
    """Return whether a page has the positions that its parent promises. A stale or reused page usually has others."""
    return low in (0, first) and last < high


def _last_skipped(pages: Pages) -> int:
    """Return the last revision that a leaf skips, which a compaction must have reached."""
    last_skipped = 0
    for leaf in pages.leaves.values():
        if len(leaf.spans) != 1:
            continue  # Its gaps may be unreadable records.
        revisions = [int.from_bytes(packed[:8], "big") for packed in leaf.records]
        for before, after in pairwise(revisions):
            if after > before + 1:
                last_skipped = max(last_skipped, after - 1)
    return last_skipped
