"""The specification of a lab, and the hosts that follow from it."""

import re
from dataclasses import astuple, dataclass
from pathlib import Path, PurePosixPath

from lab import layouts
from lab.errors import LabError

DOMAIN = "example.com"
RELEASES = ("bullseye", "bookworm", "trixie")
WITH_DEFINITION = ("compose", "podman")
"""The topologies whose containers a current engine creates from the operator's files."""
DATA_ONLY = ("docker-run", "supervisord")
"""The topologies in which Requorum cannot edit etcd's settings."""
TOPOLOGIES = (
    "external",
    "colocated",
    "static-pod",
    "container",
    *WITH_DEFINITION,
    *DATA_ONLY,
    "kubeadm",
    "statefulset",
)
STACKED = ("kubeadm", "statefulset")
"""The topologies whose hosts run a Kubernetes control plane, with its own etcd in a static pod."""
ON_MASTERS = ("colocated", "static-pod")
"""The topologies whose hosts are OpenShift masters."""
WITH_ENGINE = (*WITH_DEFINITION, "docker-run")
"""The topologies whose hosts have a current container engine, and etcd only in an image without a shell."""
ENGINE_RELEASE = "trixie"
"""The only release that has Compose 2 and Quadlet."""
IN_CONTAINERS = ("static-pod", "container", *WITH_ENGINE, *STACKED)
"""The topologies whose etcd runs in a container."""
KUBERNETES_VERSIONS = ("1.29", "1.34")
KUBERNETES_RELEASE = "trixie"
"""The only release whose etcd and containerd suit these versions."""
KUBERNETES_PORTS = (2381, 6443, 10248, 10250, 10257, 10259)
USERS = ("root", "ops")
ETCD_NAMES = ("host", "short", "other")
EXEC_STARTS = ("bash", "plain", "rhel")
MEMBERS = (1, 2, 3, 4, 5, 7)
PROGRAMS = ("etcd", "etcdctl")
ALL_PROGRAMS = (*PROGRAMS, "etcdutl")
"""etcdutl exists from etcd 3.5 on."""
FETCHED_VERSIONS = ("3.2", "3.5.30")
"""The etcd versions that `lab.binaries` can fetch."""
SYSTEM = (
    "backup", "bin", "boot", "dev", "etc", "lib", "lib32", "lib64", "libx32", "proc", "root", "run", "sbin",
    "sys", "tmp", "usr",
)  # fmt: skip
"""Top-level directories that cannot hold etcd's data: system directories, those that a reboot empties, and /backup."""
OTHERS_DATA = ("apt", "dbus", "docker", "dpkg", "etcd-queue", "misc", "pam", "private", "requorum", "systemd", "ucf")
"""Directories in /var/lib that belong to other software."""
LEAST_DISK_MIB = 768
"""etcd allocates two 64 MiB WAL segments at each start, and a backup needs twice the size of the data."""


@dataclass(frozen=True, slots=True)
class Spec:
    """The specification of one lab.

    Attributes:
        name: the name of the lab, and of its cluster in the inventory.
        members: the number of etcd members: 1 to 5, or 7.
        user: the SSH user: `root`, or `ops`, who has passwordless sudo. With `ops`, root cannot log in.
        ssh_port: the port of sshd.
        data_dir: etcd's data directory.
        etcd_names: `ETCD_NAME` is the host name (`host`), its first label (`short`), or `m0`, `m1` and so on (`other`).
        quoted: the values in etcd.conf are in double quotes.
        exec_start: `bash` starts etcd through a shell, and `plain` directly. `rhel` is RHEL 7's form: a shell, and
            three flags that repeat variables, which etcd 3.4 and later reject.
        topology: how etcd runs. `external`: as a service on dedicated hosts. `colocated`: as a service on fake
            OpenShift masters (`lab.standins`), as up to 3.9. `static-pod`: as a static pod on such masters, as from
            3.10. `container`: through a unit that calls `docker run`, on dedicated hosts. `kubeadm`: as a static pod of
            a real Kubernetes control plane. `compose`, `podman`, `docker-run`: see the modules of those names; with
            these, the default of `release` is ENGINE_RELEASE. `supervisord`: see `lab.supervisord`. `statefulset`: in
            pods, which `lab.statefulset` deploys on a Kubernetes with one control plane host.
        release: the Debian release, which determines the etcd version: bullseye 3.3.25, bookworm 3.4.23, trixie 3.5.16.
        disk_mib: the size of each host's disk. With 0, hosts share this machine's disk, which cannot be filled.
        flannel: run a fake flanneld and serve the v2 API to it. It runs on the client-only hosts if there are any, and
            otherwise on every host.
        masters: the number of separate masters: OpenShift fakes or, with `kubernetes`, real control plane hosts.
            Requires the `external` topology.
        nodes: the number of hosts that run only Flannel, in the `external` topology. In the `statefulset` topology,
            the number of worker nodes beside the control plane host.
        etcd: one of FETCHED_VERSIONS, or a directory on this machine with the `etcd`, `etcdctl` and, if there is one,
            `etcdutl` to install. If empty, those of the release are used.
        v2: enable the v2 API (`ETCD_ENABLE_V2`). etcd 3.3 serves it regardless.
        layout: how etcd is installed and configured (`lab.layouts`). With `debian`, the default of `data_dir` is the
            package's.
        kubernetes: one of KUBERNETES_VERSIONS, or empty for none. The `kubeadm` topology defaults to the newest. With
            Kubernetes, the default of `release` is KUBERNETES_RELEASE.
        rhel7: the hosts behave as RHEL 7 does (`lab.rhel7`). The default of `etcd` is then 3.2, and that of
            `exec_start` is `rhel`.
        past: the cluster has a past, which `lab.past` describes. It combines with every other field.
    """

    name: str = "lab"
    members: int = 3
    user: str = "root"
    ssh_port: int = 22
    data_dir: str = "/var/lib/etcd"
    etcd_names: str = "host"
    quoted: bool = False
    exec_start: str = "bash"
    topology: str = "external"
    release: str = "bookworm"
    disk_mib: int = 0
    flannel: bool = False
    v2: bool = False
    masters: int = 0
    nodes: int = 0
    etcd: str = ""
    layout: str = layouts.DEFAULT
    kubernetes: str = ""
    rhel7: bool = False
    past: bool = False

    def __post_init__(self) -> None:
        """Apply the defaults that depend on other fields."""
        if self.topology in STACKED and not self.kubernetes:
            object.__setattr__(self, "kubernetes", KUBERNETES_VERSIONS[-1])
        if self.kubernetes and self.release == "bookworm":
            object.__setattr__(self, "release", KUBERNETES_RELEASE)
        if self.topology in WITH_ENGINE and self.release == "bookworm":
            object.__setattr__(self, "release", ENGINE_RELEASE)
        if self.layout == "debian" and self.data_dir == "/var/lib/etcd":
            object.__setattr__(self, "data_dir", layouts.DEBIAN_DATA_DIR)
        if self.rhel7 and not self.etcd:
            object.__setattr__(self, "etcd", "3.2")
        if self.rhel7 and self.exec_start == "bash":
            object.__setattr__(self, "exec_start", "rhel")

    @property
    def etcd_hosts(self) -> int:
        """The number of hosts that have etcd installed. With a StatefulSet, that is only the control plane host."""
        return 1 if self.topology == "statefulset" else self.members

    @property
    def workers(self) -> int:
        """The number of Kubernetes nodes without a control plane."""
        return self.nodes if self.topology == "statefulset" else 0

    @property
    def has_standins(self) -> bool:
        """Whether the hosts need the fakes even in the `external` topology."""
        return self.flannel or (self.masters > 0 and not self.kubernetes)

    @property
    def has_past_on_hosts(self) -> bool:
        """Whether the etcd of the hosts has a past. In the `statefulset` topology, the StatefulSet has it instead."""
        return self.past and self.topology != "statefulset"

    @property
    def requires_login(self) -> bool:
        """Whether authentication is enabled. The API servers of Kubernetes and OpenShift use etcd without it."""
        return self.past and not (self.kubernetes or self.masters or self.topology in ON_MASTERS)

    @property
    def has_own_etcd(self) -> bool:
        """Whether `etcd` is a directory that the user supplied."""
        return self.etcd not in ("", *FETCHED_VERSIONS)

    def data_dir_of(self, host: Host) -> str:
        """Return the path of etcd's data directory on a host, outside any container."""
        return host.layout.volume or self.data_dir.rstrip("/")

    def validate(self) -> None:
        """Raise a LabError that lists every invalid field."""
        errors: list[str] = []
        if not re.fullmatch(r"[a-z][a-z0-9-]{0,30}", self.name):
            errors.append(
                f"name {self.name!r}: use up to 31 lowercase letters, digits and hyphens, starting with a letter"
            )
        choices: tuple[tuple[str, object, tuple[object, ...]], ...] = (
            ("members", self.members, MEMBERS),
            ("user", self.user, USERS),
            ("etcd_names", self.etcd_names, ETCD_NAMES),
            ("exec_start", self.exec_start, EXEC_STARTS),
            ("topology", self.topology, TOPOLOGIES),
            ("release", self.release, RELEASES),
            ("layout", self.layout, layouts.NAMES),
        )
        for field, value, allowed in choices:
            if value not in allowed:
                errors.append(f"{field} {value!r}: must be one of {', '.join(map(str, allowed))}")
        if not 1 <= self.ssh_port <= 65535 or self.ssh_port in (2379, 2380, 8443, 8444):
            errors.append(
                f"ssh_port {self.ssh_port}: must be a port from 1 to 65535 that neither etcd nor a master uses"
            )
        if self.exec_start == "rhel" and self.release != "bullseye" and self.etcd != "3.2":
            errors.append(
                f"exec_start 'rhel': etcd of {self.release} refuses flags that repeat variables; use release bullseye"
            )
        if self.topology in IN_CONTAINERS:
            if self.data_dir.rstrip("/") != "/var/lib/etcd":
                errors.append(
                    f"data_dir {self.data_dir!r}: the containers of topology {self.topology!r} require /var/lib/etcd"
                )
            if self.exec_start != "bash":
                errors.append(f"exec_start {self.exec_start!r}: topology {self.topology!r} does not use etcd.service")
        if self.layout != layouts.DEFAULT and (
            self.topology != "external" or self.has_standins or self.quoted or self.exec_start != "bash"
        ):
            errors.append(
                f"layout {self.layout!r}: topology, masters, flannel, quoted and exec_start "
                f"apply only to layout {layouts.DEFAULT!r}"
            )
        if self.rhel7 and (self.topology in IN_CONTAINERS or self.layout != layouts.DEFAULT or self.kubernetes):
            errors.append(
                f"rhel7: requires topology 'external' or 'colocated' and layout {layouts.DEFAULT!r}, without Kubernetes"
            )
        if self.kubernetes:
            errors += self._kubernetes_errors()
        if self.topology in WITH_ENGINE and (self.release != ENGINE_RELEASE or self.quoted or self.flannel):
            errors.append(f"topology {self.topology!r}: requires release {ENGINE_RELEASE}, without quoted or flannel")
        if self.topology == "supervisord" and (self.quoted or self.flannel or self.exec_start != "bash"):
            errors.append("topology 'supervisord': quoted, flannel, exec_start and rhel7 do not apply to it")
        if self.topology == "container" and self.quoted:
            errors.append("quoted: docker --env-file keeps quotes, so etcd would not start")
        if self.topology != "external" and (self.masters or self.nodes > self.workers):
            errors.append(f"masters {self.masters}, nodes {self.nodes}: client-only hosts require topology 'external'")
        if not 0 <= self.masters <= 5 or not 0 <= self.nodes <= 5:
            errors.append(f"masters {self.masters}, nodes {self.nodes}: at most 5 of each")
        if self.nodes > self.workers and not self.flannel:
            errors.append(f"nodes {self.nodes}: nodes run only Flannel, so they require flannel")
        if self.disk_mib and self.disk_mib < LEAST_DISK_MIB:
            errors.append(f"disk_mib {self.disk_mib}: must be 0 or at least {LEAST_DISK_MIB}")
        if self.has_own_etcd and not all((Path("/") / self.etcd / program).is_file() for program in PROGRAMS):
            errors.append(
                f"etcd {self.etcd!r}: must be the absolute path of a directory with {' and '.join(PROGRAMS)}, "
                f"or one of the versions {', '.join(FETCHED_VERSIONS)}"
            )
        path = PurePosixPath(self.data_dir)
        if not re.fullmatch(r"(/[A-Za-z0-9._-]+){2,}/?", self.data_dir) or ".." in path.parts:
            errors.append(f"data_dir {self.data_dir!r}: must be an absolute path of at least two plain components")
        elif _is_reserved(path):
            errors.append(
                f"data_dir {self.data_dir!r}: reserved for other uses; choose a path such as /var/lib/etcd or /srv/etcd"
            )
        if errors:
            raise LabError("this lab cannot be built:\n  " + "\n  ".join(errors))

    def _kubernetes_errors(self) -> list[str]:
        errors = []
        if self.kubernetes not in KUBERNETES_VERSIONS:
            errors.append(f"kubernetes {self.kubernetes!r}: must be one of {', '.join(KUBERNETES_VERSIONS)}")
        if self.topology not in STACKED and not (self.topology == "external" and self.masters):
            errors.append(f"kubernetes {self.kubernetes!r}: requires topology 'kubeadm', or 'external' with masters")
        if self.release != KUBERNETES_RELEASE:
            errors.append(f"release {self.release!r}: Kubernetes requires {KUBERNETES_RELEASE}")
        if self.etcd == "3.2":
            errors.append("etcd '3.2': Kubernetes requires etcd 3.5 or later")
        if self.flannel:
            errors.append("flannel: the fake flanneld runs only without Kubernetes")
        if self.topology in STACKED and (self.quoted or self.v2):
            errors.append("quoted, v2: kubeadm writes etcd's settings itself")
        if self.topology == "statefulset" and self.etcd_names != "host":
            errors.append(f"etcd_names {self.etcd_names!r}: the members of a StatefulSet are named after their pods")
        if self.ssh_port in KUBERNETES_PORTS:
            errors.append(f"ssh_port {self.ssh_port}: Kubernetes uses this port")
        return errors


def _is_reserved(path: PurePosixPath) -> bool:
    """Return whether the path has another use. The lab empties the data directory and gives it to the etcd user."""
    top, *below = path.parts[1:]
    if top != "var":
        return top in SYSTEM
    return below[:1] != ["lib"] or len(below) < 2 or below[1] in OTHERS_DATA


@dataclass(frozen=True, slots=True)
class Host:
    """One host of a lab.

    Attributes:
        index: the position in the lab, from 0.
        name: the full name, such as `etcd-0.example.com`.
        short: its first label.
        address: IPv4, on the lab's own bridge.
        etcd_name: the value of ETCD_NAME; empty for a client-only host.
        layout_name: a key of `layouts.OF_HOST`.
    """

    index: int
    name: str
    short: str
    address: str
    etcd_name: str
    layout_name: str = layouts.DEFAULT

    @property
    def layout(self) -> layouts.Layout:
        """How etcd is installed on this host."""
        return layouts.OF_HOST[self.layout_name]

    @property
    def certificates(self) -> layouts.Certificates | None:
        """The paths of this host's TLS files, or None if etcd does not use TLS."""
        paths = self.layout.certificates
        return paths and layouts.Certificates(*(path.format(host=self.short) for path in astuple(paths)))

    @property
    def mac(self) -> str:
        """The MAC address. It is the same at each boot: with a new one, stale ARP entries hide the host for seconds."""
        return "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))

    @property
    def scheme(self) -> str:
        """The scheme of this member's URLs."""
        return "https" if self.layout.certificates else "http"

    @property
    def peer_url(self) -> str:
        """The URL at which the other members reach this one."""
        return f"{self.scheme}://{self.address}:2380"

    @property
    def client_url(self) -> str:
        """The URL at which clients reach this member."""
        return f"{self.scheme}://{self.address}:2379"


def hosts_of(spec: Spec, network: int) -> tuple[Host, ...]:
    """Return the etcd hosts of a lab on 10.213.<network>.0/24. Addresses start at .10."""
    is_stacked = spec.topology in STACKED
    hosts, prefix = [], "cp" if is_stacked else "master" if spec.topology in ON_MASTERS else "etcd"
    for index in range(spec.etcd_hosts):
        short = f"{prefix}-{index}"
        name = f"{short}.{DOMAIN}"
        etcd_name = {"host": name, "short": short, "other": f"m{index}"}[spec.etcd_names]
        layout = layouts.KUBEADM if is_stacked else layouts.name_for_host(spec.layout, index, spec.topology)
        hosts.append(Host(index, name, short, f"10.213.{network}.{10 + index}", etcd_name, layout))
    return tuple(hosts)


def beside_of(spec: Spec, network: int) -> tuple[Host, ...]:
    """Return the client-only hosts: separate masters first, then nodes."""
    short = [*(f"master-{n}" for n in range(spec.masters)), *(f"node-{n}" for n in range(spec.nodes))]
    return tuple(
        Host(index, f"{name}.{DOMAIN}", name, f"10.213.{network}.{10 + index}", "")
        for index, name in enumerate(short, start=spec.etcd_hosts)
    )
