"""Find an address that a kubeadm node has lost in the files of its control plane, and say how to replace it.

An address counts as lost only if the node's etcd has left it. That no interface has it is not enough, because of NAT.
"""

import posixpath
import re
from dataclasses import dataclass

from requorum.common.parsing.urls import host_of
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.wording import command, lines
from requorum.etcd.tls.certificates import is_address
from requorum.hosts.clients.kubernetes.facts import API, CONTROLLERS, KUBECONFIG, control_plane_of, manifest_path
from requorum.hosts.diagnosis.addresses import hosts_in, is_anywhere
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.pod_profile import KUBEADM

CODE = "kubernetes-old-address"
_ANNOTATION = "etcd.advertise-client-urls"
"""kubeadm finds the members by this annotation of etcd's pod. A recovery does not edit it."""
_HOME = KUBEADM.aside_directory


@dataclass(frozen=True, slots=True)
class OldAddress:
    old: str
    new: str
    files: tuple[str, ...]
    """The files that still have the old address, other than etcd's manifest."""
    is_in_annotation: bool


def find_old_address(facts: AnyFacts) -> OldAddress | None:
    """Return the address that the host's member has left, if the control plane still depends on it."""
    if not isinstance(facts, HostFacts):
        return None
    advertised = hosts_in((*facts.conf.peer_urls, *facts.conf.client_urls))
    own = [host for host in advertised if host in facts.machine.addresses]
    if not own:
        return None
    # Once the member has moved, only the annotation still shows where it was.
    annotated: set[str] = set()
    for text in facts.conf.texts.values():
        for urls in re.findall(rf"{re.escape(_ANNOTATION)}: *[\"']?([^\s\"']+)", text):
            annotated.update(map(host_of, urls.split(",")))
    former = annotated | (facts.move.former if facts.move else set())

    state = control_plane_of(facts)
    for old in sorted(former.difference(advertised, facts.machine.addresses)):
        if not is_address(old) or is_anywhere(old):
            continue
        files = [path for path, address in state.addresses_in_files if address == old]
        if old in state.config.own_addresses:
            files.insert(0, manifest_path(API))
        if any(path.startswith(_HOME) for path in files):
            return OldAddress(old, own[0], tuple(dict.fromkeys(files)), old in annotated)
    return None


def check_address(facts: AnyFacts) -> list[Problem]:
    """Return a problem if the control plane has the old address. Its remedy has the commands that replace it."""
    address = find_old_address(facts)
    if address is None:
        return []
    summary = f"The control plane cannot work, because its files still have the old address {address.old}."
    state = control_plane_of(facts)
    lacks_name = bool(state.serving_names) and address.new not in state.serving_names

    commands = []
    # The controllers read their kubeconfigs only when they start. Without a manifest, the kubelet ends them.
    controllers = [component for component in CONTROLLERS if component in state.components]
    commands += [f"mv {manifest_path(component)} {_HOME}/" for component in controllers]
    substitution = rf"s/\b{re.escape(address.old)}\b/{address.new}/g"
    commands.append(sh(t"sed -i '{substitution:raw}' {address.files:words}"))
    if address.is_in_annotation:
        commands.append(f"sed -i '/{_ANNOTATION}/{substitution}' {KUBEADM.manifest}")
    if lacks_name and state.can_kubeadm_sign:
        commands += _list_certificate_commands(state.config.certificate, state.serving_names, address)
    commands.append("systemctl restart kubelet")
    if controllers:
        commands.append(f"timeout 300 sh -c 'while pidof {' '.join(controllers)}; do sleep 1; done' > /dev/null")
        commands += [f"mv {_HOME}/{component}.yaml {KUBEADM.directory}/" for component in controllers]

    certificate = ""
    if lacks_name and not state.can_kubeadm_sign:
        certificate = f"First have your CA issue {state.config.certificate} again, with {address.new} among its names."
    restart = "These commands restart etcd and the control plane, so run them on one host at a time."
    elsewhere = "If a load balancer, a DNS record or a hosts file has the old address, correct that too."
    if KUBECONFIG in address.files:
        elsewhere = lines(
            "The old address is also the cluster's endpoint. Replace it in every other kubeconfig, including kubelet.conf "
            "on the other nodes, and in these ConfigMaps:",
            command("kubectl -n kube-system edit configmap kubeadm-config kube-proxy"),
            command("kubectl -n kube-public edit configmap cluster-info"),
        )
    remedy = lines(certificate, restart, f"On {facts.name}, as root:", *map(command, commands), elsewhere)
    return [Problem(CODE, facts.name, summary, remedy)]


def _list_certificate_commands(path: str, names: frozenset[str], address: OldAddress) -> list[str]:
    """Return the commands that issue the API server's certificate again, with every name but the old address."""
    directory = posixpath.dirname(path)
    kept = ",".join(sorted(names - {address.old}))
    options = [f"--cert-dir={directory}", f"--apiserver-advertise-address={address.new}"]
    options.append(f"--apiserver-cert-extra-sans={kept}")
    return [
        sh(t"mv --backup=numbered {directory}/apiserver.{{crt,key}} {_HOME:raw}/"),
        # Without a version, kubeadm would ask the internet for one.
        sh(t'kubeadm init phase certs apiserver --kubernetes-version="$(kubeadm version -o short)" {options:words}'),
    ]
