"""etcd in a StatefulSet, on a lab of the `statefulset` topology. Each cluster has its own namespace.

Example:
    etcd = deploy(Namespace.create(Lab.attach("lab"), "trial"), Options(flavour="bitnami-old", tls=True))
    etcd.fill(keys=100)
    faults.empty_volume(etcd, 2)
    etcd.wait_down(2)
    etcd.namespace.delete()
"""

from lab.statefulset.deployment import deploy
from lab.statefulset.etcd import Etcd
from lab.statefulset.load import find_lost_writes, writing
from lab.statefulset.manifests import Manifest
from lab.statefulset.namespace import Namespace
from lab.statefulset.options import FLAVOURS, PASSWORD, Options
from lab.workloads import TOOLS_IMAGE

__all__ = [
    "FLAVOURS",
    "PASSWORD",
    "TOOLS_IMAGE",
    "Etcd",
    "Manifest",
    "Namespace",
    "Options",
    "deploy",
    "find_lost_writes",
    "writing",
]
