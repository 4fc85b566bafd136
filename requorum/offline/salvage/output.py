"""Write the result of a salvage.

Invariant: the file is private, gets its name only when it is complete, and replaces nothing.
"""

import hashlib
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from requorum.common import progress
from requorum.common.files import atomic_file
from requorum.etcd.snapshot import Snapshot
from requorum.offline.backups.file_types import BLOCK
from requorum.offline.salvage.inputs import Input

_CHUNK = 4 << 20


class OutputError(Exception):
    """The output cannot be written. The message is a sentence."""


def check_output(path: Path, inputs: Sequence[Input] = ()) -> None:
    """Raise OutputError if a path exists, cannot be created, or is among a member's files. Nothing is written."""
    parent = Path(os.path.realpath(path.parent))
    if os.path.lexists(path):
        raise OutputError(f"{path} already exists, and is never overwritten.")
    if not os.path.isdir(parent) or not os.access(parent, os.W_OK | os.X_OK):
        raise OutputError(f"{path.parent} is not a directory that you can write to.")
    for given in inputs:
        own = [folder.absolute() for folder in (given.snap_dir, given.wal_dir) if folder]
        files = [file.resolve() for file in (given.database, *own) if file]
        own += [folder for file in (*own, *files) for folder in file.parents[:2] if folder.name == "member"]
        if any(parent.is_relative_to(folder.resolve()) for folder in own):
            raise OutputError(f"{path} is among the files of {given.label}, which are never written to.")


def write_output(snapshot: Snapshot, path: Path, inputs: Sequence[Input]) -> str:
    """Write a database with the checksum of `snapshot save`, and return the file's SHA-256.

    Raises OutputError, and SnapshotError if an input has changed in the meantime.
    """
    digest, body = hashlib.sha256(), snapshot.size - snapshot.size % BLOCK
    try:
        with (
            atomic_file(path, replace=False) as file,
            open(snapshot.local_path, "rb") as source,
            progress.task("Write the snapshot", total=body) as task,
        ):
            for at in range(0, body, _CHUNK):
                data = source.read(min(_CHUNK, body - at))
                digest.update(data)
                task.advance(file.write(data))
            file.write(digest.digest())
            digest.update(digest.digest())
            for given in inputs:
                given.require_unchanged()
    except OSError as error:
        raise OutputError(f"{path} cannot be written: {error.strerror or error}.") from None
    return digest.hexdigest()


@contextmanager
def listing_beside(snapshot: Path, lines: Iterable[bytes]) -> Iterator[Path]:
    """Write the uncertain keys of a snapshot, and remove them again if the block fails. Raises OutputError."""
    path = snapshot.with_name(f"{snapshot.name}.uncertain.txt")
    check_output(path)
    try:
        with atomic_file(path, replace=False) as file:
            file.writelines(lines)
    except OSError as error:
        raise OutputError(f"{path} cannot be written: {error.strerror or error}.") from None
    try:
        yield path
    except BaseException:
        path.unlink(missing_ok=True)
        raise
