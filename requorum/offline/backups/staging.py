"""The plain files of a new backup, and their way into the store."""

from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from threading import Event

from requorum.common import progress
from requorum.common.files import Digest
from requorum.common.parsing.backup_names import ENCRYPTED
from requorum.offline.backups.encryption import BLOCK, encrypted_blocks
from requorum.offline.backups.format import Backup, Manifest
from requorum.offline.backups.stores.base import NewBackup
from requorum.remote import temp_directory

_REASON_WITHHELD = "The output of `requorum backup` gave the reason."
"""An error from a host may quote a key or a setting, which the manifest of an encrypted backup must not reveal."""


class Staging:
    """A directory on the control node in which the files are verified.

    A plain local backup is made in place. Any other is made in a temporary directory, so that no plain file ever reaches
    the destination of an encrypted one.
    """

    def __init__(self, new: NewBackup, recipients: tuple[str, ...]) -> None:
        """Raises LocalDiskFullError."""
        self._new, self._recipients, self._cleanup = new, recipients, ExitStack()
        self._suffix = ENCRYPTED if recipients else ""
        in_place = None if recipients else new.directory
        self.is_temporary = in_place is None
        self.is_encrypted = bool(recipients)
        self.directory = in_place or self._cleanup.enter_context(temp_directory())

    def close(self) -> None:
        self._cleanup.close()

    @contextmanager
    def storing(self, name: str) -> Iterator[None]:
        """Store a file while the block verifies it. If the block raises, the file is not stored. Raises OSError."""
        if not self.is_temporary:
            yield
            return
        cancelled = Event()
        with self._new.create(name + self._suffix) as writer, ThreadPoolExecutor(max_workers=1) as pool:
            try:
                copied = pool.submit(self._copy, self.directory / name, writer, cancelled)
                yield
                copied.result()
            finally:
                cancelled.set()

    def publish(self, manifest: Manifest) -> Backup:
        """Store the remaining files of a manifest that lists the plain ones, and complete the backup. Raises OSError."""
        for name in manifest.files:
            if name + self._suffix not in self._new.files:
                with self.storing(name):
                    pass
        if self._recipients:
            manifest = replace(
                manifest,
                recipients=self._recipients,
                plain=manifest.files,
                files=dict(sorted(self._new.files.items())),
                missing=dict.fromkeys(manifest.missing, _REASON_WITHHELD),
                v2_error=manifest.v2_error and _REASON_WITHHELD,
            )
        return self._new.publish(manifest)

    def _copy(self, path: Path, writer: Digest, cancelled: Event) -> None:
        blocks = encrypted_blocks(path, self._recipients) if self._recipients else _plain_blocks(path)
        total = 0 if self._recipients else path.stat().st_size
        with closing(blocks), progress.task(f"Store {path.name}", total=total) as task:
            for block in blocks:
                if cancelled.is_set():
                    return
                task.advance(writer.write(block))


def _plain_blocks(path: Path) -> Generator[bytes]:
    with path.open("rb") as file:
        while block := file.read(BLOCK):
            yield block
