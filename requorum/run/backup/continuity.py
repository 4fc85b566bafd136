"""Decide whether a serving cluster has the data of its own backups. The rule is the same for every deployment.

Invariant: a cluster that lacks the data of its newest backup has lost data, unless the operator has chosen that in a
restore or a recovery. Each later backup records the loss in its manifest. So the loss is reported until it is repaired or
accepted, even after the revision has caught up and a compaction has removed the evidence.
"""

import shlex
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import cache
from itertools import pairwise
from pathlib import Path

from requorum.audit.journal.records import DISCARDED
from requorum.common import invocation
from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.common.text import plural
from requorum.common.wording import command, lines
from requorum.etcd.api.responses import Status
from requorum.etcd.identity import initial_cluster_id
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location, open_backups
from requorum.offline.backups.comparison import Comparison, Get, Log, Result, compare
from requorum.offline.backups.format import Backup, Manifest, PastBump
from requorum.run.backup_ahead import was_given_up


@dataclass(frozen=True)
class RecordedRestore:
    """The restore, salvage or rebuild that has made the cluster's present ID."""

    snapshot: str = ""
    """The SHA-256 of the restored file, if it is known."""
    revision: int = 0
    """The revision at which the cluster began is at least this."""
    salvaged_up_to: int = 0
    """If it has kept the members' own data, the highest revision of that data; 0 if the operator has chosen other data."""
    before_repeating: str = ""
    """What the operator has to do before the same snapshot can be restored again."""


@dataclass(frozen=True)
class ServingCluster:
    """What a deployment supplies for the comparison."""

    cluster_id: int
    member_ids: frozenset[int]
    revision: int
    hosts: Collection[str]
    get: Get
    restore: RecordedRestore | None = None
    bumps: Collection[PastBump] = ()
    forced_up_to: Mapping[PastBump, int] = field(default_factory=dict)
    """The highest revision that the data can have had before each bump, where that is recorded."""
    status: Status | None = None
    runs: Path | None = None
    """The directory with the cluster's reports."""
    statefulset: str = ""
    """See `Manifest.statefulset`."""
    peer_urls: tuple[str, ...] = ()
    running_since: datetime | None = None
    """When the longest running of the serving members was started; None if that is unknown."""

    @property
    def hex_id(self) -> str:
        return f"{self.cluster_id:x}"


@dataclass
class Continuity:
    """How a cluster relates to its backups, each of which is given by its name."""

    lacks: dict[str, str] = field(default_factory=dict)
    """The backups whose data the cluster has lost, each with the evidence."""
    unknown: dict[str, Comparison] = field(default_factory=dict)
    given_up: set[str] = field(default_factory=set)
    """The backups with writes that a recovery has lost, or that the operator has discarded."""
    history: str = ""
    """`Manifest.continues_since` for the next backup."""
    joined: set[str] = field(default_factory=set)
    """`Manifest.joined` for the next backup."""

    @property
    def uncompared(self) -> tuple[str, ...]:
        """The backups that the next comparison has to try again."""
        return tuple(name for name, comparison in self.unknown.items() if comparison.result is Result.NOT_ASKED)

    def give_up_lacking(self) -> None:
        self.given_up.update(self.lacks)
        self.lacks.clear()

    def describe_unknown(self) -> str:
        return lines(
            *(
                f"It is unknown whether the cluster has the data of {name}. {comparison.reason}"
                for name, comparison in self.unknown.items()
            )
        )


def check_continuity(
    inventory: Inventory, cluster: ServingCluster | None, *, quick: bool = False
) -> tuple[list[Problem], str]:
    """Return a problem if the cluster has lost data that its backups have, and what could not be established.

    Args:
        cluster: None if no member has quorum.
        quick: Do not wait long for a remote store.
    """
    location = backups_location(inventory.backup.to)
    try:
        store = open_backups(location, inventory.cluster, quick=quick)
        backups = store.backups(limit=1)
        if not backups:
            return [], ""
        if cluster is None:
            return [], "No member has quorum, so the cluster was not compared with its backups."
        if any(_needs_older_backups(backup.manifest, cluster) for backup in backups):
            backups = store.backups()
    except OSError as error:
        return [], f"{location} cannot be listed, so the cluster was not compared with its backups: {error.strerror}."
    continuity = _Judge(backups, cluster).judge()
    return explain_loss(continuity, backups, cluster, inventory, location), continuity.describe_unknown()


def _needs_older_backups(newest: Manifest, cluster: ServingCluster) -> bool:
    if newest.landmarks is None or newest.cluster_id != cluster.hex_id:
        return True
    return bool(newest.lacks or newest.uncompared or newest.doubt)


def find_continuity(backups: Sequence[Backup], cluster: ServingCluster, unread: Collection[str]) -> Continuity:
    """Compare a cluster with the backups that have its name, before another one is added.

    Args:
        backups: The newest comes first.
        unread: The names of the backups whose manifests cannot be read.
    """
    judge = _Judge(backups, cluster)
    continuity = judge.judge()
    continuity.history = judge.find_history(unread)
    continuity.joined = judge.find_joined(continuity.history, unread)
    return continuity


def compare_with_backup(backup: Backup, cluster: ServingCluster, bumps: Collection[PastBump]) -> Comparison:
    """Compare a cluster with one backup. `bumps` are all that the members and the backups have recorded."""
    return compare(backup, cluster.get, _judge_log(backup.manifest, cluster, bumps))


def _judge_log(manifest: Manifest, cluster: ServingCluster, bumps: Collection[PastBump]) -> Log:
    status = cluster.status
    if manifest.cluster_id != cluster.hex_id or status is None:
        return Log.OTHER
    later_bumps = []
    for bump in bumps:
        if (
            bump.cluster_id == manifest.cluster_id
            and manifest.revision < bump.revision + bump.amount <= status.revision
        ):
            later_bumps.append(bump)
    if any(bump.revision < manifest.revision for bump in later_bumps):
        return Log.OTHER
    # An entry adds at most one revision. A restore keeps the revision, and begins a new log.
    written = status.revision - manifest.revision - sum(bump.amount for bump in later_bumps)
    if status.raft_index - manifest.consistent_index < written:
        return Log.OTHER
    if later_bumps or (cluster.running_since and cluster.running_since < manifest.taken_at):
        return Log.UNBROKEN
    return Log.POSSIBLE if manifest.consistent_index else Log.OTHER


class _Judge:
    def __init__(self, backups: Sequence[Backup], cluster: ServingCluster) -> None:
        self._cluster = cluster
        self._by_name = {backup.name: backup for backup in backups}
        self._bumps = set(cluster.bumps).union(*(backup.manifest.bumps for backup in backups))
        self._compare = cache(lambda name: compare_with_backup(self._by_name[name], cluster, self._bumps))
        self._continuity = Continuity()
        self._backups = self._without_namesakes(backups)
        # Emptied hosts that have the restore's token bootstrap with its ID, but not at its revision.
        self._restore = cluster.restore if cluster.restore and cluster.revision >= cluster.restore.revision else None

    def judge(self) -> Continuity:
        references = _choose_references(self._backups)
        for backup in references:
            manifest = backup.manifest
            if manifest.lacks:
                self._judge_recorded_loss(backup)
            elif not any(self._is_return_to(older, backup) for older in references):
                self._judge(backup)
            for name in self._by_name.keys() & manifest.uncompared:
                self._judge(self._by_name[name])
        if references and self._is_restored_since(references[0]):
            self._judge_restored_backup()
        return self._continuity

    def find_history(self, unread: Collection[str]) -> str:
        """Return the history whose last backup the cluster continues; empty if there is none."""
        own = [backup for backup in self._backups if backup.manifest.cluster_id == self._cluster.hex_id]
        if not own or max(unread, default="") > own[0].name:
            return ""
        # After a clock was set back, the last backup does not have the last name.
        line = [backup for backup in own if backup.manifest.history == own[0].manifest.history]
        last = max(line, key=lambda backup: backup.manifest.revision)
        comparison = self._compare(last.name)
        if comparison.result is Result.NOT_ASKED:
            self._continuity.unknown[last.name] = comparison
        return last.manifest.history if comparison.is_same_history else ""

    def find_joined(self, history: str, unread: Collection[str]) -> set[str]:
        """Return the other histories that the cluster continues, as postponed comparisons show now or have shown."""
        own = [backup for backup in self._backups if backup.manifest.cluster_id == self._cluster.hex_id]
        by_revision = sorted(own, key=lambda backup: (backup.manifest.revision, backup.name))
        last_of_history = {backup.manifest.history: backup for backup in by_revision}
        joined: set[str] = set()
        for name, last in last_of_history.items():
            if max(unread, default="") > last.name:
                continue  # This history may have a later backup.
            is_postponed = last.name in own[0].manifest.uncompared
            if name == history or (is_postponed and self._compare(last.name).is_same_history):
                joined.update((name, *last.manifest.joined))
        return joined - {history}

    def _judge(self, backup: Backup) -> None:
        manifest = backup.manifest
        if not manifest.keys:
            return
        is_restored = self._is_restored_since(backup)
        recorded = self._compare_with_records(backup)
        comparison = recorded or self._compare(backup.name)
        if comparison.result is Result.NO_EVIDENCE and not is_restored and (sign := self._find_new_start(manifest)):
            comparison = Comparison(Result.LACKS, f"{sign}, and nothing shows that it was restored.")
        if comparison.result is Result.LACKS and manifest.doubt and manifest.revision <= self._cluster.revision:
            comparison = Comparison(Result.NO_EVIDENCE, "They differ, but the data in that backup is itself in doubt.")
        if comparison.result is Result.LACKS and self._is_given_up_since(backup, is_recorded=recorded is not None):
            self._continuity.given_up.add(backup.name)
        elif comparison.result is Result.LACKS:
            self._continuity.lacks[backup.name] = comparison.reason
        elif comparison.result is not Result.AGREES and not is_restored:
            self._continuity.unknown[backup.name] = comparison

    def _compare_with_records(self, backup: Backup) -> Comparison | None:
        """Return what a recovery since the backup has recorded; None if the keys have to be compared.

        After a bump, the revision is higher than any backup's, and missing keys look as if clients had deleted them.
        """
        revision = backup.manifest.revision
        if self._restore and self._is_restored_since(backup):
            kept_up_to = self._restore.salvaged_up_to
            if not kept_up_to:
                return Comparison(Result.AGREES)  # The operator has chosen the snapshot.
            return _describe_earlier_data(kept_up_to) if kept_up_to < revision else None

        bumps = self._list_bumps_since(backup)
        for bump in bumps:
            if bump.revision >= revision:
                continue
            forced_up_to = self._cluster.forced_up_to.get(bump)
            if forced_up_to is not None and forced_up_to < revision:
                return _describe_earlier_data(forced_up_to)
            # The WAL may have had the backup's last writes, or other ones. Only the keys can show which.
            comparison = self._compare(backup.name)
            if comparison.result in (Result.AGREES, Result.LACKS, Result.NOT_ASKED):
                return comparison
            reason = f"A recovery has since forced a database at revision {bump.revision}. Its WAL may have had more."
            return Comparison(Result.COMMON_ORIGIN, reason)
        return Comparison(Result.AGREES) if bumps else None

    def _find_new_start(self, manifest: Manifest) -> str:
        """Return what shows that the cluster has another Raft log than a backup; empty if nothing does."""
        if manifest.cluster_id != self._cluster.hex_id:
            return f"The cluster's ID has changed from {manifest.cluster_id} to {self._cluster.hex_id}"
        status = self._cluster.status
        # A status without a higher revision may have been read before the backup was taken.
        if status and status.revision > manifest.revision and status.raft_index < manifest.consistent_index:
            return f"The cluster's Raft index has gone back from {manifest.consistent_index} to {status.raft_index}"
        return ""

    def _judge_recorded_loss(self, later: Backup) -> None:
        """Report the loss that a backup has recorded, unless the cluster has got other data since."""
        is_restored = self._is_restored_since(later)
        continues_later = self._is_related(later.name)
        if is_restored and not continues_later:  # A salvage of the emptied cluster would repair nothing.
            return
        for name in later.manifest.lacks:
            has_other_data = is_restored or not continues_later
            if not (has_other_data and self._is_related(name)):
                self._continuity.lacks[name] = f"The loss was known when {later.name} was taken."
            elif not is_restored and self._compare(name).result is Result.COMMON_ORIGIN:
                self._continuity.unknown[name] = self._compare(name)

    def _judge_restored_backup(self) -> None:
        """A restore explains why later data is missing, but not why the restored data is."""
        for backup in self._backups:
            if self._restore and backup.manifest.contents[SNAPSHOT].sha256 == self._restore.snapshot:
                comparison = self._compare(backup.name)
                if comparison.result is Result.LACKS:
                    self._continuity.lacks[backup.name] = comparison.reason
                return

    def _is_related(self, name: str) -> bool:
        """Return whether the cluster has at least a common origin with a backup."""
        return name in self._by_name and self._compare(name).result in (Result.AGREES, Result.COMMON_ORIGIN)

    def _is_return_to(self, older: Backup, newer: Backup) -> bool:
        """Return whether the cluster has got an older backup's data back, and the newer one is of an emptied cluster."""
        has_more = older.name < newer.name and older.manifest.revision >= newer.manifest.revision
        return has_more and self._is_related(older.name)

    def _is_restored_since(self, backup: Backup) -> bool:
        return self._restore is not None and backup.manifest.cluster_id != self._cluster.hex_id

    def _list_bumps_since(self, backup: Backup) -> list[PastBump]:
        manifest = backup.manifest
        bumps = []
        for bump in sorted(self._bumps):
            is_own = bump.cluster_id == manifest.cluster_id == self._cluster.hex_id
            if is_own and manifest.revision < bump.revision + bump.amount <= self._cluster.revision:
                bumps.append(bump)
        return bumps

    def _is_given_up_since(self, backup: Backup, *, is_recorded: bool) -> bool:
        """Return whether a recovery has named the backup in its loss, or has replaced a member that had other writes.

        Args:
            is_recorded: The members' records show that the cluster still has the data which a recovery has kept.
        """
        cluster = self._cluster
        if cluster.runs is None:
            return False
        if is_recorded:
            return was_given_up(backup, cluster.runs)
        # A forced start and a replacement keep the cluster's ID. A bootstrap brings the first members back, and is a new loss.
        is_bootstrapped = initial_cluster_id(cluster.member_ids) == cluster.cluster_id
        if backup.manifest.cluster_id != cluster.hex_id or is_bootstrapped:
            return False
        return was_given_up(backup, cluster.runs) or _find_last_discard(cluster.runs) >= backup.manifest.stamp

    def _without_namesakes(self, backups: Sequence[Backup]) -> list[Backup]:
        """Leave out the backups of other clusters that have the same name and the same store."""
        cluster = self._cluster
        own = next((backup for backup in backups if backup.manifest.cluster_id == cluster.hex_id), None)
        kept = []
        for backup in backups:
            manifest = backup.manifest
            # A cluster that continues an older backup of its own has existed beside the other one.
            is_overlapping = False
            if own and own.name < backup.name:
                is_overlapping = not own.manifest.lacks and self._is_related(own.name)
            is_own = manifest.cluster_id == cluster.hex_id
            is_namesake = not is_own and (_is_from_elsewhere(manifest, cluster) or is_overlapping)
            if not is_namesake:
                kept.append(backup)
        if backups and not kept and not cluster.restore:
            reason = (
                "It has another cluster ID and other addresses, so it may be another cluster's. "
                "Give each cluster its own `cluster` name."
            )
            self._continuity.unknown[backups[0].name] = Comparison(Result.NO_EVIDENCE, reason)
        return kept


def _describe_earlier_data(revision: int) -> Comparison:
    return Comparison(Result.LACKS, f"A recovery has since continued from data that ended at revision {revision}.")


def _is_from_elsewhere(manifest: Manifest, cluster: ServingCluster) -> bool:
    if manifest.host not in cluster.hosts or manifest.statefulset not in ("", cluster.statefulset):
        return True
    return bool(manifest.peer_urls) and set(manifest.peer_urls).isdisjoint(cluster.peer_urls)


def _find_last_discard(runs: Path) -> str:
    """Return the name of the last run that has listed keys which it gave up; empty if there is none."""
    names = []
    for path in runs.glob(f"*/{DISCARDED}/*.txt"):
        with suppress(OSError), path.open("rb") as file:
            if file.read(1) not in (b"#", b""):  # A list without keys has only its summary.
                names.append(path.parent.parent.name)
    return max(names, default="")


def _choose_references(backups: Sequence[Backup]) -> list[Backup]:
    """Return the newest backup, and the older ones that it does not vouch for.

    Its own data may be in doubt, or an earlier release may have backed up an emptied cluster without noticing.
    """
    in_future = [backup for backup in backups if backup.is_in_future]
    dated = [backup for backup in backups if not backup.is_in_future]
    references = [*dated[:1], *in_future[:1]]  # Either may be the newest.
    for newer, older in pairwise(dated):
        if newer.manifest.landmarks and not newer.manifest.doubt:
            break
        if older.manifest.cluster_id in newer.manifest.predecessors:
            break
        if older.name in (*newer.manifest.lacks, *newer.manifest.given_up):
            break  # That loss is recorded already.
        if older.manifest.landmarks or not _may_continue(older.manifest, newer.manifest):
            references.append(older)
    return references


def _may_continue(older: Manifest, newer: Manifest) -> bool:
    """Return whether one Raft log can have led from one backup to the other. An entry adds at most one revision."""
    revisions = newer.revision - older.revision
    if older.cluster_id != newer.cluster_id or revisions < 0:
        return False
    if not older.consistent_index or not newer.consistent_index:
        return True
    return newer.consistent_index - older.consistent_index >= revisions


def explain_loss(
    continuity: Continuity, backups: Sequence[Backup], cluster: ServingCluster, inventory: Inventory, location: Location
) -> list[Problem]:
    """Return the problem that the cluster lacks data, if it does. `location` contains the backups."""
    if not continuity.lacks:
        return []
    stored = [backup for backup in backups if backup.name in continuity.lacks]
    best = max(stored, key=lambda backup: backup.manifest.revision, default=None)
    if best:
        name = best.name
        contents = f"{plural(best.manifest.keys, 'key')} at revision {best.manifest.revision}"
        subject = f"{best.location}, which has {contents}"
        advice = _advise_restore(best, cluster.restore)
    else:
        name = max(continuity.lacks)
        subject = f"{name}, which is no longer in {location}"
        advice = lines(
            "Find a copy of that backup. Then restore it, which replaces everything that was written since the loss:",
            command(invocation.command("recovery", restore="BACKUP", adding=REBUILD)),
        )
    others = sorted(continuity.lacks.keys() - {name})
    summary = lines(
        f"The cluster lacks the data of its backup {subject}.",
        continuity.lacks[name],
        f"It also lacks the data of {', '.join(others)}." if others else "",
    )
    words = ["backup", "-i", str(inventory.path), "--accept-loss-of", name]
    if location != backups_location(inventory.backup.to):
        words += ["--to", str(location)]
    has_other_id = best is not None and best.manifest.cluster_id != cluster.hex_id
    remedy = lines(
        "If that backup is another cluster's, give each its own `cluster` name instead." if has_other_id else "",
        advice,
        "If the data was removed on purpose, record that instead. The old backup is kept:",
        command(invocation.subcommand(shlex.join(words))),
    )
    return [Problem("backup-data-lost", "", summary, remedy, evidence=Evidence.MISSING_DATA)]


def _advise_restore(backup: Backup, earlier: RecordedRestore | None) -> str:
    manifest = backup.manifest
    is_repeated = earlier is not None and earlier.snapshot == manifest.contents[SNAPSHOT].sha256
    restore = invocation.command(
        "recovery", restore=str(backup.location), adding=REBUILD, needs_key=manifest.is_encrypted
    )
    return lines(
        "Keep that backup, because it may be the only copy of the data.",
        earlier.before_repeating if earlier and is_repeated else "",
        "A restore replaces everything that was written since the loss, and moves it aside. To restore, run:",
        command(restore),
    )
