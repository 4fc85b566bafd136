"""Write a WAL as etcd does, for cases that are hard to record from a real member."""

import struct
from collections.abc import Sequence

from requorum.etcd.storage.wal.decode import Content
from requorum.etcd.storage.wal.log import Entries, Log, LogReader, Visitor
from requorum.etcd.storage.wal.segment import crc32c

FIRST = f"{0:016x}-{0:016x}.wal"


def read_log(segments: Sequence[tuple[str, Content]], visit: Visitor | None = None) -> Log:
    return read_entries(segments, None, visit)[0]


class Writer:
    """Builds one segment, for member 7 of cluster 8."""

    def __init__(self, crc: int = 0) -> None:
        self.content = b""
        self.crc = crc
        self.frame(b"\x08\x04\x10" + number(crc))
        self.record(1, field(1, 7) + field(2, 8))

    def frame(self, message: bytes) -> None:
        pad = -len(message) % 8
        self.content += struct.pack("<Q", len(message) | ((0x80 | pad) << 56 if pad else 0)) + message + bytes(pad)

    def record(self, kind: int, data: bytes) -> None:
        self.crc = crc32c(data, self.crc)
        self.frame(field(1, kind) + field(2, self.crc) + b"\x1a" + number(len(data)) + data)

    def entry(self, index: int, term: int, data: bytes = b"", kind: int = 0) -> None:
        self.record(2, field(1, kind) + field(2, term) + field(3, index) + b"\x22" + number(len(data)) + data)

    def state(self, term: int, commit: int) -> None:
        self.record(3, field(1, term) + field(2, 7) + field(3, commit))

    def snapshot(self, index: int, term: int) -> None:
        self.record(5, field(1, index) + field(2, term))

    def log(self, name: str = FIRST) -> Log:
        return read_log([(name, self.content + bytes(4096))])


def number(value: int) -> bytes:
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes([*out, value])


def field(tag: int, value: int) -> bytes:
    return bytes([tag << 3]) + number(value)


def snap_file(index: int, term: int, conf: bytes = bytes([0x08, 7])) -> tuple[str, bytes]:
    """Return the name and content of a Raft snapshot without a v2 store. `conf` is its ConfState."""
    metadata = bytes([0x0A, len(conf)]) + conf + field(2, index) + field(3, term)
    inner = bytes([0x12, len(metadata)]) + metadata
    return f"{term:016x}-{index:016x}.snap", field(1, crc32c(inner)) + bytes([0x12, len(inner)]) + inner


def read_entries(
    segments: Sequence[tuple[str, Content]], above: int | None, visit: Visitor | None = None
) -> tuple[Log, Entries]:
    return LogReader(above).read(segments, visit)
