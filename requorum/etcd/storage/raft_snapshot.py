"""Verify a Raft snapshot (`member/snap/TERM-INDEX.snap`), and read Raft's own membership from it.

Format, in 3.2 to 3.7: a snappb.Snapshot (crc, data) wraps a raftpb.Snapshot (data, metadata), and the metadata has the
ConfState. The data in between is the whole v2 store, so the membership is read from the two ends of the file.
"""

import base64
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from requorum.common.shell import sh
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse, varint
from requorum.etcd.storage.wal.segment import crc32c

NAME = re.compile(r"([0-9a-f]{16})-([0-9a-f]{16})\.snap")
_HEAD, _TAIL = 64, 32 << 10
"""Without v2 keys, a snapshot has only a few kilobytes, so the last bytes are the whole file."""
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
        return self.voters | self.learners


def command(snap_dir: str, wal_dir: str) -> str:
    """Return the command that prints one line for each of the newest snapshots: name, size, first bytes and last bytes.

    It then lists the names of the files in both directories that are not empty, one per line.
    """
    return sh(t"""cd {snap_dir} || exit 1
for snap in $(ls | grep '^[0-9a-f]*-[0-9a-f]*[.]snap$' | sort | tail -n {_NEWEST:raw}); do
  size=$(stat -c %s "$snap") || continue
  echo "$snap $size $(head -c {_HEAD:raw} "$snap" | base64 -w0) $(tail -c {_TAIL:raw} "$snap" | base64 -w0)"
done
find -L . {wal_dir} -maxdepth 1 -ignore_readdir_race -type f -size +0 -printf '%f\\n'""")


def newest(output: str, settled: int) -> ConfState | None:
    """Return the newest readable snapshot in the output of `command` whose index is known to be committed."""
    snapshots = []
    for line in output.splitlines():
        with suppress(DataError, ValueError):  # etcd also ignores a damaged snapshot
            name, size, head, tail = line.split()
            snapshots.append(read(name, int(size), base64.b64decode(head), base64.b64decode(tail)))
    return max(
        (snapshot for snapshot in snapshots if snapshot.index <= settled),
        key=lambda snapshot: snapshot.index,
        default=None,
    )


def file_name(term: int, index: int) -> str:
    return f"{term:016x}-{index:016x}.snap"


def whole_file(output: str, name: str) -> bytes | None:
    """Return the content of a snapshot, if the output of `command` has all of it."""
    match = re.search(rf"^{re.escape(name)} (\d+) \S* (\S*)$", output, re.MULTILINE)
    return base64.b64decode(match[2]) if match and int(match[1]) <= _TAIL else None


def has_valid_checksum(size: int, head: bytes, rest: Iterable[bytes] = ()) -> bool:
    """Return whether a snapshot is complete and matches its checksum. `head` and `rest` are its blocks."""
    try:
        expected, at = _read_envelope(head, size)
    except DataError:
        return False
    crc = crc32c(head[at:])
    for block in rest:
        crc = crc32c(block, crc)
    return crc == expected != 0


def read(name: str, size: int, head: bytes, tail: bytes) -> ConfState:
    """Return the membership, given a snapshot's name, size, first bytes and last bytes. Raises DataError."""
    match = NAME.fullmatch(name)
    if not match:
        raise DataError(f"expected a snapshot like {0:016x}-{0:016x}.snap, found {name!r}")
    if len(tail) == size and not has_valid_checksum(size, tail):
        raise DataError(f"{name} does not match its checksum")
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


def _read_envelope(head: bytes, size: int) -> tuple[int, int]:
    """Return the stored checksum, and the offset of the bytes that it covers. Raises DataError."""
    tag, at = varint(head, 0)
    if tag != 0x08:
        raise DataError("expected a checksum first")
    crc, at = varint(head, at)
    outer, at = varint(head, at)
    length, at = varint(head, at)
    if outer != 0x12 or at + length != size:
        raise DataError(f"expected a snapshot of {size} bytes, found {at + length}")
    return crc, at


def _metadata_offset(head: bytes, size: int) -> int:
    _, at = _read_envelope(head, size)
    if head[at : at + 1] != b"\x0a":
        return at
    length, at = varint(head, at + 1)
    return at + length


def _members(conf_state: bytes) -> tuple[frozenset[int], frozenset[int]]:
    """Return the voters and learners of a raftpb.ConfState. Raises DataError during a joint configuration change."""
    ids_by_field: dict[int, set[int]] = {1: set(), 2: set(), 5: set()}
    at = 0
    while at < len(conf_state):
        tag, at = varint(conf_state, at)
        value, at = varint(conf_state, at)
        if tag & 7 or tag >> 3 not in ids_by_field:  # etcd makes one change at a time
            raise DataError(f"expected voters and learners, found field {tag >> 3}")
        ids_by_field[tag >> 3].add(value)
    return frozenset(ids_by_field[1]), frozenset(ids_by_field[2])
