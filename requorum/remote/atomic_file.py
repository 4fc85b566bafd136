"""Write a local file atomically."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO


@contextmanager
def atomic_file(to: Path, *, sync: bool = True) -> Iterator[BinaryIO]:
    """Yield a file that replaces `to` when the block ends. It has mode 0600 and, with `sync`, is on disk before it is renamed.

    If the block raises, the partial file is removed and `to` is untouched. Raises OSError.
    """
    part = to.with_name(f".{to.name}.part")
    with open(os.open(part, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        os.fchmod(file.fileno(), 0o600)
        try:
            yield file
            file.flush()
            if sync:
                os.fsync(file.fileno())
        except BaseException:
            part.unlink(missing_ok=True)
            raise
    part.replace(to)
    if not sync:
        return
    directory = os.open(to.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def start_writing_out(file: BinaryIO) -> None:
    """Have Linux begin to write a growing file to the disk, and drop what it has written from the cache.

    The final flush then has little left to do. It is still needed, and reports any error.
    """
    if sys.platform == "linux":
        with suppress(OSError):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
