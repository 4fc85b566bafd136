"""`requorum backup` and `requorum verify`. The backups that a recovery makes are in `hosts.recovery.backups`."""
