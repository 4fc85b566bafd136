"""Validate an inventory's text with the loader, and create its file. An existing file is never replaced."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from requorum.inventory import InventoryError, InventoryProblem, load
from requorum.inventory.document import MAX_BYTES
from requorum.inventory.init_errors import InitError


def find_problems(text: str) -> tuple[InventoryProblem, ...]:
    """Return what the loader rejects in an inventory whose paths are all absolute."""
    if len(text.encode()) > MAX_BYTES:
        raise InitError(f"The inventory would be larger than the limit of {MAX_BYTES} bytes.", "List fewer hosts.")
    try:
        load(Path("inventory.yaml"), text.encode())
    except InventoryError as error:
        return error.problems
    return ()


def require_creatable(path: Path) -> None:
    """Raise InitError if the file exists, or if its directory does not accept a new one."""
    if os.path.lexists(path):
        raise _exists_error(path)
    with _staged(path, b""):
        pass


def create(path: Path, text: str) -> None:
    """Create the file with its complete content, or not at all. Raises InitError."""
    data = text.encode()
    with _staged(path, data) as staged:
        try:
            os.link(staged, path)  # unlike a rename, this fails if anything is there, even a dangling symlink
        except FileExistsError:
            raise
        except OSError:  # the file system has no hard links
            _write_new(path, data)


@contextmanager
def _staged(path: Path, data: bytes) -> Iterator[Path]:
    """Yield a temporary file with this content next to `path`. Any OSError is raised as InitError."""
    staged = path.parent / f".requorum-{secrets.token_hex(8)}.part"
    try:
        _write_new(staged, data)
        try:
            yield staged
        finally:
            staged.unlink()
    except FileExistsError:
        raise _exists_error(path) from None
    except FileNotFoundError:
        raise InitError(
            f"The directory {path.parent} does not exist.", "Create it, or choose another file with -o FILE."
        ) from None
    except OSError as error:
        raise InitError(
            f"{path} cannot be created: {error.strerror or error}.", "Choose another file with -o FILE."
        ) from None


def _write_new(path: Path, data: bytes) -> None:
    file = path.open("xb")
    try:
        with file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
    except BaseException:
        path.unlink()
        raise


def _exists_error(path: Path) -> InitError:
    if os.path.isdir(path):
        return InitError(f"{path} is a directory.", f"Give a file's name, such as -o {path / 'requorum.yaml'}.")
    return InitError(
        f"{path} already exists, and is never overwritten.", "Move it away, or choose another file with -o FILE."
    )
