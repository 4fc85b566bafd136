"""Compare the databases of one history by their keys, and find those that a majority contradicts.

Invariant: a database is outvoted only by at least two members, which outnumber those that agree with it on that key.
A snapshot is a copy of some member's database, so it has a vote only if nothing but snapshots is compared.
"""

import heapq
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, combinations, groupby, islice, permutations, repeat
from operator import eq

from requorum.common import progress
from requorum.common.parsing.utf8 import printable
from requorum.common.text import plural
from requorum.etcd.storage.bolt_reader import Image
from requorum.offline.backups.key_store import KeyValue, SnapshotStore

_LIMIT, _SHOWN = 50_000, 10
"""How many differing keys are collected for each pair of databases, and how many a sentence names."""


@dataclass(frozen=True, eq=False)
class Copy:
    label: str
    image: Image
    member: int | str
    """What identifies its member, whose copies have one vote together. It is empty for a snapshot."""


@dataclass(frozen=True)
class Disagreement:
    """The keys in which some databases differ. It is false if there are none."""

    keys: tuple[bytes, ...] = ()
    involved: tuple[str, ...] = ()
    outvoted: tuple[str, ...] = ()
    """The databases that are not to be used. It is empty if the operator has to choose."""

    def __bool__(self) -> bool:
        return bool(self.keys)

    @property
    def names(self) -> list[str]:
        return [printable(key.decode(errors="backslashreplace")) for key in self.keys]

    def describe(self) -> str:
        count = len(self.keys)
        keys = f"{'at least ' * (count >= _LIMIT)}{plural(count, 'key', grouped=True)}"
        listed = ", ".join(self.names[:_SHOWN]) + " and others" * (count > _SHOWN)
        return f"At the same revision, the databases differ in {keys}: {listed}."


def compare_keys(
    copies: Sequence[Copy], are_related: Callable[[Copy, Copy], bool], preferred: Copy | None = None
) -> Disagreement:
    """Compare each related pair at the newest revision that both have reached. Raises DataError and OSError.

    If no majority decides, `preferred` outvotes the others that take part in a difference.
    """
    differing: dict[tuple[Copy, Copy], set[bytes]] = {pair: set() for pair in permutations(copies, 2)}
    for copy, other in combinations(copies, 2):
        if are_related(copy, other):
            with progress.task("Compare the members' keys"):
                differing[copy, other] = differing[other, copy] = set(islice(_differing_keys(copy, other), _LIMIT))
    disputes = [pair for pair, keys in differing.items() if keys]
    has_members = any(copy.member for copy in copies)

    def has_majority(candidate: Copy, other: Copy, key: bytes) -> bool:
        opponents = {copy for copy in copies if key in differing.get((copy, candidate), ())}
        allies = {copy for copy in copies if key in differing.get((copy, other), ())} - opponents
        votes, against = (
            len({copy.member if has_members else copy.label for copy in side} - {""}) for side in (allies, opponents)
        )
        return votes > max(1, against)

    def is_settled_by(losers: set[Copy]) -> bool:
        return len(losers) < len(involved) and all(losers.intersection(pair) for pair in disputes)

    involved = [copy for copy in copies if any(copy in pair for pair in disputes)]
    outvoted = {
        copy for copy, other in disputes if any(has_majority(other, copy, key) for key in differing[copy, other])
    }
    if not is_settled_by(outvoted):
        outvoted = {copy for copy in involved if copy is not preferred} if preferred in involved else set()
    return Disagreement(
        tuple(sorted(set().union(*differing.values()))),
        tuple(copy.label for copy in involved),
        tuple(copy.label for copy in involved if copy in outvoted),
    )


def _differing_keys(copy: Copy, other: Copy) -> Iterator[bytes]:
    older, newer = sorted((copy.image, other.image), key=lambda image: SnapshotStore(image).db.revision)
    revision = SnapshotStore(older).db.revision
    first, second = SnapshotStore(older, revision), SnapshotStore(newer, revision)
    if all(map(eq, chain(first.records(), [None]), chain(second.records(), [None]), strict=False)):
        return  # This usual case needs no index of the keys.
    # After a later compaction, the newer database lacks the keys that have changed since.
    is_complete = second.db.compact_revision <= revision
    merged = heapq.merge(zip(first.between(), repeat(first)), zip(second.between(), repeat(second)), key=_key_of)
    for key, group in groupby(merged, _key_of):
        (key_value, store), *others = group
        if key_value != others[0][0] if others else is_complete or store is second:
            yield key


def _key_of(pair: tuple[KeyValue, SnapshotStore]) -> bytes:
    return pair[0].key
