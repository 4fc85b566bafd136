"""The cluster of a run whose inventory names a StatefulSet."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from requorum.audit.journal.records import Mode, StoreMeasured
from requorum.audit.plan_file import Basis
from requorum.common import invocation
from requorum.common.problems import describe_by_host, introduce
from requorum.common.request import Request
from requorum.common.wording import lines
from requorum.inventory import Inventory
from requorum.inventory.statefulset import StatefulSetInventory
from requorum.plugin.cluster import Console, ManagedCluster
from requorum.plugin.options import usage_error
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.survey import reporting_progress
from requorum.plugin.steps.definition import Step
from requorum.plugin.steps.failure import Failure
from requorum.plugin.steps.step import INSPECT_HOST
from requorum.remote import RemoteError
from requorum.remote.control_lock import LockedError
from requorum.run.cluster_status import ClusterStatus, list_expiries, status_without_members
from requorum.run.description import Descriptions
from requorum.run.diagnosis import Diagnosis
from requorum.run.earlier_runs import outline_earlier_runs
from requorum.run.performance.procedure import describe_defragmentation
from requorum.statefulset.access.lock import ABANDONED_SECONDS, LockState
from requorum.statefulset.access.permissions import TO_CHECK, TO_READ_DATA, TO_RECOVER, require_access
from requorum.statefulset.access.service_account import prefer_service_account
from requorum.statefulset.examination import (
    describe_replica,
    examine_statefulset,
    record_diagnosis,
    record_members,
    record_store,
)
from requorum.statefulset.fixture import PodHost
from requorum.statefulset.procedure import Recovery, Rollback
from requorum.statefulset.rules.diagnose import diagnose_without_volumes
from requorum.statefulset.rules.fence import find_continued
from requorum.statefulset.rules.quota import find_quota
from requorum.statefulset.run import On, StatefulSetRun
from requorum.statefulset.undelete.procedure import Undelete


class StatefulSetCluster(ManagedCluster[StatefulSetRun]):
    steps_folder = "statefulset"
    host_type = PodHost

    @classmethod
    def create_run(cls, mode: Mode, request: Request, inventory: Inventory, reports: Path) -> StatefulSetRun:
        _refuse_inapplicable(request)
        if mode == "checks" and isinstance(inventory, StatefulSetInventory):
            inventory = replace(inventory, target=prefer_service_account(inventory.target))
        return StatefulSetRun.create(mode, inventory, reports, invocation.typed())

    def examine(self, console: Console, *, may_change: bool) -> None:
        run = self.run
        run.session.temporary.announce = lambda text: console.write(labelled("note", text), "")
        needed = {"checks": TO_CHECK, "plan": TO_READ_DATA}.get(run.mode, TO_RECOVER)
        # A login plugin may prompt, so no progress is shown yet.
        run.missing_permissions = require_access(run.session.kubectl, needed)
        with reporting_progress(run, console.write, console.status):
            if may_change:  # A survey would be out of date at once, and its pods would be in the other run's way.
                self.require_unlocked(console)
            examine_statefulset(run)
        run.session.temporary.announce = lambda text: None  # The confirmation covers the later ones.
        record_members(run)
        record_diagnosis(run)
        record_store(run)
        if run.changes:
            for outline in outline_earlier_runs(run.folder, find_continued(run.survey, run.work)):
                run.journal.add(outline)
        for record in self.procedures.leading.records():
            run.journal.add(record)

    def examine_again(self, *, is_stale: bool) -> None:
        if is_stale:
            examine_statefulset(self.run)
            record_diagnosis(self.run)

    def diagnose_at_end(self) -> Diagnosis:
        self.run.session.temporary.close()  # A worker may have deleted them.
        return diagnose_without_volumes(self.run.session.surveyor.survey(skipped=self.run.work.lost))

    def measure(self, member: str) -> StoreMeasured | None:
        session = self.run.session
        try:
            etcdctl = session.etcdctl(self.run.survey.workload, member)
            return StoreMeasured("after", member, etcdctl.revision(), etcdctl.count_keys())
        except RemoteError:
            return None

    def lock_holders(self) -> dict[str, list[str]]:
        holder = LockState.of(self.run.survey.workload).holder
        return {holder: [str(self.run.inventory.target)]} if holder else {}

    def require_unlocked(self, console: Console) -> None:
        run = self.run
        if run.seen_lock is not None:
            return
        seen = LockState.of(run.session.kubectl.workload())
        # This run has the lock of its reports directory, so an earlier run from there has ended.
        is_from_here = f" by {run.operator} " in seen.holder and (run.folder.parent / seen.run).is_dir()
        if seen.holder and seen.run != run.request.break_lock and not is_from_here:
            waiting = (
                f"for a heartbeat of {seen.holder}, which has locked the StatefulSet (at most {ABANDONED_SECONDS} s)"
            )
            console.write(labelled("waiting", waiting), "")
            if not run.session.lock.is_abandoned(seen):
                advice = "Wait for that run to finish, or stop it with Ctrl-C on its control node."
                raise LockedError(f"Another run is in progress: {seen.holder}.", advice)
        run.seen_lock = seen

    def lock(self) -> None:
        self.run.session.lock.take(self.run.seen_lock or LockState(), is_breaking=bool(self.run.request.break_lock))

    @property
    def procedures(self) -> Descriptions:
        if self.run.request.undelete:
            undelete = Undelete(self.run)
            return Descriptions([undelete], [undelete], undelete)
        procedure = Rollback(self.run) if self.run.mode == "abort" else Recovery(self.run)
        return describe_defragmentation(self.run) or Descriptions([procedure], [procedure], procedure)

    def targets(self, step: Step) -> Sequence[object]:
        return self.run.hosts(step.on) if self.procedures.leading.selects(step.when) else ()

    def describe_targets(self, hosts: set[str]) -> str:
        return "the StatefulSet and its members"

    def has_serving_member(self) -> bool:
        return bool(self.run.survey.serving)

    def list_members(self) -> Sequence[Sequence[str]]:
        rows = []
        for name, replica in self.run.survey.replicas.items():
            rows.append({"pod": name, **describe_replica(replica, self.run.volumes.get(name))})
        return [list(rows[0]), *(list(row.values()) for row in rows)]

    def versions(self) -> dict[str, list[str]]:
        members: dict[str, list[str]] = {}
        for name, replica in self.run.survey.replicas.items():
            members.setdefault(replica.status.version if replica.status else self.run.version, []).append(name)
        return members

    def status(self) -> ClusterStatus:
        status = status_without_members(self.run.inventory, self.run.current_diagnosis)
        for certificates in self.run.certificates.values():
            now = certificates.time.timestamp()
            for end in list_expiries(certificates.read, now):
                if status.certificate_expires_at is None or end < status.certificate_expires_at:
                    status = replace(status, certificate_expires_at=end, certificate_seconds=end - now)
        survey = self.run.survey
        if len(survey.histories) != 1:
            return status
        return replace(
            status,
            tolerated_failures=max(0, len(survey.serving) - survey.members.quorum),
            database_bytes=self.run.database_size,
            quota_bytes=find_quota(survey.serving[0].settings),
        )

    def plan_basis(self, site_files: dict[str, str]) -> Basis:
        run = self.run
        work = run.work
        roles = self.procedures.leading.plan_roles()
        cluster = run.survey.members
        cluster_id = cluster.cluster_id or max((volume.cluster_id for volume in run.volumes.values()), default=0)
        return Basis(
            verdict=run.current_diagnosis.verdict.value,
            survivor="",
            data_loss=run.current_diagnosis.possible_loss.stable_lines,
            roles={name: [role for role in roles if name in roles[role]] for name in run.inventory.pods},
            cluster_id=f"{cluster_id:x}" if cluster_id else "",
            members=sorted(f"{member.hex_id} {','.join(member.peer_urls)}" for member in cluster.members),
            removals=sorted(f"{member_id:x}" for member_id in work.removals),
            last_wal_index=0,
            finished_recoveries=[],
            site_files=site_files,
            snapshot=(work.rebuild.request or "a salvage") if work.rebuild else self.procedures.leading.snapshot_hash,
            decisions=list(run.inventory.decisions.flags),
        )

    def plan_in_force(self) -> str:
        return self.run.survey.marker.plan if self.run.survey.marker else ""

    def describe_awaited(self, final: Diagnosis, missing: Sequence[str]) -> list[str]:
        work = self.run.work
        reasons = [introduce(f"Left out {pod}:", text) for pod, text in describe_by_host(work.left_out).items()]
        if work.fenced:
            return [*reasons, f"Requorum has fenced {', '.join(work.fenced)}."]
        return [*reasons, f"Run the recovery again once {', '.join(missing)} can run."] if missing else []

    def explain(self, failure: Failure, *, with_log: bool) -> Failure:
        """Exchange the general advice, which is about a host, for advice about pods."""
        advice = lines(
            "Run the same command again. Its survey looks for the cause. To see the state of the pods, run:",
            self.run.inventory.target.command("get", "pods"),
        )
        next_steps = tuple(advice if text == INSPECT_HOST else text for text in failure.next_steps)
        return replace(failure, next_steps=next_steps)

    def is_later(self, step: Step, host: str) -> bool:
        """A new claim is bound last, so that it cannot take the node to which another member's volume is tied."""
        replica = self.run.survey.replicas.get(host)
        return step.on == On.REPLACED and replica is not None and not replica.has_volume


def _refuse_inapplicable(request: Request) -> None:
    decisions = request.decisions
    if decisions.retire:
        raise usage_error("--retire does not apply to a StatefulSet, whose replicas decide which members it has.")
    if decisions.quota:
        raise usage_error(
            "--quota does not apply to a StatefulSet, so set `quota-backend-bytes` in its template instead."
        )
    given = {
        "--ask-pass": request.ask_pass,
        "--ask-become-pass": request.ask_become_pass,
        "--fence": decisions.fence,
        "--accept-difference": decisions.differences,
    }
    for flag, value in given.items():
        if value:
            raise usage_error(f"{flag} does not apply to a StatefulSet.")
