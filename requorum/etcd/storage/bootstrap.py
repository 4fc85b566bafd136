"""What tells a cluster that emptied hosts have founded from the one that was there before: its entries.

Both have the same IDs. Source: etcd's etcdserver/server.go (publish, updateClusterVersion), raft_internal.proto, and
pkg/idutil/id.go.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from zlib import crc32

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.wal.samples import Samples

HOUSEKEEPING = frozenset({1, 10, 100, 1300, 1301, 1302})
"""Fields of etcd's InternalRaftRequest that write no key: ID, header, and what members publish of themselves.

And alarms: a survey asks for them, which leaves an entry."""
_V2_WRITES = frozenset({b"PUT", b"POST", b"DELETE"})
V2_METHODS = _V2_WRITES | {b"GET", b"QGET", b"HEAD", b"SYNC"}
_HEADER = 100
_START = (1 << 48) - 1
"""In the ID of a request, below two bytes of the member's: when its etcd had started, in ms * 256, and a counter on top."""
_OWN_V2_PATH = b"/0/"
"""Below it etcd keeps the members and its version in the v2 store; what clients write lies below /1 and /2."""

EVERY = 32
"""Of so many entries one is kept as a sample, and all of the first ones: a new cluster has few."""


@dataclass(slots=True)
class BootstrapDetector:
    """Is shown every entry of a log, in the order of the file (`read_entries`).

    `wrote`: some entry may write for a client, by the v2 or the v3 API; what is not sure to write nothing counts.
    `samples`: term and checksum of some entries, by index. `last_start`: the latest start of an etcd that any of them tells.
    """

    wrote: bool = False
    samples: Samples = field(default_factory=Samples)
    last_start: int = 0

    def see(self, index: int, term: int, kind: int, data: bytes) -> None:
        """One more entry."""
        if index % EVERY == 0 or index <= EVERY:
            self.samples[index] = (term, crc32(data))
            self.last_start = max(self.last_start, 0 if kind else _started(data))
        self.wrote = self.wrote or _may_write(kind, data)


def _started(data: bytes) -> int:
    """When the etcd started that made this request, as its ID says; 0 where it says nothing."""
    try:
        request = parse(data)
        return (request.number(1) or parse(request.bytes(_HEADER)).number(1)) & _START
    except DataError:
        return 0


def _may_write(kind: int, data: bytes) -> bool:
    if kind or not data:  # a change of the membership, or a new leader's empty entry
        return False
    try:
        request = parse(data)
    except DataError:
        return True
    if request.bytes(2) in V2_METHODS:
        return request.bytes(2) in _V2_WRITES and not request.bytes(3).startswith(_OWN_V2_PATH)
    return not request.numbers.keys() | request.repeated.keys() <= HOUSEKEEPING
