"""Let an etcd replay WAL entries on a copy of a base, and return the result as a snapshot.

Invariant: a result is returned only if etcd has applied every entry and has reached the predicted revision.
"""

import re
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

from requorum.common import progress
from requorum.common.problems import BUG_REPORT, Problem
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import Entry, entries_above
from requorum.etcd.storage.wal.sandbox_log import SandboxLog
from requorum.etcd.versions import release_of
from requorum.offline.backups.snapshot_file import SnapshotError, read_file, read_local
from requorum.offline.salvage.advice import Advice
from requorum.remote.recording import recorded_errors

RESULT = "replayed.db"
FLAGS = "--quota-backend-bytes=-1 --heartbeat-interval 100 --election-timeout 600"
"""etcd raises a lease's TTL to 1.5 election timeouts. That is less than a second here, so no TTL changes."""
OF_ONE_BASE = ("replay-failed", "replay-differs", "snapshot-damaged")
"""The problems after which another base is tried."""
_ENTRIES_PER_SECOND = 200
"""The lowest rate at which etcd is assumed to apply entries."""
_STACK_TRACE = re.compile(r',"stacktrace":"[^"]*"')


class ReplayError(SnapshotError):
    """The sandbox has failed. `reason` has etcd's errors."""

    def __init__(self, problem: Problem, reason: str) -> None:
        super().__init__(problem)
        self.reason = reason


class Sandbox(ABC):
    """A place where an etcd of some version runs in isolation. `host` is empty for this machine."""

    def __init__(self, host: str, version: str, advice: Advice) -> None:
        self._host, self.version, self._advice = host, version, advice

    def replay(
        self, base: Snapshot | None, entries: Iterable[Entry], revision: int, into: Path, key_count: int | None
    ) -> Snapshot:
        """Replay entries.

        Args:
            base: The database to begin with, or None for an empty one.
            entries: The entries to apply. Those that the base has applied are skipped.
            revision: The revision that etcd must reach.
            into: A temporary directory on the control node, which receives the result.
            key_count: The number of keys that must then exist, if it is known.

        Returns:
            The result, with the members and the Raft index of the original history. The file has those of the sandbox.

        Raises:
            SnapshotError: The replay is impossible here, has failed, or differs from the prediction.
            LocalDiskFullError, OSError: The control node has no room for the WAL or the result.
        """
        path = into / RESULT
        log = self._replay_to(path, base, entries)
        result = read_file(path, f"replayed to revision {revision}", is_predicted=True)
        require(self.check_result(result, revision, key_count))
        return replace(
            result,
            modified_at=None,
            consistent_index=log.last_index or (base.consistent_index if base else 0),
            member_ids=log.member_ids.union(base.member_ids if base else ()),
        )

    def _replay_to(self, path: Path, base: Snapshot | None, entries: Iterable[Entry]) -> SandboxLog:
        """Leave etcd's database at a path once it has applied every entry. Raises like `replay`."""
        applied = base.consistent_index if base else 0
        try:
            with tempfile.TemporaryFile(dir=path.parent) as wal:
                log = self._write_log(wal, base, _above(applied, entries))
                wal.flush()
                wal.seek(0)
                length = log.size + (base.size if base else 0)
                seconds = int(progress.seconds_for(length, base=log.count // _ENTRIES_PER_SECOND))
                errors = self._apply(base, wal, log, seconds, path)
            if log.sandbox_id not in read_local(path, read_db()).removed:
                raise self._failure(f"etcd stopped before the last entry.\n{errors}")
        except DataError as error:
            raise self._failure(str(error)) from None
        return log

    def is_older_than(self, release: str) -> bool:
        """Return whether this etcd is known to be older than a release."""
        return () < release_of(self.version) < release_of(release)

    def check_release(self, wrote: str) -> list[Problem]:
        summary = (
            f"etcd {wrote} wrote this data, but the WAL would be replayed with etcd {self.version}. "
            "An older release silently drops what it does not know, such as passwords."
        )
        remedy = (
            f"Install etcd {wrote} on every host." if self._host else f"Name an etcd {wrote} with `--etcd PROGRAM`."
        )
        return [Problem("snapshot-too-new", self._host, summary, remedy)] if self.is_older_than(wrote) else []

    def check_result(self, result: Snapshot, revision: int, key_count: int | None) -> list[Problem]:
        if result.revision == revision and key_count in (None, result.key_count):
            return []
        keys = "" if key_count is None else f" with {key_count} keys"
        summary = (
            f"etcd {self.version} replayed the WAL to revision {result.revision} with {result.key_count} keys, "
            f"but Requorum had predicted revision {revision}{keys}. The result is not used."
        )
        remedy = f"Report this as a bug. {BUG_REPORT}\nTo continue, {self._advice.alternatives}"
        return [Problem("replay-differs", self._host, summary, remedy)]

    @abstractmethod
    def _write_log(self, wal: BinaryIO, base: Snapshot | None, entries: Iterable[Entry]) -> SandboxLog:
        """Write the WAL that fits this sandbox's data directory."""

    @abstractmethod
    def _apply(self, base: Snapshot | None, wal: BinaryIO, log: SandboxLog, seconds: int, to: Path) -> str:
        """Run etcd, leave its database at `to`, and return its errors. It gets `seconds` more than a start needs."""

    def _failure(self, error: str, remedy: str = "") -> SnapshotError:
        reason = recorded_errors(_STACK_TRACE.sub("", error)).strip()[:1500]
        summary = f"The WAL could not be replayed in a sandbox with etcd {self.version}.\n{reason}"
        usual = f"If the message points to this host, correct that and rerun. Otherwise {self._advice.alternatives}"
        return ReplayError(Problem("replay-failed", self._host, summary, remedy or usual), reason)


def _above(index: int, entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the entries above an index. Raises DataError at a gap, which their new indexes would hide from etcd."""
    with progress.task("Prepare the WAL for the sandbox", unit="entries") as task:
        for entry in entries_above(index, entries):
            task.advance(1)
            yield entry


def require(problems: list[Problem]) -> None:
    """Raise the first problem, if there is one, as a SnapshotError."""
    if problems:
        raise SnapshotError(problems[0])
