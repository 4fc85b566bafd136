"""Look up the runtime that runs etcd on a host."""

from collections.abc import Callable

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts import service
from requorum.hosts.launchers.facts.runtime import RuntimeFacts
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.runtimes.base import Runtime
lazy from requorum.hosts.runtimes.compose.runtime import Compose
lazy from requorum.hosts.runtimes.container import Container
lazy from requorum.hosts.runtimes.data_only.runtime import DataOnlyContainer, DataOnlyProgram
lazy from requorum.hosts.runtimes.static_pod.kubeadm import KubeadmPod
lazy from requorum.hosts.runtimes.static_pod.runtime import StaticPod
lazy from requorum.hosts.runtimes.systemd import Systemd

RUNTIMES: dict[str, Callable[[], Runtime]] = {
    "service": lambda: Systemd(),
    "container": lambda: Container(),
    "compose": lambda: Compose(),
    "data-only": lambda: DataOnlyProgram(),
    "data-only-container": lambda: DataOnlyContainer(),
    "openshift": lambda: StaticPod(),
    "kubeadm": lambda: KubeadmPod(),
}
"""The runtimes by kind. The lambdas keep their imports lazy. Static pods are listed by their installer."""


def runtime_for(detected: RuntimeFacts) -> Runtime:
    kind: str = detected.profile.name if detected.kind == "static-pod" else detected.kind
    if kind == "data-only" and detected.image:
        kind = "data-only-container"
    return RUNTIMES[kind]()


def runtime_of(facts: HostFacts) -> Runtime:
    return runtime_for(facts.unit.runtime)


def parse_unit(output: str) -> Unit:
    """Parse the output of `requorum.hosts.launchers.facts.service.COMMAND` and attach the runtime. Raises ValueError."""
    return service.parse(output, runtime_for)
