"""Take a backup of a working cluster: what `requorum backup` does."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from typing import Protocol

from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import Pruned, open_backups, prune
from requorum.offline.backups.format import Backup, Manifest
from requorum.offline.backups.landmarks import read_landmarks
from requorum.offline.backups.last_writes import read_last_writes
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.staging import Staging
from requorum.offline.local_disk import measure_locally
from requorum.remote.probes.space import Place, check_room
from requorum.run.backup.continuity import (
    Continuity,
    ServingCluster,
    compare_with_backup,
    explain_loss,
    find_continuity,
)

_LOCAL_RESERVE = 16 << 20
"""The bytes allowed on the control node for the configuration archives."""


class NoBackupError(Exception):
    """No backup was made. `is_refusal` is true if none was attempted."""

    def __init__(self, problems: Sequence[Problem], *, is_refusal: bool) -> None:
        super().__init__("\n".join(map(str, problems)))
        self.problems, self.is_refusal = problems, is_refusal


@dataclass
class Outcome:
    """A saved backup, and what the operator should know about it."""

    backup: Backup
    warnings: list[str]
    failures: list[str]
    """What should have worked and did not. Older backups are then left alone."""
    losses: list[Problem] = field(default_factory=list)
    """The cluster lacks data that earlier backups have."""
    pruned: Pruned = field(default_factory=Pruned)


class Job(Protocol):
    """Fills the directory of one backup. It is made from the inventory, the staging area and an ExitStack."""

    warnings: list[str]
    failures: list[str]
    cluster: ServingCluster
    """Set by `run`."""

    def run(self, now: datetime, earlier: Sequence[Backup]) -> Manifest:
        """Survey, save and verify. Return the manifest. Raises NoBackupError."""


def take_backup(
    inventory: Inventory,
    location: Location,
    keep: Retention,
    recipients: tuple[str, ...],
    make_job: Callable[..., Job],
    accepted: str = "",
) -> Outcome:
    """Add a backup to a store, encrypted if there are `recipients`, and then remove old ones.

    If `keep` has no rule, every backup stays. `accepted` names a backup whose data the cluster is meant to lack.

    Raises NoBackupError, LockedError, and OSError, JournalError or LocalDiskFullError if a file cannot be written.
    """
    store = open_backups(location, inventory.cluster)
    with store.locked():
        unread: dict[str, OSError] = {}
        earlier = store.backups(unread=unread)
        with store.begin() as new, closing(Staging(new, recipients)) as staging, ExitStack() as cleanup:
            job = make_job(inventory, staging, cleanup)
            manifest = job.run(new.taken_at, earlier)
            continuity = find_continuity(earlier, job.cluster, unread)
            if accepted in continuity.lacks:
                continuity.give_up_lacking()
            elif accepted:
                job.warnings.append(f"--accept-loss-of has no effect, because no loss of {accepted} is reported.")
            manifest = _with_continuity(manifest, continuity, earlier, unread)
            manifest = replace(
                manifest,
                landmarks=read_landmarks(staging.directory / SNAPSHOT),
                last_writes=read_last_writes(staging.directory / SNAPSHOT),
                peer_urls=job.cluster.peer_urls,
            )
            outcome = Outcome(staging.publish(manifest), job.warnings, job.failures)
        if manifest.doubt:
            outcome.failures.append(f"{manifest.describe_doubt()} No older backup was removed.")
        outcome.losses = explain_loss(continuity, earlier, job.cluster, inventory, location)
        if continuity.unknown:
            outcome.warnings.append(continuity.describe_unknown())
        if keep != Retention() and not outcome.failures:
            try:
                compare = partial(compare_with_backup, cluster=job.cluster, bumps=manifest.bumps)
                outcome.pruned = prune(store, outcome.backup, keep, unread, compare)
                outcome.warnings += outcome.pruned.warnings
                if fault := outcome.pruned.fault_of_new:
                    outcome.failures.append(f"The new backup could not be read back, so none was removed. {fault}")
            except OSError as error:
                reason = f"{error.filename}: {error.strerror}. {getattr(error, 'advice', '')}"
                outcome.failures.append(f"An older backup could not be removed: {reason.strip()}")
    if unread:
        newest = unread[max(unread)]
        others = f" It is the newest of {len(unread)} unreadable manifests." if len(unread) > 1 else ""
        outcome.warnings.append(
            f"{newest.filename} cannot be read: {newest.strerror}.{others} "
            "Until that backup is readable or deleted, `--keep` removes neither it nor any older one."
        )
    return outcome


def _with_continuity(
    manifest: Manifest, continuity: Continuity, earlier: Sequence[Backup], unread: Iterable[str]
) -> Manifest:
    uncompared = list(continuity.uncompared)
    for name in unread:
        if not earlier or name > earlier[0].name or name in earlier[0].manifest.uncompared:
            uncompared.append(name)
    given_up = continuity.given_up.union(*(backup.manifest.given_up for backup in earlier))
    return replace(
        manifest,
        continues_since=continuity.history,
        joined=tuple(sorted(continuity.joined)),
        lacks=tuple(sorted(continuity.lacks)),
        uncompared=tuple(sorted(uncompared)),
        given_up=tuple(backup.name for backup in earlier if backup.name in given_up),
    )


def require_local_room(staging: Staging, needed: int) -> None:
    """Raise NoBackupError unless the control node has room for this many bytes of data."""
    advice = "You can instead choose another directory with --to. `--keep` removes backups only afterwards."
    if staging.is_temporary:
        advice = "The files are verified there before they are stored. You can instead set TMPDIR to another disk."
    place = Place("", f"{staging.directory.parent} on the control node", measure_locally(staging.directory), advice)
    if shortage := check_room("backup-no-space", place, needed + _LOCAL_RESERVE, "the backup"):
        raise NoBackupError(shortage, is_refusal=True)
