"""Take a backup, and compare a serving cluster with its backups. A deployment supplies the snapshot."""
