"""A run on hosts: its connections, roles and locks, its backups and joins, and the objects behind the fixtures."""
