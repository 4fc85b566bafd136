"""Find, read and try the snapshot of a restore."""
