"""Copy files from and to one of Requorum's pods, with checksums and progress.

A fetch skips the blocks that the copy already has. So a volume that was read for the diagnosis is fetched again quickly
once its member has stopped, and every block is still verified.
"""

from __future__ import annotations

import hashlib
import math
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NoReturn

from requorum import progress
from requorum.backups.format import sha256_of
from requorum.remote import CONTROL_NODE_LABEL
from requorum.remote.errors import ConnectionLostError
from requorum.remote.temp_dir import LocalDiskFullError
from requorum.statefulset.access.shell import Exchange, PodShell

BLOCK_SIZE = 4_000_000
"""A WAL segment has exactly 16 blocks, most of which are usually zeros."""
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
    arguments = [str(BLOCK_SIZE), hashlib.sha256(bytes(BLOCK_SIZE)).hexdigest()]
    with writing_locally(into):
        for label, directory in directories.items():
            (into / label).mkdir(mode=0o700, parents=True, exist_ok=True)
            arguments += [label, directory]
        earlier = {f"{label}/{path.name}" for label in directories for path in (into / label).iterdir()}
        known = [block for name in earlier for block in _list_blocks(into, name)]
        with progress.task(title, shell.member) as task, shell.exchange("send.sh", arguments) as exchange:
            exchange.write(" ".join(known).encode() + b"\n")
            receiver = _Receiver(shell.member, into, directories, task)
            for line in exchange.lines():
                receiver.take(line, exchange)
        receiver.require_complete()
        for name in earlier - receiver.files:
            (into / name).unlink()
    return receiver.changed


def _list_blocks(directory: Path, name: str) -> Iterator[str]:
    with (directory / name).open("rb") as file:
        for number, block in enumerate(iter(partial(file.read, BLOCK_SIZE), b"")):
            yield f"{name}:{number}:{hashlib.sha256(block).hexdigest()}"


class _Receiver:
    """Writes what `send.sh` sends."""

    def __init__(self, member: str, into: Path, labels: Collection[str], task: progress.Task) -> None:
        self._member = member
        self._into = into
        self._labels = labels
        self._task = task
        self._name = ""
        self._is_new = False
        self._pending_lines = 0
        self.files: set[str] = set()
        self.changed: set[str] = set()

    def take(self, line: str, exchange: Exchange) -> None:
        self._pending_lines -= 1
        match line.split():
            case ["file", name, length]:
                self._begin_file(name, int(length))
            case ["same", _]:
                self._task.advance(BLOCK_SIZE)
            case ["zeros", number]:
                if not self._is_new:  # A new file is sparse.
                    self._write(int(number), bytes(BLOCK_SIZE))
            case ["block", number, length, checksum]:
                block = exchange.read(min(int(length), BLOCK_SIZE))
                if hashlib.sha256(block).hexdigest() != checksum:
                    self._fail(f"Block {number} of {self._name} does not match its checksum.")
                self._write(int(number), block)
            case _:
                self._fail("The pod has sent something other than a block.")

    def require_complete(self) -> None:
        if self._pending_lines:
            self._fail("A block is missing.")

    def _begin_file(self, name: str, length: int) -> None:
        label, _, file_name = name.partition("/")
        if label not in self._labels or not _FILE_NAME.fullmatch(file_name):
            self._fail(f"The pod has sent a file with the name {name!r}.")
        path = self._into / name
        self._name = name
        self._is_new = not path.exists()
        path.touch(mode=0o600)
        os.truncate(path, length)
        self.files.add(name)
        self._pending_lines += 1 + math.ceil(length / BLOCK_SIZE)

    def _write(self, number: int, block: bytes) -> None:
        with (self._into / self._name).open("r+b") as file:
            file.seek(number * BLOCK_SIZE)
            file.write(block)
        self.changed.add(self._name)
        self._task.advance(len(block))

    def _fail(self, found: str) -> NoReturn:
        advice = "Run the same command again."
        raise ConnectionLostError(self._member, expected="a complete copy of the files", found=found, advice=advice)


def upload(shell: PodShell, source: Path, to: str, title: str) -> None:
    """Copy a file into a pod. Raises RemoteError."""
    length = source.stat().st_size
    with source.open("rb") as file, progress.task(title, shell.member, length) as task:
        checksum = sha256_of(file)
        file.seek(0)
        seconds = progress.seconds_for(length, base=120)
        with shell.exchange("receive.sh", [to, str(length), checksum], seconds) as exchange:
            while block := file.read(BLOCK_SIZE):
                exchange.write(block)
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
            advice="Free space there, or choose a larger disk with TMPDIR and `--reports`. Then rerun.",
        ) from None
