"""Look up the runtime that runs etcd on a host."""

from pkgutil import resolve_name

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts import service
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.runtimes.base import Runtime

RUNTIMES = {
    "service": "requorum.hosts.runtimes.systemd:Systemd",
    "container": "requorum.hosts.runtimes.container:Container",
    "compose": "requorum.hosts.runtimes.compose.runtime:Compose",
    "data-only": "requorum.hosts.runtimes.data_only.runtime:DataOnlyProgram",
    "data-only-container": "requorum.hosts.runtimes.data_only.runtime:DataOnlyContainer",
    "openshift": "requorum.hosts.runtimes.static_pod.runtime:StaticPod",
    "kubeadm": "requorum.hosts.runtimes.static_pod.kubeadm:KubeadmPod",
}
"""The runtimes by kind, each imported on use. Static pods are listed by their installer."""


def runtime_for(detected: RuntimeFacts) -> Runtime:
    kind: str = detected.profile.name if detected.kind == "static-pod" else detected.kind
    if kind == "data-only" and detected.image:
        kind = "data-only-container"
    runtime: Runtime = resolve_name(RUNTIMES[kind])()
    return runtime


def runtime_of(facts: HostFacts) -> Runtime:
    return runtime_for(facts.unit.runtime)


def parse_unit(output: str) -> Unit:
    """Parse the output of `requorum.hosts.launchers.facts.service.COMMAND` and attach the runtime. Raises ValueError."""
    return service.parse(output, runtime_for)
