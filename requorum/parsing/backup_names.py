"""The file names by which a backup is recognized."""

ENCRYPTED = ".zst.age"
MANIFEST = "manifest.json"
SNAPSHOT = "snapshot.db"
SUMS = "SHA256SUMS"
