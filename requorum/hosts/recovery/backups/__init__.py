"""Fetch and verify the backups that a recovery makes."""
