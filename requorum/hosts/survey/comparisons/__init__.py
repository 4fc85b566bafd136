"""Compare a running member with a backup, a snapshot or its own old data."""
