"""What `requorum get` and `requorum diff` have in common: progress, warnings and errors."""

import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from requorum.cli.cluster import warn
from requorum.cli.json_output import Document
from requorum.cli.salvage import refuse
from requorum.common.parsing.utf8 import escape
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.etcd.storage.errors import DataError
lazy from requorum.etcd.storage.mvcc import KeyRange
lazy from requorum.offline.backups.snapshot_file import SnapshotError
lazy from requorum.offline.salvage.reading.source import Source
lazy from requorum.plugin import signals
lazy from requorum.remote import LocalDiskFullError

PATH_HELP = "a data directory, a database, a snapshot, a backup, or an archive of these"


def showing_progress() -> AbstractContextManager[None]:
    return ProgressDisplay(sys.stderr).running() if sys.stderr.isatty() else nullcontext()


def report_doubts(source: Source, keys: KeyRange) -> None:
    """Print what is damaged, left out or uncertain to standard error."""
    for label, sentences in (("DAMAGED", source.damage), ("note", source.notes)):
        if sentences:
            warn(label, *sentences)
    for key in source.list_uncertain(keys):
        sys.stderr.write(f"uncertain {escape(key)}: {source.uncertain[key]}\n")


def run_guarded(read: Callable[[], int], document: Document) -> int | None:
    """Return the exit code of `read`. If it fails, print why, put the class in `document`, and return None."""
    signals.install_handlers()
    try:
        return read()
    except SnapshotError as error:
        refuse(document, "The keys cannot be read. Nothing was changed.", [error.problem])
        is_damaged = error.problem.code.startswith(("snapshot-damaged", "nothing-to-", "wal-"))
        document["class"] = "damaged" if is_damaged else "unusable"
    except (LocalDiskFullError, DataError, OSError) as error:
        warn("FAILED", "The output is incomplete. Nothing was changed.")
        if isinstance(error, LocalDiskFullError):
            warn("reason", error.found)
            warn("next", error.advice)
        else:
            warn("reason", getattr(error, "strerror", "") or str(error))
            warn("next", "Check the files with `requorum inspect`, and the free space for the output and in TMPDIR.")
        document["class"] = "failed"
    return None
