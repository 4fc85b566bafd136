"""Write a database as it was at an earlier revision, by leaving out its later records. No etcd is needed."""

from itertools import takewhile
from pathlib import Path

from requorum.common import progress
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_buckets, revision_of
from requorum.etcd.storage.protobuf import encode
from requorum.offline.backups.snapshot_file import FileImage, open_store
from requorum.offline.salvage.rescue.bolt_writer import write_database

LEASE_SECONDS = 300
"""The TTL of a lease that had ended. Its owner may be gone, so its locks must not last long."""
NOT_REWOUND = (
    "This revision is taken from the history inside the base, which covers only the keys. "
    "Users, roles and leases stay as they are in the base. "
    f"If a key's lease has ended since, the lease is granted again with a TTL of {LEASE_SECONDS} seconds."
)


def write_rewound(base: Snapshot, revision: int, path: Path) -> None:
    """Write a snapshot of a revision that the base has not compacted. Raises SnapshotError, DataError and OSError.

    Every key gets its lease back, because etcd never expires a key whose lease is missing, and may panic on it.
    The result has no consistent index, so that it is never taken for a base that a WAL continues.
    """
    with open_store(base, up_to=revision) as store:
        needed = {key_value.lease % (1 << 64) for key_value in store.between() if key_value.lease}
    with open(base.local_path, "rb") as file, progress.task("Write the earlier revision", total=base.size) as task:
        buckets = read_buckets(FileImage(file, task))
        leases = {lease.to_bytes(8, "big"): encode(lease, LEASE_SECONDS) for lease in needed}
        changed = {
            b"key": takewhile(lambda item: revision_of(item[0])[0] <= revision, buckets[b"key"]),
            b"lease": sorted((leases | dict(buckets.get(b"lease", ()))).items()),
            b"meta": sorted((dict(buckets[b"meta"]) | {b"consistent_index": bytes(8)}).items()),
        }
        write_database(path, {**buckets, **changed})


def write_at_index(base: Snapshot, index: int, path: Path) -> None:
    """Write a copy of a database that claims an earlier Raft index, so that another member's WAL can continue it.

    The entries that it has applied after that index must not have changed a key. Raises DataError and OSError.
    """
    with open(base.local_path, "rb") as file, progress.task("Copy the database", total=base.size) as task:
        buckets = read_buckets(FileImage(file, task))
        meta = dict(buckets[b"meta"])
        meta[b"consistent_index"] = index.to_bytes(8, "big")
        meta.pop(b"term", None)  # It is the term of the later entry.
        write_database(path, {**buckets, b"meta": sorted(meta.items())})
