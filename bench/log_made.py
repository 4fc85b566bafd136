"""Generate a WAL as etcd writes it under load: puts, usually each followed by the commit index."""

import struct
from collections.abc import Iterator
from itertools import accumulate
from pathlib import Path

from requorum.etcd.storage.protobuf import as_varint
from requorum.etcd.storage.wal.segment import crc32c

ENTRY, STATE = 2, 3  # record types
AT_ONCE = 1 << 20
"""The number of bytes of a segment that are generated at a time."""
TERM, VOTE = 3, 0x8E9E05C52164694D


def text(tag: int, value: bytes) -> bytes:
    """Encode a protobuf bytes field."""
    return as_varint(tag << 3 | 2) + as_varint(len(value)) + value


def write_log(folder: Path, *, segments: int, size: int, value: int, commits: bool) -> int:
    """Write segments of about `size` bytes with puts of `value` bytes, and return the index of the last entry.

    The segments have no trailing zeros. With `commits`, a hard state follows each entry; otherwise all are uncommitted.
    """
    crc, index = 0, 0
    for segment in range(segments):
        name = f"{segment:016x}-{index + 1 if segment else 0:016x}.wal"
        with (folder / name).open("wb") as file:
            metadata = b"\x08" + as_varint(VOTE) + b"\x10" + as_varint(0x27AAB2C53BB8B0A1)
            file.write(_frame(b"\x08\x04\x10" + as_varint(crc)))
            crc = crc32c(metadata, crc)
            file.write(_frame(_record(1, crc, metadata)))
            while file.tell() < size:
                count = max(1, AT_ONCE // (value + 100))
                bodies = list(_bodies(index + 1, count, value, commits))
                index += count
                kinds = (ENTRY, STATE) * count if commits else (ENTRY,) * count
                sums = list(accumulate(bodies, lambda before, body: crc32c(body, before), initial=crc))[1:]
                crc = sums[-1]
                file.write(b"".join(_frame(_record(*fields)) for fields in zip(kinds, sums, bodies, strict=True)))
    return index


def _bodies(first: int, count: int, value: int, commits: bool) -> Iterator[bytes]:
    """Yield the record data of each entry, each followed by that of a hard state if `commits` is set."""
    term = b"\x10" + as_varint(TERM)
    for index in range(first, first + count):
        put = text(1, b"/registry/pods/%08d" % index) + text(2, b"v" * value)
        request = text(4, put) + text(100, b"\x08" + as_varint(index))
        yield b"\x08\x00" + term + b"\x18" + as_varint(index) + text(4, request)
        if commits:
            yield b"\x08" + as_varint(TERM) + b"\x10" + as_varint(VOTE) + b"\x18" + as_varint(index)


def _record(kind: int, crc: int, data: bytes) -> bytes:
    return b"\x08" + as_varint(kind) + b"\x10" + as_varint(crc) + text(3, data)


def _frame(message: bytes) -> bytes:
    pad = -len(message) % 8
    return struct.pack("<Q", len(message) | ((0x80 | pad) << 56 if pad else 0)) + message + bytes(pad)
