"""Collect, in one command, the raw material from which `hosts.launchers.facts.resolve` works out how a host runs etcd.

The command interprets nothing. It prints every unit that may run etcd and every file that such a unit may load, which is
usually more than is needed. Certificates and keys are never printed.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.common.parsing.unit_state import read_file_state
from requorum.common.shell import shell_script
from requorum.etcd.config.compose.project import Project
from requorum.etcd.config.docker import STORAGE_CONF
from requorum.etcd.config.env_file import PATH
from requorum.etcd.config.quadlet import DIRECTORIES, is_container_file
from requorum.etcd.config.systemd import Account
from requorum.hosts.launchers.containers import docker as containers
from requorum.hosts.launchers.containers.docker import DOCKER, Container
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.config_files import PRINT_FILE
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
SHARED_UNIT = re.compile(
    r"(supervisord?|crond?|atd|sshd?|rc[-.]local|cloud-final|runit|runsvdir|daemontools|s6.*|monit|pm2.*|circusd?|nomad"
    r"|docker|containerd|podman-restart|user|(serial-)?getty)(@.*)?\.service"
)

_PROCESSES = rf"""{shell_script("hosts/launchers/facts/programs.sh")}
groups=
for comm in /proc/[0-9]*/comm; do
  {{ read -r name < "$comm"; }} 2>/dev/null || continue
  [ "$name" != supervisord ] || echo supervisord=yes
  [[ $name =~ ^etcd[-_]?v?[0-9.]*$ ]] || continue
  asked_for "$comm"
  case $asked in --version|{PROXIES}) continue;; esac
  group=
  while IFS=: read -r _ controller path; do
    case $controller in ''|name=systemd) [ "$path" = / ] || group=$path;; esac
  done 2>/dev/null < "${{comm%comm}}cgroup"
  [ -e "$comm" ] || continue
  pid=${{comm%/comm}}; echo "process=${{pid##*/}} $group"
  groups+=" $group"
  [[ $pid/root -ef / || ! $pid/ns/net -ef /proc/self/ns/net ]] || echo "other_root=${{pid##*/}}"
  [[ $group != */system.slice/*.service* ]] || {{ name=${{group%.service*}}; names+=("${{name##*/}}.service"); }}
done
list_programs "$groups"
"""

_CONTAINERS = r"""
if type -P docker > /dev/null; then
  echo docker=yes
  list_containers etcd
  for path in "$root"/volumes/*/_data/{,*/}member/snap; do
    [[ ! -d $path || $path == */openshift-backup-restore-*/member/snap ]] || echo "volume_data=${path%/snap}"
  done
fi
"""

_CANDIDATES = r"""
unit_files=()
for folder in $folders; do
  [[ $folder != /lib/* ]] || ! [ $folder -ef /usr$folder ] || continue
  unit_files+=($folder/*.service $folder/*.service.d/*.conf)
done
mapfile -t matches < <(grep -lsiE '^[[:space:]]*(ExecStart|EnvironmentFile)[[:space:]]*=.*etcd|/etcd([[:space:]]|$)' \
  "${unit_files[@]}" < /dev/null)
for file in /etc/systemd/system/*.service; do  # an operator's unit may name only the script that starts etcd
  [[ -f $file && ! -L $file ]] && IFS= read -rd '' text < "$file"
  [[ $text =~ $'\n'ExecStart=-?(/bin/(ba)?sh\ )?(/[^[:space:]]+) ]] || continue
  script=${BASH_REMATCH[3]} text=
  { read -rn 2 magic < "$script" && [ "$magic" = '#!' ] && IFS= read -rd '' text < "$script"; } 2>/dev/null
  [[ $text != *etcd* ]] || matches+=("$file")
  text=
done
for file in "${unit_files[@]}"; do  # a recovery's fence identifies the unit, whatever it runs
  [[ ${file##*/} != *etcd*.service && $file != */requorum-fence.conf ]] || matches+=("$file")
done
for file in "${matches[@]}"; do
  name=${file%.service*}; name=${name##*/}
  [[ $name == *@ ]] || { names+=("$name.service"); continue; }
  for folder in $folders; do  # the instances of a template
    for file in $folder/*.wants/"$name"?*.service $folder/"$name"?*.service.d; do
      file=${file%.d}; names+=("${file##*/}")
    done
  done
  while read -r file _; do names+=("$file"); done < <(systemctl list-units --all --plain --no-legend "$name*.service")
done
"""

_QUADLET_FILES = rf"""
podman_files() {{  # prints the files of Podman that unit file $1 depends on
  local text source name folder file places stems own=()
  {{ IFS= read -rd '' text < "$1"; }} 2>/dev/null
  [[ -n ${{seen[storage]}} || ! -f {STORAGE_CONF} ]] || {{ seen[storage]=yes; print_file {STORAGE_CONF}; }}
  [[ $1 == */systemd/generator/* && $text =~ $'\n'SourcePath=([^$'\n']+\.container)$'\n' ]] || return 0
  source=${{BASH_REMATCH[1]}}; name=${{source##*/}}
  places=({" ".join(DIRECTORIES)} "${{source%/*}}")
  echo "quadlet=$source"; fetch "$source"
  stems=("$name" "${{name/@*./@.}}")
  while [[ $name == *-* ]]; do name=${{name%-*}}; stems+=("$name-.container"); done
  for name in "${{stems[@]}}" container; do
    for folder in "${{places[@]}}"; do own+=("$folder/$name".d/*.conf); done
  done
  for file in "${{own[@]}}"; do echo "quadlet_drop_in=$file"; fetch "$file"; done
  while read -r name; do
    while IFS= read -r file; do fetch "$file"; done < <(
      find -H "${{places[@]}}" -name users -prune -o \( -name "$name" -o -path "*/$name.d/*.conf" \) -print 2>/dev/null)
  done < <(grep -hsoE '[[:alnum:]_.@-]+\.(volume|image|build|pod)\b' "$source" "${{own[@]}}")
}}
"""
"""Shell: `podman_files UNIT_FILE`. Needs `fetch`, `seen` and `print_file`, and `nullglob`."""

_ROOTLESS = r"""
! type -P podman > /dev/null || timeout 2 bash -c '
  files=(/etc/containers/systemd/users/{,*/}*.container)
  for user in /var/lib/systemd/linger/*; do  # the users whose services start at boot
    IFS=: read -r _ _ _ _ _ home _ < <(getent passwd "${user##*/}") &&
      files+=("$home"/.config/{containers/systemd/{,*/}*.container,systemd/user/*.service})
  done
  grep -lszE "(Image=[^[:space:]]*|podman (run|start) .*)etcd" "${files[@]}"' | sed 's/^/rootless=/'
"""
"""Shell: prints the users' own files that run etcd with Podman."""


_PREFETCH = r"""
declare -A seen=() users=()
loads="^EnvironmentFile *= *-?|(env|config)-file[= ]+[\"']?|(^|[[:space:]])(\\.|source) +[\"']?"
fetch() {  # prints file $1 once, and queues it to be searched for more paths; with $2, only if it looks like etcd's
  local text
  [[ -f $1 && -z ${seen[$1]} && $1 != /run/requorum* ]] || return 0
  if [ -r "$1" ]; then
    ! IFS= read -rd '' -n 262144 text < "$1" || return 0  # it has a NUL byte, or is too large
    [[ $text != *'-----BEGIN '* ]] || return 0
    [[ -z $2 || $text =~ etcd|ETCD|data-dir|initial-cluster|-urls ]] || return 0
  fi
  [[ ! $text =~ $'\n'[[:blank:]]*User\ *=\ *([[:alnum:]_][[:alnum:]_.-]*) ]] || users[${BASH_REMATCH[1]}]=yes
  seen[$1]=yes; queue+=("$1")
  print_file "$1"
}
follow() {  # fetches what the queued files of unit $id refer to, and so on
  local depth line path files instance= name=${id%.service}
  [[ $name != *@* ]] || instance=${name#*@}
  for depth in 1 2 3 4; do
    files=("${queue[@]}"); queue=()
    [ "${#files[@]}" -gt 0 ] || return 0
    while IFS= read -r line; do
      path=/${line#*/}; path=${path//%p/${name%@*}}; path=${path//%[iI]/$instance}; path=${path//%N/$name}
      path=${path//%n/$id}; path=${path//%H/$host}; path=${path//%l/${host%%.*}}; path=${path//%m/$machine}
      case $line in
        //*|/proc/*|/sys/*|/dev/*|/var/log/*|*.log|*.key|*.pem|*.crt) ;;
        /*) for path in "$path" "$path"/*.y{,a}ml; do fetch "$path" if-etcds; done;;
        *) for path in $path; do fetch "$path"; done;;
      esac
    done < <(grep -ahsvE '^[[:space:]]*[#;]' "${files[@]}" |
      grep -aoE "($loads)?/[[:alnum:]_.%@+/-][[:alnum:]_.%@+*/-]*")
  done
}
describe() {  # prints unit $id. Its files are those on disk: the unit may be masked, or not yet reloaded.
  local folder file name found= template=${id/@*./@.} queue=()
  [[ -n $id && -z ${seen[$id]} ]] || return 0
  seen[$id]=yes
  for name in "$id" "$template"; do
    for folder in $folders; do [[ -n $found || ! -f $folder/$name || ! -s $folder/$name ]] || found=$folder/$name; done
  done
  [[ ! -f $fragment || ! -s $fragment || $fragment == /run/systemd/transient/* ]] || {
    [[ -n $found && ! $found -ef $fragment ]] || found=$fragment; }
  [ -n "$found" ] || return 0
  printf '%s\n' "unit=$id" "${properties[@]}" "fragment=$found"
  fetch "$found"
  podman_files "$found"
  for folder in $folders; do
    for file in $folder/{"$id","$template",service}.d/*.conf; do drop_in "$file"; done
  done
  for file in $loaded; do drop_in "$file"; done
  follow
}
drop_in() {
  [[ -e $1 && -z ${seen[$id $1]} ]] || return 0
  seen[$id $1]=yes
  echo "drop_in=$1"
  fetch "$1"
}
id= fragment= loaded= properties=()
shown=$(must systemctl show --no-pager -p Id,Names,LoadState,ActiveState,UnitFileState,Type,MainPID,FragmentPath,DropInPaths \
  -- "${names[@]}") || exit
while IFS= read -r line; do
  case $line in
    Id=*) id=${line#*=};;
    FragmentPath=*) fragment=${line#*=};;
    DropInPaths=*) loaded=${line#*=};;
    '') describe; id= fragment= loaded= properties=();;
    *) properties+=("$line");;
  esac
done <<< "$shown"$'\n'
[ "${#users[@]}" = 0 ] || timeout 5 getent passwd "${!users[@]}" 2>/dev/null |
  while IFS=: read -r name _ uid _ _ home _; do echo "account=$name:$uid:$home"; done
"""

_KUBEADM_CERTIFICATE = "/etc/kubernetes/pki/etcd/server.crt"
_MOVED_MANIFESTS = rf"""
if [ $kind = service ] && [[ -d {KUBEADM.directory} || -f {_KUBEADM_CERTIFICATE} ]]; then
  echo kubelet=yes
  [ ! -f {_KUBEADM_CERTIFICATE} ] && [ ! -d {USUAL_DATA}/member ] ||
    timeout 2 find -H /etc/kubernetes /root /home /tmp -xdev -maxdepth 3 -type f -uid $EUID -size -64k -iname '*etcd*' \
      -exec grep -lsE '^ +component: "?etcd"?\s*$' {{}} + 2>/dev/null | head -n 20 | sed 's/^/moved=/'
fi
"""
"""Looks for a manifest of kubeadm's etcd where operators usually move one. Other users' files are never suggested."""

_COMMAND = f"""{FIND}{FIRST_ARGUMENT}{PRINT_FILE}{MUST}
shopt -s nullglob
unset etcd_unit etcd_launcher  # an earlier discovery has bound them
find_runtime
host= machine= folders='{UNIT_DIRECTORIES}'
{{ read -r host < /proc/sys/kernel/hostname; read -r machine < /etc/machine-id; }} 2>/dev/null
printf '%s\\n' "runtime=$kind $unit" "hostname=$host" "machine=$machine"
for path in {USUAL_DATA}/member {USUAL_DATA}/*/member; do [ ! -e "$path" ] || echo "data=$path"; done
if [ $profile = kubeadm ]; then
  print_file $pod_manifest
  [ -f $pod_manifest ] || [ -f $pod_parked ] || echo aside=yes
fi
{_MOVED_MANIFESTS}print_file {PATH}
{_PROCESSES}
[ $kind = service ] || [ $profile = kubeadm ] || {{ echo end=yes; exit; }}
{_ROOTLESS}{_QUADLET_FILES}{containers.ENGINE}{containers.LIST}{_CONTAINERS}
[ ! -e {containers.FENCE} ] || echo compose_fence=yes
{_CANDIDATES}{_PREFETCH}
echo end=yes
"""


def command(*units: str) -> str:
    """Return the command whose output `parse` reads. `units` are printed even if nothing points to them."""
    names = shlex.join(unit for unit in (SERVICE, *units) if unit not in ("", KUBELET, DOCKER))
    return filtered(f"#: discover how etcd is deployed\nnames=({names}){_COMMAND}", recorded)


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
    is_kubeadm_node: bool = False
    """There is no static pod of etcd, but there is kubeadm's manifest directory or its certificate for etcd."""
    moved_manifests: tuple[str, ...] = ()
    """The files that look like kubeadm's manifest of etcd, if it is in none of the known places."""
    accounts: tuple[Account, ...] = ()
    """The users that the candidates run as."""
    has_supervisord: bool = False
    """A supervisord is running, whatever its programs are."""
    has_docker: bool = False
    containers: tuple[Container, ...] = ()
    """Docker's containers that mention etcd, newest first. `containers.members` tells which of them run it."""
    volume_data: tuple[str, ...] = ()
    """The `member` directories in Docker's volumes."""
    has_compose_fence: bool = False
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
        has_supervisord="supervisord" in values,
        has_docker="docker" in values,
        containers=tuple(filter(None, (containers.parse(value) for key, value in lines if key == "container"))),
        volume_data=tuple(value for key, value in lines if key == "volume_data"),
        has_compose_fence="compose_fence" in values,
        is_manifest_aside="aside" in values,
        is_kubeadm_node="kubelet" in values,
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
        found = parse(output)
    except ValueError:
        return omitted(output)
    lines = [f"container={one.name} {one.created.image} {one.status}" for one in found.containers]
    lines += [line for line in output.split("\n") if not line.startswith(("container=", "program="))]
    return "\n".join(f"file={line.partition(' ')[2]}" if line.startswith("file=") else line for line in lines)
