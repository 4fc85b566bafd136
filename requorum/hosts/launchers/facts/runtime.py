"""Detect whether etcd runs as a systemd service, in a container started by a unit or by Compose, or as a static pod.

OpenShift's paths and unit names come from openshift-ansible 3.11: roles/etcd and its template etcd.docker.service.
"""

from dataclasses import dataclass, field
from typing import Literal

from requorum.common.shell import assign, shell_script
from requorum.etcd.config.env_file import FORCE_LINES, FORCE_MARK, PATH
from requorum.etcd.config.manifest import UNFORCE_SED
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.compose_state import ComposeState
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT, PodProfile
from requorum.hosts.launchers.facts.config_files import location
from requorum.remote.probes.pod_log import POD_LOG, POD_LOGS

Kind = Literal["service", "container", "compose", "static-pod", "data-only"]

SERVICE = "etcd.service"
CONTAINER = "etcd_container.service"
NODE_UNITS = OPENSHIFT.node_units
PODS, ASIDE_DIRECTORY = OPENSHIFT.directory, OPENSHIFT.aside_directory
MANIFEST, PARKED, ASIDE = OPENSHIFT.places
MASTER_CONFIG = "/etc/origin/master/master-config.yaml"
"""A host with this file and the manifest directory is an OpenShift master that runs etcd as a static pod."""
RECOVERY_MARKER = "/var/lib/requorum/recovery.json"
"""Exists while a recovery has pending work on the host. `hosts.facts.marker` reads it."""
TOOLS = "/var/lib/requorum/tools"
"""Where a recovery extracts an image's etcd and etcdctl, for use while no container is running.

If programs cannot run on its file system, it is a link to a directory where they can.
"""
TOOLS_IMAGE = f"{TOOLS}/image"
"""Contains the name of the image that the tools were extracted from."""
NO_TOOLS = f"{TOOLS}/none"
"""Exists if extraction failed and the host's own binaries are used. Contains the ID of the process that tried."""

BIN_DIRECTORIES = "usr/bin usr/local/bin bin opt/bitnami/etcd/bin"

SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
"""The default PATH of a service; see systemd.exec(5)."""

KUBELET = KUBEADM.node_units[0]
IMAGE_UNITS = (KUBELET, CONTAINER, *NODE_UNITS)
"""The units that run etcd from an image even if its settings name none."""


FIND = shell_script("hosts/launchers/facts/find_runtime.sh") + assign(
    usual_service=SERVICE,
    container_service=CONTAINER,
    docker_service=containers.DOCKER,
    kubelet_service=KUBELET,
    enterprise_node_service=NODE_UNITS[0],
    origin_node_service=NODE_UNITS[1],
    openshift_pods=PODS,
    openshift_manifest=MANIFEST,
    openshift_parked=PARKED,
    openshift_aside=ASIDE,
    kubeadm_pods=KUBEADM.directory,
    kubeadm_manifest=KUBEADM.manifest,
    kubeadm_parked=KUBEADM.parked,
    kubeadm_aside=KUBEADM.aside,
)
"""Shell: `find_runtime` sets `kind` and `unit`. For a static pod, the unit is the node service; for Compose, Docker's.

It also sets `profile`, `pod_dir`, `pod_manifest`, `pod_parked` and `pod_aside` from the pod's `PodProfile`.
Other scripts then call the predicates, and do not test `kind` or `profile`.
"""

PROXIES = "gateway|grpc-proxy"
"""Subcommands with which etcd only forwards connections. Such a process has no data and may run next to a member."""
FIRST_ARGUMENT = """
asked_for() {  # sets `asked` to the first argument of the process whose `comm` file is $1
  asked=
  { IFS= read -rd '' asked && IFS= read -rd '' asked; } 2>/dev/null < "${1%comm}cmdline"
}
"""
"""Shell: `asked_for /proc/PID/comm` sets `asked` to the first argument of that process."""


def is_workload(process: str) -> str:
    """Return a shell test for whether a process, given as a shell word for /proc/PID, belongs to an ordinary pod.

    A node of kubeadm may run other etcd clusters as workloads. Unlike its own etcd, they have their own network.
    `beside_etcd` in tool.sh has the same test, because it can call no helper.
    """
    own, hosts = f"{process}/ns/net", "/proc/1/ns/net"
    return f"[[ $etcd_unit == {KUBELET} && ! {own} -ef {hosts} && -e {own} && -e {hosts} ]]"


TOOL = (
    FIRST_ARGUMENT
    + shell_script("hosts/launchers/facts/tool.sh")
    + assign(
        extracted_tools=TOOLS,
        image_services=" ".join(IMAGE_UNITS),
        image_bin_folders=BIN_DIRECTORIES,
        kubelet_service=KUBELET,
        proxy_subcommands=PROXIES,
    )
)
"""Shell: `tool NAME` prints the path of etcd or etcdctl.

It does not ask the container engine, whose exit codes are unreliable. Use `etcd_binary` to find
the etcd that the member runs.
"""

ETCD = shell_script("hosts/launchers/facts/etcd_binary.sh") + assign(
    extracted_tools=TOOLS, extracted_image_note=TOOLS_IMAGE, systemd_search_path=SYSTEMD_PATH
)
"""Shell: `etcd_binary` prints the path of the etcd that the next start runs. Needs `FIND` and `TOOL`.

It returns 1 if that binary is in an image and is not available on the host.
"""

KUBEADM_LOG_COMMAND = f"tail -n 50 {POD_LOGS}/*.log"
"""The command with which an operator reads the log of kubeadm's etcd."""

LOG = (
    FIND
    + containers.ENGINE
    + shell_script("hosts/launchers/facts/launcher_log.sh")
    + shell_script("hosts/launchers/facts/etcd_log.sh")
    + POD_LOG
)
"""Shell: `etcd_log LINES` prints the end of etcd's service log. `timed_log` and `logged_matches` add the times."""


@dataclass(frozen=True, slots=True)
class RuntimeFacts:
    """What runs etcd on a host. Only detection and the runtimes read `kind` and `profile`."""

    kind: Kind = "service"
    unit: str = SERVICE
    """The systemd unit that runs etcd. For a static pod, the node service; for Compose, Docker's."""
    other_units: tuple[str, ...] = ()
    """Other units that would run etcd and are active or enabled."""
    manifest: str = ""
    """The current path of the static pod's manifest."""
    other_manifests: tuple[str, ...] = ()
    """Which others of the profile's places also have a manifest."""
    node: str = ""
    """The ActiveState of the node service."""
    node_at_boot: bool = True
    """The node service is enabled."""
    strays: tuple[str, ...] = ()
    """Other files in the manifest directory that define an etcd pod."""
    container: str = ""
    """The container's name in `docker run`."""
    image: str = ""
    """The image in `docker run`."""
    manifest_missing: bool = False
    """This master should run etcd as a static pod, but the manifest is in none of the known places."""
    profile: PodProfile = OPENSHIFT
    """The installer of the static pod. It has no meaning for the other kinds."""
    compose: ComposeState = field(default_factory=ComposeState)
    """What may start a Compose service. It has no meaning for the other kinds."""
    data_fence: str = ""
    """The path of the fence, if it is a file in the data directory."""
    is_supervisor_up: bool = True
    """False if etcd is started through a daemon, such as Docker, and that is not running."""

    @property
    def over_fence(self) -> bool:
        """Whether the manifest was recreated while a recovery had it parked, so that neither copy can be moved."""
        return self.manifest == self.profile.manifest and self.profile.parked in self.other_manifests

    @property
    def short(self) -> str:
        return self.unit.removesuffix(".service")

    @property
    def active_manifest(self) -> str:
        """Where the manifest has to be for the kubelet to run etcd; empty if a unit runs it."""
        return self.profile.manifest if self.kind == "static-pod" else ""

    @property
    def fence(self) -> str:
        """The path of Requorum's fence: a persistent drop-in, the parked manifest, or a file of its own."""
        if self.data_fence:
            return self.data_fence
        if self.kind == "compose":
            return containers.FENCE
        if self.kind == "static-pod":
            return self.profile.parked
        return f"/etc/systemd/system/{self.unit}.d/requorum-fence.conf"

    @property
    def force(self) -> str:
        """The path of the drop-in or Compose file that enables `--force-new-cluster`. A reboot removes it."""
        if self.kind == "compose":
            return containers.FORCE
        return f"/run/systemd/system/{self.unit}.d/requorum-force.conf"

    @property
    def guard(self) -> str:
        """The path of the drop-in that stops a reboot from starting a container with `--force-new-cluster`."""
        return f"/etc/systemd/system/{self.unit}.d/requorum-force.conf"

    @property
    def runs_at_boot(self) -> bool:
        """Whether a static pod's manifest is in the manifest directory. Always true for other runtimes."""
        return self.manifest in ("", self.profile.manifest)

    def restart_unit_command(self, *, waits: bool) -> str:
        """Return the command that restarts etcd's own unit. Without a quorum, systemd would wait for etcd in vain."""
        option = "" if waits else "--no-block "
        return f"systemctl daemon-reload && systemctl restart {option}{self.short}"


FORCE_SHELL = f"""
force_lines() {{ printf '%s\\n' '{FORCE_MARK}' ETCD_FORCE_NEW_CLUSTER=true; }}
forced_by_us() {{
  local path
  [ "$etcd_unit" = {KUBELET} ] || {{ cmp -s -n {len(FORCE_LINES)} <(force_lines) {PATH}; return; }}
  path={location(KUBEADM.manifest)}
  [ -f "$path" ] && ! sed '{UNFORCE_SED}' "$path" | cmp -s - "$path"
}}
"""
"""Shell: `forced_by_us` succeeds if etcd.conf, or kubeadm's manifest, has Requorum's `--force-new-cluster` lines."""
