"""Encode a hard state record exactly as etcd would write it to the WAL.

Source: etcd's wal/encoder.go and record.proto, and raftpb's HardState.
"""

from __future__ import annotations

import struct

from requorum.etcd.storage.protobuf import as_varint
from requorum.etcd.storage.wal.segment import STATE, crc32c


def state_record(term: int, vote: int, commit: int, crc: int) -> bytes:
    """Return a hard state record, with frame and padding, to append to a WAL whose running checksum is `crc`."""
    data = b"\x08" + as_varint(term) + b"\x10" + as_varint(vote) + b"\x18" + as_varint(commit)
    message = (
        b"\x08" + as_varint(STATE) + b"\x10" + as_varint(crc32c(data, crc)) + b"\x1a" + as_varint(len(data)) + data
    )
    padding = -len(message) % 8
    frame = len(message) | (0x80 | padding) << 56 if padding else len(message)
    return struct.pack("<Q", frame) + message + bytes(padding)
