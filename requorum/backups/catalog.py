"""Open the backups at a location, and remove old ones."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from requorum.backups import format as backup_dir
from requorum.backups.format import Backup, Folder, LocalFolder
from requorum.backups.stores.base import Store, StoreError
from requorum.backups.stores.directory import DirectoryStore
from requorum.backups.stores.s3 import S3Folder, S3Store
from requorum.backups.stores.s3_client import NORMAL, QUICK, S3Client
from requorum.parsing.backup_names import MANIFEST
from requorum.parsing.location import Location

_MOVE_IT = "It may be the only copy of that data. Delete it only if you no longer need the data."


def backups_location(configured: Location | None) -> Location:
    """Return where a cluster's backups are if `--to` is not given. `configured` is the inventory's `backup.to`."""
    location = configured or backup_dir.DEFAULT_DIRECTORY
    return location.absolute() if isinstance(location, Path) else location


def open_backups(location: Location, cluster: str, *, quick: bool = False) -> Store:
    """Return the store at a location. With `quick`, a request gets a few seconds and no retry. Raises StoreError."""
    if isinstance(location, Path):
        return DirectoryStore(location, cluster)
    return S3Store(location, cluster, S3Client(location, QUICK if quick else NORMAL))


def open_folder(location: Location) -> Folder:
    """Return the files at a location, which need not be a backup. Raises StoreError."""
    if isinstance(location, Path):
        return LocalFolder(location)
    return S3Folder(location, S3Client(location))


@dataclass
class Pruned:
    """What `--keep` did with the backups beyond its number."""

    removed: list[Location] = field(default_factory=list)
    before_restore: list[Location] = field(default_factory=list)
    """The last backups from before restores and bumps. They stay, because they may have the only copy of lost writes."""
    warnings: list[str] = field(default_factory=list)
    """Why each of the others stays."""
    with_lost_data: list[Location] = field(default_factory=list)
    """The backups with data that the cluster lacks, or may lack."""


def prune(store: Store, new: Backup, keep: int, unread: dict[str, StoreError] | None = None) -> Pruned:
    """Remove the backups before the newest `keep`, of which `new` is the first. Raises OSError.

    `unread` is as for `Store.backups`. Such a manifest may have the only record of a restore or a revision bump, so the
    backups before it stay.
    """
    unread = {} if unread is None else unread
    listed = store.backups(unread=unread)
    older = [one for one in listed if max(unread, default="") < one.location.name < new.location.name]
    own_ids = {new.manifest.cluster_id, *new.manifest.predecessors}
    kept, pruned = [new], Pruned()
    checked: dict[Location, bool] = {}

    def is_intact(backup: Backup) -> bool:
        if backup.location not in checked:  # this reads the whole backup
            checked[backup.location] = not backup.damage()
        return checked[backup.location]

    # While a loss is neither repaired nor accepted, every backup from before it stays.
    last_before_loss = max((*new.manifest.lacks, *new.manifest.uncompared), default="")
    for backup in list(older):
        if backup.name <= last_before_loss or backup.name in new.manifest.given_up:
            older.remove(backup)
            pruned.with_lost_data.append(backup.location)

    for backup in older:
        if backup.manifest.cluster_id not in own_ids:
            continue
        if len(kept) < keep:
            kept += [] if backup.damage(hashes=False) else [backup]
        elif _is_last_before_loss(backup, new, kept, is_intact):
            kept.append(backup)
            pruned.before_restore.append(backup.location)
        elif reason := _reason_to_keep(backup, new, kept):
            kept.append(backup)
            pruned.warnings.append(f"{backup.location.name} was not removed: {reason}. {_MOVE_IT}")
        else:
            store.remove(backup)
            pruned.removed.append(backup.location)
    pruned.warnings += [
        f"{one.location.name} was not removed: it is of cluster {one.manifest.cluster_id}, and nothing shows that "
        f"cluster {new.manifest.cluster_id} has replaced that one. {_MOVE_IT}"
        for one in older[keep - 1 :]
        if one.manifest.cluster_id not in own_ids
    ]
    return pruned


def _is_last_before_loss(old: Backup, new: Backup, kept: list[Backup], is_intact: Callable[[Backup], bool]) -> bool:
    """Return whether a backup may have writes that a restore or a forced start undid, and that no kept backup has."""
    own = old.manifest
    later = [one for one in new.manifest.bumps if one.cluster_id == own.cluster_id and one not in own.bumps]
    lossy = [bump for bump in later if own.revision > bump.revision]
    for bump in lossy:
        # A backup that was taken during the recovery has the raised revision, but does not list the bump yet.
        raised = bump.revision + bump.amount
        kept = [
            one for one in kept if bump not in one.manifest.bumps and not own.revision < raised <= one.manifest.revision
        ]
    return (bool(lossy) or own.cluster_id in new.manifest.predecessors) and not _is_superseded(old, kept, is_intact)


def _is_superseded(old: Backup, kept: list[Backup], is_intact: Callable[[Backup], bool]) -> bool:
    """Return whether a complete, undamaged backup with the same cluster ID and at least the same revision is kept."""
    return any(
        one.manifest.cluster_id == old.manifest.cluster_id
        and one.manifest.revision >= old.manifest.revision
        and old.name not in one.manifest.lacks
        and not one.manifest.v2_error
        and is_intact(one)
        for one in kept
    )


def _reason_to_keep(old: Backup, new: Backup, kept: list[Backup]) -> str:
    """Return what an old backup has that the kept ones may lack; empty if nothing.

    Hosts that lost their data may bootstrap an empty cluster with the same ID. Its backups must not displace the real ones.
    """
    if old.manifest.cluster_id == new.manifest.cluster_id and old.manifest.revision > new.manifest.revision:
        return f"its revision {old.manifest.revision} is higher than the cluster's"
    saved = {name for backup in kept for name in backup.manifest.contents}
    for host in new.manifest.missing:
        if backup_dir.config_archive(host) in old.manifest.contents.keys() - saved:
            return f"it has the last saved configuration of {host}"
    if added := sorted(set(old.folder.names()) - {MANIFEST, *old.manifest.files}):
        return f"Requorum did not write {added[0]} in it"
    return ""
