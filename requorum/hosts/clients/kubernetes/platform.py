"""A Kubernetes control plane as a `Platform`."""

from dataclasses import dataclass
from typing import ClassVar

from requorum.common import invocation
from requorum.common.wording import AfterLoss, Lasting, WithoutBump, WorkLeft
from requorum.etcd.bump import Reason
from requorum.hosts.clients.kubernetes.facts import API, COMMAND, LISTED_COMMAND, ControlPlaneHost, manifest_path, parse
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.discovery_errors import NEEDS_ROOT
from requorum.hosts.platform import Platform
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.remote import Output, RemoteError, UnexpectedOutputError
from requorum.run.change import Change
from requorum.run.verdict import Verdict
lazy from requorum.hosts.clients.kubernetes.changes import StartComponents
lazy from requorum.hosts.clients.kubernetes.fixture import ControlPlane

_RESTART_WATCHERS = (
    "Requorum has restarted the control plane, but no other client of the API. On every other node, run:\n"
    "  systemctl restart kubelet\n"
    "Then restart kube-proxy, the network plugin and CoreDNS, and likewise any ingress controller and operator:\n"
    "  kubectl -n kube-system rollout restart daemonset,deployment"
)
_RESTART_API_SERVERS = (
    "Restart the Kubernetes API servers, one at a time, and check that they serve. Requorum has not restarted or verified "
    "any, because it does that only for static pods on the inventory's hosts. Where one runs as a unit, run:\n"
    "  systemctl restart kube-apiserver"
)
_KUBEADM_CONFIG = (
    "The API servers list other etcd endpoints than before. kubeadm would write the old ones at the next upgrade or join. "
    "If the change is to last, set etcd.external.endpoints to {urls}:\n"
    "  kubectl -n kube-system edit configmap kubeadm-config"
)


@dataclass(frozen=True)
class KubernetesPlatform(Platform[Run]):
    """The API servers that use their own host's member, and those on the hosts under `masters`."""

    name: ClassVar[str] = ControlPlaneHost.name
    is_quick: ClassVar[bool] = True

    masters: frozenset[str]

    def command(self, host: str, *, again: bool) -> str:
        """Return the command that reads a host. It prints no manifest if there is no API server."""
        return LISTED_COMMAND if host in self.masters else COMMAND

    def check_output(self, host: str, output: Output) -> None:
        """Raise UnexpectedOutputError if the API server's manifest may not be read on a master."""
        if host in self.masters and output.exit != 0 and "Permission denied" in output.stderr:
            expected = "the manifest of a Kubernetes API server"
            raise UnexpectedOutputError(host, expected=expected, found=output.stderr.strip(), advice=NEEDS_ROOT)

    def parse(self, output: str, known: ClientState | None) -> ControlPlaneHost | None:
        return parse(output)

    def notes(self, run: Run) -> list[str]:
        names = _hosts_without_manifest(run)
        text = (
            f"{', '.join(names)}: There is no {manifest_path(API)} with --etcd-servers, so no API server is started or "
            "verified there. If the manifests were moved away, move them back once etcd is recovered."
        )
        return [text] if names and run.current_diagnosis.verdict is not Verdict.UNDELETE else []

    def planned_changes(self, run: Run) -> list[tuple[str, str]]:
        plane = _control_plane_of(run)
        if plane is None or run.current_diagnosis.verdict is Verdict.UNDELETE:  # An undelete lists its own.
            return []
        stopped = [name for name in plane.hosts if plane.surveyed(name).pending_restarts]
        if run.mode == "abort":
            text = f"{', '.join(stopped)}: The control plane will be started again, unless its member stays fenced."
            return [("API", text)] if stopped else []
        lines = []
        if names := plane.to_stop:
            lines.append(
                f"{', '.join(names)}: The API server, controller manager and scheduler will be stopped, and started "
                "again as soon as their etcd serves."
            )
        if names := [name for name in stopped if name not in plane.to_stop and name in plane.serving_at_end]:
            lines.append(f"{', '.join(names)}: The control plane, which an earlier run stopped, will be started.")
        if names := [name for name in plane.hosts if plane.follows_members(name)]:
            lines.append(
                f"{', '.join(names)}: If --etcd-servers differs from the members, it will be edited. "
                "Running API servers restart one at a time."
            )
        if names := plane.ended_by_retirement:
            lines.append(
                f"{', '.join(names)}: The API server will stop working, because it uses only the retired member. "
                "Take it out of the load balancer first."
            )
        for name in plane.serving_at_end:
            if fault := plane.known_fault(name):
                lines.append(
                    f"{name}: The control plane will not work yet. {fault} The run will end with commands that correct this."
                )
        return [("API", line) for line in lines]

    def remarks(self, run: Run) -> list[str]:
        """Return where Kubernetes is known not to work, because a result that is only about etcd would mislead."""
        plane = _control_plane_of(run)
        if plane is None or run.mode != "recovery":
            return []
        remarks = []
        for name in plane.serving_at_end:
            if fault := plane.known_fault(name):
                remarks.append(f"The Kubernetes control plane on {name} does not work yet. {fault}")
            elif not run.acts and API not in plane.surveyed(name).running:
                remarks.append(f"The Kubernetes API server on {name} is not running, although etcd serves.")
        if remarks and not run.acts:
            remarks.append(WorkLeft(f"To see what to do, run {invocation.name('checks')}."))
        return remarks

    def after_join(self, run: Run, host: str) -> list[Change]:
        """Return the changes that put a stacked control plane's manifests back, without waiting for its processes."""
        plane = _control_plane_of(run)
        if plane is None or host not in plane.hosts or not plane.is_stacked(host):
            return []
        return [change for change in plane.start([host]) if not isinstance(change, StartComponents)]

    def manual_tasks(self, run: Run) -> list[str]:
        """Return which clients the operator has to restart, and what is left of the hosts that are not members."""
        plane = _control_plane_of(run)
        bump = run.bump
        tasks = self.notes(run)
        if plane is None:
            if bump is None or bump.reason is Reason.NOTHING_LOST:
                return tasks
            if _has_kubernetes_data(run) and not run.hosts(Role.MASTERS):
                # A bump is a reason of its own for that restart.
                tasks.append(Lasting(_RESTART_API_SERVERS) if bump.amount else AfterLoss(_RESTART_API_SERVERS))
            return tasks
        if bump and bump.clients_to_restart:  # without `masters`, the run itself reports the result of the bump
            tasks.append(
                WithoutBump(f"{bump.task}\n{_RESTART_WATCHERS}" if run.inventory.masters else _RESTART_WATCHERS)
            )
        tasks += [task for name in plane.serving_at_end for task in plane.manual_tasks(name)]
        final = run.hosts(Role.FINAL_MEMBERS)
        absent = [name for name in run.inventory.host_names if name not in final]
        if absent and any(map(plane.is_stacked, plane.hosts)):
            tasks.append(
                f"These hosts have no member, and so no working API server: {', '.join(absent)}. Take them out of the load "
                "balancer until they have rejoined. If one is gone for good, delete its node:\n  kubectl delete node NAME"
            )
            tasks += _list_endpoint_tasks(plane, list(filter(run.inventory.consent.is_lost, absent)))
        if edited := plane.edited_endpoints():
            tasks.append(_KUBEADM_CONFIG.format(urls=", ".join(edited)))
        return tasks


def _list_endpoint_tasks(plane: ControlPlane, lost: list[str]) -> list[str]:
    """Return a task if the cluster's endpoint leads to a host that is declared lost."""
    try:
        return list(map(str, plane.check_endpoint(lost))) if lost else []
    except RemoteError:  # etcd is recovered, so this must not fail the run.
        return [f"Check that the control plane's endpoint does not lead to {', '.join(lost)}. It could not be read."]


def _has_kubernetes_data(run: Run) -> bool:
    snapshot = run.current_diagnosis.snapshot
    if snapshot is not None and snapshot.is_kubernetes:
        return True
    return any(facts.on_disk is not None and facts.on_disk.is_kubernetes for facts in run.reached.values())


def _control_plane_of(run: Run) -> ControlPlane | None:
    """Return the fixture; None if no host has an API server that uses this etcd."""
    if not run.hosts(Role.KUBERNETES):
        return None
    return ControlPlane(run)


def _hosts_without_manifest(run: Run) -> list[str]:
    """Return the masters, and the hosts of a stacked control plane, on which no API server of any platform was found."""
    is_stacked = any(name in run.reached for name in run.hosts(Role.KUBERNETES))
    hosts = []
    for name, facts in run.all_reached.items():
        if ControlPlaneHost.of(facts) is not None or name in run.hosts(Role.MASTERS):
            continue
        is_stacked_host = is_stacked and isinstance(facts, HostFacts) and facts.advisor.is_run_by_kubelet
        if name in run.inventory.master_names or is_stacked_host:
            hosts.append(name)
    return hosts
