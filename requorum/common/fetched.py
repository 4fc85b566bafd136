"""Find the copies that a run has fetched to the control node.

They have etcd's data and private keys, so they lie with the backups, and the run's directory only says where. The journal and
the seal call each one `backup/NAME`, which is where releases up to 0.9.0 have kept it.

The functions that read raise OSError for what they cannot read, so that it is not taken for absent.
"""

import json
import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from requorum.common.files import is_directory, is_present, list_directory
from requorum.common.parsing.backup_names import ENCRYPTED, GITIGNORE

FETCHED = "backup"
"""Begins the name of a copy in a run's records."""
POINTER = "backups.json"
"""The file in a run's directory that says where its copies are."""
RUNS = "requorum-runs"
"""The directory among the backups that has the copies, in `<cluster>/<run>`."""


@dataclass(frozen=True)
class CopyPlaces:
    """Where a run keeps its copies."""

    working: Path
    """Where it writes and reads them, unencrypted."""
    final: Path
    """Where they are when the recovery has finished. It differs from `working` only if they are encrypted."""
    is_encrypted: bool

    def name_of(self, copy: Path) -> str:
        """Return what the run's records call a working copy."""
        return f"{FETCHED}/{copy.relative_to(self.working)}"

    def path_of(self, name: str) -> Path:
        """Return the working copy that the run's records call by this name."""
        return self.working / name.removeprefix(f"{FETCHED}/")

    def as_pointer(self, run: Path) -> bytes:
        """Return the content of `POINTER`. Its relative paths stay true if reports and backups are moved together."""
        fields = {
            "working": str(self.working),
            "final": str(self.final),
            "encrypted": self.is_encrypted,
            "relative": [os.path.relpath(place, run) for place in (self.final, self.working)],
        }
        return json.dumps(fields, indent=1).encode() + b"\n"


def add_encrypted_suffix(path: Path) -> Path:
    return path.with_name(path.name + ENCRYPTED)


def read_places(run: Path) -> CopyPlaces | None:
    """Return the places that a run's directory names; None if it names none."""
    match _read_pointer(run):
        case {"working": str(working), "final": str(final), "encrypted": bool(is_encrypted)}:
            if _is_place(Path(working)) and _is_place(Path(final)):
                return CopyPlaces(Path(working), Path(final), is_encrypted)
    return None


def find_directories(run: Path) -> list[Path]:
    """Return the directories on this machine that have a run's copies, the final one first."""
    if is_directory(run / FETCHED):
        return [run / FETCHED]
    places = read_places(run)
    if places is None:
        return []
    candidates = [places.final, places.working]
    match _read_pointer(run):
        case {"relative": [str(final), str(working)]} if not any(map(is_directory, candidates)):
            candidates = [Path(os.path.normpath(run.absolute() / path)) for path in (final, working)]
    return [path for path in dict.fromkeys(candidates) if _is_place(path) and is_directory(path)]


def list_copies(directories: Sequence[Path]) -> dict[str, Path]:
    """Return everything in these directories by its name in a run's records."""
    copies = {}
    for directory in directories:
        for path in _walk(directory):
            copies[f"{FETCHED}/{path.relative_to(directory)}"] = path
    return copies


def locate(path: Path) -> Path:
    """Return where the data that an operator has named is. Any other path is returned unchanged.

    A run's directory stands for its copies, and `backup/NAME` in it for one of them. A copy may have been encrypted since.
    """
    if path.is_dir() and read_places(path):  # If the path itself is unreadable, its reader says so.
        return next(iter(find_directories(path)), path)
    candidates = [path]
    for inner in (path, *path.parents):
        if inner.name == FETCHED:
            candidates += [directory / path.relative_to(inner) for directory in find_directories(inner.parent)]
    for candidate in candidates:
        if os.path.lexists(candidate):
            return candidate
        if RUNS in candidate.absolute().parts and os.path.lexists(add_encrypted_suffix(candidate)):
            return add_encrypted_suffix(candidate)
    return path


def hide_from_git(directory: Path) -> None:
    """Have Git ignore everything in a directory of Requorum's own. Raises OSError."""
    (directory / GITIGNORE).touch(mode=0o600)
    (directory / GITIGNORE).write_text("*\n", encoding="ascii")


def _walk(directory: Path) -> Iterator[Path]:
    for path in list_directory(directory):
        yield path
        if stat.S_ISDIR(path.lstat().st_mode):
            yield from _walk(path)


def _read_pointer(run: Path) -> object:
    pointer = run / POINTER
    if not is_present(pointer) or not pointer.is_file():  # Reading a named pipe would block.
        return None
    try:
        return json.loads(pointer.read_bytes())
    except ValueError, RecursionError:
        return None


def _is_place(path: Path) -> bool:
    """A run's directory may come from someone else, so it must not lead to any other files."""
    return path.parent.parent.name == RUNS and ".." not in path.parts
