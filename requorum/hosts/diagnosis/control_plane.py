"""How an operator restarts the control plane of a kubeadm node, and renews its certificates."""

import posixpath

from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.hosts.facts.pki.kubeadm_pki import KubeadmPki

_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


def restart_command(*components: str) -> str:
    """Return the command that ends these static pods, which the kubelet then starts again.

    Other clusters' control planes may run on the node as workloads. They have their own network.
    """
    return f"pkill -f '^[^ ]*({'|'.join(components)}) ' --ns 1 --nslist net"


def advise_renewal(pki: KubeadmPki | None) -> str:
    """Return the commands that renew a control plane's certificates, and make its pods and kubectl use them.

    Args:
        pki: The node's files, if those of etcd are to stay. kubeadm would write them without an intermediate CA.
    """
    renew = "kubeadm certs renew all"
    if pki and pki.others:
        names = dict.fromkeys(posixpath.basename(path).removesuffix(".crt") for path, _ in pki.others)
        renew = sh(t"for name in {names:words}; do kubeadm certs renew $name; done")
    return lines(
        "As root, on one host at a time, renew the certificates and restart the control plane:",
        command(renew),
        # The kubelet's restart ends the back-off of a pod that has been failing.
        command(f"{restart_command(*_COMPONENTS)}; systemctl restart kubelet"),
        "Then replace each copy of admin.conf that kubectl uses, such as root's:",
        command("install -D -m 600 --backup=numbered /etc/kubernetes/admin.conf ~/.kube/config"),
    )
