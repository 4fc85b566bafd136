"""Fast decoders for the three messages that fill a WAL: records, entries and hard states.

A WAL can have millions of messages, and etcd always writes their fields in the same order. These functions recognize
that layout from a few bytes. Anything else, including every damaged message, goes to the general parser, so results and
errors are identical (tests/unit/etcd/test_wal_decode.py).

Source: walpb (record.proto) and raftpb (raft.proto).
"""

import re
import struct
from collections.abc import Mapping
from functools import lru_cache
from mmap import MADV_DONTNEED, mmap
from types import MappingProxyType
from typing import NamedTuple

from requorum.etcd.storage.protobuf import NUMBER, parse


class Omitted(NamedTuple):
    """A run of records that a copy of a segment lacks, although their checksums were verified.

    It has only writes that follow another write of the same term, and hard states that only advance the commit index.
    """

    end: int
    """The offset after it."""
    entries: range
    """Their indexes."""
    term: int
    crc: int
    """The checksum of its last record."""
    state: bytes
    """The data of its last hard state; empty if it has none."""


class Padded(mmap):
    """A mapped file that is known to contain only zeros from the offset `zeros_from` on, so that part need not be read."""

    zeros_from: int
    omitted: Mapping[int, Omitted] = MappingProxyType({})
    """By their offset. The file has zeros in their place."""


type Content = bytes | mmap
"""A complete segment, including its trailing zeros. A mapped one need not fit in memory."""


def release(content: Content) -> None:
    """Drop a mapped file's pages from this process's resident memory. They are mapped again when they are read."""
    if isinstance(content, Padded) and not content.closed:
        content.madvise(MADV_DONTNEED)


type RecordFields = tuple[int, int, bytes]
"""Type, checksum and data of a record."""
type EntryFields = tuple[int, int, int, bytes]
"""Index, term, type and data of an entry."""
type StateFields = tuple[int, int, int]
"""Term, vote and commit index of a hard state."""

# The first eight bytes of a record, little-endian: tag 1 with a one-byte type, then tag 2 with a five-byte checksum
# (true of 15 in 16 checksums). Of each varint byte, only the continuation bit is compared.
_MASK, _LAYOUT = 0x80808080_80FF80FF, 0x00808080_80100008
_FIRST, _SECOND, _THIRD = 0x08, 0x10, 0x18  # tags of the varint fields 1 to 3
_ENTRY_DATA, _RECORD_DATA = 0x22, 0x1A
_PREFIX_SIZE = 16
_two_numbers = struct.Struct("<QQ").unpack_from
_state_layout = re.compile(rb"(\x08%b\x10%b\x18)%b" % ((NUMBER,) * 3)).fullmatch


def read_record(content: Content, at: int, end: int) -> RecordFields:
    """Decode the record between two offsets of a segment. Raises DataError if it is malformed."""
    if end - at >= _PREFIX_SIZE:
        low, high = _two_numbers(content, at)
        if low & _MASK == _LAYOUT and high & 0xFF == _RECORD_DATA:
            # The data size is a varint of one to three bytes. Records over two megabytes go to the general parser.
            if not high & 0x8000:
                size, begin = high >> 8 & 0x7F, at + 10
            elif not high & 0x80_0000:
                size, begin = high >> 8 & 0x7F | high >> 9 & 0x3F80, at + 11
            elif not high & 0x8000_0000:
                size, begin = high >> 8 & 0x7F | high >> 9 & 0x3F80 | high >> 10 & 0x1F_C000, at + 12
            else:
                size, begin = 0, 0
            if begin + size == end:
                crc = (
                    low >> 24 & 0x7F
                    | low >> 25 & 0x3F80
                    | low >> 26 & 0x1F_C000
                    | low >> 27 & 0xFE0_0000
                    | low >> 28 & 0x7_F000_0000
                )
                return low >> 8 & 0x7F, crc, content[begin:end]
    message = parse(content[at:end])
    return message.number(1), message.number(2), message.bytes(3)


def read_entry(buffer: bytes) -> EntryFields:
    """Decode the entry in a record's data. Raises DataError if it is malformed."""
    try:
        kind = at = 0
        if buffer[0] == _FIRST:  # etcd 3.7 omits the type of a normal entry
            kind, at = buffer[1], 2
        if kind < 0x80 and buffer[at] == _SECOND:
            term = buffer[at + 1]
            at += 2
            if term > 0x7F:
                term, at = _varint(buffer, at - 1)
            if buffer[at] == _THIRD:
                index, at = _varint(buffer, at + 1)
                if buffer[at] == _ENTRY_DATA:
                    size, at = _varint(buffer, at + 1)
                    if at + size == len(buffer):
                        return index, term, kind, buffer[at:]
    except IndexError:
        pass  # a leader's first entry, which has no data, or a truncated entry
    message = parse(buffer)
    return message.number(3), message.number(2), message.number(1), message.bytes(4)


def read_state(buffer: bytes) -> StateFields:
    """Decode the raftpb.HardState in a record's data. Raises DataError if it is malformed."""
    if match := _state_layout(buffer):
        term, vote = _term_and_vote(match[1])
        return term, vote, _varint(buffer, match.end(1))[0]
    message = parse(buffer)
    return message.number(1), message.number(2), message.number(3)


@lru_cache(maxsize=64)
def _term_and_vote(prefix: bytes) -> tuple[int, int]:
    """Decode the start of a hard state, which changes only with an election."""
    term, at = _varint(prefix, 1)
    return term, _varint(prefix, at + 1)[0]


def _varint(buffer: bytes, at: int) -> tuple[int, int]:
    """Return a varint and the offset after it. Raises IndexError if it is truncated or longer than ten bytes."""
    value = buffer[at]
    at += 1
    if value < 0x80:
        return value, at
    byte = buffer[at]
    at += 1
    if byte < 0x80:
        return value & 0x7F | byte << 7, at
    value = value & 0x7F | (byte & 0x7F) << 7
    for shift in (14, 21, 28, 35, 42, 49, 56, 63):
        byte = buffer[at]
        at += 1
        if byte < 0x80:
            return (value | byte << shift) & 0xFFFFFFFF_FFFFFFFF, at
        value |= (byte & 0x7F) << shift
    raise IndexError


def used_bytes(content: Content) -> int:
    """Return the offset from which a segment is known to contain only zeros; its length if none is known."""
    return content.zeros_from if isinstance(content, Padded) else len(content)


def omitted_runs(content: Content) -> Mapping[int, Omitted]:
    """Return what a copy of a segment lacks, by offset."""
    return content.omitted if isinstance(content, Padded) else {}
