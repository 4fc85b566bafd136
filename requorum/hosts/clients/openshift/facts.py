"""The facts of an OpenShift master: its configuration, its certificates and tools, and a recovery's files on it."""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import ClassVar, Literal

from requorum.common.parsing import utf8
from requorum.common.shell import assign, call, shell_script
from requorum.etcd.tls.certificates import matches_name
from requorum.hosts.clients.certificates import describe_expired, names_of
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift.config import KUBECONFIG, MasterConfig
from requorum.hosts.clients.openshift.snapshot import RemoveSnapshotByOc, SaveSnapshotByOc
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import is_begun
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.runtime import PODS
from requorum.remote.recording import filtered, omitted
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

Component = Literal["api", "controllers"]
COMPONENTS: tuple[Component, ...] = ("api", "controllers")

ORIGINAL = "/var/lib/requorum/master-config.yaml"
"""The original master-config.yaml, saved until every member is listed again. Each master has its own endpoint order."""

ENVIRONMENT = ("/etc/origin/master/master.env", "/etc/sysconfig/{origin,atomic-openshift}-master-api")
"""The files that set NO_PROXY for the API server: from OpenShift 3.10 on, and up to 3.9."""

_SCRIPT = "master-restart"
"""OpenShift's script for restarting a static pod, from 3.10 on."""


def pending_path(component: Component) -> str:
    """Return the file that records a component's pending restart. It is executable once the restart has begun."""
    return f"/var/lib/requorum/restart-master-{component}"


MOVED_OUT = shell_script("hosts/clients/openshift/moved_out.sh") + assign(master_pods=PODS)
"""Defines `moved_out COMPONENT`. OpenShift's documentation stops etcd by moving every manifest out of the directory."""

_NOTES, _SUM, _CONFIG, _ORIGINAL = (f"--- requorum: {name} ---" for name in ("notes", "sum", "config", "found"))

NO_OC = "`oc exec` cannot save a snapshot without quorum. The data of this static pod is copied on the host instead."
NOT_OPENSHIFT = "kubernetes"
"""The only output of COMMAND on a Kubernetes master, which another platform reads."""

_STATIC = (
    MOVED_OUT
    + shell_script("hosts/clients/openshift/facts.sh")
    + assign(master_kubeconfig=KUBECONFIG, pod_restart_script=_SCRIPT)
    + call("print_master_facts", *COMPONENTS)
    + f"\nsed -n 's/^[[:space:]]*NO_PROXY=/proxy /p' {' '.join(ENVIRONMENT)} 2>/dev/null"
)
_RECORDED_NOTES = ("owes", "began", "unit", "moved", "missing", "clock", "addresses")


def _recorded(output: str) -> str:
    """Return the notes and the file's checksum. The survey's own record has the endpoints."""
    head, _, files = output.partition(f"{_CONFIG}\n")
    notes, _, digest = head.partition(f"{_SUM}\n")
    lines = [line for line in notes.splitlines() if line.partition(" ")[0] in _RECORDED_NOTES]
    return "\n".join([*lines, *digest.splitlines(), omitted(files)])


def _command(*, with_static_facts: bool) -> str:
    lines = [
        "#: read the OpenShift master",
        shell_script("hosts/clients/openshift/config_files.sh"),
        assign(master_config=master_config.PATH),
        call("require_master_config", KUBEADM.directory, NOT_OPENSHIFT),
        call("echo", _NOTES),
    ]
    for component in COMPONENTS:
        lines.append(f"[ ! -e {pending_path(component)} ] || echo 'owes {component}'")
    for component in COMPONENTS:
        lines.append(f"! {is_begun(pending_path(component))} || echo 'began {component}'")
    if with_static_facts:
        lines.append(_STATIC)
    lines.append(call("print_master_config", ORIGINAL, _SUM, _CONFIG, _ORIGINAL))
    return filtered("\n".join(lines), _recorded)


COMMAND = _command(with_static_facts=True)
AGAIN = _command(with_static_facts=False)
"""Reads only the configuration and the recovery's files. The rest of COMMAND is slow and does not change."""


@dataclass(frozen=True)
class Master(ClientState):
    name: ClassVar[str] = "master"
    role: ClassVar[str] = "masters"
    path: ClassVar[str] = master_config.PATH
    original_path: ClassVar[str] = ORIGINAL
    restart_files: ClassVar[Mapping[str, str]] = {component: pending_path(component) for component in COMPONENTS}
    needs_names_in_certificate: ClassVar[bool] = True
    parse_config = staticmethod(master_config.parse)

    config: MasterConfig
    original: MasterConfig | None = None
    no_proxy: tuple[str, ...] = ()
    """The names in the API server's NO_PROXY."""
    missing: tuple[str, ...] = ()
    """The tools and files that the steps need and the host lacks."""
    serving: frozenset[str] = frozenset()
    """The names in the API server's certificate; empty if unknown."""
    addresses: tuple[str, ...] = ()
    """The host's IP addresses."""
    units: tuple[str, ...] = ()
    """The systemd units of the components; empty if they are static pods."""
    moved: tuple[str, ...] = ()
    """For each component whose manifest was moved away, the command that moves it back."""
    expired: tuple[str, ...] = ()
    """Descriptions of the expired certificates that the API server or oc needs."""

    @property
    def summary(self) -> tuple[str, str]:
        return "master", f"lists {', '.join(self.config.urls)}"

    @property
    def restart_advice(self) -> str:
        commands = "\n  ".join(map(self.restart_command, COMPONENTS))
        return f"Restart the API server and, once it is back, the controllers:\n  {commands}"

    def describe_process(self, process: str) -> str:
        return "the API server" if process == "api" else "the controllers"

    def restart_command(self, component: Component) -> str:
        unit = next((unit for unit in self.units if unit.endswith(f"-master-{component}.service")), "")
        return f"systemctl restart {unit}" if unit else f"{_SCRIPT} {component}"

    def own_names(self, facts: AnyFacts) -> tuple[str, ...]:
        """Return the names by which this master reaches itself: host name (maybe short), inventory name and addresses."""
        return tuple(dict.fromkeys((facts.machine.hostname, facts.name, *self.addresses)))

    def api_name(self, facts: AnyFacts) -> str:
        """Return the first of `own_names` that is in the API server's certificate; empty if none is."""
        if not self.serving:
            return facts.machine.hostname
        return next((name for name in self.own_names(facts) if matches_name(name, self.serving)), "")

    def server_url(self, facts: AnyFacts) -> str:
        """Return the URL of this master's own API server, for oc on the same host."""
        name = self.api_name(facts) or facts.machine.hostname
        return f"https://{f'[{name}]' if ':' in name else name}:{self.config.port}"

    # SnapshotProvider

    def saves_snapshots(self, facts: HostFacts) -> bool:
        """Return whether etcd is a static pod on this master, and so is backed up through oc."""
        return facts.advisor.is_run_by_kubelet

    def save_snapshot(self, facts: HostFacts, directory: str) -> Change:
        return SaveSnapshotByOc(facts.name, directory, self.server_url(facts), facts.conf.data_dir)

    def remove_partial_snapshot(self, facts: HostFacts) -> Change:
        return RemoveSnapshotByOc(facts.name, facts.conf.data_dir)


def master_of(facts: AnyFacts) -> Master:
    """Return the master on a host. Raises MissingFactError if the host was not surveyed as a master."""
    master = Master.of(facts)
    if master is None:
        raise MissingFactError(facts.name, "a master", "a host that was not surveyed as one")
    return master


def parse(output: str, known: Master | None = None) -> Master:
    """Parse the output of COMMAND or, if `known` is given, of AGAIN. Raises ValueError with the file and line."""
    head, has_config, rest = output.partition(f"{_CONFIG}\n")
    text, is_complete, original = rest.partition(f"\n{_ORIGINAL}\n")
    if not has_config or not is_complete:
        raise ValueError(f"expected a master's configuration in {master_config.PATH}, found none")
    notes, _, digest = head.partition(f"{_SUM}\n")
    lines = [line.partition(" ") for line in notes.splitlines()]
    pending = {value for kind, _, value in lines if kind == "owes"}
    config = master_config.parse(utf8.verified_text(text, digest, master_config.PATH))
    return replace(
        known or _parse_static(config, lines),
        config=config,
        original=master_config.parse(original) if original else None,
        pending_restarts=tuple(component for component in COMPONENTS if component in pending),
        began=tuple(value for kind, _, value in lines if kind == "began"),
    )


def _parse_static(config: MasterConfig, lines: Sequence[tuple[str, str, str]]) -> Master:
    """Parse the facts that do not change during a recovery."""
    no_proxy = [name for kind, _, rest in lines if kind == "proxy" for name in rest.strip("\"'").split(",")]
    missing = [rest for kind, _, rest in lines if kind == "missing"]
    certificates = [(kind, *rest.split(" ", 1)) for kind, _, rest in lines if kind in ("user", "client", "serving")]
    names = frozenset[str]()
    for pem in (pem for kind, pem, _ in certificates if kind == "serving"):
        try:
            names = names_of(base64.b64decode(pem, validate=True))
        except ValueError:
            missing.append(f"a certificate in the file that servingInfo.certFile of {master_config.PATH} refers to")
    now = datetime.fromtimestamp(next((int(rest) for kind, _, rest in lines if kind == "clock"), 0), UTC)
    return Master(
        config,
        no_proxy=tuple(name.strip() for name in no_proxy if name.strip()),
        missing=tuple(missing),
        serving=names,
        addresses=tuple(address for kind, _, rest in lines if kind == "addresses" for address in rest.split()),
        units=tuple(rest for kind, _, rest in lines if kind == "unit"),
        moved=tuple(rest for kind, _, rest in lines if kind == "moved"),
        expired=describe_expired(((path, pem) for _, pem, path in certificates), now),
    )


def uses_oc(facts: AnyFacts) -> bool:
    master = Master.of(facts)
    return isinstance(facts, HostFacts) and master is not None and master.saves_snapshots(facts)
