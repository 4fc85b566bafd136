"""Backups in a directory on the control node."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from requorum.common.fetched import hide_from_git
from requorum.common.files import atomic_file, sync_directory
from requorum.common.parsing.backup_names import MANIFEST
from requorum.offline.backups.format import (
    PARTIAL,
    Backup,
    LocalFolder,
    Manifest,
    directory_name,
    is_backup_name,
    list_backups,
)
from requorum.offline.backups.stores.base import NewBackup, Store, Write
from requorum.remote.control_lock import Lock


@dataclass(frozen=True)
class DirectoryStore(Store):
    location: Path
    cluster: str

    def backups(self, limit: int | None = None, unread: dict[str, OSError] | None = None) -> list[Backup]:
        return list_backups(self.location, self.cluster, limit, unread)

    @contextmanager
    def locked(self) -> Iterator[None]:
        self.location.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = Lock(self.location / f".{self.cluster}.lock", option="--to")
        with lock.take(f"a backup to {self.location}", seconds=0):
            for path in self.location.iterdir():
                if path.suffix == PARTIAL and is_backup_name(path.stem, self.cluster):
                    shutil.rmtree(path, ignore_errors=True)
            yield

    @contextmanager
    def begin(self) -> Iterator[NewBackup]:
        name, now = self._unused_name(lambda name: os.path.lexists(self.location / name))
        part = self.location / f"{name}{PARTIAL}"
        part.mkdir(mode=0o700)
        try:
            hide_from_git(part)
            yield _NewDirectory(self, part, now)
        finally:
            shutil.rmtree(part, ignore_errors=True)

    def publish(self, part: Path, manifest: Manifest) -> Backup:
        """Write the manifest, and give a verified backup its name. Raises OSError."""
        with atomic_file(part / MANIFEST) as file:
            file.write(manifest.text().encode())
        directory = part.rename(self.location / directory_name(self.cluster, manifest.taken_at))
        sync_directory(self.location)  # before any older backup is removed
        return Backup(LocalFolder(directory), manifest)

    def remove(self, backup: Backup) -> None:
        shutil.rmtree(backup.directory.rename(f"{backup.directory}{PARTIAL}"))


class _NewDirectory(NewBackup):
    directory: Path

    def __init__(self, store: DirectoryStore, part: Path, taken_at: datetime) -> None:
        super().__init__(taken_at)
        self._store, self.directory = store, part

    @contextmanager
    def _open(self, name: str) -> Iterator[Write]:
        with atomic_file(self.directory / name) as file:
            yield file.write

    def publish(self, manifest: Manifest) -> Backup:
        return self._store.publish(self.directory, manifest)
