"""Facts of a host whose etcd is kubeadm's pod."""

from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from tests.unit.kubeadm_manifest import HOME, MANIFEST, parsed
from tests.unit.pods import pod_unit


def as_pod(facts: HostFacts, text: str = MANIFEST, *, at: str = HOME, node: str = "active") -> HostFacts:
    state = "active/running" if facts.processes else "inactive/manifest moved out"
    unit = pod_unit(at, state=state, node=node, pod=Pod(manifest.parse(text, HOME)), profile=KUBEADM)
    return replace(facts, unit=replace(unit, exec_start="etcd"))


def configured(facts: HostFacts, text: str = MANIFEST, **more: str) -> HostFacts:
    return replace(as_pod(facts, text, **more), conf=parsed(text))
