"""Judge a WAL, and read what remains of it if it is damaged or incomplete.

Invariant: every entry that is returned has a correct checksum. Unreadable records may have replaced the uncommitted entries
before them, so those entries are dropped if a later leader wrote after the damage.
"""

from array import array
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from requorum.common import progress
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.errors import DataError, FalseEndError
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.wal.conf_change import ConfChange, read_changes
from requorum.etcd.storage.wal.decode import Content, read_entry, read_state, release
from requorum.etcd.storage.wal.log import METADATA, NAME, SNAPSHOT, Entries, Log, LogReader
from requorum.etcd.storage.wal.replay import LOCATION_BITS
from requorum.etcd.storage.wal.segment import CRC, ENTRY, STATE, Record, SegmentEnd, record_at, surviving_records
from requorum.etcd.storage.wal.stretch import Stretch

REPAIRED = ".broken"
"""etcd keeps a copy with this suffix when it truncates a segment to remove a torn record (wal/repair.go)."""
_SEGMENT_BYTES = 64_000_000
"""etcd allocates this much for a segment, and begins the next one as soon as its records have filled it."""


@dataclass(frozen=True)
class Remains:
    """The usable parts of one WAL."""

    stretches: tuple[Stretch, ...] = ()
    cluster_id: int = 0
    """0 if it is unknown."""
    known_index: int = 0
    """The highest index that a hard state, a snapshot record or a segment's name shows to have existed."""
    has_end: bool = False
    """The WAL's end is intact, so the member had no entry beyond those that are known."""
    damage: str = ""
    """The first damage, as a clause; empty if there is none. What a power loss leaves behind is not damage."""
    log: Log | None = None
    """None unless the records are readable from the first to the last."""
    is_refused: bool = False
    """etcd fails on the damage. Otherwise it may start without the entries that are affected."""

    def find_damage(self, applied: int) -> str:
        """Return `damage`, or a clause about missing entries that the member's database has applied."""
        if self.log and not self.damage and applied > self.log.last_index:
            return f"it ends at entry {self.log.last_index}, but the database has applied entry {applied}"
        return self.damage


def read_remains(label: str, segments: Sequence[tuple[str, Content]], others: Collection[str] = ()) -> Remains:
    """Return the usable parts of some segments, given by name and content in order. Damage raises no error.

    `others` has the names of other files in their directory.
    """
    named = [(name, content) for name, content in segments if NAME.fullmatch(name)]
    if not named:
        return Remains()
    try:
        with progress.task("Verify the WAL", total=sum(len(content) for _, content in named)) as task:
            log, entries = LogReader(0, task.advance).read(named)
    except DataError as error:
        remains = _read_survivors(label, named)
        return replace(remains, damage=remains.damage or str(error), is_refused=not isinstance(error, FalseEndError))
    if not 0 < log.begins <= max(1, log.read_from) or log.unconfirmed or log.commit > log.last_index:
        remains = _read_survivors(label, named)  # Entries from before a received snapshot are still of use.
    else:
        names, ids = frozenset({label}), frozenset({log.node_id} - {0})
        stretch = Stretch(((label, entries),), log.commit, names, ids, log.conf_changes, log.is_restored)
        remains = Remains((stretch,) if stretch else (), log.cluster_id, log.commit)
    damage = _judge_end(log, is_repaired=log.end.segment + REPAIRED in others)
    known, is_refused = max(remains.known_index, int(log.end.segment[17:33], 16) - 1), log.commit > log.last_index
    return Remains(remains.stretches, log.cluster_id, known, not damage, damage, log, is_refused)


def _judge_end(log: Log, *, is_repaired: bool) -> str:
    """Return why records may be missing after the last one, as a clause; empty if there is no sign of that."""
    name, offset, size = log.end.segment, log.end.offset, log.end.size
    if not offset:
        return f"{name} has no records"
    if log.commit > log.last_index:
        return f"it ends at entry {log.last_index}, before its commit index {log.commit}"
    if size < _SEGMENT_BYTES and (log.torn or offset == size) and not is_repaired:
        return f"{name} is truncated: it has {size:,} of {_SEGMENT_BYTES:,} bytes"
    if offset == size >= _SEGMENT_BYTES:
        return f"{name} is full, so either the next segment is missing or etcd died before it began one"
    return ""


def _read_survivors(label: str, segments: Sequence[tuple[str, Content]]) -> Remains:
    reader = _Reader(tuple(content for _, content in segments))
    with progress.task("Search the WAL for intact records", total=sum(map(len, reader.contents))) as task:
        for position, (name, content) in enumerate(segments):
            if position and int(name[:16], 16) != int(segments[position - 1][0][:16], 16) + 1:
                reader.note_damage(f"the segment before {name} is missing")
            reader.read_segment(name, position)
            release(content)
            task.advance(len(content))
    return reader.finish(label, int(segments[-1][0][17:33], 16) - 1)


class _Reader:
    def __init__(self, contents: tuple[Content, ...]) -> None:
        self.contents = contents
        self._runs: list[tuple[int, array[int]]] = []  # the first index and the locations of each stretch
        self._last = self._commit = self._node_id = self._cluster_id = 0
        self._snapshot = (0, 0)
        self._jumps: set[tuple[int, int]] = set()  # the index before and after each that a recovery has made
        self._changes: list[ConfChange] = []
        self._crc: int | None = None
        self._settled: int | None = None  # the commit index before an interruption that no entry has followed yet
        self._damage = ""
        self._has_end, self._may_be_restored, self._is_detached = True, False, False

    def note_damage(self, clause: str) -> None:
        self._damage, self._has_end, self._crc = self._damage or clause, False, None
        self._may_be_restored |= self._term_at(self._last) == 1  # the record of a restore would be here
        self._interrupt()

    def read_segment(self, name: str, position: int) -> None:
        is_newest = position == len(self.contents) - 1
        records = surviving_records(self.contents[position], newest=is_newest)
        while True:
            try:
                record = next(records)
            except StopIteration as stop:
                end: SegmentEnd = stop.value
                break
            try:
                self._take(name, record, position << LOCATION_BITS)
            except DataError:
                self.note_damage(f"{name} has an unreadable record at byte {record.at}")
        self._crc = end.crc if self._has_end else None
        if not end.end:
            self.note_damage(f"{name} has no records")
        elif end.torn:  # among other damage, this need not be a write that was never acknowledged
            self.note_damage(f"{name} ends in an incomplete record at byte {end.end}")
        elif is_newest and end.end == end.size:
            # etcd keeps zeros after the records of its newest segment.
            self.note_damage(f"{name} is truncated, or a later segment is missing")

    def finish(self, label: str, before_newest: int) -> Remains:
        index, term = self._snapshot
        if self._settled is not None and self._settled < index <= self._commit and term > self._term_at(self._last):
            self._truncate(self._settled)  # a leader's snapshot has replaced these entries
        stretches: list[Stretch] = []
        for first, locations in self._runs:
            follows_jump = bool(stretches) and (stretches[-1].last, first - 1) in self._jumps
            stretch = Stretch(
                ((label, Entries(self.contents, first, locations)),),
                self._commit,
                frozenset({label}),
                frozenset({self._node_id} - {0}),
                tuple(self._changes),
                self._may_be_restored,
                stretches[-1] if follows_jump else None,
            )
            stretches.append(stretch)
        known = max(self._commit, index, 0 if self._has_end else before_newest)
        return Remains(tuple(stretches), self._cluster_id, known, self._has_end, self._damage)

    def _take(self, name: str, record: Record, base: int) -> None:
        at, kind, data = record
        if kind == ENTRY:
            self._take_entry(*read_entry(data), base | at)
        elif kind == STATE:
            commit = read_state(data)[2]
            if commit > self._last:
                self._interrupt()
            self._commit = commit
        elif kind == SNAPSHOT:
            message = parse(data)
            index, term = message.number(1), message.number(2)
            self._snapshot = max(self._snapshot, (index, term))
            self._may_be_restored |= term == 1
            # No follower falls this far behind. A recovery has raised the index, after all entries were applied.
            if index - self._last > MARGIN // 2 and self._settled is None and term == self._term_at(self._last):
                self._jumps.add((self._last, index))
                self._commit = self._last
            if index > self._last or self._term_at(index) not in (0, term):
                self._interrupt()
        elif kind == METADATA:
            message = parse(data)
            self._node_id, self._cluster_id = message.number(1), message.number(2)
        elif kind != CRC:
            raise DataError(f"expected a record of type 1 to 5, found type {kind}")
        elif self._crc not in (None, int.from_bytes(data, "big")):
            self.note_damage(f"{name} does not continue the segment before it")
            self._is_detached = True

    def _take_entry(self, index: int, term: int, kind: int, data: bytes, location: int) -> None:
        changes = list(read_changes(index, term, kind, data)) if kind else ()
        if index <= self._last:
            self._truncate(index - 1)
        if self._settled is not None and self._term_at(self._last) != term:
            self._truncate(self._settled)
        if index != self._last + 1 or not self._runs or self._is_detached:
            self._runs.append((index, array("Q")))
        self._runs[-1][1].append(location)
        self._changes += changes
        self._last, self._settled, self._has_end, self._is_detached = index, None, True, False

    def _interrupt(self) -> None:
        if self._settled is None:
            self._settled = self._commit

    def _truncate(self, last: int) -> None:
        while self._runs and self._runs[-1][0] > last:
            self._runs.pop()
        self._changes = [change for change in self._changes if change.index <= last]
        self._last = 0
        if self._runs:
            first, locations = self._runs[-1]
            del locations[last + 1 - first :]
            self._last = first + len(locations) - 1

    def _term_at(self, index: int) -> int:
        """Return the term of an entry in the newest stretch; 0 for any other index."""
        if not self._runs or not self._runs[-1][0] <= index <= self._last:
            return 0
        first, locations = self._runs[-1]
        position, at = divmod(locations[index - first], 1 << LOCATION_BITS)
        return read_entry(record_at(self.contents[position], at))[1]
