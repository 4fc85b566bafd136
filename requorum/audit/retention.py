"""Remove the directories of old checks or restore tests.

A directory is removed only if its own journal says that it is of that mode, and no process uses it.
"""

import shutil
from contextlib import suppress
from pathlib import Path

from requorum.audit.integrity.seal import JOURNAL
from requorum.audit.journal.file import Journal, VerificationError
from requorum.audit.journal.records import Mode, Run
from requorum.audit.report.render import StillRunningError, exclusively


def remove_old_checks(own: Path, keep: int, mode: Mode = "checks") -> list[str]:
    """Keep the run in `own` and the newest others of its mode, `keep` in all. Return a warning for each failure."""
    others = (path for path in own.parent.glob("*") if path != own)
    checks = sorted(((began, path) for path in others if (began := _start_of_run(path, mode))), reverse=True)
    warnings = []
    for _, directory in checks[keep - 1 :]:
        try:
            with suppress(StillRunningError, FileNotFoundError), exclusively(directory):
                _remove(directory)
        except OSError as error:
            warnings.append(f"The old run {directory} cannot be removed: {error.strerror}. Remove it yourself.")
    return warnings


def _start_of_run(directory: Path, mode: Mode) -> str:
    """Return when the run in a directory began. It is empty for another mode, and for a renamed directory."""
    try:
        if directory.is_symlink() or not (directory / JOURNAL).is_file():
            return ""
        first = next(Journal(directory / JOURNAL).entries(strict=True))
    except OSError, VerificationError, StopIteration:
        return ""
    run = first.record
    return first.at if isinstance(run, Run) and (run.mode, run.run) == (mode, directory.name) else ""


def _remove(directory: Path) -> None:
    """Remove the journal last, so that the next check recognizes what an interruption has left."""
    for path in sorted(directory.iterdir(), key=lambda path: path.name == JOURNAL):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
    directory.rmdir()
