"""The file names by which a backup is recognized."""

import re

ENCRYPTED = ".zst.age"
MANIFEST = "manifest.json"
SNAPSHOT = "snapshot.db"
WORKSPACE_PREFIX = "requorum-backup."
"""Begins a temporary directory in a host's backup directory. A backup removes those that are no longer in use."""
SUMS = "SHA256SUMS"
GITIGNORE = ".gitignore"
NEWEST_COPY = "newest.json"
"""Describes the newest of a run's encrypted copies, so that a search needs no key."""


BACKUP_STEM = "openshift-backup"
BACKUP_PREFIX = f"{BACKUP_STEM}-"
"""Names in the data directory that start with this are backups, not a member's data. It is a stored format."""

ASIDE_PREFIX = f"{BACKUP_PREFIX}requorum-"
"""Followed by a recovery ID, the directory inside the data directory to which that recovery moves old data."""


def is_data_copy(folder: str) -> bool:
    """Return whether a `member` directory is in a copy that a recovery has left in the backup directory."""
    return bool(re.search(r"/etcd-data-[^/]*-\d{8}T\d{6}Z[^/]*/member$", folder))
