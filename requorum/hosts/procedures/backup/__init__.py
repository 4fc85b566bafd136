"""What `requorum backup` and `requorum verify` do on hosts.

`run.backup` has the shared rules, and `hosts.recovery.backups` has the backups that a recovery makes.
"""
