"""The certificates that kubeadm has made for a node, besides etcd's own. No private key leaves its host."""

import base64
import posixpath
from collections.abc import Sequence
from dataclasses import dataclass

from requorum.common.shell import assign, call, shell_script
from requorum.hosts.facts.shell import WITHOUT_KEYS
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.runtime import FIND

HEALTHCHECK = "healthcheck-client"
API_SERVER = "apiserver-etcd-client"
CLIENTS = {HEALTHCHECK: "kube-etcd-healthcheck-client", API_SERVER: "kube-apiserver-etcd-client"}
"""The common name of each client certificate, by the name of its files."""

_OTHER = "other"
"""Marks a line about a certificate that kubeadm renews, but that has nothing to do with etcd."""

PREFIX = "kubeadm "
"""Every line of COMMAND's output begins with this."""

COMMAND = (
    FIND
    + WITHOUT_KEYS
    + shell_script("hosts/facts/pki/kubeadm_pki.sh")
    + assign(pki_line_prefix=PREFIX, pki_other_kind=_OTHER)
    + assign(healthcheck_client=HEALTHCHECK, api_server_client=API_SERVER)
    + call("print_kubeadm_pki", KUBEADM.directory, KUBEADM.parked_directory)
    + "\n"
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
        if kind == API_SERVER:
            # kubeadm keeps it with the API server's other files, one level above etcd's.
            return posixpath.join(posixpath.dirname(self.directory), kind)
        return posixpath.join(self.directory, kind)


def parse(lines: Sequence[str]) -> KubeadmPki | None:
    """Parse the lines that COMMAND has printed; None if there are none. Raises ValueError for a malformed line."""
    values = {}
    others = []
    for line in lines:
        name, _, rest = line.removeprefix(PREFIX).partition(" ")
        if name == _OTHER:
            encoded, _, path = rest.partition(" ")
            others.append((path, base64.b64decode(encoded, validate=True)))
        else:
            values[name] = rest
    if not values:
        return None  # kubeadm has not set up this host.
    unknown_names = values.keys() - {"directory", *CLIENTS}
    if unknown_names or "directory" not in values:
        raise ValueError(f"expected lines about kubeadm's certificates, found {', '.join(values)[:200]}")

    clients = []
    for kind in CLIENTS:
        if kind in values:  # A node without an API server has no line for that client.
            clients.append((kind, base64.b64decode(values[kind], validate=True)))
    return KubeadmPki(values["directory"], tuple(clients), tuple(others))
