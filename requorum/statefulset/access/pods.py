"""Create, await and remove Requorum's own pods."""

import re
import secrets
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TypeVar

from requorum.common.threads import map_concurrently
from requorum.common.waiting import wait_out
from requorum.common.wording import lines
from requorum.inventory.statefulset import Target
from requorum.remote import RemoteError
from requorum.statefulset.access import programs
from requorum.statefulset.access.admission import create_admitted
from requorum.statefulset.access.identity import with_level
from requorum.statefulset.access.kubectl import Kubectl, PodRefusedError
from requorum.statefulset.access.manifests import (
    Purpose,
    mount_whole_claims,
    own_pod,
    scheduled_reader,
    shell_program,
    stand_in_pod,
)
from requorum.statefulset.access.resources import storage_limit
from requorum.statefulset.access.selinux import examine_denial
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.facts.objects import PULL_FAILURES, PURPOSE_LABEL, Pod, Workload
from requorum.statefulset.facts.obstacles import Obstacle
from requorum.statefulset.facts.survey import Replica

START_SECONDS = 180
"""Enough to attach a volume to another node and to pull an image."""
BRIEF_SECONDS = 20
"""How long a pod may take if it is optional, or if the member's own pod is stuck on the same node."""
_RUNTIME_FAILURES = ("CreateContainerError", "RunContainerError", "StartError")
_HOPELESS = ("CreateContainerConfigError", *_RUNTIME_FAILURES)
_MISSING_PROGRAM = re.compile(r"executable file .*not found|exec: .*no such file")
_Read = TypeVar("_Read")


class NotMountedError(RemoteError):
    """A pod has not started in time, although nothing is known to be wrong with its image."""


class _NotStartedError(RemoteError):
    """A node has not started a pod, which alone does not show that the volume is out of reach."""


def await_shell(kubectl: Kubectl, workload: Workload, member: str, name: str, seconds: int | None = None) -> PodShell:
    """Wait until one of Requorum's pods runs. Raises RemoteError."""
    expected = f"Requorum's pod {name} starts"
    seconds = START_SECONDS if seconds is None else min(seconds, START_SECONDS)

    def find_obstacle() -> str:
        pod = kubectl.unrecorded.pod(name)
        if pod is None or pod.is_terminating or not pod.is_ours:
            raise RemoteError(member, expected=expected, found="It was deleted.", advice="Run the same command again.")
        if pod.holdup.reason in PULL_FAILURES:
            advice = "Correct that image in the StatefulSet, or `statefulset.tools_image` in the inventory. Then rerun."
            raise RemoteError(member, expected=expected, found=f"{pod.holdup}.", advice=advice)
        if pod.has_ended or pod.holdup.reason in _HOPELESS:
            has_runtime_failed = pod.holdup.reason in _RUNTIME_FAILURES and not _MISSING_PROGRAM.search(
                pod.holdup.message
            )
            failure = _NotStartedError if has_runtime_failed else RemoteError
            raise failure(member, expected=expected, found=f"{pod.holdup}.", advice=_advise(kubectl.target, pod))
        return "" if pod.is_running else str(pod.holdup) or "Pending"

    if obstacle := wait_out(find_obstacle, seconds):
        reason = f"It has not started within {seconds} s: {obstacle}."
        if pod := kubectl.pod(name):
            reason = lines(reason, kubectl.read_warning(pod))
        advice = _advise_events(kubectl.target, name)
        beside = kubectl.pod(member)
        if beside and (beside.is_running or beside.holdup.reason == "CrashLoopBackOff"):
            # The volume is not lost, so this must not lead to the advice to give it up.
            reason = lines(reason, "The member's own pod has the volume. A storage driver may refuse a second mount.")
            raise _NotStartedError(member, expected=expected, found=reason, advice=advice)
        raise NotMountedError(member, expected=expected, found=reason, advice=advice)
    return open_shell(kubectl, workload, member, name)


def _advise(target: Target, pod: Pod) -> str:
    if _MISSING_PROGRAM.search(pod.holdup.message):
        return f"etcd's image may have no shell. {programs.TOOLS_ADVICE}"
    if pod.holdup.reason.startswith("OutOf"):
        return f"Make room for one more pod on the node {pod.node}, and rerun."
    return _advise_events(target, pod.name)


def _advise_events(target: Target, name: str) -> str:
    events = target.command("get", "events", f"--field-selector=involvedObject.name={name}")
    return lines("Correct what Kubernetes reports, and rerun. Anyone who may list events can see more with:", events)


def open_shell(kubectl: Kubectl, workload: Workload, member: str, name: str) -> PodShell:
    return PodShell(kubectl, member, name, shell_program(workload.target), workload.settings(member).bin_dir)


def require_programs(shell: PodShell, needed: Sequence[str]) -> None:
    """Raise ProgramsMissingError unless a pod has these programs."""
    output = shell.run(programs.LIST_MISSING, *needed)
    if missing := [program for program in needed if program in output]:
        reason = programs.describe_missing(missing)
        advice = programs.TOOLS_ADVICE
        if tools_image := shell.kubectl.target.tools_image:
            reason += f" The BusyBox in {tools_image} does not have them either."
        raise programs.ProgramsMissingError(
            shell.member, expected="a shell's usual programs", found=reason, advice=advice
        )


def remove_own_pods(kubectl: Kubectl, is_chosen: Callable[[Pod], bool], seconds: float = 60) -> str:
    """Delete some of Requorum's pods for this StatefulSet, and return the names of those that are not gone in time."""

    def find_remaining() -> str:
        chosen = list(filter(is_chosen, kubectl.unrecorded.own_pods()))
        map_concurrently(kubectl.delete_pod, chosen)
        return ", ".join(pod.name for pod in chosen)

    return wait_out(find_remaining, seconds)


class TemporaryPods:
    """The clients and readers of one process. `announce` tells the operator about each kind once."""

    def __init__(self, kubectl: Kubectl) -> None:
        self._kubectl = kubectl
        self.announce: Callable[[str], None] = lambda text: None
        self._announced: set[str] = set()
        self._starting_client = threading.Lock()
        self._names: set[str] = set()
        self._shells: dict[str, PodShell] = {}
        self._levels: dict[str, str] = {}
        self._used_space: Counter[str] = Counter()

    def reader(self, workload: Workload, replica: Replica, seconds: int | None = None) -> PodShell:
        """Return a pod that has a member's claims, and that may take `seconds` to start. Raises RemoteError."""
        if replica.name not in self._shells:
            self._announce("Temporary pods mount claims read-only, to inspect them. They are removed afterwards.")
            beside = replica.pod or replica.holder
            if replica.pod and replica.pod.is_stuck:  # Kubernetes has been trying the same volume for that pod.
                seconds = BRIEF_SECONDS if replica.pod.node else 3 * BRIEF_SECONDS
            try:
                self._shells[replica.name] = self._start(workload, replica.name, "reader", beside, seconds=seconds)
            except _NotStartedError as error:
                if replica.obstacle is not Obstacle.EXEC:
                    raise
                reason = lines(error.found, "No command can be run in the member's pod either, so its node may hang.")
                raise NotMountedError(
                    replica.name, expected=error.expected, found=reason, advice=error.advice
                ) from None
        return self._shells[replica.name]

    def read(self, workload: Workload, replica: Replica, read: Callable[[PodShell], _Read]) -> _Read:
        """Call a function with a reader. If SELinux denies it access, try the volume's level. Raises RemoteError."""
        reader = self.reader(workload, replica)
        try:
            return read(reader)
        except RemoteError as error:
            if "Permission denied" not in error.found:
                raise
            denial = examine_denial(reader, workload.data_storage(replica.name).path, replica.pod)
            if not denial.has_wrong_level or replica.name in self._levels:
                error.advice = denial.advice
                raise
        self._levels[replica.name] = denial.needed_level
        del self._shells[replica.name]
        remove_own_pods(self._kubectl, lambda pod: pod.name == reader.pod, seconds=0)
        return self.read(workload, replica, read)

    def client(self, workload: Workload, beside: Pod | None, space: int = 0) -> PodShell:
        """Return a pod that can run etcdctl, and that may write `space` more bytes. Raises RemoteError."""
        with self._starting_client:
            shell = next((shell for shell in list(self._shells.values()) if self._has_space(shell, space)), None)
            if shell is None:
                self._announce("A temporary pod reads settings or runs etcdctl. It is removed afterwards.")
                member = beside.name if beside else workload.pod_names(1)[0]
                shell = self._start(workload, member, "client", beside, space)
                self._shells[shell.pod] = shell
            self._used_space[shell.pod] += space
            return shell

    @contextmanager
    def stand_in(self, workload: Workload, member: str, *, is_ready: bool) -> Iterator[str]:
        """Run a `stand_in_pod` during the block, and yield its host name. Raises RemoteError."""
        self._announce("A temporary pod with the template's labels tests DNS. It is removed afterwards.")
        name = f"{member}-dns-requorum{secrets.token_hex(3)}"
        try:
            self._kubectl.unrecorded.try_pod(stand_in_pod(workload, member, name, "", is_ready=is_ready))
        except PodRefusedError as error:
            if error.is_over_quota:  # The readers have used it up.
                self.close()
        client = self._kubectl.unrecorded.pod(self.client(workload, None).pod)
        pod = stand_in_pod(workload, member, name, client.node if client else "", is_ready=is_ready)
        self._names.add(name)
        try:
            create_admitted(self._kubectl, workload, pod)
            await_shell(self._kubectl, workload, member, name)
            yield pod["spec"]["hostname"]
        finally:
            remove_own_pods(self._kubectl, lambda own: own.name == name, seconds=0)

    def try_scheduling(self, workload: Workload, member: Pod) -> str:
        """Return why the scheduler finds no node for a pod with a member's claims, if it says so. Raises RemoteError."""
        name = f"{member.name}-reader-{secrets.token_hex(3)}"
        self._names.add(name)
        create_admitted(self._kubectl, workload, scheduled_reader(workload, member, name))

        def find_undecided() -> str:
            pod = self._kubectl.unrecorded.pod(name)
            return "Pending" if pod and not pod.node and not pod.is_stuck else ""

        wait_out(find_undecided, BRIEF_SECONDS)
        pod = self._kubectl.pod(name)
        if pod is None:
            return ""
        self._kubectl.delete_pod(pod)
        return pod.holdup.message if pod.holdup.reason == "Unschedulable" else ""

    def _has_space(self, shell: PodShell, space: int) -> bool:
        if not space:
            return True
        pod = self._kubectl.unrecorded.pod(shell.pod)
        return pod is not None and storage_limit(pod.manifest) >= self._used_space[shell.pod] + space

    def dismiss(self) -> None:
        """Begin to delete the pods, without waiting for them."""
        self._remove(self._kubectl, seconds=0)

    def close(self) -> None:
        with suppress(RemoteError):  # Such a pod ends by itself, and a later run removes it.
            self._remove(self._kubectl.unrecorded, seconds=30)
        self._names.clear()

    def _announce(self, text: str) -> None:
        if text not in self._announced:
            self._announced.add(text)
            self.announce(text)

    def _start(
        self,
        workload: Workload,
        member: str,
        purpose: Purpose,
        beside: Pod | None,
        space: int = 0,
        seconds: int | None = None,
    ) -> PodShell:
        name = f"{member}-{purpose}-{secrets.token_hex(3)}"
        self._names.add(name)
        pod = own_pod(workload, member, name, purpose, beside.node if beside else "", beside)
        if member in self._levels:
            pod = with_level(self._levels[member], pod)
        create_admitted(self._kubectl, workload, mount_whole_claims(pod), space)
        shell = await_shell(self._kubectl, workload, member, name, seconds)
        require_programs(shell, programs.TO_SAVE_SNAPSHOT if purpose == "client" else programs.TO_WORK_ON_VOLUMES)
        return shell

    def _remove(self, kubectl: Kubectl, seconds: float) -> None:
        def is_unneeded(pod: Pod) -> bool:
            is_expired = pod.has_ended and pod.labels.get(PURPOSE_LABEL) != "maintenance"
            return is_expired or pod.name in self._names

        self._shells.clear()
        if self._names:
            remove_own_pods(kubectl, is_unneeded, seconds)
