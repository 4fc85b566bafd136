"""Let a run find the earlier runs of its recovery, wherever this user has had their reports written.

The user's state directory has a link to each run of an unfinished recovery. A later run links those runs into its own
reports directory, where everything that reads earlier runs looks. No recovery depends on this, so nothing here raises.
"""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from requorum.audit.journal.file import Journal, JournalError
from requorum.audit.journal.records import Run
from requorum.run.base_run import BaseRun


def remember_run(run: BaseRun) -> None:
    """Record that this run is part of an unfinished recovery."""
    with suppress(OSError):
        directory = _directory_of(run) / (run.recovery or run.name)
        directory.mkdir(parents=True, exist_ok=True)
        (directory / run.name).symlink_to(run.folder)


def link_earlier_runs(run: BaseRun, recoveries: Collection[str] = ()) -> None:
    """Link the remembered runs of this inventory, and those of these recoveries, beside this run's directory."""
    for link in _find_links(run, recoveries):
        with suppress(OSError):  # The run is there already, if the directory is the same.
            (run.folder.parent / link.name).symlink_to(link.resolve(strict=True))


def forget_runs(run: BaseRun) -> None:
    """Forget the runs of this inventory and of this recovery, now that nothing is left to resume."""
    for link in list(_find_links(run, [run.recovery])):
        with suppress(OSError):
            link.unlink()
            link.parent.rmdir()


def _directory_of(run: BaseRun) -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(state).absolute() / "requorum/recoveries" / run.inventory.cluster


def _find_links(run: BaseRun, recoveries: Collection[str]) -> Iterator[Path]:
    for link in _directory_of(run).glob("*/*"):
        if link.parent.name in recoveries or _has_same_inventory(link, run):
            yield link


def _has_same_inventory(directory: Path, run: BaseRun) -> bool:
    """Return whether an earlier run had this file, or a copy of it. Two clusters can have the same name."""
    with suppress(OSError, JournalError, StopIteration):
        first = next(Journal(directory / "journal.jsonl").entries()).record
        if isinstance(first, Run):
            return first.inventory == str(run.inventory.path) or first.inventory_sha256 == run.inventory.sha256
    return False
