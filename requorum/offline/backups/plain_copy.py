"""Make a plain, local copy of a file that is in S3 or encrypted.

The functions raise SnapshotError, and OSError only if the copy cannot be written. A failure may leave part of the copy, so it
belongs in a `temp_directory`.
"""

import errno
import io
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

from requorum.common import progress
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.common.request import KEY_FILE
from requorum.offline.backups.encryption import DamagedError, IdentityError, decrypt, load_identities
from requorum.offline.backups.format import Backup, BackupError, Folder, read_backup
from requorum.offline.backups.snapshot_file import ANOTHER_COPY, SnapshotError, unreadable
from requorum.offline.backups.stores.base import StoreError
from requorum.offline.backups.unpack import require_within_limit

AGE_MAGIC = b"age-encryption.org/"
_BLOCK = 1 << 20


@contextmanager
def reading(location: Location | str) -> Iterator[None]:
    """Turn a store's failure into a SnapshotError, so that it is not mistaken for a full temporary directory."""
    try:
        yield
    except StoreError as error:
        code = "snapshot-not-found" if error.errno == errno.ENOENT else "snapshot-unreadable"
        raise SnapshotError(Problem(code, "", f"{location} cannot be read: {error.strerror}.", error.advice)) from None
    except OSError as error:
        raise unreadable(str(location), error) from None


def load_backup(folder: Folder) -> Backup:
    try:
        return read_backup(folder)
    except BackupError as error:
        if isinstance(error.__cause__, StoreError):
            with reading(folder.location / MANIFEST):
                raise error.__cause__ from None
        remedy = f"Restore another backup. To do without the manifest, copy {SNAPSHOT} elsewhere and restore that file."
        raise SnapshotError(Problem("snapshot-damaged", "", str(error), remedy)) from None


def copy_from_backup(backup: Backup, name: str, to: Path, identities: Sequence[Path]) -> None:
    """Write the file with a plain name to `to`. The caller compares its hash with the manifest."""
    manifest, stored = backup.manifest, backup.manifest.stored_name(name)
    with reading(backup.location / stored):
        damage = backup.damage(stored, hashes=False, raises=True)
    if damage:
        raise SnapshotError(Problem("snapshot-damaged", "", damage[0], ANOTHER_COPY))
    label = str(backup.location / stored)
    require_within_limit(label, manifest.contents[name].size)
    with _open_source(backup.folder, stored, label) as source, to.open("wb") as file:
        if manifest.is_encrypted:
            _decrypt(source, file, label, identities, is_compressed=True, recipients=manifest.recipients)
        else:
            shutil.copyfileobj(source, file, _BLOCK)


def copy_plain(folder: Folder, name: str, to: Path, identities: Sequence[Path], *, label: str = "") -> None:
    """Write a file without a manifest to `to`, and decrypt it if it is encrypted.

    A file that is named like those that Requorum encrypts is also decompressed. Any other may still be packed afterwards.
    `label` is the file's original path, if `name` is that of a temporary copy.
    """
    label = label or str(folder.location / name)
    with _open_source(folder, name, label) as source, to.open("wb") as file:
        if source.peek().startswith(AGE_MAGIC):
            _decrypt(source, file, label, identities, is_compressed=label.endswith(ENCRYPTED))
        else:
            shutil.copyfileobj(source, file, _BLOCK)


@contextmanager
def _open_source(folder: Folder, name: str, label: str) -> Iterator[io.BufferedReader]:
    with reading(label):
        size = folder.size(name)
        stream = folder.open(name)
    with stream, progress.task("Read the backup", total=size) as task:
        require_within_limit(label, size)
        yield io.BufferedReader(_Source(stream, label, task), _BLOCK)


class _Source(io.RawIOBase):
    """A stream that reports its progress, and raises SnapshotError."""

    def __init__(self, stream: IO[bytes], label: str, task: progress.Task) -> None:
        self._stream, self._label, self._task = stream, label, task

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        with reading(self._label):
            data = self._stream.read(len(buffer))
        buffer[: len(data)] = data
        self._task.advance(len(data))
        return len(data)


def _decrypt(
    source: IO[bytes],
    file: IO[bytes],
    label: str,
    keys: Sequence[Path],
    *,
    is_compressed: bool,
    recipients: Sequence[str] = (),
) -> None:
    """Write the plain content to `file`. `recipients` help the operator to find the key."""

    def write(data: bytes) -> None:
        require_within_limit(label, file.tell() + len(data))
        file.write(data)

    try:
        decrypt(source, write, load_identities(keys), is_compressed=is_compressed)
    except DamagedError as error:
        raise SnapshotError(Problem("snapshot-damaged", "", f"{label} is damaged: {error}.", ANOTHER_COPY)) from None
    except IdentityError as error:
        remedy = f"Name the file with the private key: `--identity {KEY_FILE}`."
        if recipients:
            remedy += " It must belong to one of these public keys:"
            remedy += "".join(f"\n  {printable(recipient)}" for recipient in recipients)
        summary = f"{label} is encrypted, and {error}."
        raise SnapshotError(Problem("snapshot-encrypted", "", summary, error.advice or remedy)) from None
