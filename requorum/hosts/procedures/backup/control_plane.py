"""Find the files from which kubeadm can rebuild a control plane, by its manifests.

Invariant: every file of the host that a manifest names, except a log, is either saved or listed among the needs.
"""

import posixpath
import re
from collections.abc import Iterable, Mapping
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
_CA_FLAGS = "client-ca-file|requestheader-client-ca-file|cluster-signing-cert-file|root-ca-file"
_OUTPUT_FLAGS = "audit-log-path|log-file|.*-dir"
_NESTING_FLAGS = "admission-control-config-file|authorization-config|egress-selector-config-file"
"""Their files name further files, without which the API server does not start."""
_OWN_FLAGS = "|".join(
    (
        ".*-ca-file",
        "(cluster-signing|service-account|etcd|tls|kubelet|proxy-client)-.*",
        "(authentication-|authorization-)?kubeconfig",
        "config|audit-policy-file|authentication-config|tracing-config-file",
        _NESTING_FLAGS,
    )
)
"""Their files grant no more than the CAs' keys do, which every backup has. Any other may have another system's login."""
_REFERENCE = r"""(path|kubeConfigFile|caBundle|clientKey|clientCert)"?: *["']?[^ "',}]+"""


@dataclass
class ControlPlaneFiles:
    saved: list[str] = field(default_factory=list)
    withheld: list[str] = field(default_factory=list)
    """The keys for encryption at rest and other possible secrets, of which an unencrypted backup must have no copy."""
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
    manifests = _parse_manifests(parse_files(remote.run(config_files.command(places)).stdout).texts)

    at_rest = _find_paths(manifests, "encryption-provider-config")
    authorities = _find_paths(manifests, _CA_FLAGS)
    if remote.name in inventory.host_names:  # The key of an external etcd's CA belongs on etcd's hosts.
        authorities |= _find_paths(manifests, "etcd-cafile")
    ca_keys = {path.removesuffix(".crt") + ".key" for path in authorities if path.endswith(".crt")}
    own = {*places, *ca_keys, *_find_paths(manifests, _OWN_FLAGS)}
    outputs = _find_paths(manifests, _OUTPUT_FLAGS)
    named = (own | _find_paths(manifests, ".*") | _find_nested(remote, manifests)) - outputs
    mounted = {posixpath.normpath(source) for manifest in manifests for source, _ in manifest.volumes} - outputs

    regular = _select(remote, named | mounted, "-f $at")
    readable = _select(remote, regular, "-r $at")
    # Most volumes are directories, which have only the files that are named, or the system's certificates.
    for path in sorted(named | regular):
        if path not in readable:
            cause = ", as with an external CA" if path in ca_keys else ""
            files.needs.append(f"{path}, which is missing or unreadable{cause}.")
        elif is_encrypted or (path in own and path not in at_rest):
            files.saved.append(path)
        else:
            reason = "The Secrets depend on it" if path in at_rest else "It may contain credentials"
            files.withheld.append(path)
            files.needs.append(f"{path}. {reason}, and only an encrypted backup includes it.")
    if at_rest and remote.run(f"grep -qE '^[^#]*\\bkms\"? *:' -- {join(sorted(at_rest))}").exit == 0:
        files.needs.append("The API server's KMS, on which the Secrets also depend.")
    return files


@dataclass(frozen=True)
class _Manifest:
    text: str
    volumes: list[tuple[str, str]]
    """The paths of the host that its containers mount, each with its path there."""

    def find_paths(self, flags: str) -> list[str]:
        """Return the paths in the container that are named by the flags which match a regular expression."""
        paths = []
        for flag in set(re.findall(r"--([a-z][a-z0-9-]*)", self.text)):
            if re.fullmatch(flags, flag):
                for value in flag_values(self.text, f"--{flag}"):
                    # A value can be a list, as in `--tls-sni-cert-key=CERTIFICATE,KEY:NAME`.
                    paths += [part.partition(":")[0] for part in value.split(",") if part.startswith("/")]
        return paths


def _parse_manifests(texts: Mapping[str, str]) -> list[_Manifest]:
    """Raises ValueError."""
    manifests = []
    for place, text in texts.items():
        root = root_of(text, place)
        containers = items(child(root, "spec", "containers"))
        volumes = [volume for container in containers for volume in volumes_of(root, container, place)]
        manifests.append(_Manifest(text, volumes))
    return manifests


def _find_paths(manifests: Iterable[_Manifest], flags: str) -> set[str]:
    """Return the host's files that the matching flags name. A path outside the volumes is part of the image."""
    paths: set[str] = set()
    for manifest in manifests:
        paths.update(host_path(path, manifest.volumes) for path in manifest.find_paths(flags))
    return paths - {""}


def _find_nested(remote: Remote, manifests: Iterable[_Manifest]) -> set[str]:
    """Return the host's files that the API server's own configuration files name. Raises RemoteError."""
    paths = set()
    for manifest in manifests:
        for outer in manifest.find_paths(_NESTING_FLAGS):
            # The host picks out the references, because the rest of the file may be secret.
            search = join(["grep", "-woE", _REFERENCE])
            uncomment = join(["sed", "s/#.*//", host_path(outer, manifest.volumes) or outer])
            for line in remote.run(f"{uncomment} | {search}").stdout.splitlines():
                reference = line.partition(":")[2].strip(" \"'")
                inner = posixpath.normpath(posixpath.join(posixpath.dirname(outer), reference))
                paths.add(host_path(inner, manifest.volumes))
    return paths - {""}


def _select(remote: Remote, paths: Iterable[str], condition: str) -> set[str]:
    """Return the paths `$at` for which a condition of bash holds on the host. Raises RemoteError."""
    script = f'for at in {join(sorted(paths))}; do [[ {condition} ]] && echo "$at"; done'
    return set(remote.run(script).stdout.splitlines())
