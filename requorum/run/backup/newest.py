"""Check the age and the files of a cluster's newest backup."""

from __future__ import annotations

import shlex
import time

from requorum.common import invocation
from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.times import age
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location, open_backups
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
