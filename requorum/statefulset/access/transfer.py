"""Copy files from and to one of Requorum's pods, with checksums and progress.

A fetch skips the blocks that the copy already has. So a volume that was read for the diagnosis is fetched again quickly
once its member has stopped, and every block is still verified. On a far link, blocks and snapshots are compressed.
"""

import gzip
import hashlib
import math
import os
import re
import shutil
import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache
from itertools import islice
from pathlib import Path
from typing import NoReturn

from requorum.common import progress
from requorum.common.files import Digest
from requorum.remote import CONTROL_NODE_LABEL
from requorum.remote.errors import ConnectionLostError
from requorum.remote.temp_dir import LocalDiskFullError, temp_directory
from requorum.statefulset.access.shell import Exchange, PodShell

BLOCK_SIZE = 4_000_000
"""A WAL segment has exactly 16 blocks, most of which are usually zeros."""
_BLOCKS_AHEAD = 16
"""The pod gets the checksums of this many blocks in advance, so that both sides hash at the same time."""
_UPLOAD_BYTES = 1 << 18
_GZIP_FORMAT = 16 + zlib.MAX_WBITS
_FILE_NAME = re.compile(r"\w[\w.-]*", re.ASCII)


def fetch_directories(shell: PodShell, directories: Mapping[str, str], into: Path, title: str) -> set[str]:
    """Make `into` a copy of etcd's files in some directories of a pod.

    Args:
        directories: Each directory in the pod, by the name that it gets in `into`.
        title: What the progress display calls the work.

    Returns:
        The files whose content has changed, relative to `into`.

    Raises:
        RemoteError: The copy is incomplete, or the control node's disk is full.
    """
    arguments = [str(BLOCK_SIZE), _hash_zeros(BLOCK_SIZE), "gzip" if shell.kubectl.is_far else "plain"]
    with writing_locally(into):
        for label, directory in directories.items():
            (into / label).mkdir(mode=0o700, parents=True, exist_ok=True)
            arguments += [label, directory]
        earlier = {f"{label}/{path.name}" for label in directories for path in (into / label).iterdir()}
        with progress.task(title, shell.member) as task, shell.exchange("send.sh", arguments) as exchange:
            receiver = _Receiver(shell.member, into, directories, task)
            for line in exchange.lines():
                receiver.take(line, exchange)
        receiver.require_complete()
        for name in earlier - receiver.files:
            (into / name).unlink()
    return receiver.changed


def _hash_blocks(path: Path, known_length: int, length: int) -> Iterator[str]:
    """Yield the checksum of each block of a copy, or nothing for the blocks beyond `known_length`."""
    for offset in range(0, length, BLOCK_SIZE):
        if offset >= known_length:
            yield ""
            continue
        with path.open("rb") as file:
            block = os.pread(file.fileno(), BLOCK_SIZE, offset)
        yield _hash_zeros(BLOCK_SIZE) if block == bytes(BLOCK_SIZE) else hashlib.sha256(block).hexdigest()


@cache
def _hash_zeros(length: int) -> str:
    return hashlib.sha256(bytes(length)).hexdigest()


def _decompress(data: bytes) -> bytes:
    """Return a block; empty if it is damaged, which its checksum then shows."""
    try:
        return zlib.decompressobj(wbits=_GZIP_FORMAT).decompress(data, BLOCK_SIZE)
    except zlib.error:
        return b""


class _Receiver:
    """Writes what `send.sh` sends."""

    def __init__(self, member: str, into: Path, labels: Collection[str], task: progress.Task) -> None:
        self._member = member
        self._into = into
        self._labels = labels
        self._task = task
        self._name = ""
        self._known_length = 0
        self._checksums: Iterator[str] = iter(())
        self._pending_lines = 0
        self._has_ended = False
        self.files: set[str] = set()
        self.changed: set[str] = set()

    def take(self, line: str, exchange: Exchange) -> None:
        if line == "end":
            self._has_ended = True
            return
        self._pending_lines -= 1
        checksums_due = 1
        match line.split():
            case ["file", name, length]:
                self._begin_file(name, int(length))
                checksums_due = _BLOCKS_AHEAD
            case ["same", _]:
                self._task.advance(BLOCK_SIZE)
            case ["zeros", number]:
                if int(number) * BLOCK_SIZE < self._known_length:  # The rest of the file is sparse.
                    self._write(int(number), bytes(BLOCK_SIZE))
            case ["block" | "gzip" as encoding, number, length, checksum]:
                block = exchange.read(min(int(length), 2 * BLOCK_SIZE))
                if encoding == "gzip":
                    block = _decompress(block)
                if hashlib.sha256(block).hexdigest() != checksum:
                    self._fail(f"Block {number} of {self._name} does not match its checksum.")
                self._write(int(number), block)
            case _:
                self._fail("The pod has sent something other than a block.")
        for checksum in islice(self._checksums, checksums_due):
            exchange.write(f"{checksum}\n".encode())

    def require_complete(self) -> None:
        if self._pending_lines:
            self._fail("A block is missing.")
        if not self._has_ended:  # A volume whose files were never announced would look emptied.
            self._fail("The list of files is incomplete.")

    def _begin_file(self, name: str, length: int) -> None:
        label, _, file_name = name.partition("/")
        if label not in self._labels or not _FILE_NAME.fullmatch(file_name):
            self._fail(f"The pod has sent a file with the name {name!r}.")
        path = self._into / name
        self._name = name
        path.touch(mode=0o600)
        self._known_length = path.stat().st_size
        os.truncate(path, length)
        if length != self._known_length:
            self.changed.add(name)
        self._checksums = _hash_blocks(path, self._known_length, length)
        self.files.add(name)
        self._pending_lines += 1 + math.ceil(length / BLOCK_SIZE)

    def _write(self, number: int, block: bytes) -> None:
        with (self._into / self._name).open("r+b") as file:
            file.seek(number * BLOCK_SIZE)
            file.write(block)
        self.changed.add(self._name)
        self._task.advance(len(block))

    def _fail(self, reason: str) -> NoReturn:
        advice = "Run the same command again."
        raise ConnectionLostError(self._member, expected="a complete copy of the files", found=reason, advice=advice)


def upload(shell: PodShell, source: Path, to: str, title: str) -> None:
    """Copy a file into a pod. Raises RemoteError."""
    length = source.stat().st_size
    with shell.exchange("receive.sh", [to, str(length)], progress.seconds_for(length, base=120)) as exchange:
        digest = Digest(exchange.write)
        for block in _read_blocks(source, title, shell.member):
            digest.write(block)
        for _ in exchange.lines():
            exchange.write(f"{digest.sha256}\n".encode())


def restore_snapshot(shell: PodShell, snapshot: Path, flags: Sequence[str]) -> None:
    """Upload a snapshot, and restore it with the image's own tool, which verifies its checksum. Raises RemoteError."""
    seconds = progress.seconds_for(snapshot.stat().st_size, base=120)
    with temp_directory() as work:
        sent = snapshot
        if shell.kubectl.is_far and shell.run("command -v gzip || true"):
            sent = _compress(snapshot, work / "snapshot.gz")
        arguments = [str(sent.stat().st_size), "plain" if sent == snapshot else "gzip", *flags]
        with shell.exchange("restore.sh", arguments, seconds) as exchange:
            for block in _read_blocks(sent, "Upload the snapshot", shell.member):
                exchange.write(block)


def _compress(source: Path, target: Path) -> Path:
    """Return a compressed copy, or the source if the control node has no room for one."""
    try:
        with source.open("rb") as plain, gzip.open(target, "wb", compresslevel=1) as compressed:
            shutil.copyfileobj(plain, compressed, 1 << 20)
    except OSError:
        return source
    return target


def _read_blocks(source: Path, title: str, member: str) -> Iterator[bytes]:
    with source.open("rb") as file, progress.task(title, member, source.stat().st_size) as task:
        while block := file.read(_UPLOAD_BYTES):
            yield block
            task.advance(len(block))


@contextmanager
def writing_locally(directory: Path) -> Iterator[None]:
    """Raise any OSError of the block as LocalDiskFullError."""
    try:
        yield
    except OSError as error:
        raise LocalDiskFullError(
            CONTROL_NODE_LABEL,
            expected=f"room for a copy of the data in {directory}",
            found=error.strerror or str(error),
            advice="Free space there, or choose a larger disk with TMPDIR and REQUORUM_FETCH_DIR. Then rerun.",
        ) from None
