"""A cluster's backups: open their store, remove old ones, and check the newest."""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from requorum import invocation
from requorum.audit.text import size
from requorum.audit.times import age
from requorum.backups import format as backup_dir
from requorum.backups.format import Backup, Folder, LocalFolder, read_backup
from requorum.backups.stores.base import Store, StoreError
from requorum.backups.stores.directory import DirectoryStore
from requorum.backups.stores.s3 import S3Folder, S3Store
from requorum.backups.stores.s3_client import NORMAL, QUICK, S3Client
from requorum.inventory import Inventory
from requorum.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.parsing.location import Location
from requorum.problems import Problem

CLOCK_SLACK = 300
"""How many seconds a backup's time may be in the future, since another machine may have written it."""
_MOVE_IT = "To end this warning, delete or rename it."


def backups_location(inventory: Inventory) -> Location:
    """Return where the cluster's backups are if `--to` is not given."""
    location = inventory.backup.to or backup_dir.DEFAULT_DIRECTORY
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


def open_backup(location: Location) -> Backup:
    """Read the manifest of the backup at a location. Raises BackupError and StoreError."""
    return read_backup(open_folder(location))


@dataclass
class Pruned:
    """What `--keep` did with the backups beyond its number."""

    removed: list[Location] = field(default_factory=list)
    before_restore: list[Location] = field(default_factory=list)
    """The last backups from before restores and bumps. They stay, because they may have the only copy of lost writes."""
    warnings: list[str] = field(default_factory=list)
    """Why each of the others stays."""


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


def inspect_newest_backup(inventory: Inventory) -> tuple[list[Problem], list[str]]:
    """Return the problems of the cluster's newest backup, and notes with its age.

    Without `backup.to` and `backup.max_age` no backup is expected, so there is never a problem.
    """
    problems, notes = _inspect(inventory, backups_location(inventory))
    if inventory.backup.to or inventory.backup.max_age:
        return problems, notes
    return [], notes or ["No backup is checked. Set `backup.to` to the directory that `requorum backup` writes to."]


def _inspect(inventory: Inventory, parent: Location) -> tuple[list[Problem], list[str]]:
    command = invocation.subcommand(f"backup -i {shlex.quote(str(inventory.path))}")
    remedy = f"Check the scheduled job and its output. To take a backup now, run:\n  {command}"
    try:
        backups = open_backups(parent, inventory.cluster).backups(limit=1)
    except OSError as error:
        summary = f"{parent} cannot be listed: {error.strerror}."
        advice = error.advice if isinstance(error, StoreError) else "Run the check as the user who takes the backups."
        return [Problem("backup-missing", "", summary, advice)], []
    if not backups:
        summary = f"{parent} contains no readable backup of {inventory.cluster}."
        return [Problem("backup-missing", "", summary, remedy)], []
    newest, limit = backups[0], inventory.backup.max_age
    manifest, seconds = newest.manifest, time.time() - newest.manifest.taken_at.timestamp()
    problems = []
    damage = newest.damage(hashes=newest.is_local)  # a scheduled check must not download gigabytes
    if faults := damage + ([f"It lacks the v2 data: {manifest.v2_error}"] if manifest.v2_error else []):
        summary = "\n".join([f"The newest backup, {newest.location}, is not complete.", *faults])
        problems.append(Problem("backup-unusable", "", summary, remedy))
    if limit and seconds > limit:
        summary = f"The newest backup, {newest.location}, is {age(seconds)} old. `backup.max_age` is {age(limit)}."
        problems.append(Problem("backup-too-old", "", summary, remedy))
    if limit and seconds < -CLOCK_SLACK:
        summary = f"{newest.location} is dated {age(-seconds)} in the future, so its age is unknown."
        problems.append(Problem("backup-too-old", "", summary, "Correct the clock, and rename that backup."))
    contents = f"revision {manifest.revision}, {size(manifest.contents[SNAPSHOT].size)}"
    notes = [f"The newest backup is {age(max(0, seconds))} old: {newest.location} ({contents})."]
    if not newest.is_local:
        notes.append("Only the sizes of its files were checked. `requorum verify` also checks their hashes.")
    return problems, notes + [f"It lacks the configuration of {host}." for host in manifest.missing]
