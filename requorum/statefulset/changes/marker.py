"""Write, advance and remove the marker."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime

from requorum.statefulset.access.lock import annotation_path, setting
from requorum.statefulset.access.session import Session
from requorum.statefulset.changes.base import ClusterChange
from requorum.statefulset.changes.pods import WHEN_SCALED
from requorum.statefulset.facts.lineage import LINEAGE, Lineage
from requorum.statefulset.facts.marker import LAST_RESTORE, MARKER, Marker, Stage, describe_restore
from requorum.statefulset.facts.settings import Json


@dataclass(frozen=True)
class WriteMarker(ClusterChange):
    marker: Marker
    not_planned = ("marker",)

    def describe(self) -> str:
        return f"annotate statefulset/{self.workload.name} with {MARKER}"

    def apply(self, session: Session) -> None:
        session.write_marker(self.marker)


@dataclass(frozen=True)
class PassNoReturn(ClusterChange):
    def describe(self) -> str:
        return f"record the point of no return in {MARKER}"

    def apply(self, session: Session) -> None:
        session.write_marker(replace(session.marker(), is_past_no_return=True))


@dataclass(frozen=True)
class EnterStage(ClusterChange):
    """Advance a rebuild. Its installation records the maintenance pods, from which an abort learns what may have run."""

    stage: Stage

    def describe(self) -> str:
        return f"record the stage `{self.stage}` in {MARKER}"

    def apply(self, session: Session) -> bool:
        marker = session.marker()
        if marker.rebuild is None or marker.rebuild.stage == self.stage:
            return False
        rebuild = replace(marker.rebuild, stage=self.stage)
        if self.stage == "installing":
            holders = {name: pod.uid for name, pod in session.pods(rebuild.pods).items() if pod.is_ours}
            rebuild = replace(rebuild, holders=tuple(holders.get(name, "") for name in rebuild.pods))
        session.write_marker(replace(marker, rebuild=rebuild))
        return True


@dataclass(frozen=True)
class RemoveMarker(ClusterChange):
    """End the recovery in one patch, which also releases the lock and, unless a fence stays, restores the retention policy."""

    serving: str = ""
    """A member of the recovered cluster; empty after a rollback."""
    not_planned = ("serving",)

    def describe(self) -> str:
        return f"remove {MARKER} from statefulset/{self.workload.name}, and restore its retention policy"

    def apply(self, session: Session) -> None:
        marker = session.marker()
        operations: list[Json] = [{"op": "remove", "path": annotation_path(MARKER)}]
        if marker.deleted_claims and not session.kubectl.unrecorded.workload().fence:
            operations.append(setting(WHEN_SCALED, "Delete"))
        rebuild = marker.rebuild
        if self.serving and rebuild and rebuild.restored:
            restored = rebuild.restored
            now = datetime.now(UTC)
            earlier = Lineage.of(self.workload)
            lineage = earlier.after_rebuild(restored.cluster_id, rebuild.old_ids, now, restored.salvaged_up_to)
            operations.append(setting(annotation_path(LINEAGE), lineage.text()))
            if rebuild.request:
                record = describe_restore(rebuild.request, rebuild.restored.cluster_id)
                revision = session.etcdctl(self.workload, self.serving).revision()
                operations.append(setting(annotation_path(LAST_RESTORE), f"{record} at revision {revision}"))
        session.lock.release_with(*operations)
