"""Shell snippets and parsers for querying an API server on its own host, with curl and the administrator's certificate.

The kubeconfig's own address is not used: it is usually a load balancer, which would hide the API server that fails.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.shell import assign, call, shell_script
from requorum.hosts.clients.kubernetes.facts import DIRECTORIES, KUBECONFIG

NAMESPACE = "kube-system"
"""Where the test object is written. Admission webhooks, whose pods may be down, normally leave this namespace out."""
_LEASE_NAMESPACES = "/apis/coordination.k8s.io/v1/namespaces"
LEASES = f"{_LEASE_NAMESPACES}/{NAMESPACE}/leases"

_NAME = "kubernetes.default.svc"
"""A name in every API server's certificate."""


def client(address: str, port: int) -> str:
    """Return the shell functions `request PATH CURL-ARGUMENTS...` and `api METHOD PATH CURL-ARGUMENTS...`.

    `api` prints the response, or the error, and fails unless the status is 2xx. The credentials are in files that are deleted
    while they are still empty, so nothing is left of them if the script is killed.
    """
    if ":" in address:
        address = f"[{address}]"
    return (
        shell_script("hosts/clients/kubernetes/api.sh")
        + assign(api_name=_NAME, api_address=address, api_port=port)
        + call("load_api_credentials", KUBECONFIG)
        + "\n"
    )


_CHECKS = shell_script("hosts/clients/kubernetes/api_checks.sh")


def ready_command(seconds: int) -> str:
    """Return a command that fails, with the checks that fail, unless the API server is ready within this time."""
    return _CHECKS + call("wait_until_api_is_ready", seconds)


WRITE = _CHECKS + call("check_api_write", NAMESPACE)
"""Creates a ConfigMap, waits for it in the watch cache, and deletes it. One that a killed run has left fails one attempt.

If an admission webhook refuses it, an empty webhook configuration takes its place. No webhook is ever called for those.
"""


@dataclass(frozen=True, slots=True)
class Lease:
    holder: str
    """HOST_UUID; empty if the lease is free or could not be read."""
    renewed: str
    """The time of the last renewal, by the holder's clock."""


def leases_command(components: Iterable[str]) -> str:
    """Return the command whose output `parse_leases` reads. It leaves out a component that elects no leader."""
    return (
        shell_script("hosts/clients/kubernetes/leases.sh")
        + DIRECTORIES
        + assign(lease_namespaces=_LEASE_NAMESPACES, default_namespace=NAMESPACE)
        + call("print_leases", *components)
    )


def parse_leases(output: str) -> dict[str, Lease]:
    """Return the lease of each component in the output of `leases_command`. Raises ValueError."""
    rows = (line.split(" ") for line in output.splitlines())
    return {name: Lease(holder.strip("-"), renewed.strip("-")) for name, holder, renewed in rows}
