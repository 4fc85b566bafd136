"""The register of deployments, which is the only place where the core names their modules.

The plugin looks their classes up by name, and uses them through `ManagedCluster` and `RunHooks`.
"""

IMPLEMENTATIONS = {
    "hosts": "requorum.hosts.cluster:HostCluster",
    "statefulset": "requorum.statefulset.cluster:StatefulSetCluster",
    "k3s": "requorum.k3s.cluster:K3sCluster",
}
"""By the kind of the inventory. A run imports only its own."""


RUN_HOOKS = {"hosts": "requorum.hosts.plugin.run_hooks:HostRunHooks"}
"""By the kind of the inventory. Any other kind gets the defaults."""


OF_THE_RUN = {
    "cluster": "requorum.hosts.recovery.fixtures.cluster:Cluster",
    "former_clients": "requorum.hosts.recovery.fixtures.baseline:ClientBaselines",
    "authority": "requorum.hosts.procedures.registry:Authority",
    "v2": "requorum.hosts.procedures.registry:V2Store",
    "ansible": "requorum.hosts.clients.ansible.fixture:AnsibleGroup",
    "control_plane": "requorum.hosts.clients.kubernetes.fixture:ControlPlane",
    "flannel": "requorum.hosts.clients.flannel.fixture:FlannelHosts",
    "statefulset": "requorum.statefulset.fixture:StatefulSet",
    "servers": "requorum.k3s.internal:Servers",
    "masters": "requorum.hosts.clients.openshift.fixture:Masters",
}
"""The fixtures that are made from the run, each with its class."""

PRELOADED = ("requorum.api", "requorum.hosts.cluster")
"""What the checks of several clusters import once, before they fork."""
