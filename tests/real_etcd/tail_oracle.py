"""An independent WAL reader, used as the test oracle. Requorum's own reader would hide its bugs if it stopped early.

It implements only as much of etcd's formats (wal/encoder.go, wal/decoder.go, raft.proto) as a load of plain puts needs:
a WAL that starts at its first entry, with keys that match a pattern.
"""

import re
import struct
from collections.abc import Iterator
from pathlib import Path

ENTRY, CRC = 2, 4
FIRST = f"{0:016x}-{0:016x}.wal"
PLAIN = rb"w\d+-\d+"
"""The keys of the plain load, such as `w3-17`."""
_TABLE = [0] * 256
for _byte in range(256):
    _crc = _byte
    for _ in range(8):
        _crc = _crc >> 1 ^ (0x82F63B78 if _crc & 1 else 0)
    _TABLE[_byte] = _crc


def begins_with_first_entry(folder: Path) -> bool:
    """Return whether no segment of a `member/wal` directory was purged."""
    return (folder / FIRST).exists()


def keys_in_log(folder: Path, keys: bytes = PLAIN) -> set[str]:
    """Return the keys matching `keys` that valid records in a `member/wal` put, excluding overwritten entries."""
    # A PutRequest has a length-prefixed key and value. Accept a match only if the key has the stated length.
    put = re.compile(rb"\x0a(.)(" + keys + rb")\x12", re.DOTALL)
    return {key.decode() for text in _entries(folder) for size, key in put.findall(text) if size[0] == len(key)}


def v2_keys_in_log(folder: Path, keys: bytes) -> set[str]:
    """Like `keys_in_log`, for writes through the v2 API, whose paths etcd stores below `/1`."""
    put = re.compile(rb"\x12\x03PUT\x1a./1(" + keys + rb")", re.DOTALL)
    return {key.decode() for text in _entries(folder) for key in put.findall(text)}


def _entries(folder: Path) -> list[bytes]:
    """Return the data of each valid entry that no later entry has overwritten."""
    assert begins_with_first_entry(folder), "the log does not begin with its first entry"
    segments = sorted(folder.glob("*.wal"))
    found: dict[int, bytes] = {}
    crc = 0
    for segment in segments:
        for kind, wanted, data in _records(segment.read_bytes()):
            if kind != CRC:
                crc = _crc32c(crc, data)
            if crc != wanted:
                break  # torn
            if kind == ENTRY:
                entry = _fields(data)
                index, text = int(entry[3]), bytes(entry.get(4, b""))
                for overwritten in [one for one in found if one > index]:
                    del found[overwritten]
                found[index] = text
    return list(found.values())


def _records(log: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield the type, checksum and data of each record, up to the first incomplete one."""
    at = 0
    while at + 8 <= len(log) and (frame := struct.unpack_from("<Q", log, at)[0]):
        size, padding = frame & (1 << 56) - 1, frame >> 56 & 7 if frame >> 63 else 0
        if at + 8 + size > len(log):
            return
        record = _fields(log[at + 8 : at + 8 + size])
        yield int(record[1]), int(record.get(2, 0)), bytes(record.get(3, b""))
        at += 8 + size + padding


def _fields(message: bytes) -> dict[int, int | bytes]:
    """Parse a protobuf message that has only varint and length-delimited fields."""
    found: dict[int, int | bytes] = {}
    at = 0
    while at < len(message):
        tag, at = _varint(message, at)
        value, at = _varint(message, at)
        if tag & 7 == 2:
            found[tag >> 3] = message[at : at + value]
            at += value
        else:
            found[tag >> 3] = value
    return found


def _varint(message: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = message[at]
        value |= (byte & 127) << shift
        at, shift = at + 1, shift + 7
        if byte < 128:
            return value, at


def _crc32c(crc: int, data: bytes) -> int:
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 255]
    return crc ^ 0xFFFFFFFF
