"""Take, fetch, verify and remove backups."""
