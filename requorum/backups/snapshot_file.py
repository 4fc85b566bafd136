"""Verify a snapshot file on the control node, and read what it contains. The file is never written to."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from requorum import progress
from requorum.backups.key_store import SnapshotStore
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import Value, serve_image
from requorum.etcd.storage.bolt_pages import HEAD, newest_meta
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.errors import DataError
from requorum.problems import Problem

ANOTHER_COPY = "Copy the file again from where it was saved, or restore another snapshot."
SOURCES = (
    "Give `--restore` a file from `etcdctl snapshot save` or an archive of one, HOST:PATH for such a file on a host, "
    "a directory from `requorum backup`, or the `backup` directory of an earlier run."
)

_SECTOR, _CHECKSUM = 512, hashlib.sha256().digest_size
_BLOCK = 4 << 20


class SnapshotError(Exception):
    """A snapshot cannot be used."""

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem)
        self.problem = problem


class FileImage:
    """A file that is read on demand. Unlike a mapping, it adds nothing to the process's memory, and cannot raise SIGBUS."""

    def __init__(self, file: BinaryIO, task: progress.Task | None = None) -> None:
        self._descriptor, self._task = file.fileno(), task
        self._size = 0

    def __getitem__(self, part: slice, /) -> bytes:
        start, stop = part.start or 0, part.stop
        if stop > self._size:  # A damaged page may ask for any range, and `pread` allocates all of it first.
            self._size = os.fstat(self._descriptor).st_size
            start, stop = min(start, self._size), min(stop, self._size)
        data = os.pread(self._descriptor, stop - start, start)
        if self._task is not None:
            self._task.advance(len(data))
        return data


def damaged(label: str, reason: str, remedy: str = ANOTHER_COPY) -> SnapshotError:
    """Return the error for a damaged snapshot. `reason` has no full stop."""
    return SnapshotError(Problem("snapshot-damaged", "", f"The snapshot {label} is damaged: {reason}.", remedy))


def unreadable(label: str, error: OSError) -> SnapshotError:
    """Return the error for a file or directory that the control node cannot read."""
    summary = f"{label} cannot be read: {error.strerror or error}."
    return SnapshotError(Problem("snapshot-unreadable", "", summary, "Check its permissions and its disk, then rerun."))


@contextmanager
def open_store(snapshot: Snapshot, up_to: int = 0) -> Iterator[SnapshotStore]:
    """Yield the store of a snapshot that `read_file` has returned. Raises SnapshotError if it is no longer readable."""
    try:
        with open(snapshot.local_path, "rb") as file:
            yield SnapshotStore(FileImage(file), up_to)
    except OSError as error:
        raise unreadable(snapshot.label, error) from None
    except DataError as error:
        raise damaged(snapshot.label, f"it has changed since it was verified ({error})") from None


def read_local(path: Path | str, reader: Generator[list[Range], list[bytes], Value]) -> Value:
    """Run a reader, such as `read_db`, on a database without verifying it. Raises OSError and DataError."""
    with open(path, "rb") as file:
        return serve_image(reader, FileImage(file))


def read_file(path: Path, label: str) -> Snapshot:
    """Verify the checksum and every record of a regular file, and describe it. Raises SnapshotError."""
    try:
        with path.open("rb") as file, ThreadPoolExecutor(max_workers=1) as pool:
            status, image = os.fstat(file.fileno()), FileImage(file)
            size = status.st_size
            has_checksum = _check_shape(image[:HEAD], size, label)
            hashed = pool.submit(hash_image, image, size - _CHECKSUM * has_checksum, size)
            try:
                with progress.task("Read the snapshot's records", total=size) as task:
                    store = SnapshotStore(FileImage(file, task))
                    store.check_other_buckets()
                    (records_hash, live_hash), version, patroni = store.hashes(), store.etcd_version, store.patroni
            finally:  # a wrong checksum is the better explanation for a record that cannot be read
                sha256, is_intact = hashed.result()
                if has_checksum and not is_intact:
                    raise damaged(label, "its content does not match the checksum at its end")
    except OSError as error:
        raise unreadable(label, error) from None
    except DataError as error:
        raise damaged(label, str(error)) from None
    db = store.db
    return Snapshot(
        label=label,
        size=size,
        sha256=sha256,
        revision=db.revision,
        key_count=store.key_count,
        has_checksum=has_checksum,
        modified_at=status.st_mtime,
        is_kubernetes=store.is_kubernetes,
        patroni=patroni,
        auth_enabled=db.auth_enabled,
        etcd_version=version,
        consistent_index=db.consistent_index or 0,
        member_ids=frozenset((*(member.id for member in db.members), *db.removed)),
        records_hash=records_hash,
        live_hash=live_hash,
        last_record=store.last_record,
        local_path=str(path.absolute()),
        notes=() if has_checksum else (_no_checksum_note(label),),
    )


def _no_checksum_note(label: str) -> str:
    return (
        f"{label} has no checksum: it is a copy of a member's database, not the output of `etcdctl snapshot save`. "
        "Every record is readable, but a damaged value cannot be detected, and writes that were only in the WAL are missing."
    )


def _check_shape(head: bytes, size: int, label: str) -> bool:
    """Return whether a file ends with a checksum. Raises SnapshotError unless it is a database of the right size."""
    if not size:
        raise damaged(label, "the file is empty")
    try:
        meta = newest_meta(head)
    except DataError:
        summary = f"{label} is not an etcd v3 snapshot or database, or its first pages are damaged."
        raise SnapshotError(Problem("snapshot-not-a-database", "", summary, SOURCES)) from None
    if size < (needed := meta.pages * meta.page_size):
        raise damaged(label, f"it is truncated. It has {size} bytes, and its header requires {needed} bytes")
    if size % _SECTOR not in (0, _CHECKSUM):
        raise damaged(
            label, f"its size of {size} bytes fits no database. Its end is missing, or something was appended"
        )
    return size % _SECTOR == _CHECKSUM


def hash_image(image: FileImage, body: int, size: int) -> tuple[str, bool]:
    """Return a file's SHA-256, and whether what follows the first `body` bytes is their SHA-256. It is read once."""
    digest = hashlib.sha256()
    with progress.task("Hash the snapshot", total=body) as task:
        for at in range(0, body, _BLOCK):
            digest.update(image[at : min(body, at + _BLOCK)])
            task.update(at)
    trailer = image[body:size]
    is_intact = digest.digest() == trailer
    digest.update(trailer)
    return digest.hexdigest(), is_intact
