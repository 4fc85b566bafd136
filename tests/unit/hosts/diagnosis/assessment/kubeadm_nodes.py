"""Facts of kubeadm nodes, with and without data."""

from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from tests.unit.builders import conf, names
from tests.unit.hosts.diagnosis.assessment.two_clusters import new
from tests.unit.pods import pod_unit


def kubeadm(facts: HostFacts, version: str = "3.5.16") -> HostFacts:
    """Return the host as a kubeadm node, which lists the members that existed when it joined."""
    n = names(0, 1, 2).index(facts.name)
    unit = pod_unit(KUBEADM.manifest, state="active/running" if facts.processes else "failed/failed", profile=KUBEADM)
    machine = replace(facts.machine, etcd_version=version, etcdctl_version=version)
    return replace(facts, unit=unit, machine=machine, conf=conf(n, range(n + 1)))


def bare(revision: int = 300) -> DataDir:
    return replace(new(0, [0], revision=revision), is_kubernetes=True, is_bare_control_plane=True)
