"""Backups and snapshots as files: their format, stores, encryption and unpacking. Nothing here knows a run or an inventory."""
