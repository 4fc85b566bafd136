"""Summarize a database file, wherever it is."""

import posixpath
from collections.abc import Generator
from functools import cache

from requorum.etcd.storage.backend import Value, read_db, read_records
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.descent import State
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.snapshot_file import read_local
from requorum.remote import Remote, RemoteError
from requorum.remote.probes.database import read_database


def read_state(remote: Remote | None, path: str) -> State:
    """Summarize a database on a host, or on the control node. Its records are read on demand. Raises DataError."""
    directory, name = posixpath.split(path)

    def read(reader: Generator[list[Range], list[bytes], Value]) -> Value:
        try:
            return read_database(remote, directory, reader, name) if remote else read_local(path, reader)
        except (RemoteError, OSError) as error:
            raise DataError(f"{path} cannot be read: {error}") from None

    return State(read(read_db()), cache(lambda revision: read(read_records(revision))))
