"""The file names by which a backup is recognized."""

ENCRYPTED = ".zst.age"
MANIFEST = "manifest.json"
SNAPSHOT = "snapshot.db"
WORKSPACE_PREFIX = "requorum-backup."
"""Begins a temporary directory in a host's backup directory. A backup removes those that are no longer in use."""
SUMS = "SHA256SUMS"


BACKUP_STEM = "openshift-backup"
BACKUP_PREFIX = f"{BACKUP_STEM}-"
"""Names in the data directory that start with this are backups, not a member's data. It is a stored format."""

ASIDE_PREFIX = f"{BACKUP_PREFIX}requorum-"
"""Followed by a recovery ID, the directory inside the data directory to which that recovery moves old data."""
