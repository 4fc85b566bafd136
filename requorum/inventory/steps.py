"""Read `steps:`, the directories with a site's own steps and checks."""

from __future__ import annotations

from pathlib import Path

from requorum.inventory.paths import read_path
from requorum.inventory.problem import printable
from requorum.inventory.value import Value

_PARTS = ("runbook", "checks")
_EXPECTED = "a directory that contains runbook/ or checks/"


def read_steps(value: Value | None, base_dir: Path) -> tuple[Path, ...]:
    """Return the absolute directories in file order, each once. Relative paths start at `base_dir`."""
    directories = (_directory(item, base_dir) for item in (value.items() if value else ()))
    return tuple(dict.fromkeys(path for path in directories if path is not None))


def _directory(value: Value, base_dir: Path) -> Path | None:
    path = read_path(value, base_dir, _EXPECTED)
    if path is None:
        return None
    try:
        path = path.resolve()
        if any((path / part).is_dir() for part in _PARTS):
            return path
        is_directory, exists = path.is_dir(), path.exists()
    except (OSError, RuntimeError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        value.reject(_EXPECTED, "check the path", f"{printable(str(path))}, which cannot be read ({reason})")
        return None
    where = printable(str(path))
    if not exists:
        value.reject(
            _EXPECTED, "correct the path; a relative one starts at the inventory's directory", f"nothing at {where}"
        )
    elif not is_directory:
        value.reject(_EXPECTED, "write DIR, with the file in DIR/runbook/ or DIR/checks/", f"the file {where}")
    elif path.name in _PARTS:
        value.reject(_EXPECTED, f"write the directory above it, {printable(str(path.parent))}", where)
    else:
        fix = f"put steps in {where}/runbook/ and checks in {where}/checks/"
        value.reject(_EXPECTED, fix, f"{where}, which contains neither")
    return None
