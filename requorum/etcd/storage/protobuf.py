"""A minimal protobuf reader for the few fields needed from raftpb, walpb, mvccpb and etcdserverpb."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache

from requorum.etcd.storage.errors import DataError

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
"""The regular expression for a varint."""


def varint(buffer: bytes, at: int) -> tuple[int, int]:
    """Return the varint at an offset, and the offset after it. Raises DataError if it is truncated or too long."""
    value = shift = 0
    while at < len(buffer) and shift < 70:
        byte = buffer[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & 0xFFFFFFFFFFFFFFFF, at
        shift += 7
    raise DataError(f"expected a protobuf number at byte {at}, found the end of the message or more than ten bytes")


@dataclass(frozen=True, slots=True)
class Message:
    numbers: dict[int, int] = field(default_factory=dict)
    """The last value of each varint field."""
    repeated: dict[int, list[bytes]] = field(default_factory=dict)
    """All values of each length-delimited or fixed-size field."""

    def number(self, tag: int) -> int:
        """Return a varint field; 0 if it is absent, as in protobuf."""
        return self.numbers.get(tag, 0)

    def bytes(self, tag: int) -> bytes:
        """Return the last value of a bytes field; empty if it is absent."""
        values = self.repeated.get(tag)
        return values[-1] if values else b""


@lru_cache(maxsize=4096)  # Tags, sizes and revisions repeat from one record to the next.
def as_varint(value: int) -> bytes:
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


def encode_field(tag: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return as_varint(tag << 3) + as_varint(value)
    return as_varint(tag << 3 | BYTES) + as_varint(len(value)) + value


def encode(*values: int | bytes) -> bytes:
    """Encode a message whose fields are numbered from 1."""
    return b"".join(encode_field(tag, value) for tag, value in enumerate(values, 1))


def encode_key_value(key: bytes, created: int, revision: int, version: int, value: bytes, lease: int) -> bytes:
    """Encode an mvccpb.KeyValue. Like etcd, leave out an empty value and the lease 0."""
    encoded = encode(key, created, revision, version)
    if value:
        encoded += encode_field(5, value)
    if lease:
        # A lease ID can be negative, and protobuf encodes that as an unsigned number.
        encoded += encode_field(6, lease % (1 << 64))
    return encoded


def signed(value: int) -> int:
    """Interpret a varint as a signed 64-bit number. Clients may choose negative lease IDs, for example."""
    return value - (1 << 64) if value >> 63 else value


def parse(buffer: bytes) -> Message:
    """Decode one message. Raises DataError if it is malformed."""
    numbers: dict[int, int] = {}
    repeated: dict[int, list[bytes]] = {}
    at, end = 0, len(buffer)
    while at < end:
        tag = buffer[at]
        if tag < 0x80:  # almost every tag is one byte
            at += 1
        else:
            tag, at = varint(buffer, at)
        wire = tag & 7
        if wire == VARINT:
            numbers[tag >> 3], at = varint(buffer, at)
            continue
        if wire == BYTES:
            if at < end and (size := buffer[at]) < 0x80:
                at += 1
            else:
                size, at = varint(buffer, at)
        elif wire in (FIXED64, FIXED32):
            size = 8 if wire == FIXED64 else 4
        else:
            raise DataError(f"expected a protobuf field, found wire type {wire} before byte {at}")
        if at + size > end:
            raise DataError(f"expected {size} bytes of a protobuf field at byte {at}, found {end - at}")
        repeated.setdefault(tag >> 3, []).append(buffer[at : at + size])
        at += size
    return Message(numbers, repeated)
