"""Check the age and the files of a cluster's newest backup."""

import errno
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from requorum.common import invocation
from requorum.common.parsing.backup_names import MANIFEST, SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.text import size
from requorum.common.times import age
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location, open_backups, open_folder
from requorum.offline.backups.format import (
    PARTIAL,
    Backup,
    BackupError,
    directory_name,
    is_backup_name,
    is_dated_in_future,
    read_backup,
)
from requorum.offline.backups.stores.base import StoreError


def inspect_newest_backup(inventory: Inventory) -> tuple[list[Problem], list[str]]:
    """Return the problems of the cluster's newest backup, and notes with its age.

    Without `backup.to` and `backup.max_age` no backup is expected, so only a doubt or a wrong date is a problem.
    """
    is_expected = bool(inventory.backup.to or inventory.backup.max_age)
    parent = backups_location(inventory.backup.to)
    try:
        backups = open_backups(parent, inventory.cluster).backups(limit=1)
    except OSError as error:
        problem = _describe_unread(inventory, parent, error)
        return ([problem], []) if is_expected else ([], [f"No backup is checked. {problem.summary}"])
    if not backups and is_expected:
        return [_describe_missing(inventory, parent)], []
    if not backups:
        return [], ["No backup is checked. Set `backup.to` to the directory that `requorum backup` writes to."]

    newest = next((backup for backup in backups if not backup.is_in_future), backups[0])
    if is_expected:
        damage = newest.damage(hashes=newest.is_local)  # a scheduled check must not download gigabytes
        problems = judge_backup(inventory, newest, damage)
    else:
        problems = _check_doubt(inventory, newest)
    problems += check_dates([backup.location for backup in backups if backup.is_in_future])
    return problems, _describe_newest(newest)


def _describe_newest(newest: Backup) -> list[str]:
    manifest = newest.manifest
    seconds = time.time() - manifest.taken_at.timestamp()
    how_old = "of unknown age" if newest.is_in_future else f"{age(max(0, seconds))} old"
    contents = f"revision {manifest.revision}, {size(manifest.contents[SNAPSHOT].size)}"
    notes = [f"The newest backup is {how_old}: {newest.location} ({contents})."]
    if not newest.is_local:
        notes.append("Only the sizes of its files were checked. `requorum verify` also checks their hashes.")
    return notes + [f"It lacks the configuration of {host}." for host in manifest.missing]


def judge_backup(inventory: Inventory, newest: Backup, damage: Sequence[str] = ()) -> list[Problem]:
    """Return a problem each if the newest backup records a doubt, is incomplete, or is too old."""
    manifest, limit, remedy = newest.manifest, inventory.backup.max_age, _advise_backup(inventory)
    seconds = time.time() - manifest.taken_at.timestamp()
    problems = _check_doubt(inventory, newest)
    if faults := [*damage, *([f"It lacks the v2 data: {manifest.v2_error}"] if manifest.v2_error else [])]:
        summary = "\n".join([f"The newest backup, {newest.location}, is not complete.", *faults])
        problems.append(Problem("backup-unusable", "", summary, remedy))
    if limit and seconds > limit:
        summary = f"The newest backup, {newest.location}, is {age(seconds)} old. `backup.max_age` is {age(limit)}."
        problems.append(Problem("backup-too-old", "", summary, remedy))
    return problems


def _check_doubt(inventory: Inventory, newest: Backup) -> list[Problem]:
    if not newest.manifest.doubt:
        return []
    summary = f"The data in the newest backup, {newest.location}, may be wrong. {newest.manifest.doubt}"
    return [Problem("backup-unusable", "", summary, _advise_backup(inventory))]


def check_dates(future: Sequence[Location]) -> list[Problem]:
    """Return a problem if there are backups that are dated in the future."""
    if not future:
        return []
    summary = f"{future[0]} is dated in the future, so its age is unknown."
    if len(future) > 1:
        summary += f" It is the last of {len(future)} such backups."
    remedy = "Correct this machine's clock if it is behind. Otherwise rename each backup that has a wrong date."
    return [Problem("backup-too-old", "", summary, remedy)]


@dataclass(frozen=True)
class Newest:
    backup: Backup
    future: Sequence[Location]
    """The backups that are dated in the future. `backup` is one of them only if there is no other."""


class NoNewestError(Exception):
    """There is no backup, or the newest cannot be opened. `location` is that backup's, if there is one."""

    def __init__(self, problem: Problem, location: str = "") -> None:
        super().__init__(problem)
        self.problem = problem
        self.location = location


def open_newest(inventory: Inventory, parent: Location) -> Newest:
    """Return the newest finished backup, and never an older one in its place. Raises NoNewestError."""
    try:
        locations = _locate_newest(parent, inventory.cluster)
    except OSError as error:
        raise NoNewestError(_describe_unread(inventory, parent, error)) from None
    if not locations:
        raise NoNewestError(_describe_missing(inventory, parent))
    future = [location for location in locations if is_dated_in_future(location.name)]
    location = next((location for location in locations if location not in future), locations[0])
    try:
        backup = read_backup(open_folder(location))
        if (name := directory_name(backup.manifest.cluster, backup.manifest.taken_at)) != location.name:
            raise BackupError(f"Its manifest is that of {name}.")
    except BackupError as error:
        cause = error.__cause__
        if isinstance(cause, StoreError) and cause.errno != errno.ENOENT:  # That says nothing about the backup.
            raise NoNewestError(Problem("snapshot-unreadable", "", str(error), cause.advice), str(location)) from None
        raise NoNewestError(describe_unusable(inventory, location, [str(error)]), str(location)) from None
    return Newest(backup, future)


def _locate_newest(parent: Location, cluster: str) -> list[Location]:
    """Return the finished backups that are dated in the future, followed by the newest of the others."""
    try:
        names = open_folder(parent).names()
    except FileNotFoundError:
        return []
    locations: list[Location] = []
    for name in sorted(names, reverse=True):
        if not is_backup_name(name, cluster):
            continue
        # In S3, an unfinished backup already has its name. It has a reservation beside it, and no manifest yet.
        if name + PARTIAL not in names or MANIFEST in open_folder(parent / name).names():
            locations.append(parent / name)
            if not is_dated_in_future(name):
                break
    return locations


def describe_unusable(inventory: Inventory, location: Location, faults: Sequence[str]) -> Problem:
    """Return the problem of a newest backup that cannot be restored. It names the best of the older ones."""
    lines = [f"The newest backup, {location.name}, cannot be restored.", *faults]
    with suppress(OSError):
        for backup in open_backups(backups_location(inventory.backup.to), inventory.cluster).backups(unread={}):
            if backup.name < location.name and not backup.manifest.doubt and not backup.damage(hashes=backup.is_local):
                lines.append(f"The newest one that looks intact is {backup.name}. It was not tested.")
                break
    return Problem("backup-unusable", "", "\n".join(lines), _advise_backup(inventory))


def _describe_unread(inventory: Inventory, parent: Location, error: OSError) -> Problem:
    """Describe why the backups cannot be listed, or why the newest manifest cannot be read."""
    if isinstance(error, StoreError):
        advice = error.advice
    elif error.errno == errno.EACCES:
        advice = "Run the check as the user who takes the backups."
    else:
        advice = _advise_backup(inventory)
    if str(error.filename).endswith(MANIFEST):
        return Problem("backup-unusable", "", f"{error.filename} cannot be read: {error.strerror}.", advice)
    return Problem("backup-missing", "", f"{parent} cannot be listed: {error.strerror}.", advice)


def _describe_missing(inventory: Inventory, parent: Location) -> Problem:
    summary = f"{parent} contains no readable backup of {inventory.cluster}."
    return Problem("backup-missing", "", summary, _advise_backup(inventory))


def _advise_backup(inventory: Inventory) -> str:
    command = invocation.subcommand(sh(t"backup -i {inventory.path}"))
    return f"Check the scheduled job and its output. To take a backup now, run:\n  {command}"
