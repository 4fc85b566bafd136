"""Find out whether the address at which kubectl and the nodes reach the API leads to a host that leaves.

Without a load balancer, kubeadm's `controlPlaneEndpoint` is often the first node. Only the hosts that stay are asked, because
each control plane host may resolve the endpoint's name to itself.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.common.shell import call, shell_script
from requorum.common.wording import command, lines
from requorum.etcd.tls.certificates import is_address
from requorum.hosts.clients.kubernetes import api
from requorum.hosts.clients.kubernetes.facts import KUBECONFIG, ControlPlaneHost

_KUBELET_CONFIG = "/etc/kubernetes/kubelet.conf"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The cluster's endpoint, as one file or ConfigMap has it."""

    place: str
    """The path of a kubeconfig, or the name of a ConfigMap."""
    written: str
    """A name or an address, usually with a port."""
    addresses: frozenset[str]
    """What the host resolves it to; empty if that has failed."""

    @property
    def host(self) -> str:
        return host_of(f"https://{self.written}")

    def leads_to(self, names: Collection[str]) -> bool:
        """Return whether it leads to a host with these names and addresses. One of several addresses is enough."""
        return not (self.addresses or frozenset({self.host})).isdisjoint(names)


def read_command(state: ControlPlaneHost) -> str:
    """Return the command whose output `parse` reads. It may wait for DNS, so it is not part of the survey."""
    return (
        "#: read the control plane's endpoint\n"
        + api.client(state.config.address, state.config.port)
        + shell_script("hosts/clients/kubernetes/endpoint.sh")
        + call("print_endpoints", KUBECONFIG, _KUBELET_CONFIG)
    )


def parse(output: str) -> list[Endpoint]:
    """Parse the output of `read_command`. Raises ValueError."""
    endpoints = []
    for line in output.splitlines():
        place, written, *addresses = line.split()
        endpoints.append(Endpoint(place, written, frozenset(addresses)))
    return endpoints


def check_leads_elsewhere(host: str, names: Collection[str], endpoints: Iterable[Endpoint]) -> list[Problem]:
    """Return a problem for each endpoint that leads to a host, which has these names and addresses."""
    uses: dict[str, list[Endpoint]] = {}
    for endpoint in endpoints:
        if endpoint.leads_to(names):
            uses.setdefault(endpoint.written, []).append(endpoint)

    problems = []
    for written, same in uses.items():
        places = ", ".join(dict.fromkeys(endpoint.place for endpoint in same))
        summary = (
            f"The control plane's endpoint, {written}, leads to this host. Without its member, kubectl and the nodes "
            f"cannot reach the API there. The endpoint is set in {places}."
        )
        problems.append(Problem("retire-api-endpoint", host, summary, _advise_move(same[0].host)))
    return problems


def _advise_move(endpoint_host: str) -> str:
    if not is_address(endpoint_host):
        return (
            f"Point {endpoint_host} only at control plane hosts that stay, or at a load balancer. Change it in DNS and "
            "in each node's /etc/hosts."
        )
    return lines(
        f"If {endpoint_host} is a floating address, move it to a control plane host that stays. Otherwise, put an address "
        "of such a host in its place: in every kubeconfig, including each node's kubelet.conf, and in these ConfigMaps. "
        "Then restart the kubelets and kube-proxy.",
        command("kubectl -n kube-system edit configmap kubeadm-config kube-proxy"),
        command("kubectl -n kube-public edit configmap cluster-info"),
    )
