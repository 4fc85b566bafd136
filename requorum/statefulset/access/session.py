"""One process's access to a StatefulSet."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from requorum.etcd.snapshot import Snapshot
from requorum.inventory import EtcdAuth
from requorum.remote import RemoteError, Result
from requorum.remote.testinfra import READ_TAG
from requorum.statefulset.access.admission import create_admitted
from requorum.statefulset.access.client import PodClient
from requorum.statefulset.access.crashes import CrashWatch
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.access.kubectl import Kubectl, last_error
from requorum.statefulset.access.lock import StatefulSetLock, annotation_path, setting
from requorum.statefulset.access.manifests import shell_program
from requorum.statefulset.access.pods import TemporaryPods, open_shell
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.surveyor import Surveyor
from requorum.statefulset.facts.marker import MARKER, Marker, parse_marker
from requorum.statefulset.facts.objects import Pod, Workload
from requorum.statefulset.facts.settings import Json
from requorum.statefulset.facts.survey import Survey


def maintenance_name(member: str) -> str:
    """Return the name of the maintenance pod that runs beside a parked member."""
    return f"{member}-maintenance"


class Session:
    """The methods raise RemoteError."""

    def __init__(
        self, kubectl: Kubectl, auth: EtcdAuth | None, holder: str = "", *, may_create_pods: bool = True
    ) -> None:
        self.kubectl = kubectl
        self.lock = StatefulSetLock(kubectl, holder)
        self.temporary = TemporaryPods(kubectl)
        self.surveyor = Surveyor(kubectl, auth, self.temporary if may_create_pods else None)
        self.crashes = CrashWatch(kubectl)
        self._shells: dict[str, PodShell] = {}
        self._last_leader = ""
        self._models: dict[str, Pod] = {}
        self.work_space = 0
        """The bytes that a maintenance pod writes outside its claims."""

    def prepare(self, survey: Survey, work_space: int) -> None:
        """Remember what new pods are derived from, since the members' pods may be gone by then."""
        self.work_space = work_space
        for name, replica in survey.replicas.items():
            if pod := replica.pod or replica.holder:
                self._models[name] = pod

    def model_of(self, member: str) -> Pod | None:
        return self._models.get(member)

    def create_pod(self, workload: Workload, manifest: Json) -> None:
        create_admitted(self.kubectl, workload, manifest, self.work_space)

    def pod(self, name: str) -> Pod | None:
        return self.kubectl.unrecorded.pod(name)

    def pods(self, names: Sequence[str] | None = None) -> dict[str, Pod]:
        return self.kubectl.unrecorded.pods(names)

    def marker(self) -> Marker:
        """Return the marker as it is now. The steps of a run pass their results on through it."""
        marker = parse_marker(self.kubectl.unrecorded.workload())
        if marker is None:
            advice = "Something else has replaced the StatefulSet. Stop that, and rerun."
            raise RemoteError(str(self.kubectl.target), expected="this recovery's marker", found="none", advice=advice)
        return marker

    def write_marker(self, marker: Marker) -> None:
        self.lock.patch(setting(annotation_path(MARKER), marker.text()))

    def etcdctl(self, workload: Workload, member: str) -> Etcdctl:
        """Return the etcdctl in a member's present pod."""
        pod = self.pod(member)
        if pod is None or pod.is_ours or not pod.is_running:
            state = self.crashes.explain(pod)
            raise EtcdctlError(member, expected="a running member", found=state, advice="Run the same command again.")
        return self.surveyor.etcdctl(workload, pod)

    def client(self, workload: Workload, member: str) -> PodClient:
        etcdctl = self.etcdctl(workload, member)
        return PodClient(etcdctl, partial(self.temporary.client, workload, etcdctl.pod))

    def leader(self, workload: Workload, members: Sequence[str]) -> Etcdctl:
        """Return the etcdctl of the leader. With authentication, a follower cannot promote a learner."""
        for pod in sorted(self.pods(members).values(), key=lambda pod: pod.name != self._last_leader):
            if pod.is_running and not pod.is_ours:
                etcdctl = self.surveyor.etcdctl(workload, pod)
                with suppress(EtcdctlError):
                    status = etcdctl.status()
                    if status.leader == status.member_id:
                        self._last_leader = pod.name
                        return etcdctl
        reason = "None of the members that keep their data is the leader."
        for pod in self.pods(members).values():
            if not pod.is_running:
                reason += f"\n{pod.name}: {self.crashes.explain(pod)}"
        raise EtcdctlError(", ".join(members), expected="a leader", found=reason, advice="Run the same command again.")

    def fetch_snapshot(self, workload: Workload, member: str, into: Path) -> Snapshot:
        etcdctl = self.etcdctl(workload, member)
        client = self.temporary.client(workload, etcdctl.pod, etcdctl.status().db_bytes)
        return etcdctl.fetch_snapshot(client, into)

    def maintenance_shell(self, workload: Workload, member: str) -> PodShell:
        """Return the pod that may write to a stopped member's volume. It is never created here."""
        if member not in self._shells:
            pod = self.pod(member)
            name = maintenance_name(member) if pod and pod.is_parked else member
            self._shells[member] = open_shell(self.kubectl, workload, member, name)
        return self._shells[member]

    def close(self) -> None:
        self.temporary.close()
        self.lock.close()
        self.kubectl.close()


@dataclass(frozen=True)
class MemberShell:
    """Runs commands for the `host` fixture in the pod that has a member's name. A change takes the session from it."""

    session: Session
    name: str

    def run(self, script: str, *, seconds: float, change: bool = False) -> Result:
        kubectl = self.session.kubectl
        pod = self.session.pod(self.name)
        if pod and pod.is_ours:
            shell = PodShell(kubectl, self.name, self.name, shell_program(kubectl.target))
            return shell.attempt(script, seconds, is_repeatable=not change)
        words = ["exec", self.name, "-c", pod.container["name"] if pod else "etcd", "--", *_as_command(script)]
        result = kubectl.attempt(words, seconds=seconds, host=self.name, shown=script, is_repeatable=not change)
        if result.exit != 0 and "command terminated with exit code" not in result.stderr:
            expected = "the command runs in the pod"
            raise RemoteError(self.name, expected=expected, found=last_error(result.stderr), advice="Check the pod.")
        return result


def _as_command(script: str) -> list[str]:
    """A plain call of one of etcd's programs needs no shell, which the image may lack."""
    line = script.removesuffix(READ_TAG)
    if re.fullmatch(r"etcd(ctl|utl)?( [\w=/:.,-]+)*", line):
        return line.split()
    return ["sh", "-c", script]
