"""Verify the files of a new backup on the control node, and read what they contain."""

from __future__ import annotations

import tarfile
from pathlib import Path, PurePosixPath

from requorum.changes.v2 import AFTER, BACKUP, BEFORE, LIVE_COPY, UNUSABLE
from requorum.engine.snapshots.file import SnapshotError, read_file
from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.errors import DataError


def verify_snapshot(path: Path) -> tuple[int, int]:
    """Verify a snapshot as a restore will, and return its revision and key count. Raises DataError."""
    try:
        snapshot = read_file(path, path.name)
    except SnapshotError as error:
        raise DataError(error.problem.summary) from None
    if not snapshot.has_checksum:
        raise DataError("it does not end with etcd's checksum")
    return snapshot.revision, snapshot.key_count


def verify_v2(archive: Path) -> tuple[int, list[str]]:
    """Compare the saved v2 keys with those that the member served. Return their number and notes. Raises DataError."""
    texts: dict[str, str] = {}
    with tarfile.open(archive, "r:gz") as tar:
        for entry in tar:
            name = str(PurePosixPath(entry.name))
            if name in (LIVE_COPY, BEFORE, AFTER, BACKUP, UNUSABLE) and (stream := tar.extractfile(entry)):
                texts[name] = stream.read().decode(errors="replace")
    unusable = texts.pop(UNUSABLE, "").strip()
    try:
        lists = {name: v2_keys.parse(text) for name, text in texts.items()}
    except ValueError as error:
        raise DataError(str(error)) from None
    saved = lists.get(LIVE_COPY) or lists.get(AFTER)
    if saved is None:
        raise DataError("the archive has no list of keys")
    if {LIVE_COPY, BEFORE, AFTER} <= lists.keys() and (
        differences := v2_keys.diff_with_running(saved, lists[BEFORE], lists[AFTER])
    ):
        listed = "; ".join(v2_keys.first_differences(differences))
        raise DataError(f"the member's disk differs from what it serves: {listed}")
    if BACKUP in lists and not v2_keys.diff_values(lists[BACKUP].values, saved.values):
        return len(saved.nodes), []
    reason = unusable.partition("\n")[0] or "`etcdctl backup` gave no correct copy"
    return len(saved.nodes), [f"The v2 data is saved only as a list of keys and values: {reason}"]
