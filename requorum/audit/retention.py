"""Remove the directories of old checks.

A directory is removed only if its own journal says that it is a check, and no process uses it.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

from requorum.audit.integrity.seal import JOURNAL
from requorum.audit.journal.file import Journal, VerificationError
from requorum.audit.journal.records import Run
from requorum.audit.report.render import StillRunningError, exclusively


def remove_old_checks(own: Path, keep: int) -> list[str]:
    """Keep the check in `own` and the newest ones beside it, `keep` in all. Return a warning for each failure."""
    others = (path for path in own.parent.glob("*") if path != own)
    checks = sorted(((began, path) for path in others if (began := _start_of_check(path))), reverse=True)
    warnings = []
    for _, directory in checks[keep - 1 :]:
        try:
            with suppress(StillRunningError, FileNotFoundError), exclusively(directory):
                _remove(directory)
        except OSError as error:
            warnings.append(f"The old check {directory} cannot be removed: {error.strerror}. Remove it yourself.")
    return warnings


def _start_of_check(directory: Path) -> str:
    """Return when the check in a directory began. It is empty for anything else, and for a renamed directory."""
    try:
        if directory.is_symlink() or not (directory / JOURNAL).is_file():
            return ""
        first = next(Journal(directory / JOURNAL).entries(strict=True))
    except (OSError, VerificationError, StopIteration):
        return ""
    run = first.record
    return first.at if isinstance(run, Run) and (run.mode, run.run) == ("checks", directory.name) else ""


def _remove(directory: Path) -> None:
    """Remove the journal last, so that the next check recognizes what an interruption has left."""
    for path in sorted(directory.iterdir(), key=lambda path: path.name == JOURNAL):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
    directory.rmdir()
