"""Read a member's write-ahead log (`member/wal`) from its newest segments.

Format: etcd's `wal` package (record.proto, decoder.go, `ReadAll`) and raft.proto, in 3.2 to 3.5.
"""

import re
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise

from requorum.etcd.storage.errors import DataError, GapError
from requorum.etcd.storage.protobuf import Message, parse
from requorum.etcd.storage.wal.conf_change import ConfChange, read_changes
from requorum.etcd.storage.wal.decode import (
    Content,
    Omitted,
    StateFields,
    omitted_runs,
    read_entry,
    read_state,
    release,
)
from requorum.etcd.storage.wal.replay import LOCATION_BITS, Replay
from requorum.etcd.storage.wal.segment import (
    BATCH,
    ENTRY,
    OMITTED,
    STATE,
    Record,
    SegmentEnd,
    read_run,
    record_at,
    records,
    request_at,
)

METADATA, SNAPSHOT = 1, 5  # record types; `segment` defines the others

type Visitor = Callable[[int, int, int, bytes], None]
"""A callback that receives the index, term, type and data of an entry."""

NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.wal")
_OFFSET = (1 << LOCATION_BITS) - 1
_OVERHEAD = 80
"""About how many bytes an entry takes in a segment apart from its data, with the hard state after it."""


@dataclass(frozen=True, slots=True)
class LogEnd:
    """Where the records of the newest segment end, which is where another one would be appended."""

    segment: str
    offset: int
    crc: int
    """The running checksum at `offset`."""
    size: int
    """The size of the segment file, in bytes."""


@dataclass(frozen=True, slots=True)
class Log:
    """A summary of the WAL: the member's identity, Raft's hard state and the range of entries."""

    node_id: int
    cluster_id: int
    term: int
    vote: int
    commit: int
    commit_term: int | None
    """The term of the entry at the commit index; None if that entry was not read."""
    first_index: int | None
    """The first entry in the given segments that has not been superseded."""
    last_index: int
    """Always known, because a segment's name gives the index at which it begins."""
    last_term: int
    """0 while `needs_more` is true."""
    torn: bool
    """The last record was only partly written. The WAL ends before it."""
    stale: bool
    """Entries of an older leader remain above a received snapshot. They are not counted here, but etcd would load them."""
    snapshot_index: int
    """The newest valid snapshot recorded in the given segments; 0 if there is none."""
    snapshot_term: int
    conf_changes: tuple[ConfChange, ...]
    needs_more: bool
    """The term of the last entry is unknown until older segments are read."""
    end: LogEnd
    unconfirmed: tuple[tuple[int, int], ...] = ()
    """The index and term of each snapshot above the commit index. etcd uses one once the commit index reaches it."""
    empty_vote_term: int = 0
    """The last term in which the member voted before it had any entry or snapshot; 0 if the segments show no such vote."""
    blank_vote_term: int = 0
    """The term in which it voted for another member while it had at most the bootstrap entries, although the cluster
    had had a leader; 0 if the segments show no such vote. A member that has lost its data votes that way."""
    is_restored: bool = False
    """The segments have a snapshot of term 1, which only `snapshot restore` writes. The first leader's term is 2."""
    snapshots: frozenset[tuple[int, int]] = frozenset()
    """The index and term of every snapshot record in the given segments."""
    read_from: int = 0
    """The index in the name of the oldest given segment."""
    last_overwritten: int = field(default=0, compare=False)
    """The highest index among the entries that a later leader has discarded. Their records stay in the segments."""
    superseded_change_term: int = field(default=0, compare=False)
    """The term of the last membership change that `conf_changes` lacks because a snapshot has superseded it."""

    @property
    def begins(self) -> int:
        """`first_index`, or the index of the next entry if the given segments have none."""
        return self.last_index + 1 if self.first_index is None else self.first_index

    def has_changed_members_since(self, term: int) -> bool:
        """Return whether the segments have a membership change of this term or a later one."""
        if self.superseded_change_term >= term:
            return True
        return any(change.term >= term for change in self.conf_changes)


@dataclass(frozen=True, slots=True)
class Entry:
    """One Raft log entry. `type` is 0 for a normal request; any other type is a membership change."""

    index: int
    term: int
    type: int
    data: bytes


def entries_above(applied: int, entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the entries above an index. Raises GapError unless they follow it without a gap."""
    expected = applied + 1
    for entry in entries:
        if entry.index == expected:
            yield entry
            expected += 1
        elif entry.index > applied:
            raise GapError(f"expected the entry {expected} of the WAL, found {entry.index}")


@dataclass(frozen=True)
class Entries:
    """The entries from index `first` on, decoded lazily from the segments. They can be iterated repeatedly."""

    contents: tuple[Content, ...]
    first: int
    locations: Sequence[int]
    """The location of each entry, encoded as described at `LOCATION_BITS`."""

    def __iter__(self) -> Iterator[Entry]:
        mapped = 0
        try:
            for location in self.locations:
                content = self.contents[location >> LOCATION_BITS]
                index, term, kind, data = read_entry(record_at(content, location & _OFFSET))
                mapped += len(data) + _OVERHEAD
                if mapped > BATCH:
                    mapped = 0
                    self._release()
                yield Entry(index, term, kind, data)
        finally:
            self._release()

    def requests_backwards(self) -> Iterator[bytes]:
        """Yield only the data of each entry, newest first, which is much faster. A membership change has none."""
        mapped = 0
        for location in reversed(self.locations):
            data = request_at(self.contents[location >> LOCATION_BITS], location & _OFFSET)
            mapped += len(data) + _OVERHEAD
            if mapped > BATCH:
                mapped = 0
                self._release()
            yield data
        self._release()

    def _release(self) -> None:
        for content in self.contents:
            release(content)

    def above(self, index: int) -> Entries:
        skipped = max(0, index + 1 - self.first)
        return Entries(self.contents, self.first + skipped, self.locations[skipped:])


class LogReader:
    """Reads a WAL, and later only the records that were appended to its newest segment."""

    def __init__(self, above: int | None, advance: Callable[[int], None] | None = None) -> None:
        """`advance` is called with the size of each segment that has been read."""
        self.above, self._advance = above, advance
        self.offset = 0
        """Where the valid records of the newest segment ended."""
        self._position = 0
        self._replay: Replay | None = None
        self._state: StateFields = (0, 0, 0)
        self._metadata = Message()
        self._crc: int | None = None
        self._is_empty, self._empty_vote_term = False, 0
        self._is_blank = False  # No leader has sent it anything yet.
        self._blank_vote_term = 0
        self._snapshots: set[tuple[int, int]] = set()

    def read(self, segments: Sequence[tuple[str, Content]], visit: Visitor | None = None) -> tuple[Log, Entries]:
        """Return a summary of the WAL, and its entries above the index `above`.

        `segments` gives the name and complete content of consecutive segments, in any order, including the newest. The
        content must include the trailing zeros, which distinguish a torn record from a truncated file. One segment is
        enough unless the result has `needs_more`. If `above` is None, no entries are returned. `visit` is called for every
        entry that is new to this reader and not omitted from the content, in the order written.

        The WAL is read in one pass. That takes about ten megabytes of memory whatever the size of the segments, plus eight
        bytes for each returned entry.

        Raises DataError for a wrong checksum (except in a torn last record), a gap, or a file that is not a WAL.

        A later call must pass the same segments, unchanged up to `offset` in the newest. After a DataError the reader
        must not be used again.
        """
        ordered = _ordered(segments)
        if self._replay is None:
            sequence, index = _parse_name(ordered[0][0])
            self._replay = Replay(before=max(0, index - 1), oldest=sequence == 0, above=self.above)
            self._is_empty = sequence == 0
            self._is_blank = sequence == 0
        while True:
            name, content = ordered[self._position]
            is_newest = self._position == len(ordered) - 1
            skip = None if visit else partial(self._skip_run, self._replay, content)
            unread = records(name, content, self._crc, newest=is_newest, start=self.offset, skip=skip)
            segment_end = self._feed(name, content, unread, self._replay, visit)
            release(content)
            if self._advance:
                self._advance(len(content))
            self._crc = segment_end.crc
            if is_newest:
                break
            self._position, self.offset = self._position + 1, 0
        self.offset = segment_end.end
        if not self._metadata.numbers:
            raise DataError(f"{name}: expected the member's identity in its first records, found none")
        end = LogEnd(name, segment_end.end, segment_end.crc or 0, segment_end.size)
        replay = deepcopy(self._replay)  # finishing gives up on snapshots that a later hard state may confirm
        replay.finish()
        term, vote, commit = self._state
        log = Log(
            node_id=self._metadata.number(1),
            cluster_id=self._metadata.number(2),
            term=term,
            vote=vote,
            commit=commit,
            commit_term=replay.term_at(commit),
            first_index=replay.first,
            last_index=replay.last,
            last_term=replay.last_term or 0,
            torn=segment_end.torn,
            stale=replay.stale,
            snapshot_index=replay.snapshot[0],
            snapshot_term=replay.snapshot[1],
            conf_changes=tuple(change for entry in replay.changes for change in read_changes(*entry)),
            needs_more=replay.last_term is None,
            end=end,
            unconfirmed=tuple(replay.unconfirmed),
            empty_vote_term=self._empty_vote_term,
            blank_vote_term=0 if self._is_blank else self._blank_vote_term,
            is_restored=any(term == 1 for _, term in self._snapshots),
            snapshots=frozenset(self._snapshots),
            read_from=_parse_name(ordered[0][0])[1],
            last_overwritten=replay.last_overwritten,
            superseded_change_term=replay.superseded_change_term,
        )
        return log, Entries(tuple(c for _, c in ordered), *replay.locations())

    def _skip_run(self, replay: Replay, content: Content, at: int, crc: int) -> tuple[int, int]:
        if replay.is_steady and replay.last_term:
            at, crc, offsets, state = read_run(content, at, crc, replay.last_term, replay.last)
            replay.extend([self._position << LOCATION_BITS | offset for offset in offsets])
            if state:
                self._state = read_state(state)
                replay.commit_to(self._state[2])
        return at, crc

    def _feed_omitted(self, run: Omitted, replay: Replay) -> None:
        if self.above is not None and run.entries and run.entries[-1] > self.above:
            raise ValueError(f"entry {run.entries[-1]} is wanted, but this copy of the WAL lacks it")
        for index in run.entries:
            replay.entry(index, run.term, 0, b"", 0)
        if run.state:
            self._state = read_state(run.state)
            replay.commit_to(self._state[2])

    def _feed(
        self,
        name: str,
        content: Content,
        unread: Generator[Record, None, SegmentEnd],
        replay: Replay,
        visit: Visitor | None,
    ) -> SegmentEnd:
        base = self._position << LOCATION_BITS
        while True:
            try:
                at, kind, data = next(unread)
            except StopIteration as stop:
                segment_end: SegmentEnd = stop.value
                return segment_end
            if kind == ENTRY:
                index, term, kind, data = read_entry(data)
                self._is_empty = False
                if self._is_blank and term > 1:
                    self._is_blank = False
                    if term >= self._blank_vote_term:  # It has voted for the cluster's first leader.
                        self._blank_vote_term = 0
                replay.entry(index, term, kind, data, base | at)
                if visit is not None:
                    visit(index, term, kind, data)
            elif kind == STATE:
                term, vote, commit = self._state = read_state(data)
                replay.commit_to(commit)
                if self._is_empty and vote and not commit:
                    self._empty_vote_term = term
                # Term 1 has no election. Its vote is written by `snapshot restore`, for the lowest member ID.
                if self._is_blank and term > 1 and vote not in (0, self._metadata.number(1)):
                    self._blank_vote_term = term
            elif kind == OMITTED:
                self._feed_omitted(omitted_runs(content)[at], replay)
            elif kind == METADATA:
                self._metadata = _same_member(name, self._metadata, parse(data))
            elif kind == SNAPSHOT:
                message = parse(data)
                replay.snapshot_at(message.number(1), message.number(2))
                self._is_empty = self._is_empty and not message.number(1)
                self._is_blank = self._is_blank and not message.number(1)
                self._snapshots.add((message.number(1), message.number(2)))
            else:
                raise DataError(f"{name}: expected a record of type 1 to 5, found type {kind}")


def _same_member(name: str, known: Message, metadata: Message) -> Message:
    if known.numbers and metadata.numbers != known.numbers:
        raise DataError(
            f"{name}: expected the member {known.number(1):x} of cluster {known.number(2):x} in all "
            f"segments, found member {metadata.number(1):x} of cluster {metadata.number(2):x}"
        )
    return metadata


def _parse_name(name: str) -> tuple[int, int]:
    """Return a segment's sequence number and the index of the first entry it was created for."""
    match = NAME.fullmatch(name)
    if not match:
        raise DataError(f"expected a segment like {0:016x}-{0:016x}.wal, found {name!r}")
    return int(match[1], 16), int(match[2], 16)


def _ordered(segments: Sequence[tuple[str, Content]]) -> list[tuple[str, Content]]:
    if not segments:
        raise DataError("expected at least one segment of the WAL, found none")
    ordered = sorted(segments, key=lambda segment: _parse_name(segment[0]))
    for (earlier, _), (two, _) in pairwise(ordered):
        if _parse_name(two)[0] != _parse_name(earlier)[0] + 1:
            raise DataError(f"expected the segment after {earlier}, found {two}: a segment is missing")
    return ordered
