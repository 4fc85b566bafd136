"""Look up the runtime that runs etcd on a host."""

from __future__ import annotations

from pkgutil import resolve_name

from requorum.facts.deployment.runtime import RuntimeFacts
from requorum.facts.host import HostFacts
from requorum.facts.machine import service
from requorum.facts.machine.service import Unit
from requorum.runtimes.base import Runtime

RUNTIMES = {
    "service": "requorum.runtimes.systemd:Systemd",
    "container": "requorum.runtimes.container:Container",
    "compose": "requorum.runtimes.compose.runtime:Compose",
    "data-only": "requorum.runtimes.data_only.runtime:DataOnlyProgram",
    "data-only-container": "requorum.runtimes.data_only.runtime:DataOnlyContainer",
    "openshift": "requorum.runtimes.static_pod.runtime:StaticPod",
    "kubeadm": "requorum.runtimes.static_pod.kubeadm:KubeadmPod",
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
    """Parse the output of `requorum.facts.machine.service.COMMAND` and attach the runtime. Raises ValueError."""
    return service.parse(output, runtime_for)
