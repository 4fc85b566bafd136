"""Read the fields that name a file or directory on the control node."""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path

from requorum.inventory.problem import printable
from requorum.inventory.value import Value

_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|(\w+))", re.ASCII)


def read_path(value: Value, base_dir: Path, expected: str) -> Path | None:
    """Return a path with `~` and environment variables expanded. A relative path starts at `base_dir`.

    A path that exists as it is written, with a `$` in its name, is taken as it is.
    """
    text = value.text(expected)
    if text is None:
        return None
    try:
        written = base_dir / Path(text).expanduser()
        if os.path.lexists(written):
            return written
        for name in (braced or bare for braced, bare in _VARIABLE.findall(text)):
            if not os.environ.get(name):
                value.reject(expected, f"set the environment variable {name}, or write the path without it")
                return None
        return base_dir / Path(os.path.expandvars(text)).expanduser()
    except RuntimeError:  # expanduser: no such user
        value.reject(expected, "write the full path")
        return None


def read_file_path(value: Value, base_dir: Path, expected: str, fix: str) -> Path | None:
    """Like `read_path`, for a readable regular file."""
    path = read_path(value, base_dir, expected)
    if path is None:
        return None
    try:
        mode = path.stat().st_mode
        is_regular = stat.S_ISREG(mode)
        if is_regular:  # opening a pipe would block until it has a writer
            with path.open("rb") as file:
                file.read(1)
    except FileNotFoundError:
        value.reject(expected, fix, f"nothing at {printable(str(path))}")
        return None
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        if isinstance(error, PermissionError):
            fix = "run as a user who can read it, or change its permissions"
        value.reject(expected, fix, f"{printable(str(path))}, which cannot be read ({printable(reason or '')})")
        return None
    if not is_regular:
        kind = "a directory, " if stat.S_ISDIR(mode) else ""
        value.reject(expected, fix, f"{printable(str(path))}, which is {kind}not a regular file")
        return None
    return path
