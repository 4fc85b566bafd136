"""Take the data out of the archives that a recovery fetched into its `backup` directory."""

from __future__ import annotations

import gzip
import shlex
import shutil
import tarfile
import zlib
from dataclasses import replace
from pathlib import Path, PurePosixPath

from requorum.changes.backup import SUMS
from requorum.engine.snapshots.file import SnapshotError, damaged, read_file
from requorum.engine.snapshots.unpack import read_any, require_within_limit
from requorum.etcd.snapshot import Snapshot
from requorum.problems import Problem

_AFTER = "-snapshot-after.tar.gz"
_CONTENT = {_AFTER: "snapshot.db", "-snapshot-before.tar.gz": "snapshot.db", "-data.tar.gz": "member/snap/db"}
"""The file with the v3 data, by the end of the archive's name."""


def is_archive(path: Path) -> bool:
    """Return whether a file is named like an archive with v3 data."""
    return path.name.endswith(tuple(_CONTENT))


def newest_candidates(archives: list[Path]) -> list[Path]:
    """Return those of a run's archives among which the highest revision is the newest data."""
    return [path for path in archives if path.name.endswith(_AFTER)] or archives


def read_newest(archives: list[Path], temporary: Path) -> Snapshot:
    """Return the newest data in the archives of one run. Raises SnapshotError, and OSError if `temporary` is full.

    The snapshot from the end of the run wins even over a higher revision, which only a removed member can have had.
    Otherwise the highest revision does. A damaged copy of a member is left out, since that may be why the run was needed.
    A damaged snapshot is refused, because older data must not take its place unnoticed.
    """
    usable: list[Snapshot] = []
    skipped: list[Problem] = []
    for archive in newest_candidates(archives):
        try:
            usable.append(read_archive(archive, temporary))
        except SnapshotError as error:
            if archive.name.endswith("-data.tar.gz"):
                skipped.append(error.problem)
                continue
            others = [f"--restore {shlex.quote(str(path))}" for path in archives if path != archive]
            remedy = "\n".join(["To restore other data of this run, which may be older, name its archive:", *others])
            raise SnapshotError(replace(error.problem, remedy=remedy) if others else error.problem) from None
        usable.sort(key=lambda one: (one.revision, one.has_checksum, one.consistent_index), reverse=True)
        if len(usable) > 1:
            Path(usable.pop().local_path).unlink()
    if not usable:
        raise SnapshotError(replace(skipped[0], summary="\n".join(problem.summary for problem in skipped)))
    [newest] = usable
    why = "the snapshot from the end of that run" if newest.label.endswith(_AFTER) else "which has the highest revision"
    chosen = f"The newest data in {archives[0].parent} is {Path(newest.label).name}, {why}."
    left_out = (f"{problem.summary} It was left out." for problem in skipped)
    return replace(newest, notes=(chosen, *left_out, *newest.notes))


def read_archive(archive: Path, temporary: Path) -> Snapshot:
    """Extract an archive's snapshot or database, and verify it. Raises SnapshotError, and OSError if `temporary` is full."""
    wanted = next(name for suffix, name in _CONTENT.items() if archive.name.endswith(suffix))
    copy, label = temporary / f"{archive.name}.db", str(archive)
    modified: float | None = None
    sums: list[str] = []
    try:
        with tarfile.open(archive, "r:gz") as tar:
            for entry in tar:
                require_within_limit(label, entry.offset_data + entry.size)
                name = str(PurePosixPath(entry.name))
                if name not in (wanted, SUMS) or not (entry.isfile() or entry.islnk()):
                    continue
                if (stream := tar.extractfile(entry)) is None:
                    continue
                if name == SUMS:
                    sums = stream.read().decode(errors="replace").splitlines()
                    continue
                with copy.open("wb") as file:
                    shutil.copyfileobj(stream, file, 1 << 20)
                modified = entry.mtime
    except (tarfile.TarError, gzip.BadGzipFile, EOFError, zlib.error, KeyError) as error:
        raise damaged(label, f"the archive cannot be read ({error})") from None
    if not sums:  # an operator's own archive, such as etcd-data.tar.gz
        return read_any(archive, label, lambda: temporary)
    if modified is None:
        raise damaged(label, f"the archive contains no {wanted}")
    snapshot = read_file(copy, label)
    if not {f"{snapshot.sha256}  {wanted}", f"{snapshot.sha256}  ./{wanted}"} & set(sums):
        raise damaged(label, f"{wanted} does not have the checksum that the archive's {SUMS} lists")
    return replace(snapshot, taken_at=modified, modified_at=None)
