"""Fill the directory of `requorum backup` from a StatefulSet."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import CommandRan
from requorum.backups.format import JOURNAL, Backup, Manifest, SavedFile
from requorum.backups.staging import Staging
from requorum.diagnosis.preflight.capacity import CORRUPT
from requorum.inventory.statefulset import StatefulSetInventory
from requorum.parsing.backup_names import SNAPSHOT
from requorum.problems import Problem
from requorum.procedures.backup.lineage import find_predecessors
from requorum.procedures.backup.procedure import NoBackupError, require_local_room
from requorum.remote import CommandEnded, RemoteError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_READ_DATA, require_access
from requorum.statefulset.access.service_account import prefer_service_account
from requorum.statefulset.access.session import Session
from requorum.statefulset.facts.lineage import Lineage
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.causes import advise_plan, find_pod_cause
from requorum.statefulset.rules.login import check_asked


class StatefulSetJob:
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
            source = survey.serving[-1]
            require_local_room(self._staging, source.status.db_bytes if source.status else 0)
            snapshot = self._session.fetch_snapshot(survey.workload, source.name, self._directory)
        except RemoteError as error:
            problem = Problem("backup-failed", error.host, f"Expected: {error.expected}.\n{error.found}", error.advice)
            raise NoBackupError([problem], is_refusal=False) from None
        copy = Path(snapshot.local_path)
        copy.rename(self._directory / SNAPSHOT)
        copy.parent.rmdir()

        for replica in survey.failed:
            if replica.obstacle:
                self.warnings.append(f"Requorum cannot ask {replica.name} ({replica.obstacle.value}).")
            elif replica.node_error:
                self.warnings.append(f"The node of {replica.name} is unreachable.")
            else:
                self.warnings.append(f"{replica.name} does not serve.")
        if survey.has_alarm(CORRUPT):
            self.failures.append(f"The CORRUPT alarm is raised, so the data of {source.name} may be wrong.")
        cluster_id = f"{survey.members.cluster_id:x}"
        replaced = Lineage.of(survey.workload).replaced_by(cluster_id)
        return Manifest(
            cluster=self._inventory.cluster,
            cluster_id=cluster_id,
            taken_at=now,
            host=source.name,
            etcd_version=source.status.version if source.status else "",
            revision=snapshot.revision,
            keys=snapshot.key_count,
            files={path.name: SavedFile.of(path) for path in sorted(self._directory.iterdir())},
            predecessors=find_predecessors(cluster_id, self._directory / SNAPSHOT, (), earlier, replaced),
            consistent_index=snapshot.consistent_index,
            member_ids=tuple(f"{member_id:x}" for member_id in sorted(snapshot.member_ids)),
        )

    def _record(self, ended: CommandEnded) -> None:
        record = CommandRan(
            "backup", ended.host, ended.command, ended.exit, ended.milliseconds, ended.stdout, ended.stderr
        )
        self._journal.add(record)


def _find_objections(survey: Survey) -> list[Problem]:
    if survey.marker:
        summary = f"Recovery {survey.marker.recovery} is changing the cluster, or was left unfinished."
        return [Problem("backup-during-recovery", "", summary, "Take the backup when it has ended.")]
    if survey.is_quorum_unknown:
        causes = [find_pod_cause(survey, replica) for replica in survey.failed if replica.node_error]
        return [*check_asked(survey), *filter(None, causes)]
    if not survey.serving:
        return [Problem("backup-no-quorum", "", "No member reports a quorum.", advise_plan())]
    if len(survey.histories) > 1:
        summary = "The pods serve different data, so it is unknown which has yours."
        return [Problem("backup-two-clusters", "", summary, advise_plan())]
    return []
