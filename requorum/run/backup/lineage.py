"""Recognize the backups that a cluster made before a restore or a revision bump.

`--keep` may remove those, so a cluster's name is not enough: two clusters can share a name and a directory.
"""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.restore import Restore
from requorum.offline.backups.format import Backup, PastBump
from requorum.offline.backups.key_store import KeyValue
from requorum.offline.backups.snapshot_file import SnapshotError, open_store, read_file


class PastRecovery(Protocol):
    """What a member has recorded of its last restore or revision bump."""

    @property
    def since(self) -> str: ...

    @property
    def restore(self) -> Restore | None: ...

    @property
    def database_bump(self) -> DatabaseBump | None: ...


def find_predecessors(
    cluster_id: str,
    snapshot: Path,
    records: Iterable[PastRecovery],
    earlier: Sequence[Backup],
    replaced: Mapping[str, str] | None = None,
) -> dict[str, str]:
    """Return `Manifest.predecessors` for a new backup.

    Args:
        cluster_id: The cluster's present ID.
        snapshot: The new backup's snapshot.
        records: The members' records of their last restore. A revision bump that changed the ID left one too.
        earlier: The other backups with the cluster's name.
        replaced: The IDs that a StatefulSet is known to have had before, each with the time at which it ended.
    """
    by_id: dict[str, list[Backup]] = {}
    for backup in earlier:
        by_id.setdefault(backup.manifest.cluster_id, []).append(backup)

    def recorded_by(id_: str) -> dict[str, str]:
        return {old: until for backup in by_id.get(id_, ()) for old, until in backup.manifest.predecessors.items()}

    def has_ended(id_: str, until: str) -> bool:
        """A cluster that was backed up after the restore was copied by it, not replaced."""
        return id_ != cluster_id and all(backup.manifest.stamp <= until for backup in by_id.get(id_, ()))

    predecessors = recorded_by(cluster_id)
    for id_, until in (replaced or {}).items():
        if has_ended(id_, until):
            predecessors = {**recorded_by(id_), **predecessors, id_: until}
    record = next((past for past in records if past.restore and f"{past.restore.cluster_id:x}" == cluster_id), None)
    if record and record.restore:
        for id_, backups in by_id.items():
            if (
                id_ not in predecessors
                and has_ended(id_, record.since)
                and _is_source(backups, record.restore, snapshot)
            ):
                predecessors |= {**recorded_by(id_), id_: record.since}
    return {id_: until for id_, until in predecessors.items() if has_ended(id_, until)}


def find_bumps(records: Iterable[PastRecovery], earlier: Sequence[Backup]) -> tuple[PastBump, ...]:
    """Return `Manifest.bumps` for a new backup. The arguments are those of `find_predecessors`."""
    recorded = (record.database_bump for record in records if record.database_bump)
    bumps = set(map(_as_past_bump, recorded))
    return tuple(sorted(bumps.union(*(backup.manifest.bumps for backup in earlier))))


def find_forced_revisions(records: Iterable[PastRecovery]) -> dict[PastBump, int]:
    """Return `ServingCluster.forced_up_to`, given the members' records."""
    revisions = {}
    for record in records:
        bump = record.database_bump
        if bump and bump.forced_up_to is not None:
            revisions[_as_past_bump(bump)] = bump.forced_up_to
    return revisions


def _as_past_bump(bump: DatabaseBump) -> PastBump:
    return PastBump(f"{bump.cluster_id:x}", bump.revision, bump.bump)


def _is_source(backups: Sequence[Backup], restore: Restore, snapshot: Path) -> bool:
    """Return whether these backups of one cluster are from the restored hosts, and of the restored data."""
    if not any(backup.manifest.host in (*restore.hosts, *restore.absent) for backup in backups):
        return False
    if any(backup.manifest.contents[SNAPSHOT].sha256 == restore.snapshot for backup in backups):
        return True
    wanted = restore.revision or max(backup.manifest.revision for backup in backups)
    nearest = min(backups, key=lambda backup: abs(backup.manifest.revision - wanted))
    if nearest.manifest.is_encrypted or not nearest.is_local:  # its keys cannot be compared, so `--keep` spares it
        return False
    try:
        with open_store(read_file(nearest.snapshot, SNAPSHOT)) as old, open_store(read_file(snapshot, SNAPSHOT)) as new:
            revision = min(nearest.manifest.revision, wanted)
            if not restore.revision:  # a bump records none, and its survivor may have been behind the backup
                revision = max(
                    (pair.mod_revision for pair in new.between() if pair.mod_revision <= revision), default=0
                )
            return has_same_history(old.between(), new.between(), revision)
    except SnapshotError:
        return False


def has_same_history(first: Iterable[KeyValue], second: Iterable[KeyValue], revision: int) -> bool:
    """Return whether two sorted stores share keys that neither has changed since a revision, and agree on all of them.

    One equal key is not enough, because the first writes of every Kubernetes cluster are the same.
    """
    others = (pair for pair in second if pair.mod_revision <= revision)
    other, has_match = next(others, None), False
    for pair in first:
        while other and other.key < pair.key:
            other = next(others, None)
        if other and other.key == pair.key and pair.mod_revision <= revision:
            if other != pair:
                return False
            has_match = True
    return has_match
