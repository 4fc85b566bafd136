"""Collect, in one command, the raw material from which `hosts.launchers.facts.resolve` works out how a host runs etcd.

The command interprets nothing. It prints every unit that may run etcd and every file that such a unit may load, which is
usually more than is needed. Certificates and keys are never printed.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.common.parsing.unit_file import read_file_state
from requorum.common.shell import assign, call, shell_script
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.docker import STORAGE_CONF
from requorum.etcd.config.env_file import PATH
from requorum.etcd.config.quadlet import DIRECTORIES, is_container_file
from requorum.etcd.config.systemd import Account
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.docker import DOCKER, Container
from requorum.hosts.launchers.facts.config_files import PRINT_FILE
from requorum.hosts.launchers.facts.known_programs import SHARED_UNIT
from requorum.hosts.launchers.facts.observed import RECORD
from requorum.hosts.launchers.facts.read_only import READ_ONLY, UNIT_DIRECTORY
from requorum.hosts.launchers.facts.runtime import FIND, FIRST_ARGUMENT, KUBELET, PROXIES, SERVICE, Kind
from requorum.remote.answers import MUST
from requorum.remote.probes.files import Files, parse_files
from requorum.remote.recording import filtered, omitted

UNIT_DIRECTORIES = (
    "/etc/systemd/system.control /run/systemd/system.control /run/systemd/generator.early /etc/systemd/system "
    "/run/systemd/system /run/systemd/generator /usr/local/lib/systemd/system /usr/lib/systemd/system /lib/systemd/system "
    "/run/systemd/generator.late"
)
"""Where systemd looks for units, highest priority first; see systemd.unit(5). Transient units cannot be restarted."""

USUAL_DATA = "/var/lib/etcd"
MEMBER_NAME = re.compile(r"etcd([-_]?(member|server|node|wrapper))?[-_.\d]*(@.+)?")
"""Matches what operators call the service of a member, but not that of a backup or a proxy."""

_FUNCTIONS = (
    FIND
    + FIRST_ARGUMENT
    + PRINT_FILE
    + MUST
    + READ_ONLY
    + containers.ENGINE
    + containers.LIST
    + shell_script("hosts/launchers/facts/programs.sh")
    + shell_script("hosts/launchers/facts/discovery_candidates.sh")
    + shell_script("hosts/launchers/facts/discovery_podman.sh")
    + shell_script("hosts/launchers/facts/discovery_units.sh")
    + shell_script("hosts/launchers/facts/discovery.sh")
    + assign(
        usual_data=USUAL_DATA,
        usual_conf=PATH,
        observed_record=RECORD,
        own_unit_folder=UNIT_DIRECTORY,
        unit_folders=UNIT_DIRECTORIES,
        quadlet_folders=" ".join(DIRECTORIES),
        containers_storage_conf=STORAGE_CONF,
        compose_fence=containers.FENCE,
        proxy_subcommands=PROXIES,
    )
)


def command(*units: str, daemons: Sequence[str] = ()) -> str:
    """Return the command whose output `parse` reads. `units` are printed even if nothing points to them.

    `daemons` are the names of the processes to look for; see `Discovered.has_launcher_daemon`.
    """
    names = [unit for unit in (SERVICE, *units) if unit not in ("", KUBELET, DOCKER)]
    discover = assign(launcher_daemons="|".join(daemons)) + call("discover_deployment", *names)
    return filtered(f"#: discover how etcd is deployed\n{_FUNCTIONS}{discover}\n", recorded)


@dataclass(frozen=True, slots=True)
class Candidate:
    """A systemd unit that may run etcd."""

    name: str
    files: tuple[str, ...]
    """The unit file, its Quadlet files if it is generated, then the drop-ins in the order in which systemd applies them."""
    aliases: tuple[str, ...] = ()
    active: str = "inactive"
    """ActiveState."""
    file_state: str = "disabled"
    """UnitFileState."""
    type: str = "simple"
    main_pid: int = 0

    @property
    def is_shared(self) -> bool:
        """It is known to run other things, even if etcd is among them."""
        return bool(SHARED_UNIT.fullmatch(self.name))

    @property
    def is_fenced(self) -> bool:
        return any(path.endswith("/requorum-fence.conf") for path in self.files)

    @property
    def is_in_use(self) -> bool:
        """It runs, was started and has failed, starts at boot, or was stopped by a recovery."""
        is_started = self.active != "inactive" and not self.file_state.startswith("masked")
        is_quadlet = self.file_state == "generated" and any(map(is_container_file, self.files))
        return (
            is_started
            or is_quadlet
            or self.active == "active"
            or self.file_state.startswith("enabled")
            or self.is_fenced
        )


class RunningProgram(NamedTuple):
    group: str
    name: str
    executable: str
    """For a script, this is its interpreter."""


@dataclass(frozen=True, slots=True)
class Discovered:
    kind: Kind = "service"
    unit: str = SERVICE
    """The unit of a runtime other than `service`."""
    candidates: tuple[Candidate, ...] = ()
    files: Files = field(default_factory=Files)
    processes: Mapping[int, str] = field(default_factory=dict)
    """The cgroup of each etcd process that is not a gateway or gRPC proxy, by process ID."""
    specifiers: Mapping[str, str] = field(default_factory=dict)
    """systemd's specifiers that depend on the host, by letter."""
    data: tuple[str, ...] = ()
    """The `member` directories in the usual places."""
    is_manifest_aside: bool = False
    """kubeadm's manifest is only where an operator has moved it, so it may be a leftover."""
    is_reset_node: bool = False
    """It has the directory of kubeadm's manifests, but neither etcd's certificate nor the kubelet's login."""
    is_kubeadm_node: bool = False
    """There is no static pod of etcd, but there is kubeadm's manifest directory or its certificate for etcd."""
    moved_manifests: tuple[str, ...] = ()
    """The files that look like kubeadm's manifest of etcd, if it is in none of the known places."""
    accounts: tuple[Account, ...] = ()
    """The users that the candidates run as."""
    has_launcher_daemon: bool = False
    """The daemon of a launcher is running, whatever it starts."""
    has_docker: bool = False
    containers: tuple[Container, ...] = ()
    """Docker's containers that mention etcd, newest first. `containers.members` tells which of them run it."""
    volume_data: tuple[str, ...] = ()
    """The `member` directories in Docker's volumes."""
    has_compose_fence: bool = False
    has_record: bool = False
    """A recovery has changed only data here, and may not have ended."""
    peer_projects: tuple[Project, ...] = ()
    """The Compose projects of the other hosts. The survey adds them if it finds no etcd here otherwise."""
    rootless: tuple[str, ...] = ()
    """The files with which other users than root run etcd in Podman."""
    programs: tuple[RunningProgram, ...] = field(default=(), repr=False)
    other_roots: tuple[int, ...] = ()
    """The etcd processes that have the host's network, but another root directory."""

    @property
    def confined(self) -> list[int]:
        """The etcd processes with another root directory that are in no container, as in a snap or a chroot."""
        return [pid for pid in self.other_roots if not containers.is_container_group(self.processes[pid])]

    @property
    def is_run_by_platform(self) -> bool:
        """Whether the kubelet or OpenShift's container unit runs etcd."""
        return self.kind != "service"

    @property
    def rootless_processes(self) -> list[str]:
        """The etcd processes that run under rootless Podman, each as a phrase."""
        return [f"process {pid}" for pid, group in self.processes.items() if re.search(r"/user@[1-9].*libpod", group)]

    @property
    def member_containers(self) -> list[Container]:
        return containers.members(self.containers, self.processes.values())

    def text_of(self, unit: Candidate) -> str:
        """Return the content of all of a unit's files."""
        return "\n".join(self.files.texts.get(path, "") for path in unit.files)

    def runs_in(self, unit: str) -> bool:
        return any(unit in group.split("/") for group in self.processes.values())


def parse(output: str) -> Discovered:
    """Parse the output of `command`. Raises ValueError if it is incomplete."""
    lines = [line.partition("=")[::2] for line in output.split("\n")]
    values = dict(lines)
    if "end" not in values or "runtime" not in values:
        raise ValueError("the list of systemd units is incomplete")
    units: list[list[tuple[str, str]]] = []
    for key, value in lines:
        if key == "unit":
            units.append([])
        if units:
            units[-1].append((key, value))
    kind, _, unit = values["runtime"].partition(" ")
    processes = (value.partition(" ") for key, value in lines if key == "process")
    return Discovered(
        kind="static-pod" if kind == "static-pod" else "container" if kind == "container" else "service",
        unit=unit,
        candidates=tuple(map(_candidate, units)),
        files=parse_files(output),
        processes={int(pid): group for pid, _, group in processes},
        specifiers={"H": values.get("hostname", ""), "m": values.get("machine", "")},
        data=tuple(value for key, value in lines if key == "data"),
        accounts=tuple(Account(*value.split(":", 2)) for key, value in lines if key == "account"),
        rootless=tuple(value for key, value in lines if key == "rootless"),
        programs=tuple(RunningProgram(*value.rsplit("\t", 2)) for key, value in lines if key == "program"),
        other_roots=tuple(int(value) for key, value in lines if key == "other_root"),
        has_launcher_daemon="daemon" in values,
        has_docker="docker" in values,
        containers=tuple(filter(None, (containers.parse(value) for key, value in lines if key == "container"))),
        volume_data=tuple(value for key, value in lines if key == "volume_data"),
        has_compose_fence="compose_fence" in values,
        has_record="record" in values,
        is_manifest_aside="aside" in values,
        is_kubeadm_node="kubelet" in values,
        is_reset_node="reset" in values,
        moved_manifests=tuple(sorted(value for key, value in lines if key == "moved")),
    )


def _candidate(lines: list[tuple[str, str]]) -> Candidate:
    values = dict(lines)
    files = [path for key in ("quadlet", "quadlet_drop_in", "drop_in") for path in _in_order(lines, key)]
    return Candidate(
        name=values["unit"],
        files=(values.get("fragment", ""), *files),
        aliases=tuple(values.get("Names", "").split()),
        active=values.get("ActiveState", "inactive"),
        file_state=read_file_state(values),
        type=values.get("Type", ""),
        main_pid=int(values.get("MainPID") or 0),
    )


def _in_order(lines: list[tuple[str, str]], kind: str) -> list[str]:
    """Return the files of one kind, sorted by name. Of two with one name, only the first counts."""
    paths = {path.rpartition("/")[2]: path for key, path in reversed(lines) if key == kind}
    return [paths[name] for name in sorted(paths)]


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `command`: states and paths, but no file's content."""
    try:
        discovered = parse(output)
    except ValueError:
        return omitted(output)
    lines = [
        f"container={container.name} {container.created.image} {container.status}"
        for container in discovered.containers
    ]
    lines += [line for line in output.split("\n") if not line.startswith(("container=", "program="))]
    return "\n".join(f"file={line.partition(' ')[2]}" if line.startswith("file=") else line for line in lines)
