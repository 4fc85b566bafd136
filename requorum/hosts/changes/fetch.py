"""Fetch a backup from its host to the control node."""

import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Protocol, cast

from requorum.common.files import atomic_file
from requorum.common.parsing.backup_names import SUMS
from requorum.common.shell import sh
from requorum.hosts.changes.archive import ArchiveWriter, find_fault
from requorum.hosts.changes.base import ScriptChange
from requorum.remote.channel import Sink
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.run.change import ChangeFailedError, Shell

SMALL_BYTES = 8 << 20
"""A backup up to this size is always compressed: that takes less time than finding out whether it pays."""
SLOW_LINK = 15_000_000
"""The bytes per second below which `gzip -1` is faster than the link."""
TRIAL_SECONDS = 4.0
"""How long the link's rate is measured."""


class Downloads(Protocol):
    """The access to a host that a fetch needs."""

    def stream(self, script: str, open_sink: Callable[[], Sink], *, seconds: float, size: int, to: Path) -> None: ...


class FetchCancelledError(Exception):
    """The fetch was cancelled. It has left no file."""


class _SlowLinkError(Exception):
    def __init__(self) -> None:
        super().__init__("the link is slow, so the transfer starts again with compression")


@dataclass(frozen=True)
class FetchTree(ScriptChange):
    """Fetch a copied directory as one archive, and verify it against the checksums that the host wrote.

    A large directory is compressed only if the link turns out to be slower than gzip.
    """

    source: str
    to: str
    size: int = field(default=0, kw_only=True, compare=False, repr=False)
    """The expected number of bytes, or 0 for a small directory."""

    is_far: bool = field(default=False, kw_only=True, compare=False, repr=False)
    """The link is known to be slower than gzip."""

    seconds = STALL_SECONDS
    """The longest time without progress."""

    def describe(self) -> str:
        return sh(t"fetch {self.source} to {self.to}")

    def test(self) -> str:
        return sh(t"[ -f {self.source}/{SUMS:raw} ]")

    def act(self) -> str:
        return self._command(compressed=self.size <= SMALL_BYTES)

    def _command(self, *, compressed: bool) -> str:
        """Return the script that prints the archive. Its reads from the disk yield to etcd's."""
        tar = sh(t"$yielding tar -C {self.source} -S -b 128 -cf - .")
        script = f"""set -o pipefail
yielding=nice; ! ionice -c 2 -n 7 true 2>/dev/null || yielding="nice ionice -c 2 -n 7"
{tar}{" | nice gzip -1" if compressed else ""}"""
        return watch_read("Fetch the backup", sh(t'"$(du -sb {self.source} | cut -f 1)"'), script)

    def do(self, shell: Shell) -> bool:
        """Fetch the archive unless an intact one exists. Raises as `download` does."""
        if self.is_intact():
            return False
        self.download(cast("Downloads", shell))
        return True

    def is_intact(self) -> bool:
        """Return whether the archive exists, and every file in it has its checksum."""
        try:
            return not find_fault(Path(self.to))
        except OSError:
            return False

    def download(self, shell: Downloads, cancelled: threading.Event | None = None) -> str:
        """Fetch and verify the archive, and return its SHA-256. It gets its name only when it is verified and on disk.

        Raises ChangeFailedError if a file differs or is missing, FetchCancelledError, and any error of the connection.
        """
        to, cancelled = Path(self.to), cancelled or threading.Event()
        try:
            for directory in reversed([parent for parent in to.parents if not parent.exists()]):
                directory.mkdir(mode=0o700, exist_ok=True)  # `parents=True` would ignore the mode
            try:
                return self._transfer(shell, cancelled, compressed=self.is_far or self.size <= SMALL_BYTES)
            except _SlowLinkError:
                return self._transfer(shell, cancelled, compressed=True)
        except OSError as error:
            raise ChangeFailedError(f"{to} cannot be written on the control node: {error.strerror or error}") from error

    def _transfer(self, shell: Downloads, cancelled: threading.Event, *, compressed: bool) -> str:
        to = Path(self.to)
        with atomic_file(to) as file, ExitStack() as cleanup:
            attempts: list[_Receiver] = []

            def open_sink() -> Sink:
                for earlier in attempts:
                    earlier.finish()
                file.seek(0)
                file.truncate()
                attempts.append(_Receiver(file, cancelled, self.size, is_compressed=compressed))
                cleanup.callback(attempts[-1].finish)
                return attempts[-1]

            shell.stream(self._command(compressed=compressed), open_sink, seconds=self.seconds, size=self.size, to=to)
            if fault := attempts[-1].finish():
                raise ChangeFailedError(f"{self.describe()}\n{to} {fault}")
            return attempts[-1].seal()


class _Receiver(ArchiveWriter):
    """Ends the transfer if it is cancelled, or if starting again with compression would be faster."""

    def __init__(self, file: BinaryIO, cancelled: threading.Event, size: int, *, is_compressed: bool) -> None:
        super().__init__(file, is_compressed=is_compressed)
        self._cancelled, self._size, self._is_on_trial = cancelled, size, not is_compressed
        self._received, self._waited, self._idle_since = 0, 0.0, 0.0

    def write(self, data: bytes) -> None:
        if self._cancelled.is_set():
            raise FetchCancelledError("the fetch was cancelled")
        if self._is_on_trial and self._idle_since:  # only the time spent waiting for data says anything about the link
            self._received += len(data)
            self._waited += time.monotonic() - self._idle_since
            if self._waited >= TRIAL_SECONDS:
                self._is_on_trial = False
                if self._received < min(SLOW_LINK * self._waited, self._size / 4):
                    raise _SlowLinkError
        super().write(data)
        self._idle_since = time.monotonic()
