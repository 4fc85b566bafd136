"""Verify a tar archive of a backup against the checksums inside it, while it arrives. Memory use does not depend on its size."""

import gzip
import io
import queue
import re
import struct
import tarfile
import threading
import zlib
from pathlib import Path, PurePosixPath
from typing import IO, BinaryIO, cast

from requorum.common.files import Digest, sha256_of, start_writing_out
from requorum.common.parsing.backup_names import SUMS

_BLOCK = 1 << 20
_WAITING_BLOCKS = 3
_WRITE_OUT_BYTES = 32 << 20


class _Blocks(io.RawIOBase):
    """A file whose content another thread supplies. It can seek only forwards, which is all that tarfile needs."""

    def __init__(self) -> None:
        self.incoming: queue.Queue[bytes] = queue.Queue(_WAITING_BLOCKS)
        """An empty block ends the file."""
        self._block, self._position, self._has_ended = memoryview(b""), 0, False

    def _take(self, size: int) -> list[memoryview]:
        parts = []
        while size > 0 and not self._has_ended:
            if not self._block:
                self._block = memoryview(self.incoming.get())
                self._has_ended = not self._block
            parts.append(self._block[:size])
            self._block = self._block[size:]
            size -= len(parts[-1])
            self._position += len(parts[-1])
        return parts

    def read(self, size: int = -1, /) -> bytes:
        return b"".join(self._take(size if size >= 0 else _BLOCK))

    def tell(self) -> int:
        return self._position

    def seek(self, position: int, whence: int = io.SEEK_SET, /) -> int:
        if whence != io.SEEK_SET or position < self._position:
            raise OSError("an entry is out of order")
        while self._position < position and not self._has_ended:
            self._take(min(position - self._position, _BLOCK))
        return self._position

    def discard_rest(self) -> None:
        while not self._has_ended:
            self._take(_BLOCK)


class _StoredGzip:
    """Frame a stream as gzip without compressing it (RFC 1952, and RFC 1951 section 3.2.4).

    zlib does the same at level 0, but its copies took as much processor time as the rest of receiving an archive.
    """

    _LONGEST = 0xFFFF

    def __init__(self) -> None:
        self._header, self._crc, self._size = bytes.fromhex("1f8b08000000000000ff"), 0, 0

    def compress(self, data: bytes) -> bytes:
        parts: list[bytes | memoryview] = [self._header]
        for start in range(0, len(data), self._LONGEST):
            block = memoryview(data)[start : start + self._LONGEST]
            parts += struct.pack("<?HH", False, len(block), len(block) ^ self._LONGEST), block
        self._header, self._crc, self._size = b"", zlib.crc32(data, self._crc), self._size + len(data)
        return b"".join(parts)

    def flush(self) -> bytes:
        """Return an empty last block, and the trailer."""
        return self._header + struct.pack("<?HHII", True, 0, self._LONGEST, self._crc, self._size % (1 << 32))


class ArchiveWriter:
    """Write a tar stream to a .tar.gz file, and verify it in a second thread. Always call `finish`."""

    def __init__(self, file: BinaryIO, *, is_compressed: bool) -> None:
        """A stream that is not compressed is stored in the gzip format as it is, which costs next to nothing."""
        self._file, self._is_compressed = file, is_compressed
        self._framing = None if is_compressed else _StoredGzip()
        self._digest = Digest(file.write)
        self._blocks = _Blocks()
        self._unflushed = 0
        self._fault = "could not be verified"
        self._thread = threading.Thread(target=self._verify, name="requorum-archive", daemon=True)
        self._thread.start()

    def _verify(self) -> None:
        try:
            self._fault = _find_fault(cast("IO[bytes]", self._blocks), is_compressed=self._is_compressed)
        finally:
            self._blocks.discard_rest()

    def write(self, data: bytes) -> None:
        """Accept the next bytes of the stream. Raises OSError."""
        if data:
            self._blocks.incoming.put(data)
            self._store(self._framing.compress(data) if self._framing else data)

    def _store(self, data: bytes) -> None:
        self._digest.write(data)
        self._unflushed += len(data)
        if self._unflushed >= _WRITE_OUT_BYTES:
            self._unflushed = 0
            start_writing_out(self._file)

    def finish(self) -> str:
        """Wait for the verification, and return what is wrong, to follow the archive's name; empty if nothing."""
        if self._thread.is_alive():
            self._blocks.incoming.put(b"")
            self._thread.join()
        return self._fault

    def seal(self) -> str:
        """Write the end of the file, and return its SHA-256. Raises OSError."""
        if self._framing:
            self._store(self._framing.flush())
        return self._digest.sha256


def find_fault(archive: Path, sums: str | None = None) -> str:
    """Return what is wrong with a .tar.gz file, to follow its name; empty if nothing. Raises OSError.

    If `sums` is given, the files must have those checksums too.
    """
    with archive.open("rb") as file:
        return _find_fault(file, is_compressed=True, sums=sums)


def _find_fault(source: IO[bytes], *, is_compressed: bool, sums: str | None = None) -> str:
    actual: dict[str, str] = {}
    listed: dict[str, str] | None = None
    stream = cast("IO[bytes]", gzip.GzipFile(fileobj=source, mode="rb")) if is_compressed else source
    try:
        with tarfile.open(fileobj=stream, mode="r:") as tar:
            for entry in tar:
                name = str(PurePosixPath(entry.name))
                if entry.islnk():
                    if digest := actual.get(str(PurePosixPath(entry.linkname))):
                        actual[name] = digest
                elif entry.isfile() and (content := tar.extractfile(entry)):
                    if name == SUMS:
                        listed = dict(map(_parse_sum, content.read().decode(errors="surrogateescape").splitlines()))
                    else:
                        actual[name] = sha256_of(content)
        while stream.read(_BLOCK):  # gzip's own checksum is at the end
            pass
    except (tarfile.TarError, OSError, EOFError, ValueError, zlib.error) as error:
        return f"is truncated or damaged: {error}"
    if listed is None:  # An empty list is valid: it belongs to a directory without files.
        return f"does not match the host's checksums: it has no {SUMS}"
    if sums is not None and listed != dict(map(_parse_sum, sums.splitlines())):
        return "is the archive of another copy"
    wrong = sorted(name for name in actual.keys() | listed.keys() if actual.get(name) != listed.get(name))
    return f"does not match the host's checksums: {', '.join(wrong[:5])}" if wrong else ""


def _parse_sum(line: str) -> tuple[str, str]:
    """Return the name and checksum in a line of sha256sum. The line begins with a backslash if the name is escaped."""
    digest, _, name = line.partition("  ")
    if digest.startswith("\\"):
        digest, name = digest[1:], re.sub(r"\\(.)", lambda m: {"n": "\n", "r": "\r"}.get(m[1], m[1]), name)
    return str(PurePosixPath(name)), digest
