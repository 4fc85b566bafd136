"""Refuse an input that etcd has open, or that changes while it is read."""

import fcntl
import os
from contextlib import suppress
from pathlib import Path

from requorum.offline.salvage.input_files import refusal

Stamp = tuple[int, ...]


def stamp_of(path: Path) -> Stamp:
    """Return a value that changes when a file is written to, replaced or removed."""
    try:
        status = path.stat()
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns


def require_idle(path: Path, stamp: Stamp) -> None:
    """Raise SnapshotError if etcd has a file open, or if the file has changed since `stamp` was taken."""
    if _is_locked(path):
        remedy = (
            "Give a file from `etcdctl snapshot save` instead. If that fails, stop etcd and run the same command again."
        )
        raise refusal("input-in-use", f"{path} is locked by a running etcd or another program.", remedy)
    if stamp_of(path) != stamp:
        remedy = (
            "Wait until the copy has finished, or stop the etcd that writes to it. Then run the same command again."
        )
        raise refusal("input-in-use", f"{path} is still changing.", remedy)


def _is_locked(path: Path) -> bool:
    """Test for etcd's lock. An etcd that starts meanwhile waits for its database, and the WAL's lock is only queried."""
    with suppress(OSError), path.open("rb") as file:
        try:
            if path.suffix == ".wal":
                os.lockf(file.fileno(), os.F_TEST, 0)
            else:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            return True
    return False
