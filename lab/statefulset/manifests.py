"""The Kubernetes objects that all flavours share."""

from lab.settings import Settings
from lab.statefulset.namespace import Document, document
from lab.statefulset.options import Options

TLS_SECRET = "etcd-tls"
ROOT_KEY = {"name": "etcd", "key": "etcd-root-password"}
"""The Secret and the key that hold root's password."""


class Manifest:
    """A StatefulSet named `etcd` and its headless Service, before they are created. Edit the attributes in place.

    Attributes:
        statefulset: the whole StatefulSet.
        spec: its specification.
        pod: the specification in its pod template.
        container: etcd's container.
        others: the objects that are created before it, beginning with the Service.
    """

    def __init__(self, options: Options, image: str, selector: dict[str, str], user: int) -> None:
        self.container: Document = {
            "name": "etcd",
            "image": image,
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            "env": [],
            "volumeMounts": [{"name": "data", "mountPath": options.layout.mount}],
        }
        self.pod: Document = {
            "automountServiceAccountToken": False,
            "securityContext": {"fsGroup": user},
            "containers": [self.container],
            "volumes": [],
        }
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
        self.spec: Document = {
            "serviceName": options.layout.service,
            "replicas": options.members,
            "podManagementPolicy": options.policy,
            "selector": {"matchLabels": selector},
            "template": {"metadata": {"labels": dict(selector)}, "spec": self.pod},
            "volumeClaimTemplates": [document("v1", "PersistentVolumeClaim", "data", spec=claim)],
        }
        self.statefulset = document("apps/v1", "StatefulSet", "etcd", spec=self.spec)
        service = {
            "clusterIP": "None",
            "publishNotReadyAddresses": True,
            "selector": selector,
            "ports": [{"name": "client", "port": 2379}, {"name": "peer", "port": 2380}],
        }
        self.others = [document("v1", "Service", options.layout.service, spec=service)]

    def set_env(self, **variables: str | Document) -> None:
        """Set variables of etcd's container. A dictionary is a `valueFrom`."""
        by_name = {entry["name"]: entry for entry in self.container["env"]}
        for name, value in variables.items():
            field = "value" if isinstance(value, str) else "valueFrom"
            by_name[name] = {"name": name, field: value}
        self.container["env"] = list(by_name.values())

    def mount_secret(self, volume: str, secret: str, path: str) -> None:
        """Mount a Secret in etcd's container."""
        self.pod["volumes"].append({"name": volume, "secret": {"secretName": secret, "defaultMode": 0o400}})
        self.container["volumeMounts"].append({"name": volume, "mountPath": path, "readOnly": True})


def run_as(user: int) -> Document:
    """Return the part of a security context that `restricted` accepts on either the pod or the container."""
    return {"runAsNonRoot": True, "runAsUser": user, "seccompProfile": {"type": "RuntimeDefault"}}


def member_settings(options: Options, name: str, domain: str) -> Settings:
    """Return a member's name and URLs. `name` refers to the variable that holds the pod's name."""
    scheme = options.scheme
    peers = [f"etcd-{member}={scheme}://etcd-{member}.{domain}:2380" for member in range(options.members)]
    return {
        "name": name,
        "listen-client-urls": f"{scheme}://0.0.0.0:2379",
        "listen-peer-urls": f"{scheme}://0.0.0.0:2380",
        "advertise-client-urls": f"{scheme}://{name}.{domain}:2379",
        "initial-advertise-peer-urls": f"{scheme}://{name}.{domain}:2380",
        "initial-cluster": ",".join(peers),
    }


def tls_settings(client_directory: str, peer_directory: str) -> Settings:
    """Return the settings for mutual TLS, given where TLS_SECRET is mounted."""
    settings = {}
    for prefix, directory in (("", client_directory), ("peer-", peer_directory)):
        settings[f"{prefix}cert-file"] = f"{directory}/cert.pem"
        settings[f"{prefix}key-file"] = f"{directory}/key.pem"
        settings[f"{prefix}trusted-ca-file"] = f"{directory}/ca.crt"
        settings[f"{prefix}client-cert-auth"] = "true"
    return settings
