"""Put a run on a StatefulSet into words, for the confirmation, the plan and the outcome."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial

from requorum.audit import plan_file
from requorum.audit.journal.records import Record, RepairFound, SnapshotGiven
from requorum.audit.report import terms
from requorum.audit.report.terms import Terms
from requorum.common import invocation
from requorum.common.consent import Consent
from requorum.common.no_auth import describe_accepted
from requorum.common.text import plural
from requorum.common.wording import Routine, lines
from requorum.etcd.snapshot import LATEST
from requorum.etcd.upgrade import is_join_voluntary, warn_of_join
from requorum.run.description import REASON, Description, Item
from requorum.run.diagnosis import RollbackPlan
from requorum.run.patroni.rules import make_plan
from requorum.run.performance.defragmentation import Defragmentation
from requorum.run.performance.procedure import describe_turns
from requorum.run.roles import REJOINS, REPAIR_ROLE
from requorum.run.verdict import Verdict
from requorum.statefulset.facts.marker import PLAIN_RESTORE
from requorum.statefulset.rules.abort import is_past_no_return
from requorum.statefulset.rules.fence import describe_fence
from requorum.statefulset.rules.probes import describe_fatal_alarm
from requorum.statefulset.rules.rollout import describe_rollout
from requorum.statefulset.rules.traps import describe_gitops
from requorum.statefulset.run import StatefulSetRun


class Recovery(Description[StatefulSetRun]):
    @property
    def _is_from_volumes(self) -> bool:
        """The cluster is rebuilt from its own volumes. With a snapshot that the operator has given, it is a restore."""
        rebuild = self.run.work.rebuild
        return rebuild is not None and not rebuild.request.startswith(PLAIN_RESTORE)

    @property
    def terms(self) -> Terms:
        if self._is_from_volumes:
            return terms.REBUILD
        if self.run.work.rebuild:
            return terms.REPLAY
        return terms.REPAIR if self.run.surveyed and self.run.surveyed.serving else terms.RECOVERY

    def inputs(self) -> Iterator[Item]:
        target = self.run.inventory.target
        yield "target", f"The StatefulSet {target}, in {target.place}."

    def records(self) -> Iterator[Record]:
        work = self.run.work
        bump = self.run.bump.amount if self.run.bump else 0
        record_snapshot = partial(SnapshotGiven, is_rebuild=self._is_from_volumes, copies_old_data=True)
        if forecast := work.forecast:
            yield replace(
                record_snapshot(forecast.source, forecast.sha256, forecast.revision, True, bump),
                keys=forecast.key_count,
                notes=(*forecast.notes, *self._describe_open_access()),
                to_revision="" if forecast.sha256 else LATEST,
            )
        elif work.rebuild and (restored := work.rebuild.restored):
            source = f"the snapshot of run {work.rebuild.name}"
            yield record_snapshot(source, "", restored.revision - bump, True, bump, keys=restored.key_count)
        elif work.repairs or work.start or work.moves_fence:
            steps = ("test_remove_old_members", "test_free_space")
            is_alone = bool(self.run.survey.serving)
            yield RepairFound(
                "statefulset", "Repair the StatefulSet's members", work.restarted or work.kept, is_alone, steps
            )

    def consequences(self) -> Iterator[Item]:
        work = self.run.work
        survey = self.run.survey
        if work.stops_all:
            yield from self._describe_rebuild()
        elif work.start:
            yield "Start", f"{', '.join(work.start)}, in new pods and with the present data."
        has_fence = work.fenced or survey.fenced
        if work.start and survey.workload.replicas != len(survey.replicas) and not has_fence:
            yield "Scale", f"The StatefulSet goes from {survey.workload.replicas} to {len(survey.replicas)} replicas."
        if work.repairs and not work.forecast:
            yield "Back up", "A snapshot is saved on this machine and verified, before any data or member is changed."
        if work.removals:
            yield "Remove", f"The lost members {', '.join(f'{member_id:x}' for member_id in work.removals)}."
        if work.compacts_snapshot:
            yield (
                "Compact",
                f"All old revisions are dropped before the {self.terms.noun}, to make room below the quota.",
            )
        if work.is_nearly_full:
            yield "Compact", "All old revisions are dropped. Every key keeps its current value."
        elif self.run.compacts:
            yield "Compact", "All old revisions are dropped, and one member at a time is defragmented."
        elif work.frees_space:
            yield "Quota", "The database is well below its quota now, so the history is kept."
        if self.run.current_diagnosis.to_defragment:
            yield from describe_turns(self.run.current_diagnosis.plan(Defragmentation))
        if work.disarms:
            yield "Disarm", "The alarm that blocks writes."
        for replacement in work.replacements:
            yield "Replace", f"{replacement.pod}. {replacement.reason}"
        if work.replacements:
            yield "Join", "One pod at a time joins as a new member. Its old files are moved aside on its own volume."
            yield from self._warn_of_join()
        yield from self._describe_left_out()
        if rollout := describe_rollout(survey, work.restarted):
            yield "Warning", rollout
        if (work.start or work.fenced) and (gitops := describe_gitops(survey.workload)):
            yield "Warning", gitops
        if survey.outdated and work.restarted and not work.stops_all:
            outdated = ", ".join(survey.outdated)
            yield (
                "Warning",
                f"A rollout is pending. After the repair, it restarts {outdated}, which can interrupt writes.",
            )
        yield "Data loss", self.run.current_diagnosis.loss

    def _warn_of_join(self) -> Iterator[Item]:
        survey = self.run.survey
        statuses = [replica.status for replica in survey.serving if replica.status]
        if not is_join_voluntary(survey.members.members, {status.member_id for status in statuses}):
            return
        if warning := warn_of_join(status.version for status in statuses):
            yield "Warning", warning

    def _describe_left_out(self) -> Iterator[Item]:
        work = self.run.work
        survey = self.run.survey
        if work.lost:
            left_out = f"{', '.join(work.lost)}."
            readable = [name for name, volume in self.run.volumes.items() if not volume.obstacle]
            stuck = [name for name, replica in survey.replicas.items() if replica.pod and replica.pod.is_stuck]
            explained = {*stuck, *self.run.inventory.decisions.lost, *(problem.host for problem in work.left_out)}
            if waiting := [name for name in work.lost if name in readable and name not in explained]:
                left_out += f" The StatefulSet could run {', '.join(waiting)} only together with a lost pod."
            yield "Left out", left_out
        yield from ((REASON, f"{problem.host}. {problem.summary}") for problem in work.left_out)
        if fence := describe_fence(survey, work):
            yield "Fence", fence
        if survey.fenced and not work.fenced:
            yield "Unfence", "The StatefulSet gets its original spec back."

    def _describe_rebuild(self) -> Iterator[Item]:
        pods = ", ".join(self.run.rebuild.pods)
        if alarm := self.run.work.fatal_alarm:
            yield "Cause", describe_fatal_alarm(self.run.survey, alarm)
        yield "Stop", "Every member. The StatefulSet is scaled to 0, and maintenance pods run meanwhile."
        if self.run.survey.workload.deletes_claims_when_scaled:
            until = "the fence is removed" if self.run.work.fenced else "the recovery ends"
            yield "Claims", f"`whenScaled` is set to Retain until {until}."
        if forecast := self.run.work.forecast:
            contents = f"{plural(forecast.key_count, 'key')} at revision {forecast.revision}"
            yield "Back up", "Every volume is copied to this machine. Its old files also stay on it, moved aside."
            yield self.terms.noun.capitalize(), f"{pods}, as a new cluster from {forecast.source}: {contents}."
            yield from (("Warning", text) for text in self._describe_open_access())
        else:
            yield self.terms.noun.capitalize(), f"{pods}, from the snapshot that an earlier run has put on the volumes."
        if bump := self.run.bump:
            yield "Revision", bump.announcement if bump.amount else Routine(bump.announcement)
        if clusters := self.run.work.patroni:
            yield from make_plan(clusters, self.run.inventory.decisions).notices

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        work = self.run.work
        if is_past_no_return(self.run.survey):
            yield "", "The point of no return has passed."
        elif work.rebuild:
            yield "", f"{invocation.name('abort')} can roll this back until the new cluster starts."
        elif work.repairs:
            yield (
                "",
                f"{invocation.name('abort')} can roll this back until a member is removed or the data is compacted.",
            )

    def results(self) -> Iterator[Item]:
        work = self.run.work
        if names := work.rebuild.pods if work.rebuild else work.replaced:
            mount = self.run.survey.workload.data_storage(names[0]).path
            yield "old files", f"They stay in {mount}/requorum-* on the volume of {', '.join(names)}."
        if work.forecast and work.forecast.v2_loss:
            yield "v2 data", work.forecast.v2_loss
        yield from (("warning", text) for text in self._describe_open_access())

    def _describe_open_access(self) -> tuple[str, ...]:
        forecast = self.run.work.forecast
        if forecast is None:
            return ()
        return describe_accepted(Consent(self.run.inventory.decisions), is_enabled=forecast.users is not None)

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        work = self.run.work
        return {
            "restored": work.rebuild.pods if work.rebuild else (),
            "member": work.kept,
            REJOINS: work.replaced,
            f"{REPAIR_ROLE}quota": work.kept if work.frees_space or work.compacts_snapshot else (),
            "stays out": work.lost,
        }

    def placeholders(self) -> Iterator[tuple[str, str]]:
        yield self.run.name, plan_file.RECOVERY


class Rollback(Description[StatefulSetRun]):
    @property
    def _plan(self) -> RollbackPlan:
        return self.run.diagnosis.plan(RollbackPlan) if self.run.diagnosis else RollbackPlan()

    @property
    def terms(self) -> Terms:
        return terms.RECOVERY.rolled_back()

    @property
    def refusal(self) -> RollbackPlan:
        return self._plan

    def heading(self) -> str:
        return f"This run will roll back recovery {self._plan.recovery} of cluster {self.run.inventory.cluster}."

    def consequences(self) -> Iterator[Item]:
        yield "Undo", lines(*self._plan.actions)

    def exceptions(self) -> list[Item]:
        return [("Not undone", text) for text in self._plan.left]

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", "Whatever was wrong with the cluster before the recovery will be wrong again."

    def selects(self, when: Collection[Verdict]) -> bool:
        return not when

    def ending(self) -> tuple[str, list[str]]:
        if not self._plan.hosts:
            return "aborted", ["There is nothing to roll back.", "Nothing was changed."]
        return "aborted", ["Every volume has its own data, and Requorum's pods are gone.", *self._plan.left]
