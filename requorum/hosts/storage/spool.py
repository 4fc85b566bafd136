"""Buffer a download on disk, and free its room while it is read."""

import io
from collections import deque
from pathlib import Path
from typing import BinaryIO

PART_BYTES = 8 << 20


class Spool(io.RawIOBase):
    """Bytes that are first written and then read, once.

    They are kept in several files in a directory, and each file is deleted when it has been read. So copying them
    elsewhere takes hardly any more room. All methods raise OSError.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._parts: deque[Path] = deque()
        self._writing: BinaryIO | None = None
        self._reading: BinaryIO | None = None

    def emptied(self) -> Spool:
        """Discard what has been written, and return the spool."""
        self._end_writing()
        while self._parts:
            self._parts.pop().unlink()
        return self

    def write(self, data: bytes) -> int:  # type: ignore[override]
        if self._writing is None:
            self._parts.append(self._directory / f"part-{len(self._parts)}")
            self._writing = self._parts[-1].open("wb")
        self._writing.write(data)
        if self._writing.tell() >= PART_BYTES:
            self._end_writing()
        return len(data)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        self._end_writing()
        while self._parts:
            if self._reading is None:
                self._reading = self._parts[0].open("rb")
            if block := self._reading.read(len(buffer)):
                buffer[: len(block)] = block
                return len(block)
            self._reading.close()
            self._reading = None
            self._parts.popleft().unlink()
        return 0

    def close(self) -> None:
        super().close()
        if self._reading is not None:
            self._reading.close()
        self._end_writing()

    def _end_writing(self) -> None:
        file = self._writing
        self._writing = None
        if file is not None:
            file.close()
