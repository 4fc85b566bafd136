"""The ways in which etcd is installed on a host: its unit, its programs, its certificates and the source of its settings.

`lab.layout_files` renders the files of each layout.
"""

from dataclasses import dataclass, replace

DEFAULT = "openshift"
KUBEADM = "kubeadm"
"""The layout of the hosts of the `kubeadm` topology, of which only the certificates and the user apply."""
MIXED = "mixed"
"""A lab whose hosts have different layouts, in the order of `MIXED_HOSTS`."""
MIXED_HOSTS = ("mixture", "yaml", "flags", "kubespray", "environment")
NAMES = (DEFAULT, "debian", "kubespray", "flags", "environment", "yaml", MIXED)
"""The layouts that a lab can be built with."""
OF_TOPOLOGY = {
    "compose": ("compose-command", "compose-environment", "compose-override"),
    "podman": ("quadlet-environment", "quadlet-exec", "podman-unit"),
    "docker-run": ("run-flags", "run-variables", "run-entrypoint"),
    "supervisord": ("supervised-script", "supervised-group", "supervised-command"),
}
"""The layouts of the hosts of these topologies, in order."""

PROJECT = "/opt/etcd"
"""The directory of the Compose project."""
UNPACKED = "/opt/etcd"
"""The directory of the etcd that supervisord runs."""
ENGINE_TLS = "/etc/etcd/tls"
GENERATED_UNITS = "/run/systemd/generator"
PACKAGE_UNITS = "/lib/systemd/system"
PACKAGE_PROGRAMS = "/usr/bin"
DEBIAN_DATA_DIR = "/var/lib/etcd/default"
MEMBER_PIDS = "pgrep --exact --euid root,etcd --runstates D,R,S,T,t etcd"
"""A command that prints the PID of a host's member. Another application's etcd runs as another user."""


@dataclass(frozen=True, slots=True)
class Certificates:
    """The paths of a host's TLS files. `{host}` stands for the first label of its name."""

    ca: str
    server: str
    server_key: str
    peer: str
    peer_key: str


@dataclass(frozen=True, slots=True)
class Layout:
    """How etcd is installed on one host.

    Attributes:
        unit: the unit's name, without `.service`.
        units: the directory of the unit file.
        programs: the directory of etcd, etcdctl and etcdutl.
        user: the user that etcd runs as.
        certificates: None if etcd does not use TLS.
        restarts_forever: systemd waits so long between restarts that it never gives up on a failing etcd.
        volume: the host's path of the data directory, if the layout determines it.
        restart_policy: that of etcd's container, if Docker itself restarts it.
    """

    unit: str = "etcd"
    units: str = "/etc/systemd/system"
    programs: str = PACKAGE_PROGRAMS
    user: str = "etcd"
    certificates: Certificates | None = None
    restarts_forever: bool = False
    volume: str = ""
    restart_policy: str = "always"

    @property
    def unit_file(self) -> str:
        """The path of the unit file."""
        return f"{self.units}/{self.unit}.service"


def _certificates_in(directory: str) -> Certificates:
    names = ("ca.crt", "server.crt", "server.key", "peer.crt", "peer.key")
    return Certificates(*(f"{directory}/{name}" for name in names))


_IN_ENGINE = Layout(user="root", certificates=_certificates_in(ENGINE_TLS), restarts_forever=True)
_QUADLET = replace(_IN_ENGINE, units=GENERATED_UNITS)
_SUPERVISED = Layout(
    unit="supervisor", units=PACKAGE_UNITS, programs=UNPACKED, certificates=_certificates_in(f"{UNPACKED}/certs")
)
_MEMBER = ("/etc/ssl/etcd/ssl/member-{host}.pem", "/etc/ssl/etcd/ssl/member-{host}-key.pem")

OF_HOST = {
    DEFAULT: Layout(units=PACKAGE_UNITS, certificates=_certificates_in("/etc/etcd")),
    "debian": Layout(units=PACKAGE_UNITS),
    "kubespray": Layout(
        programs="/usr/local/bin",
        user="root",
        certificates=Certificates("/etc/ssl/etcd/ssl/ca.pem", *_MEMBER, *_MEMBER),
        restarts_forever=True,
    ),
    "flags": Layout(
        unit="kv-store",
        programs="/opt/kv/bin",
        user="root",
        certificates=_certificates_in("/opt/kv/tls"),
        restarts_forever=True,
    ),
    "environment": Layout(programs="/usr/local/bin", certificates=_certificates_in("/etc/pki/etcd")),
    "yaml": Layout(units=PACKAGE_UNITS, certificates=_certificates_in("/etc/etcd/pki")),
    "mixture": Layout(unit="etcd-member", units=PACKAGE_UNITS, certificates=_certificates_in("/srv/tls")),
    "compose-command": replace(_IN_ENGINE, volume="/var/lib/docker/volumes/etcd_data/_data"),
    "compose-environment": replace(_IN_ENGINE, volume=f"{PROJECT}/data"),
    "compose-override": _IN_ENGINE,
    "quadlet-environment": replace(_QUADLET, volume="/var/lib/containers/storage/volumes/systemd-etcd-data/_data"),
    "quadlet-exec": _QUADLET,
    "podman-unit": replace(_IN_ENGINE, unit="container-etcd"),
    "run-flags": replace(_IN_ENGINE, volume="/var/lib/docker/volumes/etcd-data/_data"),
    "run-variables": replace(_IN_ENGINE, restart_policy="unless-stopped"),
    "run-entrypoint": _IN_ENGINE,
    "supervised-script": _SUPERVISED,
    "supervised-group": _SUPERVISED,
    "supervised-command": _SUPERVISED,
    KUBEADM: Layout(user="root", certificates=_certificates_in("/etc/kubernetes/pki/etcd")),
}
"""The layouts of a single host, by name."""


def name_for_host(layout: str, index: int, topology: str = "") -> str:
    """Return the name of the layout of the host at `index` in a lab with this layout and topology."""
    names = OF_TOPOLOGY.get(topology) or (MIXED_HOSTS if layout == MIXED else (layout,))
    return names[index % len(names)]
