"""Receive the beginning of a WAL segment without its applied writes, and verify the checksums of those all the same.

Such writes fill a WAL, and the survey needs only a sample of them. A host has no fast CRC-32C, but the checksum is linear.
A record's data, between the checksum before it and its own, is a multiple of the CRC's polynomial. So is the exclusive or of
any number of them, at any shift. The host sends that sum as a proof, and a damaged record makes it fail the checksum.

abridge_wal.pl sends lines, each followed by the bytes that it announces:

    keep BYTES                                       records as they are in the segment
    omit BYTES ENTRIES LAST_INDEX TERM CRC STATE     a run that is left out, and its last hard state in hexadecimal
    proof BYTES                                      the end
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import IO

from requorum.etcd.storage.wal.decode import Omitted
from requorum.etcd.storage.wal.segment import MAX_RECORD, crc32c

BEGINNING = b"abridged\n"
"""The line before that output. After it come a line with the SHA-256 of the bytes that it covers, and the header."""

_LINE_BYTES = 300
_BYTES = re.compile(rb"(keep|proof) (\d+)\n")
_RUN = re.compile(rb"omit (\d+) (\d+) (\d+) (\d+) (\d+) ([0-9a-f]*)\n")
_SHA256 = re.compile(rb"[0-9a-f]{64}\n")
_ALL_ONES = 0xFFFFFFFF


class FailedProofError(Exception):
    """A record that was left out is damaged. Only the complete segment shows which."""


@dataclass(frozen=True, slots=True)
class Abridgement:
    length: int
    """How many bytes of the segment it covers."""
    sha256: str
    """The checksum of those on the host."""
    omitted: dict[int, Omitted]
    """By their offset."""

    @property
    def highest_index(self) -> int:
        return max((run.entries.stop - 1 for run in self.omitted.values() if run.entries), default=0)


def receive_abridged(stream: IO[bytes], write: Callable[[bytes, int], None]) -> Abridgement:
    """Read what follows BEGINNING, and write the kept bytes at their offsets. Raises FailedProofError and ValueError."""
    omitted = {}
    offset = 0
    while True:
        line = stream.readline(_LINE_BYTES)
        if run := _RUN.fullmatch(line):
            length, count, last_index, term, crc = map(int, run.groups()[:5])
            entries = range(last_index - count + 1, last_index + 1)
            omitted[offset] = Omitted(offset + length, entries, term, crc, bytes.fromhex(run[6].decode()))
            offset += length
            continue
        kind, content = _read_announced(stream, line)
        if kind == b"proof":
            break
        write(content, offset)
        offset += len(content)
    if crc32c(content, _ALL_ONES) != _ALL_ONES:  # etcd's checksum inverts its first and its last value.
        raise FailedProofError
    line = stream.readline(_LINE_BYTES)
    if not _SHA256.fullmatch(line):
        raise ValueError(f"expected the checksum of an abridged segment, found {line[:80]!r}")
    return Abridgement(offset, line.decode().strip(), omitted)


def _read_announced(stream: IO[bytes], line: bytes) -> tuple[bytes, bytes]:
    announced = _BYTES.fullmatch(line)
    if not announced or int(announced[2]) > 2 * MAX_RECORD:
        raise ValueError(f"expected a part of an abridged segment, found {line[:80]!r}")
    content = stream.read(int(announced[2]))
    if len(content) < int(announced[2]):
        raise ValueError(f"expected {int(announced[2])} bytes of an abridged segment, found {len(content)}")
    return announced[1], content
