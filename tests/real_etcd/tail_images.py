"""Build disk images from a killed member, with the WAL damage that a power loss can cause."""

import random
import shutil
import struct
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from requorum.etcd.storage.protobuf import as_varint, parse
from requorum.etcd.storage.wal.log import ENTRY, STATE
from requorum.etcd.storage.wal.segment import SECTOR, crc32c, records


@dataclass(frozen=True)
class SegmentRecord:
    """One WAL record and its offset in the segment."""

    at: int
    type: int
    data: bytes


class Newest:
    """The newest segment of a member's WAL, parsed into records."""

    def __init__(self, member: Path) -> None:
        self.wal = member / "member/wal"
        self.path = sorted(self.wal.glob("*.wal"))[-1]
        self.content = self.path.read_bytes()
        self.pieces: list[SegmentRecord] = []
        found = records(self.path.name, self.content, None, newest=True)
        while True:
            try:
                record = next(found)
            except StopIteration as stop:
                self.end = stop.value.end
                return
            self.pieces.append(SegmentRecord(record.at, record.type, record.data))

    def write(self, content: bytes, size: int | None = None) -> None:
        self.path.write_bytes(content.ljust(len(self.content) if size is None else size, b"\0"))

    @property
    def after_last_entry(self) -> int:
        """The offset after the last entry, which etcd has synced. A later hard state that only commits is not synced."""
        entries = [i for i, piece in enumerate(self.pieces) if piece.type == ENTRY]
        if not entries or entries[-1] + 1 == len(self.pieces):
            return self.end
        return self.pieces[entries[-1] + 1].at


def _cut_after_sync(new: Newest, rng: random.Random) -> None:
    new.write(new.content[: new.after_last_entry])


def _without_commits(new: Newest, rng: random.Random) -> None:
    """Drop the last hard states that only advanced the commit index, but keep the records after them."""
    states = [i for i, piece in enumerate(new.pieces) if piece.type == STATE]
    count = rng.randrange(1, 13)
    gone = set()
    for before, at in pairwise(states):
        one, two = parse(new.pieces[before].data), parse(new.pieces[at].data)
        if (one.number(1), one.number(2)) == (two.number(1), two.number(2)):
            gone.add(at)
    new.write(_chained([piece for i, piece in enumerate(new.pieces) if i not in set(sorted(gone)[-count:])], new))


def commit_below(member: Path, index: int) -> None:
    """Remove every hard state that commits the entry `index`."""
    new = Newest(member)
    new.write(_chained([one for one in new.pieces if one.type != STATE or parse(one.data).number(3) < index], new))


def _chained(pieces: list[SegmentRecord], new: Newest) -> bytes:
    """Return a segment with these records and a recomputed checksum chain."""
    (frame,) = struct.unpack_from("<Q", new.content)
    first = parse(new.content[8 : 8 + (frame & ((1 << 56) - 1))])
    crc = first.number(2)
    out = _framed(b"\x08\x04\x10" + as_varint(crc))
    for piece in pieces:
        crc = crc32c(piece.data, crc)
        data = b"\x1a" + as_varint(len(piece.data)) + piece.data
        out += _framed(b"\x08" + as_varint(piece.type) + b"\x10" + as_varint(crc) + data)
    return out


def _framed(message: bytes) -> bytes:
    padding = -len(message) % 8
    return struct.pack("<Q", len(message) | ((0x80 | padding) << 56 if padding else 0)) + message + bytes(padding)


def _cut_anywhere(new: Newest, rng: random.Random) -> None:
    """Cut the WAL at a random byte of its last kilobytes. The rest is zeroed or truncated."""
    at = new.end - rng.randrange(min(new.end, 3000))
    new.write(new.content[:at], None if rng.random() < 0.7 else at)


def _sectors_zeroed(new: Newest, rng: random.Random) -> None:
    """Zero some of the last sectors, as if they had never been written."""
    content = bytearray(new.content)
    last = (new.end - 1) // SECTOR
    for sector in rng.sample(range(max(0, last - 5), last + 1), rng.randrange(1, 4)):
        content[sector * SECTOR : (sector + 1) * SECTOR] = bytes(SECTOR)
    new.write(bytes(content))


def _as_killed(new: Newest, rng: random.Random) -> None:
    pass


def _append_garbage(new: Newest, rng: random.Random) -> None:
    """Append a partial record, or old disk contents, after the end of the WAL."""
    at = new.after_last_entry
    torn = new.content[at : at + rng.randrange(1, 40)]
    new.write(new.content[:at] + torn + bytes(rng.randrange(0, 600)) + rng.randbytes(rng.choice((0, 0, 100))))


KINDS: dict[str, Callable[[Newest, random.Random], None]] = {
    "as killed": _as_killed,
    "cut after the last synced entry": _cut_after_sync,
    "last commit-only records removed": _without_commits,
    "cut at any byte": _cut_anywhere,
    "sectors of the tail zeroed": _sectors_zeroed,
    "a torn record, or garbage, behind the tail": _append_garbage,
}


def image(member: Path, to: Path, kind: str, rng: random.Random, database: Path | None = None) -> Path:
    """Return a damaged copy of a member's data. `database`, if given, is an older database that replaces its own."""
    shutil.copytree(member, to, ignore=shutil.ignore_patterns("*.tmp"))
    if database is not None:
        shutil.copyfile(database, to / "member/snap/db")
    KINDS[kind](Newest(to), rng)
    return to
