"""Validate an inventory's text with the loader, and create its file. An existing file is never replaced."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from requorum.common.files import ORDINARY, atomic_file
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
    with _explaining(path):
        tempfile.TemporaryFile(dir=path.parent).close()


def create(path: Path, text: str) -> None:
    """Create the file with its complete content, or not at all. Raises InitError."""
    with _explaining(path), atomic_file(path, mode=ORDINARY, replace=False) as file:
        file.write(text.encode())


@contextmanager
def _explaining(path: Path) -> Iterator[None]:
    """Raise any OSError as InitError."""
    try:
        yield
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


def _exists_error(path: Path) -> InitError:
    if os.path.isdir(path):
        return InitError(f"{path} is a directory.", f"Give a file's name, such as -o {path / 'requorum.yaml'}.")
    return InitError(
        f"{path} already exists, and is never overwritten.", "Move it away, or choose another file with -o FILE."
    )
