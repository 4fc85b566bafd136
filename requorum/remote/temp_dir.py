"""Temporary directories on the control node, for data that is fetched, read and discarded."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, flock
from pathlib import Path
from shutil import rmtree

from requorum.remote.errors import RemoteError

CONTROL_NODE_LABEL = "the control node"
# The host name is included because a lock on a directory of a network file system is visible only on this machine.
_PREFIX = f"requorum-{os.uname().nodename}-read-"


class LocalDiskFullError(RemoteError):
    """The control node's temporary directory is full or unusable. This implies nothing about the hosts."""


@contextmanager
def temp_directory() -> Iterator[Path]:
    """Yield a temporary directory. Any OSError inside the block is raised as LocalDiskFullError."""
    parent = "the temporary directory"
    try:
        parent = tempfile.gettempdir()
        _remove_stale(Path(parent))
        temporary = tempfile.TemporaryDirectory(prefix=_PREFIX)
        with _removed_after_kill(temporary.name), temporary as directory, _locked(directory, LOCK_SH):
            yield Path(directory)
    except OSError as error:
        raise LocalDiskFullError(
            CONTROL_NODE_LABEL,
            expected=f"free space in {parent} for data fetched from the hosts",
            found=error.strerror or str(error),
            advice=f"Free space in {parent}, or set TMPDIR to a directory on a larger disk. Then run the same command again.",
        ) from None


def is_temporary(path: Path) -> bool:
    return any(parent.name.startswith(_PREFIX) for parent in path.parents)


@contextmanager
def _removed_after_kill(directory: str) -> Iterator[None]:
    """Have another process remove a directory if this one dies, because it may contain a decrypted backup."""
    script = 'trap "" HUP INT TERM; read -r _ || rm -rf -- "$1"'
    with subprocess.Popen(
        ["/bin/sh", "-c", script, "requorum-cleanup", directory],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    ) as watcher:
        try:
            yield
        finally:
            watcher.kill()


def _remove_stale(parent: Path) -> None:
    """Remove the directories of killed runs. That of a running process is locked, or still empty."""
    for directory in parent.glob(f"{_PREFIX}*"):
        with suppress(OSError), _locked(directory, LOCK_EX | LOCK_NB):
            if any(directory.iterdir()):
                rmtree(directory)


@contextmanager
def _locked(directory: Path | str, kind: int) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        flock(descriptor, kind)
        yield
    finally:
        os.close(descriptor)
