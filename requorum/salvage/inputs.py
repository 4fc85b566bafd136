"""Turn the paths on a command line into plain local files of etcd. The given files are never written to."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from requorum.backups.file_types import BLOCK, CHECKSUM_BYTES
from requorum.backups.snapshot_file import SnapshotError
from requorum.problems import Problem


@dataclass(frozen=True)
class Input:
    """The files of one member, or one database. They may be damaged."""

    label: str
    given: Path
    kind: Literal["member", "database", "snapshot", "backup"]
    database: Path | None = None
    snap_dir: Path | None = None
    wal_dir: Path | None = None
    notes: tuple[str, ...] = ()
    """Sentences to show to the user, such as which files were left out."""
    _seen: dict[Path, int] = field(default_factory=dict, compare=False, repr=False)

    def require_unchanged(self) -> None:
        """Raise SnapshotError if a file has changed since it was opened."""
        for path, modified in self._seen.items():
            if path.stat().st_mtime_ns != modified:
                raise SnapshotError(Problem("snapshot-unreadable", "", f"{path} is still changing.", "Stop etcd."))


@contextmanager
def open_inputs(paths: Sequence[Path], identities: Sequence[Path] = ()) -> Iterator[list[Input]]:
    """Yield what the paths contain. Raises SnapshotError."""
    yield [one for path in paths for one in _find(path)]


def _find(path: Path) -> Iterator[Input]:
    if path.is_file():
        is_snapshot = path.stat().st_size % BLOCK == CHECKSUM_BYTES
        yield Input(
            str(path), path, "snapshot" if is_snapshot else "database", path, _seen={path: path.stat().st_mtime_ns}
        )
        return
    members = sorted({one.parent for name in ("snap", "wal") for one in path.rglob(name)})
    if not members:
        raise SnapshotError(Problem("snapshot-not-found", "", f"{path} contains no etcd data.", "Check the path."))
    for member in members:
        db, snap, wal = (one if one.exists() else None for one in (member / "snap/db", member / "snap", member / "wal"))
        seen = {one: one.stat().st_mtime_ns for one in member.glob("*/*")}
        yield Input(
            str(member.parent if member.name == "member" else member), path, "member", db, snap, wal, _seen=seen
        )
