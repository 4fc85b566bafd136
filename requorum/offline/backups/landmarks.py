"""Describe a snapshot's oldest keys, so that a cluster can be compared with a backup that is encrypted or remote.

Invariant: if a cluster has a key that was created at or before a backup's revision, then the backup has that key with the
same `create_revision`. That holds after any write, deletion and compaction, but not after the cluster has lost its data.
"""

import hashlib
from itertools import islice
from pathlib import Path

from requorum.etcd.storage.backend import revision_of, user_key
from requorum.etcd.storage.protobuf import as_varint, varint
from requorum.offline.backups.database_file import FileImage
from requorum.offline.backups.format import Landmarks
from requorum.offline.backups.key_store import SnapshotStore

COUNT = 512
"""About so many keys are described."""
_FIRST_REVISION = 2
_CREATE_REVISION_TAG = b"\x10"


def describe_key(key: bytes, create_revision: int) -> str:
    """Return when a key was created, and one byte of its name's hash. That is too little to reveal the name."""
    return f"{create_revision}:{hashlib.sha256(key).hexdigest()[:2]}"


def read_landmarks(snapshot: Path) -> Landmarks:
    """Describe the oldest keys of a snapshot, including deleted ones that it still has. Raises OSError and DataError."""
    with snapshot.open("rb") as file:
        store = SnapshotStore(FileImage(file))
        up_to = store.db.revision
        compacted = store.db.compact_revision
        oldest: dict[str, int] = {}
        # `etcdctl migrate` leaves out the first revisions, and the writes that have created its keys.
        is_migrated = not compacted and any(
            revision_of(name)[0] > _FIRST_REVISION for _, name, _ in islice(store.records(), 1)
        )
        for _, name, record in store.records():
            key, create_revision = _read_creation(record)
            if not 0 < create_revision <= up_to:
                if create_revision > compacted and not is_migrated and revision_of(name)[0] > max(up_to, compacted):
                    break  # Each older key has had a record: its creation, or the one that the compaction has kept.
                continue
            oldest[describe_key(key, create_revision)] = create_revision
            if len(oldest) > 2 * COUNT:
                up_to = _keep_oldest(oldest)
    if len(oldest) > COUNT:
        up_to = _keep_oldest(oldest)
    return Landmarks(up_to, " ".join(sorted(oldest, key=oldest.__getitem__)))


def _read_creation(record: bytes) -> tuple[bytes, int]:
    """Return a record's key and `create_revision`, which are its first two fields. A deletion has 0 for the second."""
    key = user_key(record)
    after_key = 1 + len(as_varint(len(key))) + len(key)
    if key and record[after_key : after_key + 1] == _CREATE_REVISION_TAG:
        return key, varint(record, after_key + 1)[0]
    return key, 0


def _keep_oldest(create_revisions: dict[str, int]) -> int:
    """Remove all but the oldest keys, and return the revision up to which every key is left."""
    up_to = sorted(create_revisions.values())[COUNT - 1]
    for description, create_revision in list(create_revisions.items()):
        if create_revision > up_to:
            del create_revisions[description]
    return up_to
