"""Read Raft's own membership from a Raft snapshot (`member/snap/TERM-INDEX.snap`).

Format, in 3.2 to 3.7: a snappb.Snapshot (crc, data) wraps a raftpb.Snapshot (data, metadata), and the metadata has the
ConfState. The data in between is the whole v2 store, so only the two ends of the file are read. The checksum is not
verified. Instead, the file's name, its lengths and the index in it must agree.
"""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse, varint
from requorum.etcd.versions import capabilities

_NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.snap")
_HEAD, _TAIL = 64, 2048
_NEWEST = 5
"""The number of snapshots to read. etcd keeps as many by default (`--max-snapshots`)."""


@dataclass(frozen=True, slots=True)
class ConfState:
    """Raft's voters and learners after the entry `index`. Changes that etcd rejected are not included."""

    index: int
    voters: frozenset[int]
    learners: frozenset[int]

    @property
    def ids(self) -> frozenset[int]:
        """The IDs of all members."""
        return self.voters | self.learners


def command(snap_dir: str) -> str:
    """Return the command that prints one line for each of the newest snapshots: name, size, first bytes and last bytes.

    It then lists the databases that were received with snapshots from a leader, one per line.
    """
    return f"""cd {shlex.quote(snap_dir)} || exit 1
for snap in $(ls | grep '^[0-9a-f]*-[0-9a-f]*[.]snap$' | sort | tail -n {_NEWEST}); do
  size=$(stat -c %s "$snap") || continue
  echo "$snap $size $(head -c {_HEAD} "$snap" | base64 -w0) $(tail -c {_TAIL} "$snap" | base64 -w0)"
done
ls | grep '^[0-9a-f]*[.]snap[.]db$' || :"""


def newest(output: str, settled: int) -> ConfState | None:
    """Return the newest readable snapshot in the output of `command` whose index is known to be committed."""
    return max(_readable(output.splitlines(), settled), key=lambda found: found.index, default=None)


def missing(output: str, term: int, index: int, version: str, *, received: bool) -> str:
    """Return the name of a file that etcd needs to start and that the output of `command` lacks; empty if none.

    `term` and `index` identify the newest snapshot in the WAL, which is ahead of the database. etcd starts
    from that snapshot and replaces the database with `INDEX.snap.db` (`recoverSnapshotBackend`). If the snapshot file
    is missing, it starts from an older one and replays the WAL. That does not work if the snapshot was `received` from
    a leader, because the WAL lacks the entries below it. From `version` 3.7 on, etcd does not read that file.
    """
    reads_file = not capabilities(version).ignores_snap_files
    if reads_file and all(found.index != index for found in _readable(output.splitlines(), index)):
        return f"{term:016x}-{index:016x}.snap" if received else ""
    database = f"{index:016x}.snap.db"
    return "" if database in output.splitlines() else database


def _readable(lines: Iterable[str], settled: int) -> list[ConfState]:
    found = []
    for line in lines:
        try:
            name, size, head, tail = line.split()
            one = read(name, int(size), base64.b64decode(head), base64.b64decode(tail))
        except (DataError, ValueError, IndexError):  # etcd also ignores a damaged snapshot
            continue
        if one.index <= settled:
            found.append(one)
    return found


def read(name: str, size: int, head: bytes, tail: bytes) -> ConfState:
    """Return the membership, given a snapshot's name, size, first bytes and last bytes. Raises DataError."""
    match = _NAME.fullmatch(name)
    if not match:
        raise DataError(f"expected a snapshot like {0:016x}-{0:016x}.snap, found {name!r}")
    at = _metadata_offset(head, size) - (size - len(tail))
    if at < 0:
        raise DataError(f"{name}: expected its metadata in the last {len(tail)} bytes")
    metadata = parse(parse(tail[at:]).bytes(2))
    term_and_index = (metadata.number(3), metadata.number(2))
    if term_and_index != (int(match[1], 16), int(match[2], 16)):
        raise DataError(f"{name}: expected the term and index of its name, found {term_and_index}")
    voters, learners = _members(metadata.bytes(1))
    if not voters:
        raise DataError(f"{name}: expected members, found none")
    return ConfState(term_and_index[1], voters, learners)


def _metadata_offset(head: bytes, size: int) -> int:
    """Return the offset of raftpb's metadata. Raises DataError."""
    crc, at = varint(head, 0)
    if crc != 0x08:
        raise DataError("expected a checksum first")
    _, at = varint(head, at)
    outer, at = varint(head, at)
    length, at = varint(head, at)
    if outer != 0x12 or at + length != size:
        raise DataError(f"expected a snapshot of {size} bytes, found {at + length}")
    if head[at] != 0x0A:
        return at
    length, at = varint(head, at + 1)
    return at + length


def _members(conf_state: bytes) -> tuple[frozenset[int], frozenset[int]]:
    """Return the voters and learners of a raftpb.ConfState. Raises DataError during a joint configuration change."""
    found: dict[int, set[int]] = {1: set(), 2: set(), 5: set()}
    at = 0
    while at < len(conf_state):
        tag, at = varint(conf_state, at)
        value, at = varint(conf_state, at)
        if tag & 7 or tag >> 3 not in found:  # etcd makes one change at a time
            raise DataError(f"expected voters and learners, found field {tag >> 3}")
        found[tag >> 3].add(value)
    return frozenset(found[1]), frozenset(found[2])
