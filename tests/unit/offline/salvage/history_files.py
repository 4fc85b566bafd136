"""Write the files of a member's history."""

import os
from collections import Counter
from pathlib import Path

from requorum.etcd.storage.descent import State
from requorum.etcd.storage.protobuf import encode_field
from requorum.offline.salvage.rescue.bolt_writer import write_database


def name_of(revision: int) -> bytes:
    return revision.to_bytes(8, "big") + b"_" + bytes(8)


def write(path: Path, keys: str, *, is_compacted: bool = False, index: int = 0, day: int = 1, users: int = 0) -> State:
    """Write the database that results from one put for each letter, and from so many changes of users."""
    versions: Counter[str] = Counter()
    records = []
    for position, key in enumerate(keys):
        versions[key] += 1
        fields = (key.encode(), keys.index(key) + 2, position + 2, versions[key], b"value")
        if not (is_compacted and key in keys[position + 1 :]):
            records.append((name_of(position + 2), b"".join(encode_field(*field) for field in enumerate(fields, 1))))
    meta = [(b"consistent_index", (index or len(keys) + 4).to_bytes(8, "big"))]
    if is_compacted:
        meta += [(mark, name_of(len(keys) + 1)) for mark in (b"finishedCompactRev", b"scheduledCompactRev")]
    path.parent.mkdir(parents=True, exist_ok=True)
    empty = dict.fromkeys(b"alarm auth authRoles authUsers cluster lease members members_removed".split(), ())
    auth = [(b"authRevision", (users + 1).to_bytes(8, "big"))]
    write_database(path, {b"key": records, b"meta": meta, **empty, b"auth": auth}, checksum=path.name != "db")
    os.utime(path, (day * 86400, day * 86400))
    return State.of(path.read_bytes())
