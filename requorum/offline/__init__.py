"""Work on files and text without a cluster: stored backups, the salvage, `inspect`, `get`, `diff` and `explain`."""
