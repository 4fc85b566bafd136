"""Plan the edits after which a stopped member's Raft log continues at a much higher index.

etcd's simple token contains the index at which its client logged in, and a member waits for that index before it looks
at the token. After a restore or a loss of entries, such a client would get no answer. If the log continues above every
earlier index, the token is rejected at once, and the client logs in again.

Invariant: the result is what a follower has after it has received a snapshot at that index: a Raft snapshot, its record
in the WAL, and a database that has applied it. The entries after the member's last Raft snapshot are skipped, so the
database must have every one of them that matters.
"""

from collections.abc import Generator
from dataclasses import dataclass

from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import encode, encode_field, parse
from requorum.etcd.storage.raft_snapshot import has_valid_checksum
from requorum.etcd.storage.wal.decode import read_entry, read_state
from requorum.etcd.storage.wal.log import SNAPSHOT, LogEnd
from requorum.etcd.storage.wal.segment import ENTRY, STATE, crc32c, encode_record, records, state_record

type Reading[Value] = Generator[list[Range], list[bytes], Value]
"""Reads a value from one file. The protocol is that of `read_db`."""

_FIRST_READ = 64 << 10
_FRAME = 8


@dataclass(frozen=True)
class WalEnd:
    """Where a record would be appended, and what the last records say."""

    offset: int
    crc: int
    term: int
    vote: int
    last_conf_change: int
    """The index of the last change of the members among the records that were read; 0 if there is none."""


@dataclass(frozen=True)
class RaftSnapshot:
    index: int
    conf_state: bytes
    v2_store: bytes
    v2_offset: int
    """Where the file has `v2_store`."""


@dataclass(frozen=True)
class MovedSnapshot:
    """The bytes before and after the v2 store in the new file. The store itself is copied where it is."""

    head: bytes
    tail: bytes


def read_wal_end(segment: str, known: LogEnd | None) -> Reading[WalEnd]:
    """Read the newest segment, from an earlier end of it if one is `known`. Raises DataError."""
    start = known.offset if known and known.segment == segment else 0
    crc = known.crc if known and start else None
    size = _FIRST_READ
    while True:
        [content] = yield [(start, size)]
        is_whole = len(content) < size
        if is_whole or not any(content[size // 2 :]):
            try:
                return _parse_wal_end(segment, content, start, crc)
            except DataError:
                if is_whole:
                    raise
        size *= 4  # The records go on, or one of them has a long value of zeros.


def _parse_wal_end(segment: str, content: bytes, start: int, crc: int | None) -> WalEnd:
    padding = _FRAME if start else 0  # At offset 0, a segment's first record would be expected.
    reading = records(segment, bytes(padding) + content, crc, newest=False, start=padding)
    state = None
    last_conf_change = 0
    while True:
        try:
            record = next(reading)
        except StopIteration as stop:
            end = stop.value
            break
        if record.type == STATE:
            state = read_state(record.data)
        elif record.type == ENTRY:
            index, _, entry_type, _ = read_entry(record.data)
            last_conf_change = index if entry_type else last_conf_change
    if state is None or end.torn:
        raise DataError(f"expected {segment} to end with whole records, including a hard state")
    term, vote, _ = state
    return WalEnd(start + end.end - padding, end.crc, term, vote, last_conf_change)


def read_raft_snapshot(size: int) -> Reading[RaftSnapshot]:
    """Read a whole file of this size. Raises DataError."""
    [content] = yield [(0, size)]
    if not has_valid_checksum(size, content):
        raise DataError("the newest Raft snapshot does not match its checksum")
    snapshot = parse(parse(content).bytes(2))
    metadata = parse(snapshot.bytes(2))
    v2_store = snapshot.bytes(1)
    return RaftSnapshot(metadata.number(2), metadata.bytes(1), v2_store, content.index(v2_store))


def move_snapshot(snapshot: RaftSnapshot, index: int, term: int) -> MovedSnapshot:
    """Return the same snapshot at another position in the log."""
    tail = encode_field(2, encode(snapshot.conf_state, index, term))
    data = encode_field(1, snapshot.v2_store) + tail
    content = encode(crc32c(data), data)
    return MovedSnapshot(content[: -len(snapshot.v2_store) - len(tail)], tail)


def encode_jump(end: WalEnd, snapshot: RaftSnapshot, index: int) -> bytes:
    """Return the records that put the snapshot at this index, and commit it."""
    data = encode(index, end.term, snapshot.conf_state)
    crc = crc32c(data, end.crc)
    return encode_record(SNAPSHOT, data, crc) + state_record(end.term, end.vote, index, crc)


def locate_consistent_index() -> Reading[int]:
    """Read the offset of the eight bytes in which a database records its last entry. Raises DataError."""
    [head] = yield [(0, HEAD)]
    location = yield from Reader(head).locate(b"meta", b"consistent_index")
    if not location:
        raise DataError("expected a consistent index in the database, found none")
    return location[0]
