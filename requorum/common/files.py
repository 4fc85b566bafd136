"""Write, hash and stream files on the control node."""

import errno
import hashlib
import io
import os
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Any, BinaryIO

PRIVATE = 0o600
ORDINARY = 0o666
"""The mode of a file that is left to the umask."""


@contextmanager
def atomic_file(to: Path, *, mode: int = PRIVATE, sync: bool = True, replace: bool = True) -> Iterator[BinaryIO]:
    """Yield a file that gets the name `to` when the block ends. If the block raises, `to` is untouched. Raises OSError.

    Args:
        mode: the permissions that the file is created with. The umask applies.
        sync: whether the file and its name must be on disk at the end.
        replace: whether `to` may exist. If it may not, FileExistsError is raised.
    """
    # The random part keeps concurrent writers apart. The whole name must fit into 255 bytes.
    part = to.parent / f".{to.name[-60:]}.{os.urandom(4).hex()}.part"
    descriptor = os.open(part, os.O_RDWR | os.O_CREAT | os.O_EXCL, mode)
    try:
        with open(descriptor, "wb") as file:
            yield file
            file.flush()
            if sync:
                os.fsync(descriptor)
        if replace:
            part.replace(to)
        else:
            _link_new(part, to)
    finally:
        part.unlink(missing_ok=True)
    if sync:
        sync_directory(to.parent)


def _link_new(source: Path, to: Path) -> None:
    try:
        os.link(source, to)  # Unlike a rename, this fails if anything is there, even a dangling symlink.
    except OSError:
        # The file system may have no hard links. Reserving the name also fails if anything is there.
        to.touch(mode=PRIVATE, exist_ok=False)
        source.replace(to)


def write_atomically(to: Path, data: bytes) -> None:
    """Write a file that is not private, completely or not at all. Raises OSError."""
    with atomic_file(to, mode=ORDINARY) as file:
        file.write(data)


def is_present(path: Path) -> bool:
    """Return whether a path exists. Unlike `Path.exists`, this raises OSError if access is denied or fails."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def is_directory(path: Path) -> bool:
    """Return whether a path is a directory. Unlike `Path.is_dir`, this raises OSError if access is denied or fails."""
    return is_present(path) and stat.S_ISDIR(path.stat().st_mode)


def list_directory(directory: Path) -> list[Path]:
    """Return a directory's entries by name; none if it does not exist. Unlike `Path.glob`, this raises any other OSError."""
    try:
        return sorted(directory.iterdir())
    except FileNotFoundError, NotADirectoryError:
        return []


def sync_directory(directory: Path) -> None:
    """Write a directory's entries to disk, where its permissions and its file system allow that. Raises OSError."""
    try:
        descriptor = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EINVAL):
            raise


def start_writing_out(file: BinaryIO) -> None:
    """Have Linux begin to write a growing file to the disk, and drop what it has written from the cache.

    The final flush then has little left to do. It is still needed, and reports any error.
    """
    if sys.platform == "linux":
        with suppress(OSError):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def sha256_of(stream: IO[bytes]) -> str:
    """Return the checksum of the rest of a stream. It is read in blocks, since a backup may not fit in memory."""
    digest = hashlib.sha256()
    while block := stream.read(1 << 20):
        digest.update(block)
    return digest.hexdigest()


class Digest:
    """A stream that measures what it passes on to another."""

    def __init__(self, write: Callable[[bytes], object]) -> None:
        self._write = write
        self._hash = hashlib.sha256()
        self.size = 0

    def write(self, data: bytes) -> int:
        self._write(data)
        self._hash.update(data)
        self.size += len(data)
        return len(data)

    @property
    def sha256(self) -> str:
        return self._hash.hexdigest()


class Rewound(io.RawIOBase):
    """A stream with the `head` that was already read from it. Every read passes the size so far to `check`."""

    def __init__(self, head: bytes, rest: IO[bytes], check: Callable[[int], None] = lambda size: None) -> None:
        self._head = io.BytesIO(head)
        self._rest = rest
        self._check = check
        self._size = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._head.read(len(buffer)) or self._rest.read(len(buffer))
        buffer[: len(data)] = data
        self._size += len(data)
        self._check(self._size)
        return len(data)
