"""A cluster's backups on the control node: add one, remove old ones, and check the newest."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime, timezone
from pathlib import Path

from requorum import invocation
from requorum.audit import backup_dir
from requorum.audit.backup_dir import MANIFEST, PARTIAL, Backup, Manifest, directory_name, list_backups
from requorum.audit.text import size
from requorum.audit.times import age
from requorum.engine.lock import Lock
from requorum.inventory import Inventory
from requorum.problems import Problem
from requorum.remote.atomic_file import atomic_file

CLOCK_SLACK = 300
"""How many seconds a backup's time may be in the future, since another machine may have written it."""
_MOVE_IT = "To end this warning, delete or rename it."


def backups_directory(inventory: Inventory) -> Path:
    """Return the directory for the cluster's backups if `--to` is not given."""
    return (inventory.backup.to or backup_dir.DEFAULT_DIRECTORY).absolute()


@dataclass
class Pruned:
    """What `--keep` did with the backups beyond its number."""

    removed: list[Path] = field(default_factory=list)
    before_restore: list[Path] = field(default_factory=list)
    """The last backups from before restores and bumps. They stay, because they may have the only copy of lost writes."""
    warnings: list[str] = field(default_factory=list)
    """Why each of the others stays."""


@dataclass(frozen=True)
class BackupStore:
    """The backups of one cluster in one directory, which may contain anything else too."""

    parent: Path
    cluster: str

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other backups of this cluster, and remove what killed ones have left. Raises LockedError and OSError."""
        self.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with Lock(self.parent / f".{self.cluster}.lock").take(f"a backup to {self.parent}", seconds=0):
            unfinished = re.compile(rf"{re.escape(self.cluster)}-\d{{8}}T\d{{6}}Z{re.escape(PARTIAL)}")
            for path in self.parent.iterdir():
                if unfinished.fullmatch(path.name):
                    shutil.rmtree(path, ignore_errors=True)
            yield

    @contextmanager
    def unfinished(self) -> Iterator[tuple[Path, datetime]]:
        """Yield the directory for a new backup, and its time. It is removed unless it is published. Raises OSError."""
        while True:
            now = datetime.now(timezone.utc).replace(microsecond=0)
            name = directory_name(self.cluster, now)
            if not os.path.lexists(self.parent / name):
                break
            time.sleep(0.1)  # the previous backup began in this second
        part = self.parent / f"{name}{PARTIAL}"
        part.mkdir(mode=0o700)
        try:
            yield part, now
        finally:
            shutil.rmtree(part, ignore_errors=True)

    def publish(self, part: Path, manifest: Manifest) -> Backup:
        """Write the manifest, and give a verified backup its name. Raises OSError."""
        with atomic_file(part / MANIFEST) as file:
            file.write(manifest.text().encode())
        directory = part.rename(self.parent / directory_name(self.cluster, manifest.taken_at))
        descriptor = os.open(self.parent, os.O_RDONLY)
        try:
            os.fsync(descriptor)  # before any older backup is removed
        finally:
            os.close(descriptor)
        return Backup(directory, manifest)

    def prune(self, new: Backup, keep: int) -> Pruned:
        """Remove the backups before the newest `keep`, of which `new` is the first. Raises OSError."""
        older = [
            one for one in list_backups(self.parent, self.cluster) if one.manifest.taken_at < new.manifest.taken_at
        ]
        own_ids = {new.manifest.cluster_id, *new.manifest.predecessors}
        kept, pruned = [new], Pruned()
        for backup in older:
            if backup.manifest.cluster_id not in own_ids:
                continue
            if len(kept) < keep:
                kept += [] if backup.damage(hashes=False) else [backup]
            elif _is_last_before_loss(backup, new, kept):
                kept.append(backup)
                pruned.before_restore.append(backup.directory)
            elif reason := _reason_to_keep(backup, new, kept):
                kept.append(backup)
                pruned.warnings.append(f"{backup.directory.name} was not removed: {reason}. {_MOVE_IT}")
            else:
                shutil.rmtree(backup.directory.rename(f"{backup.directory}{PARTIAL}"))
                pruned.removed.append(backup.directory)
        pruned.warnings += [
            f"{one.directory.name} was not removed: it is of cluster {one.manifest.cluster_id}, and nothing shows that "
            f"cluster {new.manifest.cluster_id} has replaced that one. {_MOVE_IT}"
            for one in older[keep - 1 :]
            if one.manifest.cluster_id not in own_ids
        ]
        return pruned


def _is_last_before_loss(old: Backup, new: Backup, kept: list[Backup]) -> bool:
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
    return (bool(lossy) or own.cluster_id in new.manifest.predecessors) and not _is_superseded(old, kept)


def _is_superseded(old: Backup, kept: list[Backup]) -> bool:
    """Return whether a complete, undamaged backup with the same cluster ID and at least the same revision is kept."""
    return any(
        one.manifest.cluster_id == old.manifest.cluster_id
        and one.manifest.revision >= old.manifest.revision
        and not one.manifest.v2_error
        and not one.damage()
        for one in kept
    )


def _reason_to_keep(old: Backup, new: Backup, kept: list[Backup]) -> str:
    """Return what an old backup has that the kept ones may lack; empty if nothing.

    Hosts that lost their data may bootstrap an empty cluster with the same ID. Its backups must not displace the real ones.
    """
    if old.manifest.cluster_id == new.manifest.cluster_id and old.manifest.revision > new.manifest.revision:
        return f"its revision {old.manifest.revision} is higher than the cluster's"
    saved = {name for backup in kept for name in backup.manifest.files}
    for host in new.manifest.missing:
        if backup_dir.config_archive(host) in old.manifest.files.keys() - saved:
            return f"it has the last saved configuration of {host}"
    if added := sorted({path.name for path in old.directory.iterdir()} - {MANIFEST, *old.manifest.files}):
        return f"Requorum did not write {added[0]} in it"
    return ""


def inspect_newest_backup(inventory: Inventory) -> tuple[list[Problem], list[str]]:
    """Return the problems of the cluster's newest backup, and notes with its age.

    Without `backup.to` and `backup.max_age` no backup is expected, so there is never a problem.
    """
    problems, notes = _inspect(inventory, backups_directory(inventory))
    if inventory.backup.to or inventory.backup.max_age:
        return problems, notes
    return [], notes or ["No backup is checked. Set `backup.to` to the directory that `requorum backup` writes to."]


def _inspect(inventory: Inventory, parent: Path) -> tuple[list[Problem], list[str]]:
    command = invocation.subcommand(f"backup -i {shlex.quote(str(inventory.path))}")
    remedy = f"Check the scheduled job and its output. To take a backup now, run:\n  {command}"
    try:
        backups = list_backups(parent, inventory.cluster)
    except OSError as error:
        summary = f"{parent} cannot be listed: {error.strerror}."
        return [Problem("backup-missing", "", summary, "Run the check as the user who takes the backups.")], []
    if not backups:
        summary = f"{parent} contains no readable backup of {inventory.cluster}."
        return [Problem("backup-missing", "", summary, remedy)], []
    newest, limit = backups[0], inventory.backup.max_age
    manifest, seconds = newest.manifest, time.time() - newest.manifest.taken_at.timestamp()
    problems = []
    if faults := newest.damage() + ([f"It lacks the v2 data: {manifest.v2_error}"] if manifest.v2_error else []):
        summary = "\n".join([f"The newest backup, {newest.directory}, is not complete.", *faults])
        problems.append(Problem("backup-unusable", "", summary, remedy))
    if limit and seconds > limit:
        summary = f"The newest backup, {newest.directory}, is {age(seconds)} old. `backup.max_age` is {age(limit)}."
        problems.append(Problem("backup-too-old", "", summary, remedy))
    if limit and seconds < -CLOCK_SLACK:
        summary = f"{newest.directory} is dated {age(-seconds)} in the future, so its age is unknown."
        problems.append(Problem("backup-too-old", "", summary, "Correct the clock, and rename that backup."))
    contents = f"revision {manifest.revision}, {size(manifest.files[backup_dir.SNAPSHOT].size)}"
    notes = [f"The newest backup is {age(max(0, seconds))} old: {newest.directory} ({contents})."]
    return problems, notes + [f"It lacks the configuration of {host}." for host in manifest.missing]
