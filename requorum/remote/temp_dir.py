"""Room on the machine that runs this, for what is brought here to be read and then dropped."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from fcntl import LOCK_EX, LOCK_NB, LOCK_SH, flock
from pathlib import Path
from shutil import rmtree

from requorum.remote.errors import RemoteError

THIS_NODE = "the machine that runs this"
_PREFIX = f"requorum-{os.uname().nodename}-read-"  # a lock on a folder of a file server holds on this machine alone


class LocalDiskFullError(RemoteError):
    """The temporary directory of this machine takes no more. That says nothing of any host."""


@contextmanager
def temp_directory() -> Iterator[Path]:
    """A folder in the temporary directory, for as long as this lasts. Raises NoRoomHere for any OSError meanwhile."""
    place = "the temporary directory"
    try:
        place = tempfile.gettempdir()
        _clear(Path(place))
        with tempfile.TemporaryDirectory(prefix=_PREFIX) as folder, _locked(folder, LOCK_SH):
            yield Path(folder)
    except OSError as error:
        raise LocalDiskFullError(
            THIS_NODE,
            expected=f"room in {place} for what is read of the hosts' data",
            found=error.strerror or str(error),
            advice=f"make room in {place}, or name a folder on a larger disk (export TMPDIR=FOLDER); then run the same "
            "command again",
        ) from None


def _clear(place: Path) -> None:
    """Remove what killed runs have left: who lives holds the lock of his folder, or has put nothing into it yet."""
    for folder in place.glob(f"{_PREFIX}*"):
        with suppress(OSError), _locked(folder, LOCK_EX | LOCK_NB):
            if any(folder.iterdir()):
                rmtree(folder)


@contextmanager
def _locked(folder: Path | str, kind: int) -> Iterator[None]:
    held = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        flock(held, kind)
        yield
    finally:
        os.close(held)
