"""Changes on a control plane host: stopping and starting its static pods, and releasing the leases of ended processes."""

from dataclasses import dataclass

from requorum.common.parsing.urls import without_credentials
from requorum.common.shell import assign, call, shell_script
from requorum.hosts.changes.base import ClientChange
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.clients.kubernetes import api, manifest
from requorum.hosts.clients.kubernetes.facts import (
    DIRECTORIES,
    KUBELET,
    PIDS,
    ControlPlaneHost,
    manifest_path,
    parked_path,
)
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.launchers.containers.pod_profile import KUBEADM

_FUNCTIONS = shell_script("hosts/clients/kubernetes/components.sh") + DIRECTORIES + assign(kubelet_unit=KUBELET)
_NOTICE_SECONDS = 4
"""How long a kubelet gets to start a pod by itself. It takes about a second, unless the pod is in a back-off."""


@dataclass(frozen=True)
class StopComponents(ClientChange):
    """Park the manifests of control plane components, and end their processes.

    A kubelet that has not reached an API server since its start ignores a removed manifest, and would replace the processes.
    So it is restarted first. That leaves every container running.
    """

    components: tuple[str, ...]
    grace: int = 0
    """Seconds between SIGTERM and SIGKILL. The components have no state on disk, and without etcd they do not end in time."""
    not_planned = ("grace",)

    @property
    def seconds(self) -> float:
        return 60 + self.grace

    def describe(self) -> str:
        paths = " ".join(map(manifest_path, self.components))
        ended = f"end {', '.join(self.components)}"
        return f"mv {paths} {KUBEADM.parked_directory}/\nsystemctl try-restart {KUBELET}\n{ended}"

    def test(self) -> str:
        conditions = [f"[ ! -e {manifest_path(component)} ]" for component in self.components]
        conditions.append(f'[ -z "$({call("pids_of", *self.components)})" ]')
        return PIDS + " && ".join(conditions)

    def act(self) -> str:
        return _FUNCTIONS + call("stop_components", self.grace, *self.components)

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.stopped(self.components)) if state else facts


@dataclass(frozen=True)
class RestoreManifests(ClientChange):
    components: tuple[str, ...]

    def describe(self) -> str:
        return f"mv {' '.join(map(parked_path, self.components))} {KUBEADM.directory}/"

    def test(self) -> str:
        return " && ".join(f"[ -e {manifest_path(name)} ] && [ ! -e {parked_path(name)} ]" for name in self.components)

    def act(self) -> str:
        return _FUNCTIONS + call("restore_component_manifests", *self.components)

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.started(self.components)) if state else facts


@dataclass(frozen=True)
class StartComponents(ClientChange):
    """Make the kubelet start control plane components now, and wait for their processes, but not until they are ready.

    The kubelet is restarted if it does not act by itself. That ends a back-off, which lasts up to five minutes.
    """

    components: tuple[str, ...]
    can_run: bool = True
    """False if a component is known to exit at once. Its start is then left to the kubelet."""

    seconds = 90
    not_planned = ("can_run",)

    def describe(self) -> str:
        return f"systemctl restart {KUBELET}, unless it starts {', '.join(self.components)} at once"

    def test(self) -> str:
        if not self.can_run:
            return "true"
        return PIDS + " && ".join(f'[ -n "$(pids_of {name})" ]' for name in self.components)

    def act(self) -> str:
        return _FUNCTIONS + call("start_components", _NOTICE_SECONDS, *self.components)

    def after(self, facts: Facts) -> Facts:
        state = ControlPlaneHost.of(facts)
        return with_clients(facts, state.started(self.components)) if state else facts


@dataclass(frozen=True)
class EditServers(WriteFile):
    def describe(self) -> str:
        """Return the new value. A diff would redact it like every other argument."""
        return f"set {manifest.SERVERS}={self._servers} in {self.path}"

    def plan_values(self) -> dict[str, object]:
        return {"path": self.path, "servers": self._servers}

    @property
    def _servers(self) -> str:
        edited = manifest.parse(self.content)
        return without_credentials(",".join(edited.urls if edited else ()))


@dataclass(frozen=True)
class ReleaseLeases(ClientChange):
    """Release the leader leases of processes that have ended on this host. Their successors would wait 15 s for them.

    A lease is released only if it names this host, and its last renewal is older than both the present process and two
    renewal periods. All those times are from this host's clock. The request fails if the lease has changed since it was read.
    """

    components: tuple[str, ...]
    address: str
    port: int
    not_planned = ("address", "port")

    def describe(self) -> str:
        return f"release the leases of {', '.join(self.components)}, if an ended process of this host holds them"

    def script(self) -> str:
        functions = PIDS + shell_script("hosts/clients/kubernetes/release_leases.sh") + assign(leases_path=api.LEASES)
        return api.client(self.address, self.port) + functions + super().script()

    def test(self) -> str:
        return " && ".join(f"! is_abandoned {name}" for name in self.components)

    def act(self) -> str:
        return call("release_leases", *self.components)
