"""Check a directory of `requorum backup` against its manifest, for `requorum verify`. Writes nothing."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from requorum.audit.backup_dir import MANIFEST, SNAPSHOT, Backup, BackupError, DamagedManifestError, read_backup
from requorum.audit.verify import Status
from requorum.engine.backups.contents import verify_snapshot
from requorum.etcd.storage.errors import DataError

Row = tuple[str, str]
"""A label and a text."""

_HEADLINES = {
    Status.INTACT: "Every file of the backup {directory} is as its manifest records it.",
    Status.DAMAGED: "The backup {directory} is damaged. Use another copy of it, or take a new backup.",
    Status.UNUSABLE: "{directory} could not be checked completely.",
}


def verify_backup_directory(directory: Path) -> tuple[Status, list[Row]]:
    """Return the result, and the rows that describe it."""
    try:
        backup = read_backup(directory)
        rows = [*_faults(backup)] or [
            ("proves", "The files are undamaged, and every record of the snapshot is readable."),
            ("but not", "Who wrote the files. A backup is not signed."),
        ]
        rows = [*_contents(backup), *rows]
    except BackupError as error:
        rows = [("mismatch" if isinstance(error, DamagedManifestError) else "error", str(error))]
    labels = {label for label, _ in rows}
    status = Status.DAMAGED if "mismatch" in labels else Status.UNUSABLE if "error" in labels else Status.INTACT
    return status, [*rows, (status.name, _HEADLINES[status].format(directory=directory))]


def _faults(backup: Backup) -> Iterator[Row]:
    for name in backup.manifest.files:
        path = backup.directory / name
        if not os.path.isfile(path):
            yield "mismatch", f"{path} is missing."
        elif not os.access(path, os.R_OK):
            yield "error", f"{path} cannot be read. Run the command as the user who took the backup."
        elif damage := backup.damage(name):
            yield "mismatch", damage[0]
        elif name == SNAPSHOT:
            yield from _snapshot_faults(backup)


def _snapshot_faults(backup: Backup) -> Iterator[Row]:
    try:
        revision, keys = verify_snapshot(backup.snapshot)
    except DataError as error:
        yield "mismatch", f"The snapshot cannot be restored: {error}"
        return
    if (revision, keys) != (backup.manifest.revision, backup.manifest.keys):
        yield "mismatch", f"The snapshot has revision {revision} and {keys} keys, which differs from the manifest."


def _contents(backup: Backup) -> Iterator[Row]:
    manifest = backup.manifest
    yield "backup", f"{manifest.cluster}, taken from {manifest.host} at {manifest.taken_at:%Y-%m-%dT%H:%M:%SZ}"
    keys = f"{manifest.keys} key{'' if manifest.keys == 1 else 's'}"
    yield "snapshot", f"revision {manifest.revision}, {keys}, etcd {manifest.etcd_version}"
    for host in manifest.missing:
        yield "note", f"The configuration of {host} was not saved in this backup."
    if manifest.v2_error:
        yield "note", f"The v2 data was not saved in this backup: {manifest.v2_error}"
    for name in sorted(set(os.listdir(backup.directory)) - {MANIFEST, *manifest.files}):
        yield "note", f"{name} is not part of the backup and was not checked."
