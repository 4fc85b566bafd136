"""Backups, restores, the salvage and the undelete."""
