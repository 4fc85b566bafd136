"""Check the age and the files of a cluster's newest backup."""

import errno
import shlex
import time
from collections.abc import Sequence
from contextlib import suppress

from requorum.common import invocation
from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.times import age
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location, open_backups, open_folder
from requorum.offline.backups.format import PARTIAL, Backup, BackupError, directory_name, is_backup_name, read_backup
from requorum.offline.backups.stores.base import StoreError

CLOCK_SLACK = 300
"""How many seconds a backup's time may be in the future, since another machine may have written it."""


def inspect_newest_backup(inventory: Inventory) -> tuple[list[Problem], list[str]]:
    """Return the problems of the cluster's newest backup, and notes with its age.

    Without `backup.to` and `backup.max_age` no backup is expected, so there is never a problem.
    """
    problems, notes = _inspect(inventory, backups_location(inventory.backup.to))
    if inventory.backup.to or inventory.backup.max_age:
        return problems, notes
    return [], notes or ["No backup is checked. Set `backup.to` to the directory that `requorum backup` writes to."]


def _inspect(inventory: Inventory, parent: Location) -> tuple[list[Problem], list[str]]:
    try:
        backups = open_backups(parent, inventory.cluster).backups(limit=1)
    except OSError as error:
        return [_describe_unlisted(parent, error)], []
    if not backups:
        return [_describe_missing(inventory, parent)], []
    newest = backups[0]
    manifest, seconds = newest.manifest, time.time() - newest.manifest.taken_at.timestamp()
    damage = newest.damage(hashes=newest.is_local)  # a scheduled check must not download gigabytes
    problems = judge_backup(inventory, newest, damage)
    contents = f"revision {manifest.revision}, {size(manifest.contents[SNAPSHOT].size)}"
    notes = [f"The newest backup is {age(max(0, seconds))} old: {newest.location} ({contents})."]
    if not newest.is_local:
        notes.append("Only the sizes of its files were checked. `requorum verify` also checks their hashes.")
    return problems, notes + [f"It lacks the configuration of {host}." for host in manifest.missing]


def judge_backup(inventory: Inventory, newest: Backup, damage: Sequence[str] = ()) -> list[Problem]:
    """Return a problem if the newest backup is incomplete, and one if it is too old."""
    manifest, limit, remedy = newest.manifest, inventory.backup.max_age, _advise_backup(inventory)
    seconds = time.time() - manifest.taken_at.timestamp()
    problems = []
    if faults := [*damage, *([f"It lacks the v2 data: {manifest.v2_error}"] if manifest.v2_error else [])]:
        summary = "\n".join([f"The newest backup, {newest.location}, is not complete.", *faults])
        problems.append(Problem("backup-unusable", "", summary, remedy))
    if limit and seconds > limit:
        summary = f"The newest backup, {newest.location}, is {age(seconds)} old. `backup.max_age` is {age(limit)}."
        problems.append(Problem("backup-too-old", "", summary, remedy))
    if limit and seconds < -CLOCK_SLACK:
        summary = f"{newest.location} is dated {age(-seconds)} in the future, so its age is unknown."
        problems.append(Problem("backup-too-old", "", summary, "Correct the clock, and rename that backup."))
    return problems


class NoNewestError(Exception):
    """There is no backup, or the newest cannot be opened. `location` is that backup's, if there is one."""

    def __init__(self, problem: Problem, location: str = "") -> None:
        super().__init__(problem)
        self.problem = problem
        self.location = location


def open_newest(inventory: Inventory, parent: Location) -> Backup:
    """Return the finished backup with the latest name, and never an older one in its place. Raises NoNewestError."""
    try:
        location = _locate_newest(parent, inventory.cluster)
    except OSError as error:
        raise NoNewestError(_describe_unlisted(parent, error)) from None
    if location is None:
        raise NoNewestError(_describe_missing(inventory, parent))
    try:
        backup = read_backup(open_folder(location))
        if (name := directory_name(backup.manifest.cluster, backup.manifest.taken_at)) != location.name:
            raise BackupError(f"Its manifest is that of {name}.")
    except BackupError as error:
        cause = error.__cause__
        if isinstance(cause, StoreError) and cause.errno != errno.ENOENT:  # That says nothing about the backup.
            raise NoNewestError(Problem("snapshot-unreadable", "", str(error), cause.advice), str(location)) from None
        raise NoNewestError(describe_unusable(inventory, location, [str(error)]), str(location)) from None
    return backup


def _locate_newest(parent: Location, cluster: str) -> Location | None:
    try:
        names = open_folder(parent).names()
    except FileNotFoundError:
        return None
    for name in sorted(names, reverse=True):
        if not is_backup_name(name, cluster):
            continue
        # In S3, an unfinished backup already has its name. It has a reservation beside it, and no manifest yet.
        if name + PARTIAL not in names or MANIFEST in open_folder(parent / name).names():
            return parent / name
    return None


def describe_unusable(inventory: Inventory, location: Location, faults: Sequence[str]) -> Problem:
    """Return the problem of a newest backup that cannot be restored. It names the best of the older ones."""
    lines = [f"The newest backup, {location.name}, cannot be restored.", *faults]
    with suppress(OSError):
        for backup in open_backups(backups_location(inventory.backup.to), inventory.cluster).backups():
            if backup.name < location.name and not backup.damage(hashes=backup.is_local):
                lines.append(f"The newest one that looks intact is {backup.name}. It was not tested.")
                break
    return Problem("backup-unusable", "", "\n".join(lines), _advise_backup(inventory))


def _describe_unlisted(parent: Location, error: OSError) -> Problem:
    advice = error.advice if isinstance(error, StoreError) else "Run the check as the user who takes the backups."
    return Problem("backup-missing", "", f"{parent} cannot be listed: {error.strerror}.", advice)


def _describe_missing(inventory: Inventory, parent: Location) -> Problem:
    summary = f"{parent} contains no readable backup of {inventory.cluster}."
    return Problem("backup-missing", "", summary, _advise_backup(inventory))


def _advise_backup(inventory: Inventory) -> str:
    command = invocation.subcommand(f"backup -i {shlex.quote(str(inventory.path))}")
    return f"Check the scheduled job and its output. To take a backup now, run:\n  {command}"
