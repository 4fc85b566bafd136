"""Write the WAL with which a sandbox etcd applies a member's entries to a database, and then stops.

Invariant: the sandbox never has a leader, because its second voter does not exist. A follower applies the committed
entries of its WAL and nothing else. It expires no lease and raises no alarm, however long it runs.

The WAL begins like the one that `snapshot restore` writes for these two voters. The member's entries follow with new
indexes. The last entry removes the sandbox from its cluster, so etcd saves its database and exits.
"""

import json
import uuid
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import BinaryIO

from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.etcd.storage.auth_store import ROOT
from requorum.etcd.storage.protobuf import encode, encode_field, parse
from requorum.etcd.storage.wal.conf_change import CONF_CHANGE, KINDS, read_changes
from requorum.etcd.storage.wal.log import METADATA, SNAPSHOT, Entry
from requorum.etcd.storage.wal.segment import CRC, ENTRY, crc32c, encode_record, state_record

SEGMENT = f"{0:016x}-{0:016x}.wal"
NAME = "scratch"
PEERS = {"absent": "http://127.0.0.1:2381", NAME: "http://127.0.0.1:2380"}
"""The absent voter is added first, so that the sandbox is never the only one."""

_TERM = 1
_PUT, _DELETE, _ALARM, _HEADER, _AUTHENTICATE = 4, 5, 10, 100, 1012
_ABOUT_THE_CLUSTER = frozenset((2, 1300, 1301, 1302, 9900))
"""The fields of v2 requests, and of those about versions and members' attributes. None of them changes a v3 key."""


@dataclass(frozen=True, slots=True)
class SandboxLog:
    size: int
    token: str
    """The cluster token. Each WAL has its own, because before 3.5 a restored database still lists its old members."""
    sandbox_id: int
    """A database that lists this member as removed has applied the whole WAL."""
    count: int
    """The number of the member's entries."""
    last_index: int
    """The original index of the last one; 0 if there were none."""
    member_ids: frozenset[int]
    """The members that they added, changed or removed."""


def may_change_data(entry: Entry) -> bool:
    """Return whether an entry may change keys, leases, users or alarms. Raises DataError if it is malformed."""
    if not _is_replayed(entry):
        return False
    request = parse(entry.data)
    if _ALARM in request.repeated:
        return parse(request.bytes(_ALARM)).number(1) != 0  # a health check only lists the alarms
    return _AUTHENTICATE not in request.repeated


def _is_replayed(entry: Entry) -> bool:
    return not entry.type and bool(entry.data) and _ABOUT_THE_CLUSTER.isdisjoint(parse(entry.data).repeated)


def trial_entries(applied: int) -> list[Entry]:
    """Return the entries with which root writes a key and then deletes all keys. Each adds one revision."""
    # etcd accepts any revision of users that is not old.
    header = encode_field(_HEADER, encode(0, ROOT.encode(), 1 << 62))
    requests = (encode_field(_PUT, encode(b"trial")), encode_field(_DELETE, encode(b"\0", b"\0")))
    return [Entry(index, _TERM, 0, request + header) for index, request in enumerate(requests, applied + 1)]


def write_sandbox_log(
    file: BinaryIO, entries: Iterable[Entry], *, is_restored: bool, peers: Mapping[str, str] = PEERS
) -> SandboxLog:
    """Write the only segment. Raises DataError for a malformed entry.

    `is_restored` says that `snapshot restore` has prepared the data directory. Otherwise it has no Raft snapshot.
    """
    writer, token = _Writer(file.write), uuid.uuid4().hex
    ids = {name: initial_member_id([url], token) for name, url in peers.items()}
    writer.begin(ids[NAME], initial_cluster_id(ids.values()))
    for name, url in peers.items():
        member = json.dumps({"id": ids[name], "peerURLs": [url], "name": name}).encode()
        writer.add_entry(CONF_CHANGE, encode(0, KINDS.index("add"), ids[name], member))
    if is_restored:
        voters = b"".join(map(encode, sorted(ids.values())))
        writer.add_record(SNAPSHOT, encode(writer.index, _TERM, voters))
    count = last_index = 0
    members: set[int] = set()
    for entry in entries:
        count, last_index = count + 1, entry.index
        if entry.type:
            members.update(change.node_id for change in read_changes(entry.index, entry.term, entry.type, entry.data))
        elif _is_replayed(entry):
            writer.add_entry(0, entry.data)
    writer.add_entry(CONF_CHANGE, encode(0, KINDS.index("remove"), ids[NAME]))
    file.write(state_record(_TERM, 0, writer.index, writer.crc))
    return SandboxLog(file.tell(), token, ids[NAME], count, last_index, frozenset(members))


def encode_empty_log(member_id: int, cluster_id: int) -> bytes:
    """Return the records with which etcd creates the WAL of a member that joins a cluster."""
    records = bytearray()
    _Writer(records.extend).begin(member_id, cluster_id)
    return bytes(records)


def write_log_at_snapshot(
    file: BinaryIO, member_id: int, cluster_id: int, index: int, term: int, membership: bytes
) -> None:
    """Write the WAL of such a member after it has received a snapshot. `membership` is Raft's encoded ConfState."""
    writer = _Writer(file.write)
    writer.begin(member_id, cluster_id)
    writer.add_record(SNAPSHOT, encode(index, term, membership))
    file.write(state_record(term, 0, index, writer.crc))


@dataclass
class _Writer:
    write: Callable[[bytes], object]
    crc: int = 0
    index: int = 0

    def begin(self, member_id: int, cluster_id: int) -> None:
        self.add_record(CRC, b"")
        self.add_record(METADATA, encode(member_id, cluster_id))
        self.add_record(SNAPSHOT, encode(0, 0))

    def add_record(self, kind: int, data: bytes) -> None:
        self.crc = crc32c(data, self.crc)
        self.write(encode_record(kind, data, self.crc))

    def add_entry(self, kind: int, data: bytes) -> None:
        self.index += 1
        self.add_record(ENTRY, encode(kind, _TERM, self.index, data))
