"""Predict whether etcd can start from a member's files.

etcd chooses a Raft snapshot, needs a database that has applied it, and replays the WAL from there. It skips a snapshot
whose file is missing or damaged, and begins at the first entry if none is left. Sources: etcd's `LoadNewestAvailable`,
`recoverSnapshotBackend`, `ValidSnapshotEntries` and `wal.Open`.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from re import Pattern

from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.wal.log import NAME, Log
from requorum.etcd.versions import Capabilities


def is_self_contained(log: Log, applied: int, etcd: Capabilities) -> bool:
    """Return whether etcd starts from a WAL and a database at index `applied`, whatever other files there are."""
    return log.read_from == 0 and log.begins == 1 and log.snapshot_index <= applied and not etcd.loads_any_snap_file


@dataclass(frozen=True)
class Startup:
    """What one version of etcd would find in a member's directories."""

    log: Log
    applied: int
    """The database's consistent index."""
    etcd: Capabilities
    files: Collection[str]
    """The names of the WAL segments, Raft snapshots and received databases that are not empty."""
    is_readable: Callable[[str], bool]
    """Verifies a Raft snapshot or a received database."""

    @cached_property
    def snapshot_index(self) -> int:
        """The Raft snapshot from which etcd starts; 0 if there is none."""
        if self.etcd.ignores_snap_files:  # If none was read, it is taken to be in an older segment.
            has_older = any(index < self.log.read_from for _, index in self._numbers(NAME))
            return self.log.snapshot_index or (self.log.read_from if has_older else 0)
        for term, index in reversed(self._numbers(raft_snapshot.NAME)):
            may_be_recorded = (index, term) in self.log.snapshots or index < self.log.read_from
            is_eligible = self.etcd.loads_any_snap_file or (may_be_recorded and index <= self.log.commit)
            if is_eligible and self.is_readable(raft_snapshot.file_name(term, index)):
                return index
        return 0

    @property
    def falls_back_to_unread(self) -> bool:
        """Whether etcd skips its newest snapshot, and would then replay segments that were not read."""
        return self.snapshot_index < min(self.log.snapshot_index, self.log.read_from)

    def find_obstacle(self) -> str:
        """Return why etcd cannot start, as a clause; empty if it can."""
        log, start, segments = self.log, self.snapshot_index, self._numbers(NAME)
        if self.etcd.loads_any_snap_file and start > log.commit:
            return f"Raft snapshot {start} in member/snap is beyond the WAL's commit index {log.commit}"
        # Entries are absent if their segments were purged, or if a leader has sent a snapshot in their place.
        needed = log.begins - 1 if log.begins > log.read_from else 0
        needed = max(needed, segments[0][1] if segments else 0)
        if start < needed:
            name = raft_snapshot.file_name(log.snapshot_term, log.snapshot_index)
            lacking = name if log.snapshot_index > start else "a Raft snapshot"
            return (
                f"{lacking} in member/snap is missing or damaged, "
                f"and the WAL does not reach back to {f'Raft snapshot {start}' if start else 'its first entry'}"
            )
        for (sequence, _), (following, index) in pairwise(segments):
            if following != sequence + 1 and (index > start or not self.etcd.loads_any_snap_file):
                return f"the WAL segment {sequence + 1:016x}-*.wal is missing or empty"
        database = f"{start:016x}.snap.db"
        is_behind = self.applied < (log.snapshot_index if self.etcd.ignores_snap_files else start)
        if is_behind and not (database in self.files and self.is_readable(database)):
            return f"{database} in member/snap is missing or damaged"
        return ""

    def _numbers(self, pattern: Pattern[str]) -> list[tuple[int, int]]:
        """Return the two numbers in each matching name, in ascending order."""
        return sorted((int(match[1], 16), int(match[2], 16)) for match in map(pattern.fullmatch, self.files) if match)
