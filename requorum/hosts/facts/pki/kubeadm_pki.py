"""The certificates that kubeadm has made for a node, besides etcd's own. No private key leaves its host."""

from __future__ import annotations

import base64
import posixpath
from collections.abc import Sequence
from dataclasses import dataclass

from requorum.hosts.facts.pki.pem import WITHOUT_KEYS
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.runtime import FIND

HEALTHCHECK, API_SERVER = "healthcheck-client", "apiserver-etcd-client"
CLIENTS = {HEALTHCHECK: "kube-etcd-healthcheck-client", API_SERVER: "kube-apiserver-etcd-client"}
"""The common name of each client certificate, by the name of its files."""

_OTHER = "other"
_CERTIFICATES = "{apiserver,apiserver-kubelet-client,front-proxy-client}.crt"
_KUBECONFIGS = "/etc/kubernetes/{admin,super-admin,controller-manager,scheduler}.conf"
"""With `_CERTIFICATES`, what `kubeadm certs renew all` renews besides etcd's certificates."""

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
  for path in "${{pki%/*}}"/{_CERTIFICATES}; do
    [ ! -s "$path" ] || echo "{PREFIX}{_OTHER} $(without_keys "$path" | base64 -w0) $path"
  done
  for path in {_KUBECONFIGS}; do
    [ ! -s "$path" ] || sed -nE 's,^[ -]*client-certificate-data: *"?([A-Za-z0-9+/=]+).*,\1,p' "$path" | while read -r data; do
      echo "{PREFIX}{_OTHER} $(base64 -d <<< "$data" 2>/dev/null | without_keys - | base64 -w0) $path"
    done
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
    others: tuple[tuple[str, bytes], ...] = ()
    """The path and PEM of the control plane's other certificates, including those in its kubeconfigs."""

    def stem(self, kind: str) -> str:
        """Return the path of a client's certificate and key, without `.crt` or `.key`."""
        return posixpath.join(posixpath.dirname(self.directory) if kind == API_SERVER else self.directory, kind)


def parse(lines: Sequence[str]) -> KubeadmPki | None:
    """Parse the lines that COMMAND has printed; None if there are none. Raises ValueError for a malformed line."""
    found = {}
    others = []
    for line in lines:
        name, _, rest = line.removeprefix(PREFIX).partition(" ")
        if name == _OTHER:
            encoded, _, path = rest.partition(" ")
            others.append((path, base64.b64decode(encoded, validate=True)))
        else:
            found[name] = rest
    if not found:
        return None
    if "directory" not in found or found.keys() - {"directory", *CLIENTS}:
        raise ValueError(f"expected lines about kubeadm's certificates, found {', '.join(found)[:200]}")

    clients = tuple((kind, base64.b64decode(found[kind], validate=True)) for kind in CLIENTS if kind in found)
    return KubeadmPki(found["directory"], clients, tuple(others))
