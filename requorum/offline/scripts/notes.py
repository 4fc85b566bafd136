"""What a run leaves on a host about a start script."""

DELETION_NOTE = "/var/lib/requorum/launcher-deletes-data"
"""Says that the launcher was seen removing files in the data directory. No run continues until the operator removes it."""
