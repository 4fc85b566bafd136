"""Replay WAL records as etcd's `ReadAll` and Raft's log do, without keeping the entries in memory."""

from array import array
from bisect import bisect_right
from dataclasses import dataclass

from requorum.etcd.storage.errors import DataError

LOCATION_BITS = 40
"""An entry's location is its segment's position, shifted left by this many bits, plus the offset of its frame."""


@dataclass(frozen=True, slots=True)
class _Item:
    """An entry, or a snapshot record if `type` is `_SNAPSHOT`."""

    index: int
    term: int
    type: int
    data: bytes  # kept only for membership changes
    location: int


_SNAPSHOT = -1


class Replay:
    """The state of the Raft log after the records fed so far, in file order.

    It keeps only the runs of equal terms, the membership changes, and the location of each entry above the index
    `above`. `before` is the last index before the given segments. `oldest` says that no earlier segment ever existed.
    """

    def __init__(self, *, before: int, oldest: bool, above: int | None) -> None:
        self.first: int | None = None
        self.last = before
        self.last_term: int | None = 0 if oldest and before == 0 else None
        self.snapshot = (0, 0)
        self.unconfirmed: list[tuple[int, int]] = []
        self.stale = False
        self.last_overwritten = 0
        self.changes: list[tuple[int, int, int, bytes]] = []
        self.superseded_change_term = 0
        self._start_term = self.last_term  # the term of the entry before `first`
        self._runs: list[tuple[int, int]] = []  # the first index and the term of each run
        self._above = above
        self._base = 0
        self._locations = array("Q")
        self._commit = 0
        self._is_finished = False
        self._last_stale = 0  # the last entry of an older leader that is still in the file
        self._queue: list[_Item] = []  # an unconfirmed snapshot or an entry after a gap, then all later records

    @property
    def is_steady(self) -> bool:
        """Whether a normal entry that follows the last one in the same term needs no further checks."""
        return not (self.first is None or self._queue or self._last_stale)

    def entry(self, index: int, term: int, kind: int, data: bytes, location: int) -> None:
        """Process an entry record. Raises DataError for a gap or a decreasing term."""
        if kind or index != self.last + 1 or term != self.last_term or not self.is_steady:
            self._feed(_Item(index, term, kind, data if kind else b"", location))
            return
        self.last = index
        if self._above is not None and index > self._above:
            self._record_location(index, location)

    def extend(self, locations: list[int]) -> None:
        """Process normal entries that follow the last one in the same term, while `is_steady`."""
        self.last += len(locations)
        if self._above is not None and (kept := min(len(locations), self.last - self._above)) > 0:
            self._record_location(self.last - kept + 1, locations[-kept])
            self._locations.extend(locations[len(locations) - kept + 1 :])

    def snapshot_at(self, index: int, term: int) -> None:
        """Process a snapshot record. It takes effect once a hard state confirms it (wal.go, ValidSnapshotEntries)."""
        self._feed(_Item(index, term, _SNAPSHOT, b"", 0))

    def commit_to(self, index: int) -> None:
        self._commit = index
        if self._queue and not self._is_at_gap and self._queue[0].index <= index:
            self._refeed(self._queue)

    def finish(self) -> None:
        """End the replay. Snapshots that are still unconfirmed do not take effect."""
        self._is_finished = True
        while self._queue:
            if self._is_at_gap:
                raise self._gap_error()
            self.unconfirmed.append((self._queue[0].index, self._queue[0].term))
            self._refeed(self._queue[1:])

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at an index; None if it was not read."""
        if index == self.last:
            return self.last_term
        if index == self.snapshot[0]:
            return self.snapshot[1]
        if self.first is None or not self.first - 1 <= index < self.last:
            return None
        return self._start_term if index == self.first - 1 else self._term_at(index)

    def locations(self) -> tuple[int, array[int]]:
        """Return the index of the first entry above `above`, and the locations of that entry and all later ones."""
        return self._base, self._locations

    def _refeed(self, items: list[_Item]) -> None:
        self._queue = []
        for item in items:
            self._feed(item)

    @property
    def _is_at_gap(self) -> bool:
        return self._queue[0].type != _SNAPSHOT

    def _gap_error(self) -> DataError:
        next_index = self._queue[0].index
        return DataError(f"expected the entry {self.last + 1} in the WAL, found {next_index}: entries are missing")

    def _feed_after_gap(self, item: _Item) -> None:
        """Process a record that follows a gap in the indexes.

        Entries may precede the record of the received snapshot that they follow, with one hard state in between. etcd
        wrote them in that order if they arrived together, until its pull request 11888 (3.2, and early 3.3 and 3.4).
        """
        snapshot = self._queue[0].index - 1
        if item.type == _SNAPSHOT and item.index == snapshot <= self._commit:
            self._refeed([item, *self._queue])
        elif item.type != _SNAPSHOT and self._commit >= snapshot:
            raise self._gap_error()
        else:
            self._queue.append(item)

    def _feed(self, item: _Item) -> None:
        if self._queue and self._is_at_gap:
            self._feed_after_gap(item)
        elif self._is_finished and item.type == _SNAPSHOT and item.index > self._commit:
            self.unconfirmed.append((item.index, item.term))
        elif self._queue or (item.type == _SNAPSHOT and item.index > self._commit):
            self._queue.append(item)
        elif item.type == _SNAPSHOT:
            self._take_snapshot(item)
        else:
            self._take_entry(item)

    def _take_snapshot(self, item: _Item) -> None:
        if item.index < self.snapshot[0]:
            return
        self.snapshot = (item.index, item.term)
        kept = self.first is not None and item.index >= self.first
        if item.index > self.last or (kept and self._term_at(item.index) != item.term):
            # The snapshot came from a leader. Raft's log restarts after it, although the old entries stay in the file.
            self._last_stale = max(self._last_stale, self.last)
            self.stale = item.index < self._last_stale
            if self.changes:
                _, self.superseded_change_term, _, _ = self.changes[-1]
            self._restart_after(item.index, item.term)
        elif self.first is None and item.index == self.last:
            self.last_term = self._start_term = item.term

    def _take_entry(self, item: _Item) -> None:
        if item.index > self.last + 1:
            self._queue.append(item)
            return
        if item.index == self.snapshot[0] + 1:
            # The leader continued after its snapshot. Here etcd's ReadAll discards the older entries above the
            # snapshot.
            self.stale, self._last_stale = False, 0
        if item.index <= self.last:
            self._overwrite(item.index)
        if self.last_term is not None and item.term < self.last_term:
            raise DataError(
                f"expected the term of entry {item.index} to be at least {self.last_term}, found {item.term}"
            )
        if self.first is None:
            self.first = item.index
        if not self._runs or self._runs[-1][1] != item.term:
            self._runs.append((item.index, item.term))
        self.last, self.last_term = item.index, item.term
        if item.type:
            self.changes.append((item.index, item.term, item.type, item.data))
        if self._above is not None and item.index > self._above:
            self._record_location(item.index, item.location)

    def _record_location(self, index: int, location: int) -> None:
        if not self._locations:
            self._base = index
        self._locations.append(location)

    def _overwrite(self, index: int) -> None:
        """Discard the entry at an index and all later ones."""
        self.last_overwritten = max(self.last_overwritten, self.last)
        if self.first is None or index <= self.first:
            # If the index is below the first entry read, the term of the entry before it is unknown.
            before = self._start_term if index == self.first else None
            self._restart_after(index - 1, before)
            return
        self.last = index - 1
        while self._runs[-1][0] >= index:
            self._runs.pop()
        self.last_term = self._runs[-1][1]
        while self.changes and self.changes[-1][0] >= index:
            self.changes.pop()
        del self._locations[max(0, index - self._base) :]

    def _restart_after(self, last: int, term: int | None) -> None:
        self.first, self.last, self.last_term, self._start_term = None, last, term, term
        self._runs.clear()
        self.changes.clear()
        del self._locations[:]

    def _term_at(self, index: int) -> int:
        return self._runs[bisect_right(self._runs, index, key=lambda run: run[0]) - 1][1]
