"""Fill the WAL of a stopped member with small writes, which etcd applies when it starts.

Clients would take many minutes to send them. Each entry is followed by a hard state, as with a single client.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from bench import sizes
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal.log import METADATA, LogReader
from requorum.etcd.storage.wal.segment import CRC, ENTRY, STATE, crc32c, encode_record

KEYS = 10_000
_SEGMENT_BYTES = 64_000_000
_COMPACTION_EVERY = 500_000


def extend(wal: Path, segments: float) -> None:
    """Append committed entries to a WAL with one segment, until it fills this many."""
    [path] = wal.glob("*.wal")
    content = path.read_bytes()
    log, _ = LogReader(None).read([(path.name, content)])
    crc, sequence, records = log.end.crc, 0, bytearray(content[: log.end.offset])

    def append(kind: int, data: bytes) -> None:
        nonlocal crc
        crc = crc32c(data, crc)
        records.extend(encode_record(kind, data, crc))

    for index, request in enumerate(_requests(), log.last_index + 1):
        header = encode_field(100, encode(1 << 62 | index))
        append(ENTRY, encode(0, log.term, index, request + header))
        append(STATE, state := encode(log.term, log.vote, index))
        if sequence + len(records) / _SEGMENT_BYTES >= segments and len(records) < _SEGMENT_BYTES:
            break
        if len(records) >= _SEGMENT_BYTES:
            path.write_bytes(records)
            records.clear()
            sequence += 1
            path = wal / f"{sequence:016x}-{index + 1:016x}.wal"
            append(CRC, b"")
            append(METADATA, encode(log.node_id, log.cluster_id))
            append(STATE, state)
    path.write_bytes(records.ljust(_SEGMENT_BYTES, b"\0"))


def _requests() -> Iterator[bytes]:
    """Yield plain puts and Kubernetes' conditional updates in turns, with a compaction now and then."""
    for number in range(1 << 32):
        key, revision = sizes.key(number % KEYS), number + 2
        put = encode(key, b"%032d" % number)
        if number % 2:
            changed = revision - KEYS if number >= KEYS else 0
            compare = encode_field(2, 2) + encode_field(3, key) + encode_field(6, changed)
            yield encode_field(6, encode(compare, encode_field(2, put), encode(encode(key))))
        else:
            yield encode_field(4, put)
        if number and not number % _COMPACTION_EVERY:
            yield encode_field(7, encode(revision - _COMPACTION_EVERY // 2))
