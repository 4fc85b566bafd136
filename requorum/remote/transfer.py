"""Send bulk data from a host, compressed only if the link is slower than gzip."""

import gzip
import io
import shutil
import zlib
from pathlib import Path
from typing import BinaryIO

from requorum.common.shell import assign, shell_script

PROBE = 8 << 20
"""The number of bytes that are sent uncompressed, to time the link. It is several times SSH's window."""
SLOW_MILLISECONDS = 1500
"""If the probe takes longer than this, the rest is compressed."""

_PLAIN, _GZIP = b"p", b"z"

SEND = shell_script("remote/transfer.sh") + assign(
    send_probe_bytes=PROBE,
    send_slow_milliseconds=SLOW_MILLISECONDS,
    send_gzip_mark=_GZIP.decode(),
    send_plain_mark=_PLAIN.decode(),
)
"""Defines the shell function `send`, whose output `received` decodes."""

MALFORMED = (ValueError, EOFError, gzip.BadGzipFile, zlib.error)
"""What reading from `received` raises for output that is not that of `send`."""


def received(file: BinaryIO) -> io.BufferedReader:
    """Return the input of `send`, given a file with its output. Raises one of `MALFORMED`."""
    return io.BufferedReader(_Decoder(file))


def decode(path: Path) -> None:
    """Replace a file that has the output of `send` with its input. Raises OSError, or one of `MALFORMED`."""
    with path.open("rb") as file:
        first_mark = file.read(1)
        file.seek(PROBE + 2)
        is_plain = _GZIP not in (first_mark, file.read(1))
        file.seek(0)
        # In place, each byte is read before it is overwritten.
        target = path if is_plain else path.with_suffix(".decoded")
        with target.open("r+b" if is_plain else "wb") as decoded:
            shutil.copyfileobj(received(file), decoded, 1 << 20)
            decoded.truncate()
    target.replace(path)


class _Decoder(io.RawIOBase):
    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._left = 0
        """How many bytes of the probe are still to come."""
        self._rest: BinaryIO | gzip.GzipFile | None = None
        if self._read_mark() == _GZIP:
            self._rest = gzip.GzipFile(fileobj=file)
        else:
            self._left = PROBE + 1

    def _read_mark(self) -> bytes:
        mark = self._file.read(1)
        if mark not in (_PLAIN, _GZIP):
            raise ValueError("expected a complete transfer, found a truncated one")
        return mark

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override]
        if self._left > 0:
            block = self._file.read(min(len(buffer), self._left))
            self._left -= len(block)
        else:
            if self._rest is None:
                self._rest = gzip.GzipFile(fileobj=self._file) if self._read_mark() == _GZIP else self._file
            block = self._rest.read(len(buffer))
        buffer[: len(block)] = block
        return len(block)
