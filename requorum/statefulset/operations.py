"""Turn the work of a diagnosis into changes. No I/O."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from requorum.etcd.versions import capabilities
from requorum.run.change import Change
from requorum.run.performance.turns import Turn
from requorum.run.roles import CONTROL_NODE
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.changes.fence import SetRange, WithdrawPod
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
    BindClaims,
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
from requorum.statefulset.facts.fence import Fence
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
            run.recovery,
            run.operator,
            len(run.survey.replicas),
            workload.replicas,
            plan=run.approved_plan,
            fence=workload.fence,
        )
        deleted_claims = earlier.deleted_claims or run.must_retain_claims
        if workload.fence and workload.fence.deleted_claims:
            deleted_claims = True
        # A finished replacement stays listed, so that a repeated `--replace` recognizes it.
        replacements = {} if run.work.stops_all else {begun.pod: begun for begun in earlier.replacements}
        for replacement in run.work.replacements:
            replacements.setdefault(replacement.pod, replacement)
        marker = replace(
            earlier,
            deleted_claims=deleted_claims,
            replacements=tuple(replacements.values()),
            rebuild=run.work.rebuild,
            settings={name: workload.learned_settings(name) for name in run.survey.replicas},
            template=workload.revision,
        )
        return [WriteMarker(CONTROL_NODE, workload, marker), RemoveReaders(CONTROL_NODE, workload)]

    def scale_up(self) -> list[Change]:
        """Let the StatefulSet run its members. A fenced pod stays out for as long as it has its old data."""
        work = self.run.work
        fence = self._workload.fence
        size = len(self.run.survey.replicas)
        if work.rebuild and (work.fenced or fence):
            return self._set_range()
        if fence and set(work.kept) <= set(self._workload.pods_in_range):
            return []  # A lifted fence is moved later, when the pods that are replaced no longer need the range.
        if fence:
            return [SetRange(CONTROL_NODE, self._workload, size, fence)]
        return [Scale(CONTROL_NODE, self._workload, size)]

    def move_fence(self) -> list[Change]:
        """The pods that come back into the range lose their old data first."""
        survey = self.run.survey
        changes: list[Change] = []
        for name in self.run.work.replaced:
            if name in survey.fenced and survey.replicas[name].has_volume:
                directories = Directories.of(self._workload, name, self.run.name)
                changes.append(MountVolume(name, self._workload))
                changes.append(MoveFiles(name, self._workload, "move-aside", directories))
        return [*changes, *self._set_range()]

    def _set_range(self) -> list[Change]:
        workload = self._workload
        fenced = self.run.work.fenced
        size = len(self.run.survey.replicas)
        fence = None
        if fenced:
            cluster_id = workload.fence.cluster_id if workload.fence else ""
            fence = Fence(self.run.recovery, fenced, size, workload.original_start, cluster_id=cluster_id)
        return [SetRange(CONTROL_NODE, workload, size, fence), *(WithdrawPod(name, workload) for name in fenced)]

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
        if work.moves_fence and not work.stops_all:
            changes += self.move_fence()
        return changes

    def compact(self) -> list[Change]:
        return [
            PassNoReturn(CONTROL_NODE, self._workload),
            Maintain(self.run.work.kept[0], self._workload, "compact", self.run.database_size),
        ]

    def defragment(self, turn: Turn) -> list[Change]:
        return [Maintain(turn.name, self._workload, "defrag", self.run.database_size, turn)]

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
            WriteFirstWal(member, workload, voters, directories, work.joins_without_name),
            MoveFiles(member, workload, "move-aside", directories),
            MoveFiles(member, workload, "install", directories),
            StartMember(member, workload),
            Promote(member, workload, voters, self.run.database_size),
        ]
        if not self.run.survey.replicas[member].has_volume:
            changes.insert(0, BindClaims(member, workload))
        has_login = self.run.inventory.etcd.auth or workload.settings(member).has_root_password
        if has_login and self.run.version and not capabilities(self.run.version).loads_received_auth:
            changes.append(StartMember(member, workload))  # This version refuses every login until it is restarted.
        return changes

    # A rebuild

    def retain_claims(self) -> list[Change]:
        return [RetainClaims(CONTROL_NODE, self._workload)]

    def hold_names(self) -> list[Change]:
        """A member without a volume gets a placeholder, which mounts nothing."""
        rebuild = self.run.rebuild
        mounted = rebuild.fetched
        if self.run.mode != "abort" and not self.run.work.forecast:
            mounted = tuple(name for name in rebuild.pods if name not in self.run.work.lost)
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
        fence = survey.marker.fence
        size = fence.size if fence else survey.marker.replicas
        changes: list[Change] = [Scale(CONTROL_NODE, self._workload, size)]
        if fence or survey.fenced:
            changes = [SetRange(CONTROL_NODE, self._workload, size, fence)]
        for name in self._workload.pod_names(size):
            if fence and name in fence.pods:
                continue
            replica = survey.replicas[name]
            if name in survey.rebuild.sources and (self.run.has_moved_files or needs_new_pod(survey, replica)):
                changes.append(ResumeMember(name, self._workload))
        return changes
