"""Open the backups at a location, and remove old ones.

Invariant: a backup is removed only on evidence that a kept one continues its history. Whatever is then only in the old
backup, clients have changed or deleted. A kept backup counts only if it records no doubt, and its files have just been
found to have their hashes.
"""

import shlex
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from requorum.common import invocation
from requorum.common.parsing.backup_names import GITIGNORE, MANIFEST
from requorum.common.parsing.location import Location
from requorum.offline.backups import format as backup_dir
from requorum.offline.backups.comparison import Comparison
from requorum.offline.backups.format import Backup, Folder, LocalFolder, Manifest
from requorum.offline.backups.retention import Retention
from requorum.offline.backups.stores.base import Store
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.offline.backups.stores.s3 import S3Folder, S3Store
from requorum.offline.backups.stores.s3_client import NORMAL, QUICK, S3Client

_MOVE_IT = "It may be the only copy of that data. Delete it only if you no longer need the data."
_BROKEN_HISTORY = (
    "When the next backup was taken, nothing showed that the cluster had continued its history. "
    "The members may have been restored by hand, or have got an older copy of their data."
)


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
    """What `--keep` did with the backups that no rule keeps."""

    removed: list[Location] = field(default_factory=list)
    before_restore: list[Location] = field(default_factory=list)
    """The last backups from before restores and bumps. They stay, because they may have the only copy of lost writes."""
    warnings: list[str] = field(default_factory=list)
    """Why each of the others stays."""
    with_lost_data: list[Location] = field(default_factory=list)
    """The backups with data that the cluster lacks, or may lack."""
    fault_of_new: str = ""
    """Why the new backup could not be verified in the store. Nothing is removed then."""


def prune(
    store: Store,
    new: Backup,
    keep: Retention,
    unread: dict[str, OSError] | None = None,
    compare: Callable[[Backup], Comparison] | None = None,
) -> Pruned:
    """Remove the backups before `new` that no rule of `keep` selects. Raises OSError.

    `unread` is as for `Store.backups`. Such a manifest may have the only record of a restore or a revision bump, so the
    backups before it stay. `compare` compares a backup with the cluster, if no comparison is recorded.
    """
    unread = {} if unread is None else unread
    listed = store.backups(unread=unread)
    older = [backup for backup in listed if max(unread, default="") < backup.location.name < new.location.name]
    own_ids = {new.manifest.cluster_id, *new.manifest.predecessors}
    kept, pruned = [new], Pruned()
    verdicts = _Verdicts()

    def find_doubt(backup: Backup) -> str:
        """An earlier comparison stands, because the signs of another history fade with time."""
        is_postponed = any(backup.name in later.manifest.uncompared for later in listed)
        if compare is None or (backup.manifest.last_writes and not is_postponed):
            return _BROKEN_HISTORY
        comparison = compare(backup)
        return "" if comparison.is_same_history else comparison.reason

    # While a loss is neither repaired nor accepted, every backup from before it stays.
    last_before_loss = max((*new.manifest.lacks, *new.manifest.uncompared), default="")
    protected = []
    for backup in list(older):
        if backup.name <= last_before_loss or backup.name in new.manifest.given_up:
            older.remove(backup)
            protected.append(backup)
            pruned.with_lost_data.append(backup.location)

    own = [backup for backup in older if backup.manifest.cluster_id in own_ids]
    for backup in own:
        if _is_wanted(backup, keep, new, own, verdicts):
            kept.append(backup)
            continue
        is_superseded = _is_superseded(backup, [*kept, *protected], verdicts.is_verified)
        if not is_superseded and _is_before_recovery(backup, new):
            pruned.before_restore.append(backup.location)
        elif reason := _reason_to_keep(backup, new, kept, verdicts.is_verified):
            pruned.warnings.append(f"{backup.location.name} was not removed: {reason}. {_MOVE_IT}")
        elif not is_superseded and (doubt := find_doubt(backup)):
            pruned.warnings.append(_describe_doubt(backup, new, doubt))
        else:
            store.remove(backup)
            pruned.removed.append(backup.location)
            continue
        kept.append(backup)
    pruned.fault_of_new = verdicts.known_fault(new)
    for backup in (*older, *protected):
        if backup.location not in pruned.removed and (fault := verdicts.known_fault(backup)):
            pruned.warnings.append(f"{backup.name} does not count as a kept backup. {fault}")
    wanted = keep.select(backup.manifest.taken_at for backup in (new, *older))
    pruned.warnings += [
        f"{backup.location.name} was not removed: it is of cluster {backup.manifest.cluster_id}, and nothing shows that "
        f"cluster {new.manifest.cluster_id} has replaced that one. {_MOVE_IT}"
        for backup in older
        if backup.manifest.cluster_id not in own_ids and backup.manifest.taken_at not in wanted
    ]
    return pruned


class _Verdicts:
    """Verifies each backup at most once, because that reads all of it."""

    def __init__(self) -> None:
        self._faults: dict[str, str] = {}

    def is_verified(self, backup: Backup) -> bool:
        if backup.name not in self._faults:
            self._faults[backup.name] = backup.manifest.describe_doubt() or " ".join(backup.damage())
        return not self._faults[backup.name]

    def has_passed(self, backup: Backup) -> bool:
        return self._faults.get(backup.name) == ""

    def known_fault(self, backup: Backup) -> str:
        """Return what is wrong with a backup, without reading it; empty if nothing is known to be."""
        return self._faults.get(backup.name) or backup.manifest.describe_doubt()


def _is_wanted(old: Backup, keep: Retention, new: Backup, older: Sequence[Backup], verdicts: _Verdicts) -> bool:
    """Return whether a rule keeps a backup, when only verified ones can take its place. `older` has the newest first.

    Only the backups on which the answer depends are read.
    """

    def select(others: Iterable[Backup]) -> set[datetime]:
        return keep.select(backup.manifest.taken_at for backup in (old, *others))

    while not verdicts.known_fault(new):
        others = [backup for backup in (new, *older) if backup is not old and not verdicts.known_fault(backup)]
        wanted = select(others)
        if old.manifest.taken_at in wanted:
            return True
        needed = [backup for backup in others if backup.manifest.taken_at in wanted]
        for backup in needed[::-1]:
            rest = [other for other in needed if other is not backup]
            if not verdicts.has_passed(backup) and old.manifest.taken_at not in select(rest):
                needed = rest
        # Every removal depends on the new backup, which has the cluster's present data.
        if all(map(verdicts.is_verified, (new, *needed))):
            return False
    return True


def _is_before_recovery(old: Backup, new: Backup) -> bool:
    """Return whether a backup may have writes that a recorded restore or forced start undid."""
    own = old.manifest
    for bump in new.manifest.bumps:
        if bump.cluster_id == own.cluster_id and bump.revision < own.revision and bump not in own.bumps:
            return True
    return own.cluster_id in new.manifest.predecessors


def _is_superseded(old: Backup, kept: list[Backup], is_verified: Callable[[Backup], bool]) -> bool:
    """Return whether a later backup of the same history is kept, and is complete and verified."""
    for backup in kept:
        later = backup.manifest
        histories = (later.history, *later.joined)
        is_same_history = later.cluster_id == old.manifest.cluster_id and old.manifest.history in histories
        is_later = backup.name > old.name and later.revision >= old.manifest.revision
        if is_same_history and is_later and old.name not in later.lacks and not later.v2_error and is_verified(backup):
            return True
    return False


def _describe_doubt(old: Backup, new: Backup, doubt: str) -> str:
    words = ["diff", str(old.location), str(new.location)]
    if old.manifest.is_encrypted or new.manifest.is_encrypted:
        words += ["--identity", "KEY_FILE"]
    return (
        f"{old.name} was not removed: it is unknown whether a later backup has its data. {doubt} "
        "Delete it only if you need nothing that it alone has. To see which keys differ, run:\n"
        f"  {invocation.subcommand(shlex.join(words))}"
    )


def _reason_to_keep(old: Backup, new: Backup, kept: list[Backup], is_verified: Callable[[Backup], bool]) -> str:
    """Return what an old backup has that the kept ones may lack; empty if nothing.

    Hosts that lost their data may bootstrap an empty cluster with the same ID. Its backups must not displace the real ones.
    """
    if old.manifest.cluster_id == new.manifest.cluster_id and old.manifest.revision > new.manifest.revision:
        return f"its revision {old.manifest.revision} is higher than the cluster's"
    if _has_later_users(old.manifest, new.manifest):
        return "it has changes of users or roles that the cluster lacks"
    for host in new.manifest.missing:
        archive = backup_dir.config_archive(host)
        copies = (backup for backup in kept if archive in backup.manifest.contents)
        if archive in old.manifest.contents and not any(map(is_verified, copies)):
            return f"it has the last saved configuration of {host}"
    if added := sorted(set(old.folder.names()) - {GITIGNORE, MANIFEST, *old.manifest.files}):
        return f"Requorum did not write {added[0]} in it"
    return ""


def _has_later_users(old: Manifest, new: Manifest) -> bool:
    if old.cluster_id != new.cluster_id or old.last_writes is None or new.last_writes is None:
        return False
    return old.last_writes.auth_revision > new.last_writes.auth_revision
