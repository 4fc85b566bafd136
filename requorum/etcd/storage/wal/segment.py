"""Read one WAL segment: a sequence of records, each after an 8-byte frame (length and padding), followed by zeros.

Source: etcd's wal/decoder.go, wal/repair.go and record.proto.

`encode_record` and `state_record` follow etcd's wal/encoder.go and raftpb's HardState.
"""

import re
import struct
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

import google_crc32c

from requorum.etcd.storage.errors import DataError, FalseEndError
from requorum.etcd.storage.protobuf import NUMBER, as_varint, encode
from requorum.etcd.storage.wal.decode import Content, omitted_runs, read_entry, read_record, release, used_bytes

ENTRY, STATE, CRC = 2, 3, 4
"""Record types. A CRC record starts a segment's chain of checksums."""
DAMAGED = -1
OMITTED = -2
"""Stands for the records of an `Omitted`."""
SECTOR = 512
"""Disks write whole sectors, so a torn record contains a sector of zeros."""
MAX_RECORD = 10 << 20
"""etcd 3.3 and 3.4 fail on a longer record ("max entry size limit exceeded"). Such a length is damage, not a torn write."""
BATCH = 4 << 20
"""The number of bytes of records that are decoded at a time."""
BATCHED = 1 << 14
"""The most records in a batch. A small record takes more memory than its size on disk."""

type Skip = Callable[[int, int], tuple[int, int]]
"""Takes an offset and the checksum there, and returns those after the records that it has verified."""

_BETWEEN_SKIPS = 64
_LENGTH = (1 << 56) - 1
_ENTRY_OR_STATE = re.compile(rb"\x08[\x02\x03]\x10")
"""The first bytes of an entry or hard state record, after its frame."""
_record_start = re.compile(rb"\x08([\x02\x03])\x10([\x80-\xff]{0,4}[\x00-\x7f])\x1a(%b)" % NUMBER).match
_normal_entry = re.compile(rb"\x08\x02\x10%b\x1a%b(?:\x08\x00)?\x10%b\x18%b\x22%b" % ((NUMBER,) * 5)).match
"""Everything between the frame of a normal entry and its data."""
_frame_at = struct.Struct("<Q").unpack_from


class Record(NamedTuple):
    """A record with a correct checksum. `at` is the offset of its frame."""

    at: int
    type: int
    data: bytes


@dataclass(frozen=True, slots=True)
class SegmentEnd:
    """Where the valid records of a segment end."""

    crc: int | None
    """The last checksum; None if no checksum is known, as in an empty first segment."""
    torn: bool
    """A partly written record follows."""
    end: int
    """The offset after the last valid record."""
    size: int
    """The size of the file."""


type _Frame = tuple[int, int, int, int, bytes]
"""A record's frame offset, the offset after its padding, and its type, checksum and data."""


@dataclass(frozen=True, slots=True)
class _Stop:
    """A point at which reading stopped because of a torn or damaged record."""

    at: int
    found: str
    torn: bool


def crc32c(data: bytes, crc: int = 0) -> int:
    """Return the CRC-32C of `data`, continuing from the checksum `crc` as Go's `crc32.Update` does."""
    return int(google_crc32c.extend(crc, data))


def records(
    name: str, content: Content, crc: int | None, *, newest: bool, start: int = 0, skip: Skip | None = None
) -> Generator[Record, None, SegmentEnd]:
    """Yield the records of a segment, then return where they end.

    `name` is used in messages. `crc` is the last checksum of the previous segment, if known. Only the `newest` segment
    may end in a torn record, because etcd repairs no other. To continue an earlier read, pass its `end` as `start` and
    its `crc`. `skip` is called now and then to take over some records, which are then not yielded.

    Raises DataError for a wrong checksum, unless etcd would treat it as a torn last record.
    """
    extend, new = google_crc32c.extend, tuple.__new__  # faster than `crc32c` and `Record`, for millions of records
    last = start
    begun = start > 0
    stop: _Stop | None = None
    while not stop:
        batch, stop = next(_batches(content, last, _BETWEEN_SKIPS if skip else 0))
        if not batch:
            break
        if not begun:
            crc = _initial_crc(name, batch[0], crc)
            begun = True
        for at, end, kind, stored, data in batch:
            expected = stored if kind == OMITTED else extend(crc or 0, b"" if kind == CRC else data)
            if stored != expected:
                mismatch = f"a record with the checksum {stored:08x} instead of {expected:08x}"
                stop = _Stop(at, mismatch, _has_zero_sector(content, at + 8, end))
                break
            crc, last = expected, end
            if kind != CRC:
                yield new(Record, (at, kind, data))
        if skip and not stop:
            last, crc = skip(last, crc or 0)
    if stop and (why := _why_damaged(content, stop, newest=newest)):
        error = FalseEndError if stop.torn and newest else DataError
        raise error(f"{name}: at byte {stop.at}: expected a complete record, found {stop.found}; {why}")
    return SegmentEnd(crc, stop is not None, last, len(content))


def read_run(content: Content, at: int, crc: int, term: int, index: int) -> tuple[int, int, list[int], bytes]:
    """Verify a run of hard states and of normal entries of one term that follow an index, twice as fast as `records`.

    Return the offset and checksum after the run, the offsets of its entries, and its last hard state, if any. The run
    ends at anything unusual, which is left to `records`.
    """
    extend, prefix = google_crc32c.extend, b"\x10%b\x18" % as_varint(term)
    offsets, state, limit, length = list[int](), b"", at + BATCH, len(content)
    while at < limit and (match := _record_start(content, at + 8)):
        (frame,), (kind, checksum, size) = _frame_at(content, at), match.groups()
        end = at + 8 + (frame & _LENGTH)
        after = end + (frame >> 56 & 7 if frame >> 63 else 0)
        if after > length or (begin := match.end()) >= end or size != as_varint(end - begin):
            break
        data, bits = content[begin:end], int.from_bytes(checksum, "little")
        stored = bits & 0x7F | bits >> 1 & 0x3F80 | bits >> 2 & 0x1F_C000 | bits >> 3 & 0xFE0_0000 | bits >> 32 << 28
        if extend(crc, data) != stored:
            break
        if kind == b"\x03":
            state = data
        else:
            index += 1
            expected = b"%b%c%b\x22" % (prefix, index & 0x7F | 0x80, as_varint(index >> 7))
            if not data.startswith(expected, 2 if data.startswith(b"\x08\x00") else 0):
                break
            offsets.append(at)
        at, crc = after, stored
    return at, crc, offsets, state


def surviving_records(content: Content, *, newest: bool) -> Generator[Record, None, SegmentEnd]:
    """Yield every record that can be verified, even after damage, then return where the last one ends.

    Each checksum continues from the one stored in the record before, so verification resumes after a damaged record.
    Anything else is yielded as a record of the type `DAMAGED`, except for a torn last record. The first record is yielded
    too, with its checksum as its data.
    """
    start = last = crc = computed = synced = 0

    def is_damaged(at: int, *, looks_torn: bool) -> bool:
        nonlocal synced  # One search answers for all records before its result.
        return not (looks_torn and newest) or at < synced or bool(synced := _find_later_writes(content, at))

    while True:
        stop: _Stop | None = None
        for batch, stopped in _batches(content, start):
            stop = stopped
            for at, end, kind, stored, data in batch:
                expected = crc32c(data, crc)
                if kind == CRC and not at:
                    last, expected = end, stored
                    yield Record(at, kind, stored.to_bytes(8, "big"))
                # If only the previous record's stored checksum is damaged, the computed one is right.
                elif data and (stored == expected or stored == crc32c(data, computed)):
                    last = end
                    yield Record(at, kind, data)
                elif is_damaged(at, looks_torn=_has_zero_sector(content, at + 8, end)):
                    yield Record(at, DAMAGED, b"")
                else:
                    return SegmentEnd(crc, True, last, len(content))
                crc, computed = stored & 0xFFFFFFFF, expected & 0xFFFFFFFF
        if stop is None or not is_damaged(stop.at, looks_torn=stop.torn):
            return SegmentEnd(crc, stop is not None, last, len(content))
        yield Record(stop.at, DAMAGED, b"")
        if not (start := _next_frame(content, stop.at)):
            return SegmentEnd(None, False, last, len(content))


def _next_frame(content: Content, after: int) -> int:
    """Return the offset of the next thing that looks like an entry or a hard state; 0 if there is none."""
    later = _ENTRY_OR_STATE.finditer(content, after + 16, used_bytes(content))
    return next((match.start() - 8 for match in later if not match.start() % 8), 0)


def record_at(content: Content, at: int) -> bytes:
    """Return the data of a record that was already verified, given the offset of its frame."""
    (frame,) = _frame_at(content, at)
    return read_record(content, at + 8, at + 8 + (frame & _LENGTH))[2]


def request_at(content: Content, at: int) -> bytes:
    """Return the data of a verified entry, given the offset of its frame; empty for a membership change."""
    end = at + 8 + (_frame_at(content, at)[0] & _LENGTH)
    if prefix := _normal_entry(content, at + 8, end):
        return content[prefix.end() : end]
    _, _, kind, data = read_entry(record_at(content, at))
    return b"" if kind else data


def _initial_crc(name: str, first: _Frame, crc: int | None) -> int:
    _, _, kind, stored_crc, _ = first
    if kind != CRC:
        raise DataError(f"{name}: expected a checksum record first, found a record of type {kind}")
    if crc is not None and stored_crc != crc:
        raise DataError(
            f"{name}: expected the chain of checksums to continue with {crc:08x}, found {stored_crc:08x}: "
            "the segment does not follow the previous one"
        )
    return stored_crc


def _batches(content: Content, at: int = 0, limit: int = 0) -> Iterator[tuple[list[_Frame], _Stop | None]]:
    """Yield the records from an offset on in batches of at most `limit` or `BATCHED`, with unverified checksums.

    The last batch comes with the reason for stopping, unless only zeros or the end of the file follow.
    """
    size = len(content)
    frames: list[_Frame] = []
    full, limit = at + BATCH, limit or BATCHED
    while at + 8 <= size:
        (frame,) = _frame_at(content, at)
        if frame == 0:
            if run := omitted_runs(content).get(at):
                frames.append((at, run.end, OMITTED, run.crc, b""))
                at = run.end
                continue
            # etcd also stops here. Any later bytes were written but not synced before a power loss.
            yield frames, None if _has_only_zeros(content, at) else _Stop(at, "zeros before other bytes", torn=True)
            return
        length = frame & _LENGTH
        end = at + 8 + length + (frame >> 56 & 7 if frame >> 63 else 0)
        if end > size:
            truncated = f"a record of {length} bytes where the file has {size - at - 8}"
            yield frames, _Stop(at, truncated, torn=length < MAX_RECORD)
            return
        try:
            kind, crc, data = read_record(content, at + 8, at + 8 + length)
        except DataError as error:
            yield frames, _Stop(at, f"no record ({error})", _has_zero_sector(content, at + 8, end))
            return
        frames.append((at, end, kind, crc, data))
        at = end
        if at >= full or len(frames) >= limit:
            release(content)
            yield frames, None
            frames, full = [], at + BATCH
    yield frames, _Stop(at, f"{size - at} bytes where a frame of 8 begins", torn=True) if at < size else None


def _has_only_zeros(content: Content, start: int) -> bool:
    """Return whether only zeros follow an offset. Reads in chunks, because a segment can have 64 MB of them."""
    zeros = bytes(1 << 16)
    for at in range(start, used_bytes(content), len(zeros)):
        chunk = content[at : at + len(zeros)]
        if chunk != zeros and chunk.strip(b"\0"):
            return False
        if (at - start) % BATCH < len(zeros):
            release(content)
    return True


def _has_zero_sector(content: Content, start: int, end: int) -> bool:
    """Return whether the record's part of any disk sector contains only zeros (wal/decoder.go, isTornEntry)."""
    while start < end:
        stop = min(end, start - start % SECTOR + SECTOR)
        if not content[start:stop].strip(b"\0"):
            return True
        start = stop
    return False


def _why_damaged(content: Content, stop: _Stop, *, newest: bool) -> str:
    """Return why a stop indicates damage; empty if it is just a torn last record."""
    if not stop.torn:
        return "it is damaged, not half written"
    if not newest:
        return "newer segments follow"
    return "later records follow" if _find_later_writes(content, stop.at) else ""


def _find_later_writes(content: Content, at: int) -> int:
    """Return the offset of later records that show that the one at `at` had been synced; 0 if it may be torn.

    etcd syncs the WAL whenever it appends entries, together with the hard state after them (wal.go, Save). A power loss
    can therefore only tear a record that is not followed by such a hard state and then another entry. Later records
    count only if their chain of checksums is intact.
    """
    for match in _ENTRY_OR_STATE.finditer(content, at + 16, used_bytes(content)):
        begin = match.start() - 8
        if begin % 8:
            continue
        batch, _ = next(_batches(content, begin, 2))
        if len(batch) > 1 and crc32c(batch[1][4], batch[0][3]) == batch[1][3]:
            batch, _ = next(_batches(content, begin))
            kinds = [kind for _, _, kind, _, _ in batch if kind in (ENTRY, STATE)]
            synced = next((n for n, pair in enumerate(pairwise(kinds)) if pair == (ENTRY, STATE)), len(kinds))
            return begin if ENTRY in kinds[synced + 1 :] else 0
    return 0


def state_record(term: int, vote: int, commit: int, crc: int) -> bytes:
    """Return a hard state record, with frame and padding, to append to a WAL whose running checksum is `crc`."""
    data = encode(term, vote, commit)
    return encode_record(STATE, data, crc32c(data, crc))


def encode_record(kind: int, data: bytes, crc: int) -> bytes:
    """Return a record with its frame and padding. `crc` is the running checksum, which includes `data`."""
    message = b"\x08" + as_varint(kind) + b"\x10" + as_varint(crc) + b"\x1a" + as_varint(len(data)) + data
    padding = -len(message) % 8
    frame = len(message) | (0x80 | padding) << 56 if padding else len(message)
    return struct.pack("<Q", frame) + message + bytes(padding)
