"""Find the files from which kubeadm can rebuild a control plane, by the flags in its manifests."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from shlex import join

from requorum.common.parsing.pod_manifest import root_of, volumes_of
from requorum.common.parsing.yaml_nodes import child, items
from requorum.etcd.config.model import host_path
from requorum.hosts.clients.kubernetes import facts
from requorum.hosts.clients.kubernetes.manifest import flag_values
from requorum.hosts.launchers.facts import config_files
from requorum.inventory import Inventory
from requorum.remote import Remote
from requorum.remote.probes.files import parse_files

NOT_FOUND = "Kubernetes' CAs and keys, which are saved only from kubeadm nodes under etcd.hosts or masters."
_CA_FLAGS = ("--client-ca-file", "--requestheader-client-ca-file", "--cluster-signing-cert-file", "--root-ca-file")
_TOKEN_FLAGS = tuple(f"--service-account-{name}-file" for name in ("key", "signing-key", "private-key"))
_OTHER_FLAGS = ("--cluster-signing-key-file", "--etcd-cafile", "--etcd-certfile", "--etcd-keyfile")


@dataclass
class ControlPlaneFiles:
    saved: list[str] = field(default_factory=list)
    withheld: list[str] = field(default_factory=list)
    """The keys for encryption at rest, of which an unencrypted backup must have no copy."""
    needs: list[str] = field(default_factory=list)


def find_files(remote: Remote, inventory: Inventory, *, is_encrypted: bool) -> ControlPlaneFiles:
    """Return no files unless the host has an API server of this etcd. Raises RemoteError and ValueError."""
    files = ControlPlaneFiles()
    command = facts.LISTED_COMMAND if remote.name in inventory.master_names else facts.COMMAND
    plane = facts.parse(remote.run(command).stdout)
    if plane is None or not plane.in_use:
        return files
    places = [facts.manifest_path(name) for name in plane.active]
    places += [facts.parked_path(name) for name in plane.pending_restarts if name not in plane.active]
    manifests = parse_files(remote.run(config_files.command(places)).stdout).texts
    at_rest = _find_paths(manifests, "--encryption-provider-config")
    authorities = _find_paths(manifests, *_CA_FLAGS)
    if remote.name in inventory.host_names:  # The key of an external etcd's CA belongs on etcd's hosts.
        authorities += _find_paths(manifests, "--etcd-cafile")
    ca_keys = [path.removesuffix(".crt") + ".key" for path in authorities if path.endswith(".crt")]
    wanted = sorted({*places, *authorities, *ca_keys, *at_rest, *_find_paths(manifests, *_TOKEN_FLAGS, *_OTHER_FLAGS)})
    readable = remote.run(f'for at in {join(wanted)}; do [[ -f $at && -r $at ]] && echo "$at"; done').stdout
    for path in wanted:
        if path not in readable.splitlines():
            cause = ", as with an external CA" if path in ca_keys else ""
            files.needs.append(f"{path}, which is missing or unreadable{cause}.")
        elif path in at_rest and not is_encrypted:
            files.withheld.append(path)
            files.needs.append(f"{path}. The Secrets depend on it, and only an encrypted backup includes it.")
        else:
            files.saved.append(path)
    if at_rest and remote.run(f"grep -qE '^[^#]*\\bkms\"? *:' -- {join(at_rest)}").exit == 0:
        files.needs.append("The API server's KMS, on which the Secrets also depend.")
    return files


def _find_paths(manifests: Mapping[str, str], *flags: str) -> list[str]:
    """Return the files that these flags name, by their paths on the host. Raises ValueError."""
    paths = []
    for place, text in manifests.items():
        root = root_of(text, place)
        containers = items(child(root, "spec", "containers"))
        volumes = [volume for container in containers for volume in volumes_of(root, container, place)]
        for flag in flags:
            paths += [host_path(value, volumes) or value for value in flag_values(text, flag)]
    return paths
