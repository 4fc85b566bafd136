"""The former place of the judgment of a database."""

from requorum.backups.database_file import Database, inspect_database

__all__ = ["Database", "inspect_database"]
