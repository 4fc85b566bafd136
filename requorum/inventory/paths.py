"""Read the fields that name a file or directory on the control node."""

import os
import re
import stat
from pathlib import Path

from requorum.common.parsing.utf8 import printable
from requorum.inventory.value import Value

_PARTS = ("runbook", "checks")
_STEPS_DIRECTORY = "a directory that contains runbook/ or checks/"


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


def read_steps(value: Value | None, base_dir: Path) -> tuple[Path, ...]:
    """Return the absolute directories of `steps:` in file order, each once. Relative paths start at `base_dir`."""
    directories = (_steps_directory(item, base_dir) for item in (value.items() if value else ()))
    return tuple(dict.fromkeys(path for path in directories if path is not None))


def _steps_directory(value: Value, base_dir: Path) -> Path | None:
    path = read_path(value, base_dir, _STEPS_DIRECTORY)
    if path is None:
        return None
    try:
        path = path.resolve()
    except (OSError, RuntimeError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        value.reject(_STEPS_DIRECTORY, "check the path", f"{printable(str(path))}, which cannot be read ({reason})")
        return None
    where = printable(str(path))
    if os.path.isfile(path):
        value.reject(_STEPS_DIRECTORY, "write DIR, with the file in DIR/runbook/ or DIR/checks/", f"the file {where}")
    elif path.name in _PARTS and not any(os.path.isdir(path / part) for part in _PARTS):
        value.reject(_STEPS_DIRECTORY, f"write the directory above it, {printable(str(path.parent))}", where)
    else:
        return path  # If it is missing or empty, the run says so, and `--skip-step` goes on without it.
    return None
