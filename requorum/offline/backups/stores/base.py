"""The interface of a place that holds backups.

A backup is visible only while it is complete: its manifest appears last and disappears first.
Every method raises OSError if the store fails.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from requorum.common.files import Digest
from requorum.common.parsing.location import Location
from requorum.offline.backups.format import Backup, Manifest, SavedFile, directory_name

Write = Callable[[bytes], object]


class StoreError(OSError):
    """A remote store failed. `strerror` is a clause with the reason, and `advice` says what to do. Neither has a secret."""

    def __init__(self, location: Location, reason: str, advice: str, number: int | None = None) -> None:
        super().__init__(number, reason, str(location))
        self.advice = advice

    def __str__(self) -> str:
        return f"{self.filename}: {self.strerror}"


class NewBackup(ABC):
    """A backup that is being written. Several threads may each write a file."""

    directory: Path | None = None
    """Where the files are, if that is on the control node. Files may then also be put there directly."""

    def __init__(self, taken_at: datetime) -> None:
        self.taken_at = taken_at
        self.files: dict[str, SavedFile] = {}
        """The files that `create` has completed."""

    @contextmanager
    def create(self, name: str) -> Iterator[Digest]:
        """Yield the stream into a file. If the block raises, the file is not stored and may be created again."""
        with self._open(name) as write:
            writer = Digest(write)
            yield writer
        self.files[name] = SavedFile(writer.size, writer.sha256)

    @abstractmethod
    def _open(self, name: str) -> AbstractContextManager[Write]: ...

    @abstractmethod
    def publish(self, manifest: Manifest) -> Backup:
        """Write the manifest, which completes the backup."""


class Store(ABC):
    """The backups of one cluster in one place, which may contain anything else too."""

    location: Location
    cluster: str

    @abstractmethod
    def backups(self, limit: int | None = None, unread: dict[str, OSError] | None = None) -> list[Backup]:
        """Return the backups, or the newest `limit`, newest first. Renamed and unfinished ones are left out.

        Those that are dated in the future come first, and do not count towards `limit`.

        A backup whose manifest cannot be read or understood is left out too. With `unread`, its name and the error are
        added there. Otherwise the error is raised if that backup may be the newest, so that it does not look absent.
        """

    @abstractmethod
    def locked(self) -> AbstractContextManager[None]:
        """Exclude this machine's other backups of the cluster, and remove what killed ones left. Raises LockedError."""

    @abstractmethod
    def begin(self) -> AbstractContextManager[NewBackup]:
        """Verify that the store can be written, and yield a new backup. It is removed unless it is published."""

    @abstractmethod
    def remove(self, backup: Backup) -> None:
        """Remove a backup."""

    def _unused_name(self, is_used: Callable[[str], bool]) -> tuple[str, datetime]:
        while True:
            now = datetime.now(UTC).replace(microsecond=0)
            if not is_used(name := directory_name(self.cluster, now)):
                return name, now
            time.sleep(0.1)  # the previous backup began in this second
