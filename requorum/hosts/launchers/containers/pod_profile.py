"""Where each installer keeps etcd's static pod, and which service runs it."""

from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class PodProfile:
    name: Literal["openshift", "kubeadm"]
    directory: str
    """The manifest directory. The kubelet runs every file in it whose name does not start with a dot."""
    parked_directory: str
    """Where Requorum moves a manifest to stop its pod: outside `directory`, but on the same file system."""
    aside_directory: str
    """Where an operator keeps the manifest of a stopped pod. A manifest there is not a fence."""
    node_units: tuple[str, ...]

    @property
    def manifest(self) -> str:
        """The path of etcd's manifest while the pod is meant to run."""
        return f"{self.directory}/etcd.yaml"

    @property
    def parked(self) -> str:
        """The path of etcd's manifest while Requorum has stopped the pod."""
        return f"{self.parked_directory}/etcd.yaml"

    @property
    def aside(self) -> str:
        """The path of etcd's manifest while an operator has stopped the pod."""
        return f"{self.aside_directory}/etcd.yaml"

    @property
    def places(self) -> tuple[str, str, str]:
        """Every path at which etcd's manifest is looked for, in that order."""
        return self.manifest, self.parked, self.aside


OPENSHIFT = PodProfile(
    "openshift",
    "/etc/origin/node/pods",
    "/etc/origin/node/pods-stopped-requorum",
    "/etc/origin/node/pods-stopped",
    ("atomic-openshift-node.service", "origin-node.service"),
)
KUBEADM = PodProfile(
    "kubeadm",
    "/etc/kubernetes/manifests",
    "/etc/kubernetes/manifests-stopped-requorum",
    "/etc/kubernetes",
    ("kubelet.service",),
)
