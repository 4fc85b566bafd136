"""Describe a snapshot's last writes, and look for them among the keys of a cluster.

Invariant: a cluster that has a write, at the same revision, shares the history up to that write. So the oldest keys show only
a common origin, whereas the last write shows that nothing is missing.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from requorum.etcd.storage.backend import revision_of, user_key
from requorum.offline.backups.database_file import FileImage
from requorum.offline.backups.format import LastWrites, Write
from requorum.offline.backups.key_store import KeyValue, SnapshotStore
from requorum.offline.backups.landmarks import describe_key

COUNT = 128
"""So many writes are described."""


@dataclass
class Traces:
    """What the keys of a cluster show of a backup's last writes."""

    last_write: KeyValue | None = None
    """The key that still has the very last write."""
    shared_up_to: int = 0
    """Up to this revision, the cluster is known to have the backup's history."""
    has_foreign_write: bool = False
    """A key was last written before the backup, which does not have that write."""
    has_outdated_key: bool = False
    """A key seems to have missed one of the writes."""


def read_last_writes(snapshot: Path) -> LastWrites:
    """Describe the keys that were written last, of those that exist. Raises OSError and DataError."""
    writes: list[Write] = []
    last_created = ""
    highest_creation = 1
    with snapshot.open("rb") as file:
        store = SnapshotStore(FileImage(file))
        for key in _list_backwards(store):
            if len(writes) < COUNT:
                writes.append(describe_write(key))
            elif key.mod_revision < highest_creation:
                break  # All remaining keys were created even earlier.
            if key.create_revision >= highest_creation and not key.lease:
                highest_creation = key.create_revision
                last_created = describe_key(key.key, key.create_revision)
    return LastWrites(tuple(reversed(writes)), last_created, store.db.auth_revision)


def _list_backwards(store: SnapshotStore) -> Iterator[KeyValue]:
    """Yield the keys that exist, beginning with the one that was written last."""
    seen: set[int] = set()  # Hashes keep the memory small for a million keys.
    for _, name, record in store.records_backwards():
        key = user_key(record)
        if hash(key) in seen:
            continue
        seen.add(hash(key))
        _, is_deletion = revision_of(name)
        if key and not is_deletion:  # A revision bump leaves a record without a key.
            yield KeyValue.of(record)


def has_missed_write(snapshot: Path, revision: int, keys: Iterable[KeyValue]) -> bool:
    """Return whether a key was last written before a snapshot that has another write of it. Raises OSError and DataError."""
    with snapshot.open("rb") as file:
        records = SnapshotStore(FileImage(file)).live_records()
        # Hashes keep the memory small for a million keys.
        saved = {hash(describe_write(KeyValue.of(record))) for _, record in records}
    return any(key.mod_revision <= revision and hash(describe_write(key)) not in saved for key in keys)


def describe_write(key: KeyValue) -> Write:
    return Write(describe_key(key.key, key.create_revision), key.mod_revision, key.version)


def find_traces(last: LastWrites, revision: int, keys: Iterable[KeyValue]) -> Traces:
    """Look for the last writes of a backup that was taken at `revision`."""
    traces = Traces()
    writes = set(last.writes)
    listed = {write.key: write for write in last.writes}
    all_listed_after = last.writes[0].revision if len(last.writes) >= COUNT else 0
    for key in keys:
        if key.create_revision > revision:
            continue
        write = describe_write(key)
        if write in writes:
            traces.shared_up_to = max(traces.shared_up_to, write.revision)
            if write.revision == last.writes[-1].revision:
                traces.last_write = key
        elif all_listed_after < write.revision <= revision:
            traces.has_foreign_write = True
        elif write.key in listed and write.version <= listed[write.key].version:
            traces.has_outdated_key = True
        if write.key == last.last_created:
            traces.shared_up_to = max(traces.shared_up_to, key.create_revision)
    return traces
