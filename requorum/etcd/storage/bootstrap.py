"""Distinguish the original cluster from one that was bootstrapped again by hosts that lost their data.

Both have the same member and cluster IDs, so only their WAL entries differ. Source: etcd's etcdserver/server.go
(publish, updateClusterVersion), raft_internal.proto and pkg/idutil/id.go.
"""

import re
from array import array
from bisect import bisect_left
from collections.abc import Iterator, MutableMapping
from dataclasses import dataclass, field
from zlib import crc32

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.leases import Renewals
from requorum.etcd.storage.protobuf import as_varint, parse
from requorum.etcd.storage.wal.removal import OWN_REQUEST

HOUSEKEEPING = frozenset({1, 10, 100, 1300, 1301, 1302})
"""The fields of InternalRaftRequest that write no key: ID, header, cluster and member attributes, and alarms.

Alarms are included because listing them, as the survey does, adds an entry.
"""
_V2_WRITES = frozenset({b"PUT", b"POST", b"DELETE"})
V2_METHODS = _V2_WRITES | {b"GET", b"QGET", b"HEAD", b"SYNC"}
_HEADER = 100
_START = (1 << 48) - 1
"""The low six bytes of a request ID: the start time of the etcd process in milliseconds, times 256, plus a counter."""
_OWN_V2_PATH = b"/0/"
"""etcd keeps its members and version under this path of the v2 store. Client data is under /1 and /2."""
_ATTRIBUTES_PATH = re.compile(rb"/0/members/([0-9a-f]{1,16})/attributes")
_SET_ATTRIBUTES = 1301
"""A member announces its name and client URLs by a v2 write to that path or, in later releases, in this field."""
_ATTRIBUTES_TAG = as_varint(_SET_ATTRIBUTES << 3 | 2)
_WRITE_TAGS = (b"\x22", b"\x32")
"""The first byte of a put and of a transaction, which fill most of a WAL."""

EVERY = 32
"""One entry in this many is sampled. So are the first this many, because a new cluster has few entries."""


class Samples(MutableMapping[int, tuple[int, int]]):
    """A mapping from index to term and checksum, sorted by index. Each item takes twenty bytes.

    A gigabyte of WAL can have twenty million entries, so a dictionary would be too large.
    """

    def __init__(self) -> None:
        self._indexes, self._terms, self._checksums = array("Q"), array("Q"), array("I")

    def __setitem__(self, index: int, sample: tuple[int, int]) -> None:
        position = bisect_left(self._indexes, index) if self._indexes and index <= self._indexes[-1] else len(self)
        if position == len(self) or self._indexes[position] != index:
            for column in (self._indexes, self._terms, self._checksums):
                column.insert(position, 0)
        self._indexes[position], (self._terms[position], self._checksums[position]) = index, sample

    def __getitem__(self, index: int) -> tuple[int, int]:
        position = self._position(index)
        return self._terms[position], self._checksums[position]

    def __delitem__(self, index: int) -> None:
        position = self._position(index)
        for column in (self._indexes, self._terms, self._checksums):
            del column[position]

    def __iter__(self) -> Iterator[int]:
        return iter(self._indexes)

    def __len__(self) -> int:
        return len(self._indexes)

    def __repr__(self) -> str:
        return f"Samples({len(self)} entries)"

    def _position(self, index: int) -> int:
        position = bisect_left(self._indexes, index)
        if position == len(self) or self._indexes[position] != index:
            raise KeyError(index)
        return position


@dataclass(slots=True)
class BootstrapDetector:
    """Collect evidence from every entry of a WAL. Pass `visit` to `LogReader.read`."""

    wrote: bool = False
    """Some entry may be a client's v2 or v3 write. An entry that is not recognized counts as one."""
    samples: Samples = field(default_factory=Samples)
    """The term and checksum of some entries, by index."""
    last_start: int = 0
    """The latest start of an etcd process among the request IDs of the samples."""
    first_start: int = 0
    """The start of the etcd process that created the first sample with a request ID."""
    announced: set[int] = field(default_factory=set)
    """The members that have announced their name and client URLs, which they do at every start."""
    removal_index: int = 0
    """Where a recovery has appended deletions of its own; 0 if it has not, or if a leader has written since."""
    own_entries: set[int] = field(default_factory=set)
    """The indexes of all such deletions, including those of earlier recoveries."""
    renewals: Renewals = field(default_factory=Renewals)

    def visit(self, index: int, term: int, kind: int, data: bytes) -> None:
        self.renewals.visit(index, term, data)
        if not kind and data.startswith(OWN_REQUEST):  # An old peer may have another entry here, so it is no sample.
            self.removal_index, self.wrote = self.removal_index or index, True
            self.own_entries.add(index)
            return
        if not kind:
            self.removal_index = 0
        if index % EVERY == 0 or index <= EVERY:
            self.samples[index] = (term, crc32(data))
            start = 0 if kind else _process_start(data)
            self.first_start, self.last_start = self.first_start or start, max(self.last_start, start)
        if not kind and data[:1] not in _WRITE_TAGS and (member := _announced_member(data)):
            self.announced.add(member)
        self.wrote = self.wrote or _may_write(kind, data)


def _process_start(data: bytes) -> int:
    """Return when the etcd process that created a request started, from the request's ID; 0 if it has none."""
    try:
        request = parse(data)
        return (request.number(1) or parse(request.bytes(_HEADER)).number(1)) & _START
    except DataError:
        return 0


def _announced_member(data: bytes) -> int:
    """Return the ID of the member whose attributes an entry sets; 0 for any other entry."""
    if _ATTRIBUTES_TAG not in data and b"/attributes" not in data:  # much faster than parsing every entry
        return 0
    try:
        request = parse(data)
        if request.bytes(2) in V2_METHODS:
            path = _ATTRIBUTES_PATH.fullmatch(request.bytes(3))
            return int(path[1], 16) if path else 0
        return parse(request.bytes(_SET_ATTRIBUTES)).number(1)
    except DataError:
        return 0


def _may_write(kind: int, data: bytes) -> bool:
    if kind or not data:  # a membership change, or a new leader's empty entry
        return False
    try:
        request = parse(data)
    except DataError:
        return True
    if request.bytes(2) in V2_METHODS:
        return request.bytes(2) in _V2_WRITES and not request.bytes(3).startswith(_OWN_V2_PATH)
    return not request.numbers.keys() | request.repeated.keys() <= HOUSEKEEPING
