"""Set the StatefulSet's range of ordinals, and take the pods outside it out of service."""

from dataclasses import dataclass, replace
from functools import partial

from requorum.run.change import ChangeFailedError
from requorum.statefulset.access.lock import annotation_path, setting
from requorum.statefulset.access.session import Session
from requorum.statefulset.changes.base import ClusterChange
from requorum.statefulset.changes.pods import WHEN_SCALED, find_unobserved
from requorum.statefulset.facts.fence import FENCE, Fence
from requorum.statefulset.facts.objects import Workload, ordinal_of
from requorum.statefulset.facts.settings import Json

_ORDINALS = "/spec/ordinals"


@dataclass(frozen=True)
class SetRange(ClusterChange):
    """Have the StatefulSet run the pods that a fence leaves, or all of them. One patch sets the range and records it."""

    size: int
    fence: Fence | None
    not_planned = ("size",)

    @property
    def _members(self) -> list[str]:
        fenced = self.fence.pods if self.fence else ()
        return [name for name in self.workload.pod_names(self.size) if name not in fenced]

    def describe(self) -> str:
        action = f"set the range of statefulset/{self.workload.name} to {', '.join(self._members)}"
        return f"{action}, and {'write' if self.fence else 'remove'} {FENCE}"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"members": self._members, "fence": self.fence is not None}

    def apply(self, session: Session) -> None:
        present = session.kubectl.unrecorded.workload()
        operations = [setting("/spec/replicas", len(self._members)), *self._set_start(present)]
        if self.fence:
            operations.append(setting(annotation_path(FENCE), self._complete(self.fence, session).text()))
            if present.deletes_claims_when_scaled:
                operations.append(setting(WHEN_SCALED, "Retain"))
        elif present.fence:
            operations.append({"op": "remove", "path": annotation_path(FENCE)})

        # A server without `ordinals` drops that field silently, and would start the old members.
        tried = session.kubectl.try_workload_patch(operations).pods_in_range
        if list(tried) != self._members:
            raise ChangeFailedError(f"The API server would start {', '.join(tried)} instead. Nothing was patched.")
        session.lock.patch(*operations)
        self._await(partial(find_unobserved, session))

    def _set_start(self, present: Workload) -> list[Json]:
        start = ordinal_of(self._members[0]) if self._members else self.workload.original_start
        if start or self.workload.original_start is not None:
            return [setting(_ORDINALS, {"start": start})]
        return [{"op": "remove", "path": _ORDINALS}] if "ordinals" in present.spec else []

    def _complete(self, fence: Fence, session: Session) -> Fence:
        """Add the ID of a rebuilt cluster, which is unknown when the run begins."""
        marker = session.marker()
        rebuild = marker.rebuild
        if rebuild and rebuild.restored and rebuild.stage == "starting":
            fence = replace(fence, cluster_id=rebuild.restored.cluster_id)
        return replace(fence, deleted_claims=marker.deleted_claims)


@dataclass(frozen=True)
class WithdrawPod(ClusterChange):
    """Take an old member's pod out of every Service. On an unreachable node, a deleted pod would stay in them."""

    def describe(self) -> str:
        return f"delete the pod {self.host}, and remove its labels"

    def apply(self, session: Session) -> bool:
        pod = session.pod(self.host)
        if pod is None or pod.is_ours:
            return False
        session.kubectl.delete_pod(pod)  # This comes first, because no controller deletes a pod without labels.
        session.kubectl.patch_pod(pod, {"metadata": {"labels": None}})
        return True
