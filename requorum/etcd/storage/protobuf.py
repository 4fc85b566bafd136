"""A minimal protobuf reader for the few fields needed from raftpb, walpb, mvccpb and etcdserverpb."""

import re
from dataclasses import dataclass, field
from functools import lru_cache

from requorum.etcd.storage.errors import DataError

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
NUMBER = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
"""The regular expression for a varint."""
after_key = re.compile(rb"\x10(%b)\x18(%b)\x20(%b)(?:\x2a(%b))?" % ((NUMBER,) * 4)).match
"""The two revisions, the version and the length of the value in an mvccpb.KeyValue. etcd leaves out an empty value."""
only_lease = re.compile(rb"\x30(%b)" % NUMBER).fullmatch
_MAX_NUMBERS = 1 << 15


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


class _Numbers(dict[bytes, int]):
    def __missing__(self, encoded: bytes) -> int:
        if len(self) >= _MAX_NUMBERS:
            self.clear()
        return self.setdefault(encoded, varint(encoded, 0)[0])


DECODED = _Numbers()
"""The value of any varint. A lookup is faster than the call of a cached function."""


@dataclass(slots=True)  # a frozen one is several times slower to create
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


def decode_key_value(record: bytes) -> tuple[bytes, int, int, int, bytes, int]:
    """Return the arguments of `encode_key_value` for a record. Raises DataError if it is malformed.

    The layout that etcd writes is recognized at once. Anything else goes to `parse`, so results and errors are the same.
    """
    size = len(record)
    key_end = record[1] + 2 if size > 1 and record[0] == 0x0A and record[1] < 0x80 else size
    if match := after_key(record, key_end):
        created, revision, version, length = match.groups(b"\0")
        start = match.end()
        end = start + DECODED[length]
        lease = only_lease(record, end) if end < size else None
        if end == size or lease:
            lease_id = signed(DECODED[lease[1]]) if lease else 0
            return record[2:key_end], DECODED[created], DECODED[revision], DECODED[version], record[start:end], lease_id
    message = parse(record)
    number = message.number
    return message.bytes(1), number(2), number(3), number(4), message.bytes(5), signed(number(6))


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
