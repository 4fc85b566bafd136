"""A run on a StatefulSet."""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from pathlib import Path

from requorum.common.consent import LossKind
from requorum.common.request import UndeleteRequest
from requorum.etcd.config.agreement import MemberSettings
from requorum.etcd.snapshot import Snapshot
from requorum.inventory.statefulset import StatefulSetInventory
from requorum.remote import temp_directory
from requorum.remote.probes.space import SEGMENT
from requorum.run.base_run import BaseRun
from requorum.run.executor import Executor, Model
from requorum.run.roles import CONTROL_NODE
from requorum.run.verdict import Verdict
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.lock import LockState
from requorum.statefulset.access.permissions import Permission
from requorum.statefulset.access.session import MemberShell, Session
from requorum.statefulset.data.inspector import VolumeInspector
from requorum.statefulset.facts.certificates import PodCertificates
from requorum.statefulset.facts.marker import Rebuild
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.quota import is_alarm_leftover
from requorum.statefulset.rules.work import Work
from requorum.statefulset.undelete.facts import PodKeys


class On(StrEnum):
    """The roles of a StatefulSet's steps. Those that end in `_ONCE` select the control node, if there is such work."""

    CONTROL_NODE = CONTROL_NODE
    """The control node."""
    ACTS_ONCE = "acts"
    """The control node, if there is anything to do."""
    READINESS_ONCE = "readiness"
    """The control node, with --preconditions on a healthy cluster."""
    MEMBERS = "members"
    """Every member's pod."""
    WITH_TLS = "with TLS"
    """The pods whose settings name certificates."""
    PATRONI_ONCE = "patroni"
    """The control node, if a rebuild finds keys of Patroni."""
    SERVING_SOURCE = "serving source"
    """The serving member that gives the snapshot before a repair, or takes the writes of an undelete."""
    STARTED_SOURCE = "started source"
    """The member that gives the snapshot before a repair, if it has to start first."""
    STOPPED = "stopped"
    """The pods that join as new members, unless a rebuild stops all pods."""
    REPLACED = "replaced"
    """The pods that join as new members."""
    START_ONCE = "start"
    """The control node, if members are started without a rebuild."""
    REMOVAL_ONCE = "removal"
    """The control node, if members are replaced or removed."""
    QUOTA_ONCE = "quota"
    """The control node, if the database is compacted."""
    DEFRAGMENT_ONCE = "defragment"
    """The control node, if members are defragmented while clients write."""
    ALARM_ONCE = "alarm"
    """The control node, if an alarm is disarmed."""
    RETENTION_ONCE = "retention"
    """The control node, if the volume claims must be retained."""
    STOP_ONCE = "stop"
    """The control node, if a rebuild stops all pods."""
    FETCHED = "fetched"
    """The pods whose volumes a rebuild copies to the control node."""
    STAGED = "staged"
    """The pods on which a rebuild restores the snapshot."""
    SANDBOX = "sandbox"
    """The first pod of a rebuild."""
    INSTALLED = "installed"
    """The pods whose data a rebuild replaces."""
    RESTORED_START_ONCE = "restored start"
    """The control node, if rebuilt members are started."""
    RESTORED = "restored"
    """The pods that start from the snapshot of a rebuild."""
    AGREEMENT_ONCE = "agreement"
    """The control node, unless the run only rebuilds the cluster."""
    DISCARD_ONCE = "discard"
    """The control node, if a pod's data is discarded."""
    ROLLBACK_ONCE = "rollback"
    """The control node, if a rebuild is rolled back."""
    ROLLED_BACK = "rolled back"
    """The pods whose volumes an aborted rebuild may have changed."""


@dataclass
class StatefulSetRun(BaseRun):
    inventory: StatefulSetInventory
    surveyed: Survey | None = None
    volumes: Mapping[str, Volume] = field(default_factory=dict)
    """Those that the diagnosis has read."""
    clock_offsets: tuple[float, ...] = ()
    """Those of the members' nodes, if a rebuild or a replacement has read them."""
    version: str = ""
    """The version of etcd in the template's image, if a volume was read."""
    given: Snapshot | None = None
    """The snapshot that `--restore` names."""
    scratch: Path = Path()
    """The temporary directory with the copies of the volumes."""
    certificates: Mapping[str, PodCertificates] = field(default_factory=dict)
    """Those of the members that use TLS, in a run that only checks the cluster."""
    missing_permissions: Sequence[Permission] = ()
    seen_lock: LockState | None = None
    """The lock as this run found it."""

    def __post_init__(self) -> None:
        super().__post_init__()
        holder = f"run {self.name} by {self.operator} ({self.token})"
        kubectl = Kubectl(self.inventory.target, self._record_command)
        self.session = Session(kubectl, self.inventory.etcd.auth, holder, may_create_pods=self.mode != "checks")
        self._cleanup = ExitStack()

    @cached_property
    def inspector(self) -> VolumeInspector:
        self.scratch = self._cleanup.enter_context(temp_directory())
        inspector = VolumeInspector(self.session, self.request, self.inventory.cluster, self.scratch)
        return self._cleanup.enter_context(closing(inspector))

    @cached_property
    def old_keys(self) -> PodKeys:
        request = self.request.undelete or UndeleteRequest()
        keys = PodKeys(request, self.inventory, self.session, self.inspector, self.folder.parent)
        return self._cleanup.enter_context(closing(keys))

    def close(self) -> None:
        self.session.close()
        self._cleanup.close()
        if self.lock:
            self.lock.close()

    def prepare_session(self) -> None:
        """Pass the survey on to this process's session. A rebuild's pods hold the snapshot and a sandbox's WAL."""
        if self.surveyed:
            self.session.prepare(self.surveyed, self.database_size + 2 * SEGMENT if self.work.forecast else 0)

    def member_settings(self) -> list[MemberSettings]:
        members = []
        for name, replica in self.survey.replicas.items():
            if replica.pod:
                version = replica.status.version if replica.status else ""
                settings = self.survey.workload.comparable_settings(name, replica.pod)
                members.append(MemberSettings(name, version, settings, replica.is_serving, _advise_on_settings))
        return members

    def list_clock_offsets(self) -> list[float]:
        return list(self.clock_offsets)

    def executor(self, step: str) -> Executor:
        self.prepare_session()
        shells = {name: MemberShell(self.session, name) for name in (CONTROL_NODE, *self.inventory.pods)}
        model = Model() if self.mode == "plan" else None
        return Executor(shells, self.journal, step, model=model, alive=self.has_controller, fetched=self.backup_folder)

    @property
    def survey(self) -> Survey:
        if self.surveyed is None:
            raise RuntimeError("the StatefulSet has not been surveyed yet")
        return self.surveyed

    @property
    def work(self) -> Work:
        return self.diagnosis.plan(Work) if self.diagnosis else Work()

    @property
    def rebuild(self) -> Rebuild:
        """The rebuild that the run carries out or rolls back."""
        rebuild = self.work.rebuild or self.survey.rebuild
        if rebuild is None:
            raise RuntimeError("this run has no rebuild")
        return rebuild

    @property
    def has_moved_files(self) -> bool:
        """An earlier run may have written to the volumes."""
        return self.survey.rebuild is not None and self.survey.rebuild.restored is not None

    @property
    def must_retain_claims(self) -> bool:
        """The run takes pods out of the range, and Kubernetes would delete their claims."""
        narrows_range = self.work.stops_all or bool(self.work.fenced)
        return narrows_range and self.survey.workload.deletes_claims_when_scaled

    @property
    def compacts(self) -> bool:
        """The serving members have to drop their old revisions before the NOSPACE alarm can be disarmed."""
        if not self.work.frees_space:
            return False
        if self.work.is_nearly_full:
            return True
        return self.work.rebuild is not None or not is_alarm_leftover(self.survey, self.database_size)

    @property
    def discarding_pods(self) -> list[str]:
        """The pods whose old data may have keys that the cluster lacks, also if an earlier run has moved it aside."""
        replacements = (*self.survey.replacements, *self.work.replacements)
        pods = {replacement.pod for replacement in replacements if replacement.discards_writes}
        pods.update(self.work.abandoned, (name for name, _ in self.work.misplaced))
        if rebuild := self.work.rebuild:
            pods.update(rebuild.discarded)
            if rebuild.request and self.inventory.consent.allows(LossKind.REBUILD):
                pods.update(rebuild.sources)
        return sorted(pods)

    @property
    def snapshot_path(self) -> Path:
        return self.backup_folder / "snapshot.db"

    @property
    def database_size(self) -> int:
        sizes = [replica.status.db_bytes for replica in self.survey.serving if replica.status]
        sizes += [volume.size for volume in self.volumes.values()]
        if self.work.forecast:
            sizes.append(self.work.forecast.size)
        return max(sizes, default=0)

    def hosts(self, role: str) -> tuple[str, ...]:
        chosen = self._roles().get(On(role), False)
        if isinstance(chosen, bool):
            return (CONTROL_NODE,) if chosen else ()
        return tuple(name for name in self.inventory.pods if name in chosen)

    def _roles(self) -> dict[On, bool | Sequence[str]]:
        """The pods of each role, or whether the steps of a role that has no pods are to run."""
        roles: dict[On, bool | Sequence[str]] = {On.CONTROL_NODE: True, On.MEMBERS: self.inventory.pods}
        roles[On.WITH_TLS] = tuple(self.certificates)
        if not self.acts:
            is_healthy = self.current_diagnosis.verdict is Verdict.HEALTHY
            return roles | {On.READINESS_ONCE: is_healthy and self.mode == "preconditions"}
        roles[On.ACTS_ONCE] = True
        roles[On.DEFRAGMENT_ONCE] = bool(self.current_diagnosis.to_defragment)
        if self.request.undelete:
            return roles | {On.SERVING_SOURCE: [self.current_diagnosis.survivor]}
        if self.mode == "abort" and self.has_moved_files:
            return roles | {On.ROLLBACK_ONCE: True, On.ROLLED_BACK: self.rebuild.fetched}

        work = self.work
        roles[On.STOPPED] = () if work.stops_all else work.replaced
        roles[On.REPLACED] = work.replaced
        roles[On.REMOVAL_ONCE] = bool(work.replacements or work.removals or (work.moves_fence and not work.stops_all))
        roles[On.RETENTION_ONCE] = self.must_retain_claims
        roles[On.AGREEMENT_ONCE] = work.repairs or not work.stops_all
        roles[On.DISCARD_ONCE] = bool(self.discarding_pods)
        roles[On.QUOTA_ONCE] = self.compacts
        roles[On.ALARM_ONCE] = work.disarms
        if work.repairs and not work.forecast:
            is_serving = self.survey.replicas[work.kept[0]].is_serving and not work.stops_all
            roles[On.SERVING_SOURCE if is_serving else On.STARTED_SOURCE] = work.kept[:1]
        if work.rebuild is None:
            return roles | {On.START_ONCE: bool(work.start)}

        roles[On.RESTORED_START_ONCE] = bool(work.start)
        roles[On.RESTORED] = [name for name in work.rebuild.pods if name in work.kept]
        if work.stops_all:
            roles[On.STOP_ONCE] = True
            roles[On.PATRONI_ONCE] = bool(work.patroni)
            roles[On.INSTALLED] = work.kept
        if work.forecast:
            roles[On.FETCHED] = work.rebuild.fetched
            roles[On.STAGED] = work.rebuild.pods
            roles[On.SANDBOX] = work.rebuild.pods[:1]
        return roles


def _advise_on_settings(values: Mapping[str, str]) -> str:
    settings = " and ".join(f"`{name}={value}`" for name, value in values.items())
    return (
        f"The pods were started with different settings. Give the pod template or its ConfigMap {settings}, unless the "
        "other value is intended. Then let the pods that differ be replaced, one at a time, while all others serve."
    )
