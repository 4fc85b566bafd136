"""Stop, fence and start the members' pods.

Invariant: no pod is deleted by force, and the replicas are never reduced while Kubernetes would delete the claims.
"""

import re
from dataclasses import dataclass
from functools import partial

from requorum.audit.journal.file import utc_now
from requorum.common.threads import read_each
from requorum.common.waiting import wait_out
from requorum.run.change import ChangeFailedError
from requorum.statefulset.access.lock import HEARTBEAT, setting
from requorum.statefulset.access.manifests import member_pod, own_pod, parked_pod, parking_patch, placeholder_pod
from requorum.statefulset.access.pods import START_SECONDS, await_shell, remove_own_pods
from requorum.statefulset.access.session import Session, maintenance_name
from requorum.statefulset.changes.base import ClusterChange
from requorum.statefulset.facts.objects import OWNER_LABEL, PULL_FAILURES, PURPOSE_LABEL, Pod, Workload

WHEN_SCALED = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled"
_LOADED = re.compile("became (leader|(pre-)?candidate)|elected leader")


def _scale(session: Session, replicas: int) -> None:
    """Set the replicas. A reduction carries the retention policy with it, in case something has reverted that."""
    workload = session.kubectl.unrecorded.workload()
    operations = [setting("/spec/replicas", replicas)]
    if replicas < workload.replicas and "persistentVolumeClaimRetentionPolicy" in workload.spec:
        operations.append(setting(WHEN_SCALED, "Retain"))
    if replicas != workload.replicas:
        session.lock.patch(*operations)


def find_unobserved(session: Session) -> str:
    workload = session.kubectl.unrecorded.workload()
    if workload.status.get("observedGeneration", 0) < workload.manifest["metadata"]["generation"]:
        return "The StatefulSet's controller has not seen the change."
    return ""


def _hold(session: Session, workload: Workload, name: str, pod: Pod | None) -> bool:
    """Take one step towards a maintenance pod under a member's name, and return whether it is there."""
    if pod is None:
        if _has_volume(session, workload, name):
            session.create_pod(workload, own_pod(workload, name, name, "maintenance", model=session.model_of(name)))
        else:
            session.create_pod(workload, placeholder_pod(workload, name, session.model_of(name)))
        return False
    is_outdated = pod.is_placeholder and _has_volume(session, workload, name)
    is_going = pod.has_ended or pod.is_terminating
    if pod.is_ours and not is_going and not is_outdated:
        return True
    session.kubectl.delete_pod(pod)
    return False


def _has_volume(session: Session, workload: Workload, name: str) -> bool:
    bound = {claim.name for claim in session.kubectl.unrecorded.claims().values() if claim.phase == "Bound"}
    return bound.issuperset(workload.claim_names(name))


def _find_unparked(session: Session, pod: Pod) -> str:
    if not pod.is_parked:
        session.kubectl.patch_pod(pod, parking_patch(pod))
    if pod.is_parked and pod.holdup.reason in PULL_FAILURES:
        return ""
    if not pod.node:
        return f"Its pod has not been scheduled. {pod.holdup}"
    # The kubelet reports the failed pull only when it looks at the pod again.
    session.kubectl.unrecorded.patch_pod(pod, {"metadata": {"annotations": {HEARTBEAT: utc_now()[:19]}}})
    return f"The kubelet has not stopped its container. {pod.holdup}"


@dataclass(frozen=True)
class RetainClaims(ClusterChange):
    def describe(self) -> str:
        return f"set `whenScaled: Retain` on statefulset/{self.workload.name}"

    def apply(self, session: Session) -> None:
        session.lock.patch(setting(WHEN_SCALED, "Retain"))
        self._await(partial(find_unobserved, session))


@dataclass(frozen=True)
class HoldNames(ClusterChange):
    """Replace the members' pods with maintenance pods of the same names. No controller can then start a member."""

    names: tuple[str, ...]

    def describe(self) -> str:
        return f"scale statefulset/{self.workload.name} to 0, and create the maintenance pods {', '.join(self.names)}"

    @property
    def seconds(self) -> float:
        return START_SECONDS + float(self.workload.pod_spec.get("terminationGracePeriodSeconds", 30))

    def apply(self, session: Session) -> None:
        def find_unheld() -> str:
            _scale(session, 0)  # This is repeated, because something may keep restoring the replicas.
            pods = session.pods(self.names)
            held = read_each(self.names, lambda name: _hold(session, self.workload, name, pods.get(name)))
            if unheld := [name for name in self.names if not held[name]]:
                return f"The pods {', '.join(unheld)} do not end, or something keeps scaling the StatefulSet up."
            return ""

        self._await(find_unheld)


@dataclass(frozen=True)
class StopMember(ClusterChange):
    """Stop one member while the others run. Its pod gets an image that does not exist; without a pod, its name is held."""

    def describe(self) -> str:
        return f"stop etcd in the pod {self.host}, and keep it from starting"

    def apply(self, session: Session) -> None:
        def find_running() -> str:
            pod = session.pod(self.host)
            if pod is None or pod.is_ours or pod.is_terminating or pod.has_ended:
                return "" if _hold(session, self.workload, self.host, pod) else "Its pod has not ended."
            return _find_unparked(session, pod)

        self._await(find_running)


@dataclass(frozen=True)
class BindClaims(ClusterChange):
    """Exchange a placeholder for the member's own pod, with an image that does not exist.

    A new claim is bound where its first pod is scheduled. Only the member's own pod has the labels, the constraints and
    the resource requests that decide where the member can run.
    """

    def describe(self) -> str:
        return f"let the pod {self.host} bind {', '.join(self.workload.claim_names(self.host))}, without starting etcd"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"claims": list(self.workload.claim_names(self.host))}

    def apply(self, session: Session) -> None:
        def find_unbound() -> str:
            if not set(self.workload.claim_names(self.host)) <= set(session.kubectl.unrecorded.claims()):
                return "The StatefulSet has not created its claims."
            pod = session.pod(self.host)
            if pod and pod.is_placeholder:
                session.kubectl.delete_pod(pod)
                pod = session.pod(self.host)
            if pod is None:
                present = session.kubectl.unrecorded.workload()
                session.create_pod(present, parked_pod(present, self.host, session.model_of(self.host)))
                pod = session.pod(self.host)  # The controller may have been faster.
            if pod is None or pod.is_terminating:
                return "Its old pod has not ended."
            return "" if pod.is_ours else _find_unparked(session, pod)

        self._await(find_unbound)


@dataclass(frozen=True)
class MountVolume(ClusterChange):
    """Have a maintenance pod running on a stopped member's volume."""

    def describe(self) -> str:
        return f"mount {', '.join(self.workload.claim_names(self.host))} in a maintenance pod"

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"claims": list(self.workload.claim_names(self.host))}

    def apply(self, session: Session) -> None:
        pod = require_stopped(session, self.host)
        name = self.host
        if not pod.is_ours:
            name = maintenance_name(self.host)
            remove_own_pods(session.kubectl, lambda earlier: earlier.name == name)
            session.create_pod(self.workload, own_pod(self.workload, self.host, name, "maintenance", pod.node, pod))
        await_shell(session.kubectl, self.workload, self.host, name)


def require_stopped(session: Session, name: str) -> Pod:
    """Return the pod that keeps a member from running. Raises ChangeFailedError if it is gone."""
    pod = session.pod(name)
    # etcd cannot run in Requorum's own pod, or in a parked one, whose image does not exist.
    if pod is None or pod.is_terminating or not (pod.is_ours or pod.is_parked):
        raise ChangeFailedError(f"Something has deleted the pod {name}, so etcd may be using its volume again.")
    return pod


@dataclass(frozen=True)
class Scale(ClusterChange):
    replicas: int

    def describe(self) -> str:
        return f"scale statefulset/{self.workload.name} to {self.replicas}"

    def apply(self, session: Session) -> None:
        _scale(session, self.replicas)
        self._await(partial(find_unobserved, session))


@dataclass(frozen=True)
class StartMember(ClusterChange):
    """Give a member a new pod from the template.

    The pod is created here unless the controller is faster. With `OrderedReady`, the controller would wait for the first
    member to be ready, which needs a quorum. It also stops at any name that is still held.
    """

    def describe(self) -> str:
        return f"create the pod {self.host} again, from the StatefulSet's template"

    def apply(self, session: Session) -> None:
        pods = session.pods([self.host, maintenance_name(self.host)])
        if maintenance_name(self.host) in pods:  # The new pod may need the volume on another node.
            session.kubectl.delete_pod(pods[maintenance_name(self.host)])
        old = pods.get(self.host)
        if old:
            session.kubectl.delete_pod(old)

        def find_old() -> str:
            pod = session.pod(self.host)
            if pod is None:
                present = session.kubectl.unrecorded.workload()
                session.create_pod(present, member_pod(present, self.host, session.model_of(self.host)))
            return "Its old pod has not ended." if pod and old and pod.uid == old.uid else ""

        self._await(find_old)


@dataclass(frozen=True)
class ResumeMember(StartMember):
    """Start a member with its old data, and let it load them. Emptied members then cannot bootstrap a new cluster."""

    planned_as = "StartMember"

    def apply(self, session: Session) -> None:
        def find_unloaded() -> str:
            pod = session.pod(self.host)
            if pod and (pod.last_exit or _LOADED.search(session.kubectl.unrecorded.read_log(pod).text)):
                return ""
            return "etcd has not loaded its data."

        super().apply(session)
        wait_out(find_unloaded, self.seconds / 2)  # A damaged member may never do so, as before the recovery.


@dataclass(frozen=True)
class RemoveReaders(ClusterChange):
    """Delete the readers of killed runs, which could keep a volume attached to the wrong node."""

    def describe(self) -> str:
        return "delete the pods that have mounted claims for a diagnosis"

    def apply(self, session: Session) -> bool:
        return bool(remove_own_pods(session.kubectl, lambda pod: pod.labels.get(PURPOSE_LABEL) == "reader", seconds=0))


@dataclass(frozen=True)
class RemoveOwnPods(ClusterChange):
    lost: tuple[str, ...] = ()
    """The members whose pods may end only when their node returns."""
    not_planned = ("lost",)

    def describe(self) -> str:
        return f"delete the pods with the label {OWNER_LABEL}={self.workload.name}"

    def apply(self, session: Session) -> None:
        session.temporary.dismiss()
        remove_own_pods(session.kubectl, lambda pod: True, seconds=0)
        prefixes = tuple(f"{name}-" for name in self.lost)
        if remaining := remove_own_pods(session.kubectl, lambda pod: not f"{pod.name}-".startswith(prefixes)):
            raise ChangeFailedError(f"These pods have not ended: {remaining}. Their node may be unreachable.")
