"""Find where one member's WAL leaves another's, and which writes each has after that. The first may be damaged."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from operator import eq

from requorum.etcd.storage.key_loss import KeySample
from requorum.etcd.storage.requests import is_write, possible_writes, read_request
from requorum.etcd.storage.wal.stretch import Stretch

_COMPARED = 16
"""How many entries are compared at a time. A leader's first entry is empty, so it can be the same in two histories."""


@dataclass(frozen=True)
class Writes:
    """Entries that may change keys, users, roles or leases."""

    count: int = 0
    last_index: int = 0
    keys: KeySample = field(default_factory=KeySample)


@dataclass(frozen=True)
class Fork:
    """What a WAL and another member's WAL have after the last entry that they share."""

    common_index: int
    """The last shared entry; 0 if none was read."""
    last: tuple[int, int]
    """The term and index of this WAL's last readable entry."""
    committed: Writes = field(default_factory=Writes)
    """The later writes of this WAL that its member knows to be committed."""
    written: Writes = field(default_factory=Writes)
    """All later writes of this WAL."""
    other_writes: Writes = field(default_factory=Writes)
    """The later committed writes of the other WAL."""
    is_conflict: bool = False
    """The other WAL has committed another entry where this one continues. Otherwise this one may simply be longer."""


def find_fork(own: Sequence[Stretch], other: Sequence[Stretch], applied: int = 0) -> Fork | None:
    """Compare the readable parts of two WALs. Raises DataError.

    Args:
        own: The parts of one WAL, in order.
        other: Those of the other member's WAL.
        applied: The consistent index of the first member's database, which may be ahead of its commit index.

    Returns:
        None if either has no entry, or if the first WAL ends before the part of the other that was read.
    """
    if not own or not other or own[-1].last < other[0].first:
        return None
    common_index = 0
    first_difference = 0
    for ours, theirs in _overlaps(own, other):
        differs_at = _find_first_difference(ours, theirs)
        if differs_at != ours.first:
            common_index = differs_at - 1 if differs_at else ours.last
        if differs_at:
            first_difference = differs_at
            break
    # Without a shared entry, only what follows the start of the other WAL is known to be missing from it.
    after = common_index or (first_difference - 1 if first_difference else other[-1].last)
    last_index = own[-1].last
    other_commit = other[-1].commit
    return Fork(
        common_index=common_index,
        last=(own[-1].term_at(last_index), last_index),
        committed=find_writes(own, after, max(applied, own[-1].commit)),
        written=find_writes(own, after, last_index),
        other_writes=find_writes(other, after, other_commit) if first_difference else Writes(),
        is_conflict=0 < first_difference <= other_commit,
    )


def _overlaps(own: Sequence[Stretch], other: Sequence[Stretch]) -> Iterator[tuple[Stretch, Stretch]]:
    """Yield the entries of both WALs for each range of indexes that both have, in order."""
    for ours in own:
        for theirs in other:
            first = max(ours.first, theirs.first)
            last = min(ours.last, theirs.last)
            if first <= last:
                yield ours.between(first, last), theirs.between(first, last)


def _find_first_difference(ours: Stretch, theirs: Stretch) -> int:
    """Return the first index at which two stretches of the same range differ; 0 if they are equal."""

    def differs_up_to(index: int) -> bool:
        first = index - _COMPARED + 1
        return not all(map(eq, ours.between(first, index), theirs.between(first, index), strict=False))

    if not differs_up_to(ours.last):
        return 0
    return ours.first + bisect_left(range(ours.first, ours.last), True, key=differs_up_to)


def find_writes(stretches: Sequence[Stretch], after: int, last: int) -> Writes:
    """Return the writes after one index, up to another. Raises DataError."""
    count = 0
    last_index = 0
    keys: set[bytes] = set()
    for stretch in stretches:
        for entry in stretch.between(after + 1, last):
            if entry.type:
                continue
            request = read_request(entry.data)
            if is_write(request):
                count += 1
                last_index = entry.index
                keys.update(change.key for change in possible_writes(request) if change.key)
    sample = KeySample()
    for key in keys:
        sample.add(key)
    return Writes(count, last_index, sample)
