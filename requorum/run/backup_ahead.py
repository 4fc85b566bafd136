"""Compare the data with which a recovery would continue with the cluster's newest backup.

Invariant: writes that only a backup has are discarded only with `--accept-loss`, and the loss then names that backup.
Only manifests are read, so this needs no private key. Backups that cannot be read in time never stop a recovery, but
the loss says that they were not consulted.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from requorum.audit.journal.file import Journal, VerificationError
from requorum.audit.journal.records import Confirmed, Run, VerdictGiven
from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.files import is_present
from requorum.common.parsing.location import Location
from requorum.common.problems import Evidence, Problem
from requorum.common.request import Request
from requorum.common.text import plural
from requorum.common.threads import map_concurrently, start_daemon
from requorum.common.wording import command, lines, rerun_with
from requorum.etcd.survival.comparison import OneHistory
from requorum.etcd.survival.decision import Terms, decide
from requorum.etcd.survival.records import Contents, Record
from requorum.inventory import Inventory
from requorum.offline.backups.format import DEFAULT_DIRECTORY, Backup, Manifest
from requorum.run.diagnosis import Diagnosis
from requorum.run.outlook import add_decisions
from requorum.run.verdict import Verdict
lazy from requorum.offline.backups.catalog import open_backups

SECONDS = 5
"""How long a diagnosis waits for the manifests, which are read while the cluster is surveyed."""
_NEWEST = 8
"""So many are read, because the very newest may be another cluster's, or that of a cluster which had lost its data."""
_CONTINUES_WITH_DATA = (Verdict.LOST, Verdict.RESTARTABLE, Verdict.DEGRADED, Verdict.RESTORE)


@dataclass(frozen=True)
class KeptData:
    """A copy with which the cluster would continue: that of a member, or the result of a salvage."""

    name: str
    cluster_id: int
    """0 if it is unknown, as for a database without a WAL. `member_ids` then shows whose data it is."""
    revision: int
    """The revision that it has for certain."""
    highest_revision: int
    """The revision that it reaches if every later write in its WAL succeeds."""
    last: tuple[int, int] = (0, 0)
    """The term and index of its newest entry. An unknown number is 0."""
    auth_revision: int | None = None
    """The revision of its users and roles; None if it is unknown."""
    member_ids: frozenset[int] = frozenset()


@dataclass(frozen=True)
class BackupAhead:
    """The plan of a diagnosis whose data lacks writes of a backup."""

    backup: Backup | None = None
    summary: str = ""


@dataclass(frozen=True)
class _Listing:
    backups: Sequence[Backup] = ()
    """The newest comes first."""
    failure: str = ""
    """What was not consulted and why, in a sentence."""


class NewestBackups:
    """Reads the manifests of a cluster's newest backups once, in the background."""

    def __init__(self, inventory: Inventory, runs: Path) -> None:
        """`runs` is the directory with the cluster's reports."""
        self.runs = runs
        self._inventory = inventory
        self._location: Location = inventory.backup.to or DEFAULT_DIRECTORY.absolute()
        self._reading: Future[_Listing] | None = None
        self._listing: _Listing | None = None

    def start(self) -> Future[_Listing]:
        # In a daemon thread, so that neither a hanging file server nor S3 can hold up the run.
        self._reading = self._reading or start_daemon(self._read, name="requorum-backups")
        return self._reading

    def result(self) -> _Listing:
        """Return the same answer on every call, so that all diagnoses of a run agree."""
        if self._listing is None:
            if wait([self.start()], SECONDS).done:
                self._listing = self.start().result()
            else:
                self._listing = self._describe_failure(f"there was no response within {SECONDS} s")
        return self._listing

    def _read(self) -> _Listing:
        unread: dict[str, OSError] = {}
        try:
            if isinstance(self._location, Path) and not is_present(self._location):
                # A configured directory may be on a disk that is not mounted.
                return self._describe_failure("it does not exist") if self._inventory.backup.to else _Listing()
            listed = open_backups(self._location, self._inventory.cluster, quick=True).backups(_NEWEST, unread)
        except OSError as error:
            return self._describe_failure(error.strerror or str(error))

        if self._inventory.backup.to and not listed and not unread:  # It may be an empty mount point.
            return _Listing(failure=f"No backup was consulted, because {self._location} has none of this cluster.")

        reasons = {name: error.strerror or str(error) for name, error in unread.items()}
        backups = []
        for backup, fault in zip(listed, map_concurrently(_find_fault, listed), strict=True):
            if fault:
                reasons[backup.name] = fault
            else:
                backups.append(backup)
        dated = [backup.name for backup in backups if not backup.is_in_future]
        newest_unusable = max(reasons, default="")
        if newest_unusable <= max(dated, default=""):
            return _Listing(backups)
        return _Listing(backups, f"The backup {newest_unusable} was not consulted: {reasons[newest_unusable]}.")

    def _describe_failure(self, reason: str) -> _Listing:
        return _Listing(failure=f"{self._location} was not consulted for a backup with later writes: {reason}.")


def _find_fault(backup: Backup) -> str:
    """Return why a backup cannot be restored, as a clause; empty if its snapshot has the right size."""
    try:
        return "" if backup.has_whole_snapshot() else "its snapshot is incomplete"
    except OSError as error:
        return error.strerror or str(error)


def consider_backups[SomeDiagnosis: Diagnosis](
    diagnosis: SomeDiagnosis, kept: Sequence[KeptData], newest: NewestBackups, request: Request, consent: Consent
) -> SomeDiagnosis:
    """Return a plan as a refusal if a backup has writes that it lacks, or with that loss if it is accepted.

    Args:
        kept: The data with which the plan continues; empty if that is unknown, or if an earlier run has installed it.
    """
    if not kept or not diagnosis.acts or diagnosis.verdict not in _CONTINUES_WITH_DATA:
        return diagnosis
    if request.chooses_data or request.undelete:
        return diagnosis  # The operator has asked for certain data, and that request states its own loss.

    listing = newest.result()
    loss = replace(diagnosis.possible_loss, unconsulted=listing.failure)
    diagnosis = replace(diagnosis, possible_loss=loss)
    best = max(kept, key=lambda data: (data.highest_revision, data.last))
    backup = _choose_backup(listing.backups, best)
    if backup is None:
        return diagnosis

    describe = partial(Record[Backup | KeptData], is_serving=False, is_damaged=False)
    records = [
        describe(best.name, best, is_eligible=True, reach=Contents(best.highest_revision)),
        describe(str(backup.location), backup, is_eligible=False, is_spare=True, is_backup=True),
    ]
    decision = decide(records, _ByManifest(backup.manifest, best), Terms(consent))
    if not decision.later:
        return diagnosis
    if diagnosis.verdict is Verdict.DEGRADED and was_given_up(backup, newest.runs):
        return diagnosis  # The cluster has served without those writes ever since, so this repair loses nothing.

    ahead = BackupAhead(backup, _describe_shortfall(backup.manifest, best))
    if decision.undecided:
        return diagnosis.refused([_ask_about(backup, ahead.summary, flags_for(LossKind.NEWER_BACKUP))])
    loss = loss.without_backup(backup.name, is_certain=_is_certain(backup.manifest, best))
    return replace(diagnosis, possible_loss=loss, proof=(*diagnosis.proof, ahead.summary)).with_plan(ahead)


def put_backup_first[SomeDiagnosis: Diagnosis](
    refusal: SomeDiagnosis, newest: NewestBackups, consent: Consent, plan_with: Callable[[Decisions], Diagnosis]
) -> SomeDiagnosis:
    """Withdraw the advice to accept some other loss if that flag would also discard the later writes of a backup.

    Args:
        plan_with: Returns the result of `consider_backups` for a run that has these further flags.
    """
    asked = add_decisions(UNDECIDED, refusal.problems)
    if not _would_give_up_backup(asked) or consent.allows(LossKind.NEWER_BACKUP) or not newest.result().backups:
        return refusal
    ahead = plan_with(asked).plan(BackupAhead)
    if ahead.backup is None:
        return refusal

    problems = []
    for problem in refusal.problems:
        if _would_give_up_backup(problem.decisions):
            problem = replace(problem, remedy="", decisions=UNDECIDED)
        problems.append(problem)
    # A restore needs the remaining decisions too, such as `--lost`. The run that has them offers it.
    if not add_decisions(UNDECIDED, problems):
        problems.append(_ask_about(ahead.backup, ahead.summary, asked))
    return replace(refusal, advice=()).with_problems(problems)


def _would_give_up_backup(advised: Decisions) -> bool:
    return Consent(advised).allows(LossKind.NEWER_BACKUP)


def was_given_up(backup: Backup, runs: Path) -> bool:
    """Return whether the operator has confirmed a recovery that named this backup in its loss.

    A run that cannot be read counts for nothing, so the operator is then asked again.
    """
    with suppress(OSError):
        for directory in sorted(runs.iterdir()):
            if directory.name >= backup.manifest.stamp and _read_given_up(directory) == backup.name:
                return True
    return False


def _read_given_up(directory: Path) -> str:
    name = ""
    with suppress(OSError, VerificationError):
        for entry in Journal(directory / "journal.jsonl").entries():
            match entry.record:
                case Run(mode=mode) if mode != "recovery":
                    break
                case VerdictGiven(assessed_loss=loss):
                    name = loss.backup if loss else ""
                case Confirmed(given=True) if name:
                    return name
    return ""


def _choose_backup(backups: Sequence[Backup], kept: KeptData) -> Backup | None:
    """Return the newest backup of the cluster that has the kept data, or of a cluster that has replaced that one."""
    candidates = []
    for backup in backups:
        manifest = backup.manifest
        if not _is_same_cluster(manifest, kept) and not _is_successor(manifest, kept):
            continue
        if manifest.lacks:
            continue  # That cluster had lost its data, so a higher revision does not mean more of it.
        candidates.append(backup)
        # A wrong date says nothing about the order, so the backup before it may be the newest.
        if not backup.is_in_future:
            break
    return max(candidates, key=lambda backup: backup.manifest.revision, default=None)


def _is_same_cluster(manifest: Manifest, kept: KeptData) -> bool:
    if kept.cluster_id:
        return manifest.cluster_id == f"{kept.cluster_id:x}"
    return any(int(member_id, 16) in kept.member_ids for member_id in manifest.member_ids)


def _is_successor(manifest: Manifest, kept: KeptData) -> bool:
    return f"{kept.cluster_id:x}" in manifest.predecessors and manifest.revision > kept.highest_revision


@dataclass
class _ByManifest(OneHistory[Backup | KeptData]):
    manifest: Manifest
    kept: KeptData

    def has_later_writes(self, record: Record[Backup | KeptData], survivor: Record[Backup | KeptData]) -> bool:
        manifest, kept = self.manifest, self.kept
        if _is_certain(manifest, kept):
            return True
        term, index = kept.last
        later_term = manifest.checkpoint is not None and 0 < term < manifest.checkpoint.term
        if 0 < manifest.consistent_index <= index and not later_term:
            return False  # The WAL has every entry that the backup has applied.
        if _has_later_users(manifest, kept):
            return True
        # The WAL's last writes may have failed or been overwritten, so that other writes have got their revisions.
        return manifest.revision > kept.revision


def _is_certain(manifest: Manifest, kept: KeptData) -> bool:
    return manifest.revision > kept.highest_revision


def _has_later_users(manifest: Manifest, kept: KeptData) -> bool:
    """A change of users or roles does not raise the revision."""
    if manifest.last_writes is None or kept.auth_revision is None or manifest.revision < kept.revision:
        return False
    return manifest.last_writes.auth_revision > kept.auth_revision


def _describe_shortfall(manifest: Manifest, kept: KeptData) -> str:
    contents = f"It has {plural(manifest.keys, 'key', grouped=True)} at revision {manifest.revision}"
    if _is_certain(manifest, kept):
        finding = f"The newest backup has writes that {kept.name} lacks."
        contrast = f"{contents}, and {kept.name} has nothing after revision {kept.highest_revision}."
    elif _has_later_users(manifest, kept):
        finding = f"The newest backup has changes of users or roles that {kept.name} may lack."
        contrast = f"{contents}."
    else:
        finding = f"The newest backup may have writes that {kept.name} lacks."
        contrast = f"{contents}, and {kept.name} is known to have only revision {kept.revision}."
    return lines(f"{finding} {contrast}", manifest.describe_doubt())


def _ask_about(backup: Backup, summary: str, accept: Decisions) -> Problem:
    """Return the refusal. It recommends no flag, because the restore keeps more."""
    restore = invocation.command("recovery", restore=str(backup.location), needs_key=backup.manifest.is_encrypted)
    keep = lines("To keep those writes, restore the backup:", command(restore))
    remedy = lines(keep, f"To continue without those writes, {rerun_with(accept)}.")
    return Problem("backup-ahead", "", summary, remedy, evidence=Evidence.MISSING_DATA)
