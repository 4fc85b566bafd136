"""Work on files and text without a cluster: stored backups, the salvage, reading keys, logs and start scripts."""
