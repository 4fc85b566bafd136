"""Fill the directory of `requorum backup` from a StatefulSet, and compare the StatefulSet with its backups."""

from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Checkpoint, CheckpointSource
from requorum.common.parsing.backup_names import SNAPSHOT
from requorum.common.problems import Problem
from requorum.common.times import parse_time
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.api.responses import Hash
from requorum.etcd.identity import initial_cluster_id, initial_member_id
from requorum.etcd.storage.membership import voters_of
from requorum.inventory.statefulset import StatefulSetInventory
from requorum.offline.backups.format import JOURNAL, Backup, Manifest, SavedFile
from requorum.offline.backups.staging import Staging
from requorum.remote import CommandEnded, RemoteError
from requorum.run.backup.continuity import RecordedRestore, ServingCluster, check_continuity
from requorum.run.backup.lineage import find_predecessors
from requorum.run.backup.majority import SavedSnapshot, ServingMember, Voters, check_same_cluster, save_agreed_snapshot
from requorum.run.backup.procedure import NoBackupError, require_local_room
from requorum.run.checkpoints import Serving, take_checkpoint
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_READ_DATA, require_access
from requorum.statefulset.access.service_account import prefer_service_account
from requorum.statefulset.access.session import Session
from requorum.statefulset.facts.lineage import Lineage
from requorum.statefulset.facts.marker import LAST_RESTORE, PLAIN_RESTORE
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.causes import advise_plan, find_pod_cause
from requorum.statefulset.rules.login import check_asked
from requorum.statefulset.rules.missing_writes import as_voter
from requorum.statefulset.run import StatefulSetRun


class StatefulSetJob:
    cluster: ServingCluster

    def __init__(self, inventory: StatefulSetInventory, staging: Staging, cleanup: ExitStack) -> None:
        self._inventory = inventory
        self._staging = staging
        self._directory = staging.directory
        self._journal = Journal(staging.directory / JOURNAL)
        session = Session(Kubectl(prefer_service_account(inventory.target), self._record), inventory.etcd.auth)
        self._session = cleanup.enter_context(closing(session))
        self.warnings: list[str] = []
        self.failures: list[str] = []

    def run(self, now: datetime, earlier: Sequence[Backup]) -> Manifest:
        """Survey, save and verify. Return the manifest. Raises NoBackupError."""
        try:
            require_access(self._session.kubectl, TO_READ_DATA)
            survey = self._session.surveyor.survey()
            if problems := _find_objections(survey):
                raise NoBackupError(problems, is_refusal=True)
            voters = PodVoters(survey, self._session)
            sources = [replica.name for replica in reversed(survey.serving)]
            judged = save_agreed_snapshot(voters, sources, partial(self._save_snapshot, survey))
        except RemoteError as error:
            problem = Problem("backup-failed", error.host, f"Expected: {error.expected}.\n{error.found}", error.advice)
            raise NoBackupError([problem], is_refusal=False) from None
        source = survey.replicas[judged.saved.source]
        snapshot = judged.saved.snapshot
        self.warnings += judged.warnings

        for replica in survey.failed:
            if replica.obstacle:
                self.warnings.append(f"Requorum cannot ask {replica.name} ({replica.obstacle.value}).")
            elif replica.node_error:
                self.warnings.append(f"The node of {replica.name} is unreachable.")
            else:
                self.warnings.append(f"{replica.name} does not serve.")
        self.cluster = describe_cluster(survey, self._session, Path("reports", self._inventory.cluster))
        cluster_id = f"{survey.members.cluster_id:x}"
        replaced = Lineage.of(survey.workload).replaced_by(cluster_id)
        checkpoint = take_pods_checkpoint("backup", now, survey, self._session)
        self._session.kubectl.on_command = None  # The manifest has the journal's hash, so nothing may be added.
        return Manifest(
            cluster=self._inventory.cluster,
            cluster_id=cluster_id,
            taken_at=now,
            host=source.name,
            statefulset=self.cluster.statefulset,
            etcd_version=source.status.version if source.status else "",
            revision=snapshot.revision,
            keys=snapshot.key_count,
            files={path.name: SavedFile.of(path) for path in sorted(self._directory.iterdir())},
            predecessors=find_predecessors(cluster_id, self._directory / SNAPSHOT, (), earlier, replaced),
            consistent_index=snapshot.consistent_index,
            member_ids=tuple(f"{member_id:x}" for member_id in sorted(snapshot.member_ids)),
            checkpoint=checkpoint,
            doubt=judged.doubt,
        )

    def _save_snapshot(self, survey: Survey, sources: Sequence[str]) -> SavedSnapshot:
        """Save the snapshot of the first of these members. Raises RemoteError and NoBackupError."""
        source = survey.replicas[sources[0]]
        path = self._directory / SNAPSHOT
        path.unlink(missing_ok=True)
        require_local_room(self._staging, source.status.db_bytes if source.status else 0)
        snapshot = self._session.fetch_snapshot(survey.workload, source.name, self._directory)
        copy = Path(snapshot.local_path)
        copy.rename(path)
        copy.parent.rmdir()
        return SavedSnapshot(source.name, replace(snapshot, local_path=str(path)))

    def _record(self, ended: CommandEnded) -> None:
        self._journal.add(ended.as_record("backup"))


class PodVoters(Voters):
    def __init__(self, survey: Survey, session: Session) -> None:
        self._survey = survey
        self._session = session
        self.count = len(voters_of(survey.members.members))
        self.revisions = {replica.name: replica.revision for replica in survey.serving}
        self.has_corrupt_alarm = survey.has_alarm(CORRUPT)
        self.hashers = [self._hash_store]

    def read_revision(self, name: str) -> int:
        return self._session.etcdctl(self._survey.workload, name).revision()

    def _hash_store(self, name: str, revision: int) -> Hash:
        status = self._survey.replicas[name].status
        return self._session.etcdctl(self._survey.workload, name).hash(revision, status.db_bytes if status else 0)


def _find_objections(survey: Survey) -> list[Problem]:
    if survey.marker:
        summary = f"Recovery {survey.marker.recovery} is changing the cluster, or was left unfinished."
        return [Problem("backup-during-recovery", "", summary, "Take the backup when it has ended.")]
    if survey.is_quorum_unknown:
        causes = [find_pod_cause(survey, replica) for replica in survey.failed if replica.node_error]
        return [*check_asked(survey), *filter(None, causes)]
    if not survey.serving:
        return [Problem("backup-no-quorum", "", "No member reports a quorum.", advise_plan())]
    serving = []
    for replica in survey.serving:
        if replica.status and replica.members:
            serving.append(ServingMember(replica.name, replica.status, replica.members))
    return check_same_cluster(serving, advise_plan())


def compare_with_backups(run: StatefulSetRun) -> tuple[list[Problem], str]:
    """Return a problem if the cluster has lost data that its backups have, and what could not be established."""
    cluster = describe_cluster(run.survey, run.session, run.folder.parent) if run.survey.serving else None
    return check_continuity(run.inventory, cluster, quick=run.mode != "checks")


def take_pods_checkpoint(
    source: CheckpointSource, began_at: datetime, survey: Survey, session: Session
) -> Checkpoint | None:
    """Record how far the cluster of the serving pods has come."""
    serving = []
    for replica in survey.serving:
        if replica.status:
            serving.append(Serving(as_voter(survey, replica.name, replica.status.member_id), replica.status))
    return take_checkpoint(source, began_at, serving, lambda pod: session.etcdctl(survey.workload, pod).status())


def describe_cluster(survey: Survey, session: Session, runs: Path) -> ServingCluster:
    """Describe the serving cluster. `runs` is the directory with its reports."""
    source = survey.histories[0][0]
    starts = []
    for replica in survey.histories[0]:
        if replica.pod and replica.pod.started_at:
            starts.append(parse_time(replica.pod.started_at))

    def get(arguments: Sequence[str]) -> str:
        return session.etcdctl(survey.workload, source.name).run("get", *arguments, seconds=30)

    return ServingCluster(
        cluster_id=survey.members.cluster_id,
        member_ids=frozenset(member.id for member in survey.members.members),
        revision=source.revision,
        hosts=tuple(survey.replicas),
        get=get,
        restore=_find_rebuild(survey, runs),
        status=source.status,
        runs=runs,
        statefulset=str(survey.target),
        peer_urls=tuple(sorted(url for member in survey.members.members for url in member.peer_urls)),
        running_since=min(starts, default=None),
    )


def _find_rebuild(survey: Survey, runs: Path) -> RecordedRestore | None:
    """Return the rebuild that has made the cluster's ID. Emptied pods bootstrap with another ID."""
    cluster_id = f"{survey.members.cluster_id:x}"
    lineage = Lineage.of(survey.workload)
    if lineage.cluster_id == cluster_id and lineage.salvaged_up_to:
        return RecordedRestore(salvaged_up_to=lineage.salvaged_up_to)
    request, _, result = survey.workload.annotations.get(LAST_RESTORE, "").rpartition(" as cluster ")
    if result.partition(" ")[0] == cluster_id:
        is_plain = request.startswith(PLAIN_RESTORE)
        return RecordedRestore(snapshot=request.rpartition(" ")[2] if is_plain else "")
    unfinished = survey.rebuild.restored if survey.rebuild else None
    if cluster_id in (lineage.cluster_id, unfinished and unfinished.cluster_id):
        return RecordedRestore()

    # Before there was a lineage, a salvage left no annotation. Its cluster token is named after its run.
    with suppress(OSError):
        for run in runs.iterdir():
            token = f"requorum-{run.name}"
            member_ids = [initial_member_id(member.peer_urls, token) for member in survey.members.members]
            if initial_cluster_id(member_ids) == survey.members.cluster_id:
                return RecordedRestore()
    return None
