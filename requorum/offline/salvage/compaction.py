"""Drop the old revisions of a snapshot, so that the members start below their quota, or at a bumped revision.

Invariant: the result has the same keys, values and leases.
"""

from itertools import chain, zip_longest
from pathlib import Path

from requorum.common import progress
from requorum.etcd.snapshot import Snapshot
from requorum.offline.backups.snapshot_file import damaged, open_store, read_file
from requorum.offline.salvage.local_etcd import LocalSandbox
from requorum.offline.salvage.output import OutputError, write_output
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.remote import temp_directory


def compact_snapshot(snapshot: Snapshot, sandbox: LocalSandbox, bump: int = 0) -> Snapshot:
    """Replace the file of a snapshot with a compacted one. Raises SnapshotError, OutputError and RemoteError.

    A bump leaves a record, so that the members can be compared by their hashes.
    """
    path = Path(snapshot.local_path)
    with temp_directory() as work:
        compacted = write_compacted(snapshot, work / "compacted.db", bump, leaves_record=bool(bump))
        sandbox.verify_snapshot(compacted)
        path.unlink()
        write_output(compacted, path, ())
    return read_file(path, path.name, is_predicted=True)


def write_compacted(snapshot: Snapshot, path: Path, bump: int = 0, *, leaves_record: bool = False) -> Snapshot:
    """Write and verify a copy that has only the newest record of each key. Raises SnapshotError and OutputError.

    `bump` is added to the revision of the compaction, to which etcd raises its own revision when it starts. Older
    versions refuse to hash that revision. With `leaves_record`, an empty record follows the compaction and has the new
    revision, like the one that `snapshot restore --bump-revision` writes.
    """
    revision = snapshot.revision + bump
    mark = _encode_revision(revision - 1 if leaves_record else revision)
    added = [(_encode_revision(revision), b"")] if leaves_record else []
    with open_store(snapshot) as store, progress.task("Compact the snapshot"):
        buckets = store.contents()
        meta = dict(buckets[b"meta"]) | {b"finishedCompactRev": mark, b"scheduledCompactRev": mark}
        try:
            write_database(path, {**buckets, b"key": chain(store.live_records(), added), b"meta": sorted(meta.items())})
        except OSError as error:
            raise OutputError(f"{path} cannot be written: {error.strerror or error}.") from None
    compacted = read_file(path, path.name, is_predicted=True)
    if compacted.revision != revision or not _has_same_keys(compacted, snapshot):
        raise damaged(path.name, "it does not have the keys that it had before the compaction")
    return compacted


def _encode_revision(revision: int) -> bytes:
    return revision.to_bytes(8, "big") + b"_" + bytes(8)


def _has_same_keys(copy: Snapshot, original: Snapshot) -> bool:
    with open_store(copy) as copied, open_store(original) as store:
        return all(left == right for left, right in zip_longest(copied.between(), store.between()))
