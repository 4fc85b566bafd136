"""Detect whether etcd runs as a systemd service, in a container started by a unit or by Compose, or as a static pod.

OpenShift's paths and unit names come from openshift-ansible 3.11: roles/etcd and its template etcd.docker.service.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from requorum.common.shell import shell_script
from requorum.etcd.config.env_file import FORCE_LINES, FORCE_MARK, PATH
from requorum.etcd.config.manifest import UNFORCE_SED
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.compose_state import ComposeState
from requorum.hosts.launchers.containers.pod_profile import KUBEADM, OPENSHIFT, PodProfile
from requorum.hosts.launchers.facts.config_files import location

Kind = Literal["service", "container", "compose", "static-pod", "data-only"]

SERVICE = "etcd.service"
CONTAINER = "etcd_container.service"
NODE_UNITS = OPENSHIFT.node_units
PODS, ASIDE_DIRECTORY = OPENSHIFT.directory, OPENSHIFT.aside_directory
MANIFEST, PARKED, ASIDE = OPENSHIFT.places
MASTER_CONFIG = "/etc/origin/master/master-config.yaml"
"""A host with this file and the manifest directory is an OpenShift master that runs etcd as a static pod."""
TOOLS = "/var/lib/requorum/tools"
"""Where a recovery extracts an image's etcd and etcdctl, for use while no container is running.

If programs cannot run on its file system, it is a link to a directory where they can.
"""
TOOLS_IMAGE = f"{TOOLS}/image"
"""Contains the name of the image that the tools were extracted from."""
NO_TOOLS = f"{TOOLS}/none"
"""Exists if extraction failed and the host's own binaries are used. Contains the ID of the process that tried."""

BIN_DIRECTORIES = "usr/bin usr/local/bin bin opt/bitnami/etcd/bin"

_UNIT_ROOTS = "/etc /run /usr/lib /lib"
SYSTEMD_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
"""The default PATH of a service; see systemd.exec(5)."""

KUBELET = KUBEADM.node_units[0]
IMAGE_UNITS = (KUBELET, CONTAINER, *NODE_UNITS)
"""The units that run etcd from an image even if its settings name none."""


def _use_profile(profile: PodProfile) -> str:
    return (
        f"profile={profile.name} pod_dir={profile.directory} pod_manifest={profile.manifest} "
        f"pod_parked={profile.parked} pod_aside={profile.aside}"
    )


FIND = f"""
find_runtime() {{  # sets kind, unit, profile and the pod_* paths, without starting a process
  local folder text=
  kind=service unit=$etcd_unit {_use_profile(OPENSHIFT)}
  [ -z "$etcd_launcher" ] || {{ kind=data-only; return; }}
  [ "$unit" != {containers.DOCKER} ] || {{ kind=compose; return; }}
  case $unit in ''|{CONTAINER}|{"|".join(NODE_UNITS)}) unit={SERVICE};; esac
  if [ -f {MANIFEST} ] || [ -f {PARKED} ] || [ -f {ASIDE} ]; then
    kind=static-pod unit={NODE_UNITS[1]}
    for folder in {_UNIT_ROOTS}; do [ ! -f $folder/systemd/system/{NODE_UNITS[0]} ] || unit={NODE_UNITS[0]}; done
    return
  fi
  # Discovery binds etcd_unit: a host may have both kubeadm's etcd and a unit. A file set aside may be no manifest.
  [ -n "$etcd_unit" ] || {{ IFS= read -rd '' text < {KUBEADM.aside}; }} 2>/dev/null
  if [[ $etcd_unit == {KUBELET} || -z $etcd_unit && (-f {KUBEADM.manifest} || -f {KUBEADM.parked} ||
    $text == *containers*hostPath*) ]]; then
    kind=static-pod unit={KUBELET} {_use_profile(KUBEADM)}
    return
  fi
  for folder in {_UNIT_ROOTS}; do  # a masked unit is a link to /dev/null, so -f fails
    [ ! -f $folder/systemd/system/{CONTAINER} ] || {{ kind=container unit={CONTAINER}; }}
  done
}}
show_unit() {{  # `systemctl show` for etcd's unit. A launcher's unit does not describe etcd, so only the user is printed then.
  if [ $kind != data-only ]; then systemctl show "$unit" "$@"
  elif [ -n "$etcd_user" ]; then printf '%s\\n' "User=$etcd_user" LoadState=loaded
  fi
}}
unit_reports_readiness() {{ [ $kind = service ]; }}
has_own_unit() {{ [[ $kind = service || $kind = container ]]; }}
is_run_by_kubelet() {{ [ $kind = static-pod ]; }}
implies_control_plane() {{ [ $profile = kubeadm ]; }}
has_inspectable_image() {{ [[ $profile = kubeadm || $kind = compose || $etcd_engine = docker ]]; }}  # it tells the version
"""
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
    """
    own, hosts = f"{process}/ns/net", "/proc/1/ns/net"
    return f"[[ $etcd_unit == {KUBELET} && ! {own} -ef {hosts} && -e {own} && -e {hosts} ]]"


TOOL = f"""{FIRST_ARGUMENT}
beside_etcd() {{  # prints the path of program $1 in the root of a running etcd; with $2, only in a container
  local comm name asked folder other
  for comm in /proc/[0-9]*/comm; do
    {{ read -r name < "$comm"; }} 2>/dev/null && [ "$name" = etcd ] || continue
    [ -z "$2" ] || ! [ "${{comm%comm}}root" -ef / ] || continue
    ! {is_workload("${comm%/comm}")} || continue
    for other in ${{2:+$etcd_neighbours}}; do ! grep -qsF "/$other" "${{comm%comm}}cgroup" || continue 2; done
    asked_for "$comm"
    case ${{2:+$asked}} in {PROXIES}) continue;; esac  # a proxy may use another image
    for folder in {BIN_DIRECTORIES}; do
      [ -x "${{comm%comm}}root/$folder/$1" ] && echo "${{comm%comm}}root/$folder/$1" && return
    done
  done
  return 1
}}
tool() {{  # prints the path of etcd, etcdctl or etcdutl: that of the member's image, else the host's
  local discovered=$1_path
  [ ! -x "${{!discovered}}" ] || {{ echo "${{!discovered}}"; return; }}
  # What the host's distribution packages may be years older than the image.
  if [[ -n $etcd_image || " {" ".join(IMAGE_UNITS)} " == *" $etcd_unit "* ]]; then
    [ ! -x {TOOLS}/"$1" ] || {{ echo {TOOLS}/"$1"; return; }}
    if discovered=$(beside_etcd "$1" apart); then  # it may need libraries that only the image has
      ! type -P "$1" > /dev/null || "$discovered" --help &> /dev/null || discovered=$(type -P "$1")
      echo "$discovered"; return
    fi
    # Some images have no etcdutl. Before 3.6 their etcdctl does the same work, and has the member's version.
    if [ "$1" = etcdutl ] && type -P etcdutl > /dev/null &&
      {{ discovered={TOOLS}/etcdctl; [ -x $discovered ] || discovered=$(beside_etcd etcdctl apart); }}; then
      [[ $(ETCDCTL_API=3 "$discovered" version 2>/dev/null) =~ 'etcdctl version: 3.'([6-9]|[1-9][0-9]) ]] || return 1
    fi
  fi
  type -P "$1" && return
  if [ -L "$etcd_path" ]; then  # only etcd itself may have been linked into PATH
    discovered=$(readlink -f "$etcd_path"); discovered=${{discovered%/*}}/$1
    [ ! -x "$discovered" ] || {{ echo "$discovered"; return; }}
  fi
  [ ! -x {TOOLS}/"$1" ] || {{ echo {TOOLS}/"$1"; return; }}
  beside_etcd "$1"
}}
"""
"""Shell: `tool NAME` prints the path of etcd or etcdctl.

It does not ask the container engine, whose exit codes are unreliable. Use `etcd_binary` to find
the etcd that the member runs.
"""

ETCD = f"""
of_image() {{  # after find_runtime; $1: ExecStart
  [[ $kind != service && $kind != data-only ]] || [[ -n $etcd_image || $1 =~ (docker|podman)' 'run' ' ]]
}}
extracted_is_current() {{  # succeeds if the extracted etcd is from the currently configured image; $1: ExecStart
  local of at text="$1 $etcd_image" separators=$'["\\',{{}}[:space:]]'
  [ -x {TOOLS}/etcd ] && {{ read -r of < {TOOLS_IMAGE}; }} 2>/dev/null || return 1
  [ -n "$of" ] || return 0  # the image was unknown at extraction, so there is nothing to compare
  for at in $pod_manifest $pod_parked $pod_aside; do
    [ $kind != static-pod ] || [ ! -f $at ] || {{ text=$(sed -E 's/(^|[[:space:]])#.*//' $at); break; }}
  done
  text=${{text//$separators/ }}
  [[ " $text " == *" $of "* ]]
}}
etcd_binary() {{  # prints the path of the etcd that the next start runs; optional $1: the unit's ExecStart
  local kind unit profile pod_dir pod_manifest pod_parked pod_aside path shown=$1
  find_runtime
  [ $# -gt 0 ] || shown=$(show_unit -p ExecStart 2>/dev/null)
  if of_image "$shown"; then  # the host may have installed another etcd just for its etcdctl
    if extracted_is_current "$shown"; then echo {TOOLS}/etcd; else beside_etcd etcd apart; fi
    return
  fi
  [ ! -x "$etcd_path" ] || {{ echo "$etcd_path"; return; }}
  while read -r path; do
    [ -f "$path" ] && [ -x "$path" ] && echo "$path" && return
  done < <(grep '^ExecStart=' <<< "$shown" | grep -oE '/[^][ ;"]*/etcd(-?v?[0-9][0-9.]*)?\\b')
  # A shell in ExecStart searches systemd's PATH. Without a unit, any etcd is the best guess.
  if [[ $shown == *'argv[]='* ]] && (PATH={SYSTEMD_PATH}; type -P etcd); then return; fi
  tool etcd
}}
etcd_version() {{  # prints the version that binary $1 reports, or nothing
  local output
  output=$("$1" --version 2>/dev/null)
  [[ $output == *'etcd Version: '* ]] || return 0
  output=${{output#*'etcd Version: '}}
  printf %s "${{output%%$'\\n'*}}"
}}
"""
"""Shell: `etcd_binary` prints the path of the etcd that the next start runs. Needs `FIND` and `TOOL`.

It returns 1 if that binary is in an image and is not available on the host.
"""

POD_LOGS = "/var/log/pods/kube-system_etcd-*/etcd"
"""Where the kubelet has the logs of kubeadm's etcd written, under every container runtime."""
KUBEADM_LOG_COMMAND = f"tail -n 50 {POD_LOGS}/*.log"
"""The command with which an operator reads that log."""

LOG = (
    FIND
    + containers.ENGINE
    + shell_script("hosts/launchers/facts/launcher_log.sh")
    + f"""
pod_log() {{  # prints the last $1 lines of kubeadm's etcd, each after its time
  local files id
  mapfile -t files < <(ls -1trLd {POD_LOGS}/*.log {POD_LOGS}/*.log.*[0-9] 2>/dev/null)
  if [ -f "${{files[0]}}" ]; then
    tail -q -n "$1" "${{files[@]}}" 2>/dev/null | tail -n "$1" | sed -E 's/^([^ ]+) std(out|err) [FP] /\\1 /'
  elif type -P crictl > /dev/null; then  # the kubelet's podLogsDir is elsewhere
    id=$(timeout -k 1 5 crictl ps --all --latest --quiet --name '^etcd$' --label io.kubernetes.pod.namespace=kube-system \\
      2>/dev/null) && [ -n "$id" ] &&
      timeout -k 1 5 crictl logs --timestamps --tail "$1" "$id" 2>&1
  fi
}}
timed_log() {{  # prints the last $1 lines, each after its time
  find_runtime
  case $kind-$profile in
    data-only-*) launcher_log "$1";;
    compose-*) service_log --timestamps --tail "$1";;
    static-pod-kubeadm) pod_log "$1";;
    static-pod-*) timeout -k 1 5 master-logs etcd etcd --timestamps --tail "$1" 2>&1;;
    *) timeout -k 1 5 journalctl -u "$unit" -n "$1" --no-pager --all -o short-iso;;
  esac
}}
last_logged() {{  # prints the newest of the last $1 lines that matches $2, after its time
  find_runtime
  has_own_unit || {{ timed_log "$1" | grep -E "$2" | tail -n 1; return; }}
  timeout 5 journalctl -u "$unit" -o short-iso --no-pager -r -n "$1" 2>/dev/null | grep -m 1 -E "$2"
}}
etcd_log() {{  # prints the last $1 lines; time-limited, as Docker may hang or read a large journal
  find_runtime
  case $kind-$profile in
    data-only-*) launcher_log "$1" | cut -d ' ' -f 2-;;
    compose-*) service_log --tail "$1";;
    static-pod-kubeadm) pod_log "$1" | sed -E 's/^[0-9]{{4}}-[^ ]+ //';;
    static-pod-*) timeout -k 1 5 master-logs etcd etcd --tail "$1" 2>&1;;
    *) timeout -k 1 5 journalctl -u "$unit" -n "$1" --no-pager -o cat;;
  esac
}}
"""
)
"""Shell: `etcd_log LINES` prints the end of etcd's service log. `timed_log` and `last_logged` add the times."""


@dataclass(frozen=True, slots=True)
class RuntimeFacts:
    """What runs etcd on a host. Only detection, the runtimes and released steps read `kind`, `profile` and `uses_image`."""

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
    """False if etcd is started through Docker or supervisord without a definition, and that is not running."""

    @property
    def uses_image(self) -> bool:
        return bool(self.image) or self.kind not in ("service", "data-only")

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
