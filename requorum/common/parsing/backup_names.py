"""The file names by which a backup is recognized."""

ENCRYPTED = ".zst.age"
MANIFEST = "manifest.json"
SNAPSHOT = "snapshot.db"
WORKSPACE_PREFIX = "requorum-backup."
"""Begins a temporary directory in a host's backup directory. A backup removes those that are no longer in use."""
SUMS = "SHA256SUMS"
