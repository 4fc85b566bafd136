"""What is fuzzed. A target may refuse its input only with the error that each reader documents."""

import json
import struct
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from requorum.etcd.storage import ancestry, backend, descent, raft_snapshot
from requorum.etcd.storage.auth_store import read_auth_store
from requorum.etcd.storage.control_plane import has_kubernetes_write
from requorum.etcd.storage.data_dir import inspect_data
from requorum.etcd.storage.deletions import group_deletions
from requorum.etcd.storage.detach import plan_compaction, plan_detachment
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import predict
from requorum.etcd.storage.key_digests import read_digests
from requorum.etcd.storage.kubernetes_objects import is_terminating
from requorum.etcd.storage.protobuf import decode_key_value, encode, parse, signed
from requorum.etcd.storage.replayed import pending_writes, read_leases
from requorum.etcd.storage.requests import read_request, read_sender
from requorum.etcd.storage.store_check import RecordCheck
from requorum.etcd.storage.timeline import read_timeline
from requorum.etcd.storage.wal.conf_change import read_changes
from requorum.etcd.storage.wal.decode import read_entry, read_record, read_state
from requorum.etcd.storage.wal.log import LogReader
from requorum.etcd.storage.wal.remains import read_remains
from requorum.offline.backups.database_file import inspect_database
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import FileImage, SnapshotError, read_file
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.inspection import output
from requorum.offline.salvage.inspection.comparison import compare
from requorum.offline.salvage.inspection.histories import Histories
from requorum.offline.salvage.inspection.member import inspect_input
from requorum.offline.salvage.inspection.prediction import predict_rescue
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.result import Database
from tests.fuzz import seeds
from tests.fuzz.mutations import PAGE, Mutator, split_member
from tests.unit.etcd.request_writer import entries
from tests.unit.etcd.wal_writer import FIRST

VERSION = "3.5.30"
DATABASE, AUTH_DATABASE = seeds.make_database(), seeds.make_database(has_auth=True)
WAL, PURGED_WAL = seeds.make_wal(), seeds.make_wal(is_purged=True)
SUMMARY = backend.read_image(DATABASE)
LATER = f"{1:016x}-{6:016x}.wal"


@dataclass(frozen=True)
class Target:
    """`read` returns whether the input was accepted as intact, which the first seed must be."""

    read: Callable[[bytes], bool]
    mutate: Callable[[Mutator, bytes], bytes]
    seeds: Sequence[bytes]


def _attempt(*readers: Callable[[], object]) -> bool:
    """Run every reader, and return whether none raised DataError."""
    accepted = 0
    for reader in readers:
        with suppress(DataError):
            reader()
            accepted += 1
    return accepted == len(readers)


def read_database(data: bytes) -> bool:
    pending = entries(*seeds.PENDING[:4], first=seeds.INDEX + 1)
    with tempfile.TemporaryFile(buffering=0) as file:  # a slice of bytes would forgive any offset and length
        file.write(data)
        image = FileImage(file)
        return _attempt(
            lambda: backend.serve_image(backend.read_record(seeds.revision(4)), image),
            lambda: backend.serve_image(plan_compaction(2), image),
            lambda: backend.serve_image(read_leases(), image),
            lambda: backend.serve_image(plan_detachment(), image),
            lambda: predict(image, pending, pending[-1].index, VERSION),
            lambda: read_digests(image, (), VERSION),
            lambda: group_deletions(read_timeline(image, (), with_past=True)),
            lambda: descent.relate(descent.State.of(image), descent.State.of(DATABASE)),
        )


def read_wal(data: bytes) -> bool:
    has_kubernetes_write(data)
    inspect_data([(FIRST, data)], SUMMARY).members  # noqa: B018
    for stretch in read_remains("m0", [(FIRST, data)]).stretches:
        assert [entry.index for entry in stretch] == list(range(stretch.first, stretch.last + 1))
        with suppress(DataError):
            ancestry.is_produced_by(DATABASE, stretch)
    for name in (FIRST, LATER):
        with suppress(DataError):
            log, found = LogReader(0).read([(name, data)])
            break
    else:
        return False
    pending = list(found.above(seeds.INDEX))
    _attempt(
        lambda: predict(DATABASE, pending, log.commit, VERSION),
        lambda: pending_writes(SUMMARY, pending, log.commit, VERSION),
        lambda: group_deletions(read_timeline(None, found, VERSION)),
    )
    return True


def read_snap(data: bytes) -> bool:
    raft_snapshot.has_valid_checksum(len(data), data[:64], [data[64:]])
    return _attempt(
        lambda: raft_snapshot.read(seeds.SNAP_NAME, len(data), data, data),
        lambda: raft_snapshot.read(seeds.SNAP_NAME, len(data), data[:64], data[1:]),
    )


def read_message(data: bytes) -> bool:
    """Decode every kind of message. The fast decoders must agree with the general parser."""
    is_terminating(data)
    fast = (read_entry, read_state, lambda data: read_record(data, 0, len(data)))
    results = []
    for decode in fast:
        with suppress(DataError):
            results.append(decode(data))
    _attempt(lambda: backend.user_key(data))
    is_record = _attempt(lambda: RecordCheck(5).add(0, [(0, struct.pack(">QcQ", 5, b"_", 0), data)]))
    try:
        message = parse(data)
    except DataError:
        assert not results
        assert not is_record
        assert not _attempt(lambda: decode_key_value(data))
        return False
    one, two, three = map(message.number, (1, 2, 3))
    assert results == [
        (three, two, one, message.bytes(4)),
        (one, two, three),
        (one, two, message.bytes(3)),
    ]
    version, lease = message.number(4), signed(message.number(6))
    assert decode_key_value(data) == (message.bytes(1), two, three, version, message.bytes(5), lease)
    _attempt(
        lambda: read_sender(data),
        lambda: read_auth_store(1, [data], [data]),
        lambda: list(read_changes(1, 1, 1, data)),
        lambda: list(read_changes(1, 1, 2, data)),
    )
    if _attempt(lambda: read_request(data)):
        entry = entries(data, first=seeds.INDEX + 1)
        _attempt(
            lambda: predict(DATABASE, entry, seeds.INDEX + 1, VERSION),
            lambda: predict(AUTH_DATABASE, entry, seeds.INDEX + 1, VERSION),
        )
    return True


@contextmanager
def _written(data: bytes) -> Iterator[tuple[Input, Input]]:
    """Yield the member in an input as files, and an intact database of the same cluster."""
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        for name, content in zip(("db", FIRST, seeds.SNAP_NAME, "copy"), (*split_member(data), DATABASE), strict=True):
            (root / name).write_bytes(content)
        yield Input("m0", root, "member", root / "db", root, root), Input("copy", root, "database", root / "copy")


def inspect_member(data: bytes) -> bool:
    """Do what `inspect` does once it has found its files. Damage must be reported, and never raised."""
    with _written(data) as sources, ExitStack() as files:
        found = [inspect_input(source, files, with_usage=True) for source in sources]
        comparison = compare(Histories(found))
        output.advise(found, comparison, [])
        assert "\x1b" not in output.describe(found, comparison, [])
        json.dumps([output.conclude(found), *map(output.as_json, found)], allow_nan=False)
        if found[0].damage:
            json.dumps(predict_rescue(sources[:1], is_asked=found[0].may_have_lost_keys))
        with suppress(SnapshotError):
            read_file(sources[0].given / "db", "db")
        return not found[0].damage


def rescue_member(data: bytes) -> bool:
    """A rescue that can be planned must be written, and must then have the keys and the revision that it announced."""
    _, wal, snap = split_member(data)
    stretches = read_remains("m0", [(FIRST, wal)]).stretches[::-1]
    with _written(data) as (member, _):
        names = ("db",) if snap else ("db", "copy")  # A rescue reads no Raft snapshot, so that field is a switch.
        try:
            rescue = plan_rescue([Database(name, member.given / name) for name in names], stretches, VERSION)
        except DataError:
            return False
        rescue.write(member.given / "rescued")
        store = SnapshotStore((member.given / "rescued").read_bytes())
        with (member.given / "rescued").open("rb") as file:
            damage = inspect_database(file, is_member=False).damage
    assert not damage, damage
    assert store.key_count == rescue.key_count
    assert store.db.revision == rescue.revision
    assert store.db.auth_enabled == (rescue.auth == "on")
    return rescue.is_complete


MEMBERS = [
    encode(database, wal, snap)
    for database in (DATABASE, AUTH_DATABASE, bytes(2 * PAGE) + DATABASE[2 * PAGE :], DATABASE[: 7 * PAGE])
    for wal, snap in ((WAL, seeds.SNAP), (PURGED_WAL, seeds.SNAP), (PURGED_WAL, b""), (b"", seeds.SNAP))
]
"""Members that are intact, or lack their meta pages, their root page or some of their WAL."""

TARGETS = {
    "bbolt": Target(read_database, Mutator.database, [DATABASE, AUTH_DATABASE]),
    "wal": Target(read_wal, Mutator.wal, [WAL, PURGED_WAL]),
    "snap": Target(read_snap, Mutator.snap, [seeds.SNAP]),
    "protobuf": Target(
        read_message, Mutator.message, [*seeds.APPLIED, *seeds.PENDING, seeds.ADDITION, seeds.RECORDS[0][1]]
    ),
    "inspect": Target(inspect_member, Mutator.member, MEMBERS),
    "rescue": Target(rescue_member, Mutator.member, MEMBERS),
}
