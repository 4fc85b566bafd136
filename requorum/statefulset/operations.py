"""Turn the work of a diagnosis into changes. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from requorum.changes.base import Change
from requorum.engine.roles import CONTROL_NODE
from requorum.etcd.versions import capabilities
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.changes.files import (
    FetchSnapshot,
    FetchVolume,
    FileVerb,
    MakeSnapshot,
    MoveFiles,
    StageSnapshot,
)
from requorum.statefulset.changes.marker import EnterStage, PassNoReturn, RemoveMarker, WriteMarker
from requorum.statefulset.changes.members import AddLearner, Maintain, Promote, RemoveMember, WriteFirstWal
from requorum.statefulset.changes.pods import (
    HoldNames,
    MountVolume,
    RemoveOwnPods,
    RemoveReaders,
    ResumeMember,
    RetainClaims,
    Scale,
    StartMember,
    StopMember,
)
from requorum.statefulset.data.copies import Directories
from requorum.statefulset.facts.marker import Marker, Restored, Stage
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.rules.causes import needs_new_pod
from requorum.statefulset.run import StatefulSetRun


@dataclass(frozen=True)
class Operations:
    run: StatefulSetRun

    @property
    def _workload(self) -> Workload:
        return self.run.survey.workload

    def directories(self, member: str) -> Directories:
        """Return where a rebuild keeps a member's old and new files."""
        return Directories.of(self._workload, member, self.run.rebuild.name)

    # Every recovery

    def write_marker(self) -> list[Change]:
        run = self.run
        workload = self._workload
        earlier = run.survey.marker or Marker(
            run.recovery, run.operator, len(run.survey.replicas), workload.replicas, plan=run.approved_plan
        )
        # A finished replacement stays listed, so that a repeated `--replace` recognizes it.
        replacements = {} if run.work.stops_all else {begun.pod: begun for begun in earlier.replacements}
        for replacement in run.work.replacements:
            replacements.setdefault(replacement.pod, replacement)
        marker = replace(
            earlier,
            deleted_claims=earlier.deleted_claims or (run.work.stops_all and workload.deletes_claims_when_scaled),
            replacements=tuple(replacements.values()),
            rebuild=run.work.rebuild,
        )
        return [WriteMarker(CONTROL_NODE, workload, marker), RemoveReaders(CONTROL_NODE, workload)]

    def scale_up(self) -> list[Change]:
        return [Scale(CONTROL_NODE, self._workload, len(self.run.survey.replicas))]

    def start_members(self) -> list[Change]:
        return [StartMember(name, self._workload) for name in self.run.work.start]

    def finish(self) -> list[Change]:
        serving = "".join(self.run.work.kept[:1])
        return [
            RemoveOwnPods(CONTROL_NODE, self._workload, self.run.work.lost),
            RemoveMarker(CONTROL_NODE, self._workload, serving),
        ]

    # Repairs

    def save_snapshot(self, member: str) -> list[Change]:
        return [FetchSnapshot(member, self._workload, self.run.snapshot_path)]

    def stop_member(self, member: str) -> list[Change]:
        return [StopMember(member, self._workload)]

    def remove_members(self) -> list[Change]:
        work = self.run.work
        changes: list[Change] = [PassNoReturn(CONTROL_NODE, self._workload)]
        changes += [RemoveMember(name, self._workload, work.kept) for name in work.replaced]
        changes += [RemoveMember(CONTROL_NODE, self._workload, work.kept, member_id) for member_id in work.removals]
        return changes

    def free_space(self) -> list[Change]:
        kept = self.run.work.kept
        size = self.run.database_size
        changes: list[Change] = [
            PassNoReturn(CONTROL_NODE, self._workload),
            Maintain(kept[0], self._workload, "compact", size),
        ]
        return changes + [Maintain(name, self._workload, "defrag", size) for name in kept]

    def disarm(self) -> list[Change]:
        return [Maintain(self.run.work.kept[0], self._workload, "alarm disarm", 0)]

    def join(self, member: str) -> list[Change]:
        workload = self._workload
        work = self.run.work
        # A member that has joined earlier may have become the leader.
        voters = (*work.kept, *(name for name in work.replaced if name != member))
        directories = Directories.of(workload, member, self.run.name)
        changes: list[Change] = [
            MountVolume(member, workload),
            AddLearner(member, workload, voters),
            WriteFirstWal(member, workload, voters, directories),
            MoveFiles(member, workload, "move-aside", directories),
            MoveFiles(member, workload, "install", directories),
            StartMember(member, workload),
            Promote(member, workload, voters, self.run.database_size),
        ]
        has_login = self.run.inventory.etcd.auth or workload.settings(member).has_root_password
        if has_login and self.run.version and not capabilities(self.run.version).loads_received_auth:
            changes.append(StartMember(member, workload))  # This version refuses every login until it is restarted.
        return changes

    # A rebuild

    def retain_claims(self) -> list[Change]:
        return [RetainClaims(CONTROL_NODE, self._workload)]

    def hold_names(self) -> list[Change]:
        """A pod without a claim stays pending until the StatefulSet creates one."""
        mounted = tuple(name for name in self.run.rebuild.pods if name not in self.run.work.lost)
        hold = HoldNames(CONTROL_NODE, self._workload, (*mounted, *self.run.work.replaced))
        return [hold, *(MountVolume(name, self._workload) for name in mounted)]

    def fetch_volume(self, member: str) -> list[Change]:
        to = self.run.backup_folder / member
        return [FetchVolume(member, self._workload, self.directories(member), to, self.run.scratch / member)]

    def make_snapshot(self, member: str, make: Callable[[PodShell], Restored]) -> list[Change]:
        return [MakeSnapshot(member, self._workload, self.run.rebuild, self.run.snapshot_path, make)]

    def stage_snapshot(self, member: str) -> list[Change]:
        return [
            StageSnapshot(member, self._workload, self.run.rebuild, self.directories(member), self.run.snapshot_path)
        ]

    def move_files(self, member: str, verb: FileVerb) -> list[Change]:
        return [MoveFiles(member, self._workload, verb, self.directories(member))]

    def enter_stage(self, stage: Stage) -> list[Change]:
        return [EnterStage(CONTROL_NODE, self._workload, stage)]

    # A rollback

    def restore_pods(self) -> list[Change]:
        """Start the members with data first. The StatefulSet starts the others once their names are free."""
        survey = self.run.survey
        if survey.marker is None or survey.rebuild is None:
            parked = [name for name, replica in survey.replicas.items() if replica.pod and replica.pod.is_parked]
            return [StartMember(name, self._workload) for name in parked]
        changes: list[Change] = [Scale(CONTROL_NODE, self._workload, survey.marker.replicas)]
        for name in self._workload.pod_names(survey.marker.replicas):
            replica = survey.replicas[name]
            if name in survey.rebuild.sources and (self.run.has_moved_files or needs_new_pod(survey, replica)):
                changes.append(ResumeMember(name, self._workload))
        return changes
