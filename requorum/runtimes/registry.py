"""Look up the runtime that runs etcd on a host."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from requorum.facts import service
from requorum.facts.host import HostFacts
from requorum.facts.pod_profile import KUBEADM
from requorum.facts.runtime import Kind
from requorum.facts.service import Unit
from requorum.runtimes.base import Runtime
from requorum.runtimes.container import Container
from requorum.runtimes.static_pod.kubeadm import KubeadmPod
from requorum.runtimes.static_pod.runtime import StaticPod
from requorum.runtimes.systemd import Systemd

RUNTIMES: Mapping[Kind, Runtime] = {"service": Systemd(), "container": Container(), "static-pod": StaticPod()}


def runtime_for(unit: Unit) -> Runtime:
    """Return the runtime that was detected in a unit's facts."""
    is_kubeadm = unit.runtime.kind == "static-pod" and unit.runtime.profile == KUBEADM
    return KubeadmPod() if is_kubeadm else RUNTIMES[unit.runtime.kind]


def runtime_of(facts: HostFacts) -> Runtime:
    """Return the runtime of a host."""
    return runtime_for(facts.unit)


def with_advisor(unit: Unit) -> Unit:
    """Return a unit's facts with their runtime attached, so that the diagnosis can ask it for advice."""
    return replace(unit, advisor=runtime_for(unit))


def parse_unit(output: str) -> Unit:
    """Parse the output of `requorum.facts.service.COMMAND` and attach the runtime. Raises ValueError."""
    return with_advisor(service.parse(output, RUNTIMES))
