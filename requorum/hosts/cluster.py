"""The cluster of a run whose inventory lists hosts."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from requorum.audit.journal.records import Mode, StoreMeasured
from requorum.audit.plan_file import Basis
from requorum.common import invocation
from requorum.common.request import Request
from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.facts.without_member import emptied_hosts
from requorum.hosts.plugin import early_changes, exercises, outcome, steps, survey
from requorum.hosts.plugin import early_steps as early
from requorum.hosts.plugin.plan_basis import basis_of
from requorum.hosts.plugin.targets import targets
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery import locks, waits
from requorum.hosts.recovery.fixtures.cluster import Cluster, LaterSurvey
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.comparisons.hashes import count_keys
from requorum.inventory import Inventory
from requorum.plugin.cluster import Console, ManagedCluster
from requorum.plugin.output.confirm import EarlyResults, check_version
from requorum.plugin.output.layout import labelled
from requorum.plugin.output.survey import reporting_progress
from requorum.plugin.site.pending import PendingSteps
from requorum.plugin.site.trial import Trial
from requorum.plugin.steps.definition import SiteRoles, Step
from requorum.plugin.steps.failure import Failure
from requorum.run.description import Descriptions
from requorum.run.diagnosis import Diagnosis
from requorum.run.performance.procedure import describe_defragmentation
lazy from requorum.hosts.survey.cluster_status import cluster_status
lazy from requorum.run.cluster_status import ClusterStatus


class HostCluster(ManagedCluster[Run]):
    steps_folder = ""
    host_type = Host
    site_roles = SiteRoles(
        by_name=Role.__members__,
        by_fixture={"host": Role.INVENTORY, "target": Role.INVENTORY},
        default=Role.CONTROL_NODE,
    )

    @classmethod
    def create_run(cls, mode: Mode, request: Request, inventory: Inventory, reports: Path) -> Run:
        platforms = platforms_for(inventory, is_undelete=bool(request.undelete))
        return Run.create(mode, inventory, reports, invocation.typed(), platforms=platforms)

    def examine(self, console: Console, *, may_change: bool) -> None:
        waits.recall_waits(self.run)
        with ThreadPoolExecutor(max_workers=1) as pool:  # The survey mostly waits for the hosts.
            pool.submit(early.import_runbook, console.config)  # pytest reports any error when it collects the steps
            self._examine(console, may_change=may_change)

    def _examine(self, console: Console, *, may_change: bool) -> None:
        """Survey and decide. If data is put back or hosts are fenced first, do so again after that change."""
        run = self.run
        may_change = may_change and not run.request.is_for_healthy_cluster and not run.request.drill
        with reporting_progress(run, console.write, console.status):
            inspection.examine(run, may_go_ahead=may_change)
            if run.unanswered and (early_changes.find_sources(run) or early_changes.find_unfenced(run)):
                inspection.examine(run)
        try:
            if may_change and not run.request.undelete and early_changes.find_sources(run):
                self._change_early(console, early_changes.put_data_back)
            if may_change and early_changes.find_unfenced(run):
                self._change_early(console, early_changes.fence_hosts)
            exercises.read_serving_members(run)
            exercises.assume_outage(run)
        finally:
            inspection.record_survey(run)
        if run.request.run_step:
            Trial(run).require_possible()

    def _change_early(self, console: Console, change: early_changes.EarlyChange) -> None:
        locks.refuse_if_locked(self.run, self.run.request.break_lock)
        check_version(self.run, will_change=True)
        change(self.run, console.config, console.write)
        with reporting_progress(self.run, console.write, console.status):
            inspection.examine(self.run)

    def examine_again(self, *, is_stale: bool) -> None:
        if is_stale or any(facts.lock.run for facts in self.run.all_reached.values()):
            self.run.local_state.put(EarlyResults())
            self.run.assumed = None
            inspection.examine(self.run, may_go_ahead=True)
            exercises.assume_outage(self.run)
            inspection.record_verdict(self.run)

    def diagnose_at_end(self) -> Diagnosis:
        diagnosis = Cluster(self.run).diagnose_again(afresh=emptied_hosts(self.run.survey))
        # A refusal gives no roles, and so may not say whether the cluster is down.
        if outcome.is_down(diagnosis.plan(LaterSurvey).survey):
            return replace(diagnosis, down=True)
        return diagnosis

    def measure(self, member: str) -> StoreMeasured | None:
        facts = self.run.reached.get(member)
        counted = count_keys(self.run.remotes[member], facts) if facts else None
        if counted is None:
            return None
        keys, revision = counted
        return StoreMeasured("after", member, revision, keys)

    def lock_holders(self) -> dict[str, list[str]]:
        return locks.holders(self.run)

    def require_unlocked(self, console: Console) -> None:
        breaking = self.run.request.break_lock
        locks.refuse_if_locked(self.run, breaking)
        if breaking and not locks.locked_by(self.run, breaking):
            unlocked = f"No reachable host is locked, by run {breaking} or any other."
            console.write(labelled("lock", unlocked, "--break-lock has nothing to break."), "bold")

    def lock(self) -> None:
        locks.lock_all_hosts(self.run)

    @property
    def procedures(self) -> Descriptions:
        if self.run.request.run_step:
            trial = Trial(self.run)
            return Descriptions([trial], [trial], trial)
        if self.run.diagnosis and self.run.has_only_pending_steps:
            pending = PendingSteps(self.run)
            return Descriptions([pending], [pending], pending)
        procedures = Procedures(self.run)
        ordinary = Descriptions(procedures.all, procedures.active, procedures.leading)
        return describe_defragmentation(self.run) or ordinary

    def targets(self, step: Step) -> Sequence[object]:
        return targets(self.run, step)

    def has_serving_member(self) -> bool:
        return any(facts.api.is_healthy for facts in self.run.reached.values())

    def list_members(self) -> Sequence[Sequence[str]]:
        return survey.list_members(self.run)

    def last_indexes(self) -> dict[str, int]:
        return survey.last_indexes(self.run)

    def versions(self) -> dict[str, list[str]]:
        hosts: dict[str, list[str]] = {}
        for name, facts in self.run.reached.items():
            serving = facts.api.status.version if facts.api.status else ""
            for version in dict.fromkeys((facts.machine.etcd_version, serving)):
                hosts.setdefault(version, []).append(name)
        return hosts

    def status(self) -> ClusterStatus:
        return cluster_status(self.run.inventory, self.run.reached.values(), self.run.current_diagnosis)

    def plan_basis(self, site_files: dict[str, str]) -> Basis:
        return basis_of(self.run, site_files)

    def plan_in_force(self) -> str:
        return max((facts.marker.plan for facts in self.run.reached.values() if facts.marker), default="")

    def describe_awaited(self, final: Diagnosis, missing: Sequence[str]) -> list[str]:
        return outcome.describe_awaited(self.run, final, missing)

    def is_later(self, step: Step, host: str) -> bool:
        if step.on == Role.JOINERS and host not in self.run.added:
            return True
        return step.survivor_first and host != self.run.current_diagnosis.survivor

    def explain(self, failure: Failure, *, with_log: bool) -> Failure:
        if with_log:
            failure = steps.with_logged_errors(failure, self.run)
            failure = steps.with_recurring_causes(failure, self.run)
        return steps.with_full_disks(failure, self.run)
