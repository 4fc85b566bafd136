"""Read from etcd the OpenShift add-ons that list etcd endpoints, and the API servers' leases. Neither is edited.

Source: openshift-ansible 3.11, roles openshift_service_catalog, calico and nuage_master. Objects are stored as protobuf
or JSON. Their URLs are plain text in both, unless the API server encrypts its data.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from requorum.common.shell import call, shell_script
from requorum.hosts.facts.shell import CTL


@dataclass(frozen=True, slots=True)
class Addon:
    name: str
    key: str
    """Its key in etcd, below the API server's prefix."""
    remedy: str
    """How to correct its endpoints."""

    def disagreement(self, named: set[str], wanted: set[str]) -> str:
        """Return how the hosts that it lists differ from the members' hosts, with the remedy; empty if they agree."""
        findings = [f"It lists {host}, which is not a member." for host in sorted(named - wanted)]
        findings += [f"It does not list the member on {host}." for host in sorted(wanted - named)]
        if not named:
            findings = ["Its endpoints cannot be read from etcd."]
        return f"Check the etcd endpoints of {self.name}. {' '.join(findings)}\n{self.remedy}" if findings else ""


ADDONS = (
    Addon(
        "the service catalog (DaemonSet kube-service-catalog/apiserver)",
        "daemonsets/kube-service-catalog/apiserver",
        "Correct the value of --etcd-servers:\noc -n kube-service-catalog edit daemonset apiserver",
    ),
    Addon(
        "Calico (ConfigMap kube-system/calico-config)",
        "configmaps/kube-system/calico-config",
        "Correct etcd_endpoints:\noc -n kube-system edit configmap calico-config\n"
        "Then delete the calico-node and calico-kube-controllers pods, one at a time.",
    ),
    Addon(
        "Nuage (ConfigMap kube-system/nuage-master-config)",
        "configmaps/kube-system/nuage-master-config",
        "Correct etcdClientConfig.urls:\noc -n kube-system edit configmap nuage-master-config\n"
        "Then delete the nuage-master-config pods, one at a time.",
    ),
)


@dataclass(frozen=True, slots=True)
class AddonEndpoints:
    """The URLs in each add-on that is installed, and the addresses of the API servers that have a current lease."""

    urls: Mapping[Addon, tuple[str, ...]]
    leases: tuple[str, ...]


def command(prefix: str) -> str:
    """Return the command whose output `parse` reads. It prints only URLs. `prefix` is the API server's prefix in etcd."""
    lines = [CTL + shell_script("hosts/clients/openshift/addons.sh")]
    for number, addon in enumerate(ADDONS):
        lines.append(call("print_addon_urls", number, f"/{prefix}/{addon.key}") + " || exit")
    lines.append(call("print_master_leases", f"/{prefix}/masterleases/"))
    return "\n".join(lines)


def parse(output: str) -> AddonEndpoints:
    """Parse the output of `command`. Raises ValueError if it is malformed."""
    urls: dict[Addon, tuple[str, ...]] = {}
    leases: list[str] = []
    try:
        for line in output.splitlines():
            kind, number, *url = line.split(" ")
            if kind == "lease" and not url:
                leases.append(number)
                continue
            addon = ADDONS[int(number)]
            if kind == "there" and not url:
                urls[addon] = ()
            elif kind == "url" and len(url) == 1:
                urls[addon] += (url[0],)
            else:
                raise ValueError(f"it begins with {kind!r}")
    except (ValueError, IndexError, KeyError) as error:
        raise ValueError(f"expected URLs and leases, found {output[:200]!r} ({error})") from None
    return AddonEndpoints(urls, tuple(leases))
