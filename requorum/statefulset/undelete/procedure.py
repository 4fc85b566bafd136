"""The undelete in a StatefulSet."""

from collections.abc import Callable, Iterator
from pathlib import Path

from requorum.common.problems import Problem, RefusalError
from requorum.common.wording import lines
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.client import EtcdClient
from requorum.run.change import Change
from requorum.run.description import Item
from requorum.run.diagnosis import Diagnosis
from requorum.run.roles import CONTROL_NODE
from requorum.run.undelete.base import DATA_IN_DOUBT, NO_QUORUM, REFUSES_WRITES, BaseUndelete, SomeDiagnosis, Space
from requorum.run.undelete.facts import OldKeys
from requorum.run.undelete.pause import Pause
from requorum.run.verdict import Verdict
from requorum.statefulset.access.session import MemberShell
from requorum.statefulset.changes.pods import RemoveOwnPods
from requorum.statefulset.facts.survey import names_of
from requorum.statefulset.procedure import Recovery
from requorum.statefulset.rules.causes import MOUNT_OBSTACLES
from requorum.statefulset.rules.diagnose import diagnose_without_volumes
from requorum.statefulset.rules.login import check_asked
from requorum.statefulset.rules.quota import find_quota
from requorum.statefulset.rules.rollout import advise_on_quota
from requorum.statefulset.run import StatefulSetRun
from requorum.statefulset.undelete.changes import ForgetSnapshot, RememberSnapshot

_OTHER_DATA = ("split-history", "misplaced-data", "data-left-behind")
"""The problems which say that a volume may have the cluster's data, rather than the serving members."""
_COLLECTOR_RISK = (
    "Kubernetes' garbage collector may delete the objects again, and an operator may replace a Secret before it is back. "
    "To avoid that, stop the controller manager and the operators of the Kubernetes that keeps its objects in this etcd. "
    "Start them again after the undelete."
)


class Undelete(BaseUndelete[StatefulSetRun]):
    def give_own_verdict(self, ordinary: Callable[[], Diagnosis]) -> Diagnosis:
        """Find the member that takes the writes. `ordinary` computes the diagnosis of a recovery, which reads volumes."""
        survey = self.run.survey
        state = diagnose_without_volumes(survey)
        if reason := self._why_not_writable(ordinary):
            denials = list(check_asked(survey)) if survey.is_quorum_unknown else []
            return self._refuse(state, reason, denials)
        return self._accept(state, names_of(survey.serving))

    def diagnose(self, diagnosis: SomeDiagnosis) -> SomeDiagnosis:
        try:
            return super().diagnose(diagnosis)
        except RefusalError as refusal:
            return diagnosis.refused(refusal.problems)

    def inputs(self) -> Iterator[Item]:
        return Recovery(self.run).inputs()

    def _why_not_writable(self, ordinary: Callable[[], Diagnosis]) -> str:
        survey = self.run.survey
        if not survey.serving:
            return NO_QUORUM
        if survey.marker:
            return f"Recovery {survey.marker.recovery} is unfinished."
        if survey.has_alarm(NOSPACE) or survey.has_alarm(CORRUPT):
            return REFUSES_WRITES
        if len(survey.histories) > 1:
            return DATA_IN_DOUBT
        # The quorum may be a new, empty cluster, which a recovery would replace together with the written keys.
        recovery = ordinary()
        if recovery.verdict not in (Verdict.HEALTHY, Verdict.DEGRADED):
            return DATA_IN_DOUBT
        if any(problem.code in _OTHER_DATA for problem in recovery.problems):
            return DATA_IN_DOUBT
        # Any other refusal may have ended the diagnosis before it compared a failed member's volume.
        causes = [problem for problem in recovery.problems if problem.code != "member-exits"]
        if survey.failed and causes:
            advice = (
                "To go on without reading that volume, add `--lost POD`." if causes[0].code in MOUNT_OBSTACLES else ""
            )
            return lines(DATA_IN_DOUBT, f"{causes[0].host}: {causes[0].summary}".removeprefix(": "), advice)
        return ""

    @property
    def _old_keys(self) -> OldKeys:
        return self.run.old_keys

    def _client(self, member: str) -> EtcdClient:
        return self.run.session.client(self.run.survey.workload, member)

    def _list_member_ids(self, member: str) -> set[int]:
        return {listed.id for listed in self.run.survey.members.members}

    def _measure(self, member: str) -> Space:
        replica = self.run.survey.replicas[member]
        running = self.run.survey.workload.settings(member, replica.pod)
        return Space(replica.status.db_bytes if replica.status else 0, find_quota(running))

    def _ask_for_quota(self, member: str, summary: str, quota: int) -> Problem:
        remedy = lines("Choose fewer keys, or make room first.", advise_on_quota(self.run.survey, quota))
        return Problem("undelete-no-space", member, summary, remedy)

    def _plan_pause(self, member: str, *, is_needed: bool) -> Pause:
        return Pause(risk=_COLLECTOR_RISK if is_needed else "")

    def _describe_backup(self) -> str:
        return "A snapshot will first be saved on this machine."

    # For the steps

    def create_keys(self, member: str) -> list[Change]:
        """Write the missing keys. First tell a resumed run where they are, in case etcd compacts its history meanwhile."""
        changes: list[Change] = []
        if not self._request.backup:
            file = Path(self._work.resume_file)
            snapshot = None if self._work.source else self.run.snapshot_path
            changes.append(RememberSnapshot(CONTROL_NODE, self.run.survey.workload, file, snapshot))
        return [*changes, self._write(member, self._connect_under_lock)]

    def finish(self) -> list[Change]:
        """Remove what this run and any interrupted one have left. The snapshots stay."""
        survey = self.run.survey
        changes: list[Change] = [RemoveOwnPods(CONTROL_NODE, survey.workload, names_of(survey.failed))]
        if not self._request.backup:
            changes.append(ForgetSnapshot(CONTROL_NODE, survey.workload, Path(self._work.resume_file)))
        return changes

    def _connect_under_lock(self, shell: MemberShell) -> EtcdClient:
        shell.session.lock.patch()
        return self._client(shell.name)
