"""The facts of a control plane host: its manifests, its processes, and a recovery's files on it.

A parked manifest is the record of a pending restart. So a component is never stopped without a trace, and an edit of the
parked manifest takes effect exactly when the record disappears.
"""

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import ClassVar
from urllib.parse import urlsplit

from requorum.common.parsing import utf8
from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.shell import assign, call, shell_script
from requorum.hosts.clients.certificates import describe_expired, names_of
from requorum.hosts.clients.kubernetes import manifest
from requorum.hosts.clients.kubernetes.manifest import ApiManifest
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.remote.recording import filtered, omitted
from requorum.run.unknown import MissingFactError

API = "kube-apiserver"
MANAGER = "kube-controller-manager"
CONTROLLERS = (MANAGER, "kube-scheduler")
"""The components that elect a leader. Each has a lease of the same name."""
COMPONENTS = (API, *CONTROLLERS)

KUBELET = KUBEADM.node_units[0]
KUBECONFIG = "/etc/kubernetes/admin.conf"
"""The administrator's credentials, with which Requorum queries each API server on its own host."""


def manifest_path(component: str) -> str:
    """Return the path of a component's manifest while its pod is meant to run."""
    return f"{KUBEADM.directory}/{component}.yaml"


def parked_path(component: str) -> str:
    """Return the path of a component's manifest while Requorum has stopped its pod."""
    return f"{KUBEADM.parked_directory}/{component}.yaml"


def log_command(component: str) -> str:
    return f"tail /var/log/pods/kube-system_{component}-*/*/*.log"


DIRECTORIES = assign(active_manifests=KUBEADM.directory, parked_manifests=KUBEADM.parked_directory)
"""Shell: tells the scripts of this package where the manifests are."""

PIDS = shell_script("hosts/clients/kubernetes/pids.sh")
"""Shell: `pids_of COMPONENT...` prints the IDs of the components' processes."""


ORIGINAL = f"/var/lib/requorum/{API}.yaml"
"""The manifest with the original `--etcd-servers`, saved until every member is listed again."""

_MANIFEST, _ORIGINAL = "--- requorum: manifest ---", "--- requorum: original ---"

_HEADING = "#: read the Kubernetes control plane\n"
_READ = (
    PIDS
    + shell_script("hosts/clients/kubernetes/facts.sh")
    + DIRECTORIES
    + assign(api_component=API, kubeconfig=KUBECONFIG, original_manifest=ORIGINAL)
    + assign(manifest_heading=_MANIFEST, original_heading=_ORIGINAL)
    + call("print_control_plane", *COMPONENTS)
)
_RECORDED_NOTES = ("active", "parked", "running", "copy", "missing", "clock", "own", "address", "signable", "authority")


def _recorded(output: str) -> str:
    """Return the notes. The survey's own record has the endpoints."""
    notes, _, files = output.partition(f"{_MANIFEST}\n")
    return "\n".join(
        [*(note for note in notes.splitlines() if note.partition(" ")[0] in _RECORDED_NOTES), omitted(files)]
    )


COMMAND = filtered(_HEADING + _READ, _recorded)
LISTED_COMMAND = filtered(f"{_HEADING}echo listed\n{_READ}", _recorded)
"""COMMAND for a host that the inventory lists under `masters`."""


@dataclass(frozen=True)
class ControlPlaneHost(ClientState):
    """The state of the control plane on one host. `pending_restarts` has the components whose manifests are parked."""

    name: ClassVar[str] = "kubernetes"
    role: ClassVar[str] = "kubernetes"
    path: ClassVar[str] = manifest_path(API)
    original_path: ClassVar[str] = ORIGINAL
    restart_files: ClassVar[Mapping[str, str]] = {component: parked_path(component) for component in COMPONENTS}
    needs_names_in_certificate: ClassVar[bool] = True
    may_have_one_endpoint: ClassVar[bool] = True
    has_own_rollback: ClassVar[bool] = True
    parse_config = staticmethod(manifest.parse)

    config: ApiManifest
    original: ApiManifest | None = None
    active: tuple[str, ...] = COMPONENTS
    """The components whose manifests are in the kubelet's directory."""
    running: tuple[str, ...] = COMPONENTS
    """The components that have a process."""
    copies: tuple[str, ...] = ()
    """Further files in the kubelet's directory that define one of the pods."""
    missing: tuple[str, ...] = ()
    """What the host lacks for querying its API server."""
    expired: tuple[str, ...] = ()
    """Descriptions of the expired certificates that the API server or a query needs."""
    addresses_in_files: tuple[tuple[str, str], ...] = ()
    """Pairs of a path and an address: the API server's in each kubeconfig, and the node's in the kubelet's flags."""
    serving_names: frozenset[str] = frozenset()
    """The names and addresses in the API server's certificate; none if it cannot be read."""
    can_kubeadm_sign: bool = False
    """That certificate has kubeadm's file name, and the CA's key is beside it."""
    ca_keys: tuple[str, ...] = ()
    """The paths of the keys of Kubernetes' own CAs that the host has."""
    is_client: bool = True
    """The inventory lists the host under `masters`, or the API server uses the host's member."""

    @property
    def in_use(self) -> bool:
        return self.is_client

    @property
    def components(self) -> tuple[str, ...]:
        """The components that the host has, whether or not they are stopped."""
        return tuple(component for component in COMPONENTS if component in (*self.active, *self.pending_restarts))

    @property
    def summary(self) -> tuple[str, str]:
        state = "is running" if API in self.running else "is not running"
        state = "was stopped by a recovery" if API in self.pending_restarts and API not in self.running else state
        unused = "" if self.in_use else "; that is not this host's member, so it is left as it is"
        return "Kubernetes", f"{API} {state} and lists {', '.join(self.config.urls)}{unused}"

    @property
    def restart_advice(self) -> str:
        return f"The kubelet then restarts the API server. Keep no copy of the file in {KUBEADM.directory}."

    def with_file(self, path: str, text: str | None) -> ControlPlaneHost:
        """Return the state after a file is written or removed. The API server's manifest is edited while it is parked."""
        return super().with_file(self.path if path == parked_path(API) else path, text)

    def stopped(self, components: tuple[str, ...]) -> ControlPlaneHost:
        return replace(
            self,
            active=tuple(name for name in self.active if name not in components),
            running=tuple(name for name in self.running if name not in components),
            pending_restarts=tuple(name for name in COMPONENTS if name in (*self.pending_restarts, *components)),
        )

    def started(self, components: tuple[str, ...]) -> ControlPlaneHost:
        return replace(
            self,
            active=tuple(name for name in COMPONENTS if name in (*self.active, *components)),
            running=tuple(name for name in COMPONENTS if name in (*self.running, *components)),
            pending_restarts=tuple(name for name in self.pending_restarts if name not in components),
        )


def control_plane_of(facts: AnyFacts) -> ControlPlaneHost:
    """Return the control plane on a host. Raises MissingFactError if the host has none."""
    state = ControlPlaneHost.of(facts)
    if state is None:
        raise MissingFactError(facts.name, "a Kubernetes API server", f"a host without {manifest_path(API)}")
    return state


def parse(output: str) -> ControlPlaneHost | None:
    """Parse the output of COMMAND; return None if the host has no API server. Raises ValueError."""
    notes, has_manifest, rest = output.partition(f"{_MANIFEST}\n")
    if not has_manifest:
        return None
    text, is_complete, saved = rest.partition(f"\n{_ORIGINAL}\n")
    if not is_complete:
        raise ValueError(f"expected the API server's manifest in {manifest_path(API)}, found only a part of it")
    lines = [line.partition(" ") for line in notes.splitlines()]

    def values(kind: str) -> tuple[str, ...]:
        return tuple(value for line_kind, _, value in lines if line_kind == kind)

    config = manifest.parse(utf8.verified_text(text, "".join(values("sum")), manifest_path(API)))
    if config is None:
        return None
    original = manifest.parse(saved)
    own, member = (" ".join(values(kind)).lower().split() for kind in ("own", "member"))
    certificates = [(path, pem) for pem, _, path in (line.partition(" ") for line in values("certificate"))]
    return ControlPlaneHost(
        config=config,
        original=original,
        pending_restarts=values("parked"),
        active=values("active"),
        running=values("running"),
        copies=values("copy"),
        missing=values("missing"),
        expired=describe_expired(certificates, datetime.fromtimestamp(int("".join(values("clock"))), UTC)),
        addresses_in_files=_parse_addresses(values("address")),
        serving_names=_read_names(dict(certificates).get(config.certificate, "")),
        can_kubeadm_sign=config.certificate in values("signable"),
        ca_keys=tuple(dict.fromkeys(values("authority"))),
        is_client=bool(values("listed") or values("parked") or original) or _uses_member(config, member, own),
    )


def _parse_addresses(lines: tuple[str, ...]) -> tuple[tuple[str, str], ...]:
    pairs = []
    for line in lines:
        if setting := re.fullmatch(r"(.+?):(?:server: (\S+)|node-ip.(\S+))", line):
            path, url, address = setting.groups()
            pairs.append((path, address or host_of(url)))
    return tuple(pairs)


def _read_names(encoded_certificate: str) -> frozenset[str]:
    try:
        return names_of(base64.b64decode(encoded_certificate))
    except ValueError:
        return frozenset()


def _uses_member(config: ApiManifest, member_urls: list[str], own_names: list[str]) -> bool:
    """Return whether an endpoint is this host's member. A control plane host may also run a second etcd, on other ports."""
    names, ports = {*THIS_MACHINE, *own_names, *map(host_of, member_urls)}, set(map(_port_of, member_urls))
    return any(host_of(url) in names and _port_of(url) in ports for url in config.urls)


def _port_of(url: str) -> int | None:
    try:
        return urlsplit(url).port
    except ValueError:
        return None
