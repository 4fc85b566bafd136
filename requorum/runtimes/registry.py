"""Look up the runtime that runs etcd on a host."""

from __future__ import annotations

from collections.abc import Mapping

from requorum.facts.deployment.runtime import RuntimeFacts
from requorum.facts.host import HostFacts
from requorum.facts.machine import service
from requorum.facts.machine.service import Unit
from requorum.runtimes.base import Runtime
from requorum.runtimes.compose.runtime import Compose
from requorum.runtimes.container import Container
from requorum.runtimes.static_pod.kubeadm import KubeadmPod
from requorum.runtimes.static_pod.runtime import StaticPod
from requorum.runtimes.systemd import Systemd

RUNTIMES: Mapping[str, Runtime] = {
    "service": Systemd(),
    "container": Container(),
    "compose": Compose(),
    "openshift": StaticPod(),
    "kubeadm": KubeadmPod(),
}
"""The runtimes by kind. Static pods are listed by their installer."""


def runtime_for(detected: RuntimeFacts) -> Runtime:
    return RUNTIMES[detected.profile.name if detected.kind == "static-pod" else detected.kind]


def runtime_of(facts: HostFacts) -> Runtime:
    return runtime_for(facts.unit.runtime)


def parse_unit(output: str) -> Unit:
    """Parse the output of `requorum.facts.machine.service.COMMAND` and attach the runtime. Raises ValueError."""
    return service.parse(output, runtime_for)
