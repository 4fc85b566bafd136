"""Read a local database without mapping it."""

from __future__ import annotations

import os
from typing import BinaryIO


class FileImage:
    """A file that is read on demand. Unlike a mapping, it adds nothing to the process's memory, and cannot raise SIGBUS."""

    def __init__(self, file: BinaryIO) -> None:
        self._descriptor = file.fileno()

    def __getitem__(self, part: slice, /) -> bytes:
        start = part.start or 0
        return os.pread(self._descriptor, part.stop - start, start)
