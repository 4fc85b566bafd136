"""The client certificates that kubeadm's etcd CA has signed for a node. No private key leaves its host."""

from __future__ import annotations

import base64
import posixpath
from collections.abc import Sequence
from dataclasses import dataclass

from requorum.facts.containers.pod_profile import KUBEADM
from requorum.facts.deployment.runtime import FIND
from requorum.facts.pki.pem import WITHOUT_KEYS

HEALTHCHECK, API_SERVER = "healthcheck-client", "apiserver-etcd-client"
CLIENTS = {HEALTHCHECK: "kube-etcd-healthcheck-client", API_SERVER: "kube-apiserver-etcd-client"}
"""The common name of each client certificate, by the name of its files."""

PREFIX = "kubeadm "
"""Every line of COMMAND's output begins with this."""

COMMAND = (
    FIND
    + WITHOUT_KEYS
    + rf"""find_runtime
if implies_control_plane && [[ $etcd_peer_trusted_ca_file == /*/* ]]; then
  pki=${{etcd_peer_trusted_ca_file%/*}} clients=("${{etcd_peer_trusted_ca_file%/*}}/{HEALTHCHECK}")
  echo "{PREFIX}directory $pki"
  for manifest in {KUBEADM.directory} {KUBEADM.parked_directory}; do
    [ ! -f $manifest/kube-apiserver.yaml ] || clients[1]=${{pki%/*}}/{API_SERVER}
  done
  for client in "${{clients[@]}}"; do
    echo "{PREFIX}${{client##*/}} $([ ! -s "$client.key" ] || without_keys "$client.crt" | base64 -w0)"
  done
fi
"""
)


@dataclass(frozen=True, slots=True)
class KubeadmPki:
    """The directory of etcd's certificates on a kubeadm node. kubeadm copies the CA's key to every control plane node."""

    directory: str
    clients: tuple[tuple[str, bytes], ...] = ()
    """The kind and PEM of each client certificate that the node needs. The PEM is empty if it or its key is missing."""

    def stem(self, kind: str) -> str:
        """Return the path of a client's certificate and key, without `.crt` or `.key`."""
        return posixpath.join(posixpath.dirname(self.directory) if kind == API_SERVER else self.directory, kind)


def parse(lines: Sequence[str]) -> KubeadmPki | None:
    """Parse the lines that COMMAND has printed; None if there are none. Raises ValueError for a malformed line."""
    found = {name: rest for name, _, rest in (line.removeprefix(PREFIX).partition(" ") for line in lines)}
    if not found:
        return None
    if "directory" not in found or found.keys() - {"directory", *CLIENTS}:
        raise ValueError(f"expected lines about kubeadm's certificates, found {', '.join(found)[:200]}")

    clients = tuple((kind, base64.b64decode(found[kind], validate=True)) for kind in CLIENTS if kind in found)
    return KubeadmPki(found["directory"], clients)
