"""Read the machine under a member: user, clock, disk space, directories, ports and tool versions."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field, replace
from datetime import datetime, timezone

from requorum.common.parsing.backup_names import ASIDE_PREFIX, BACKUP_PREFIX, BACKUP_STEM
from requorum.common.shell import shell_script
from requorum.hosts.facts.machine import requirements
from requorum.hosts.facts.machine.nearby_data import NEARBY
from requorum.hosts.facts.machine.process import IS_RUNNING
from requorum.hosts.facts.machine.requirements import Provisions
from requorum.hosts.facts.network.addresses import OWN_ADDRESSES, parse_addresses
from requorum.hosts.facts.shell import NEEDED
from requorum.hosts.launchers.facts.image_files import IMAGE_FILES
from requorum.hosts.launchers.facts.runtime import ETCD, LOG, MASTER_CONFIG, NO_TOOLS, TOOL
from requorum.remote.probes.disk import Room
from requorum.remote.probes.ports import LISTENERS, OTHER_PORTS, Listener, parse_listeners, parse_ports

COPY_PREFIX = f"{BACKUP_PREFIX}replaced-by-copy-"
"""Begins the directory of the files that a copy has replaced. The last Raft index of that copy and the run follow."""

COMMITTED = "committed"
"""A file next to a WAL segment that was saved before a commit record was appended: inode and mtime of its replacement."""

RAN = "-ran-"
"""Added, with a number, to a directory of saved segments once etcd has run and another record is appended."""


_IMAGE_VERSIONS = r"""
print_versions() {  # of the programs in the image whose root is $1, in the form that `parse_versions` reads
  local name path output version given
  path=$(program_in "$1" etcd) && version=$(etcd_version "$path") && [ -n "$version" ] || return 1
  printf '%s\n' "etcd=$version" etcd_from=
  for name in etcdctl etcdutl; do  # the same choice as `tool` makes once the programs are extracted
    given=${name}_path output=
    path=${!given}
    [[ -x $path && $path != */requorum/tools* ]] || path=$(program_in "$1" $name) ||
      [[ $name == etcdctl || $version == 3.[0-5].* ]] || path=$(type -P etcdutl)
    [ -z "$path" ] || output=$(ETCDCTL_API=3 "$path" version 2>/dev/null)
    [[ $output =~ $name' version: '([^[:space:]]+) ]] && echo "$name=${BASH_REMATCH[1]}" || [ $name = etcdutl ] || echo $name=
  done
}
"""

_VERSIONS = (
    IMAGE_FILES
    + _IMAGE_VERSIONS
    + r"""
etcd= client= from=
binary=$(etcd_binary "$shown") && etcd=$(etcd_version "$binary")
etcdctl=$(tool etcdctl)  # after etcd, or a container that starts in between would seem to lack etcdctl
if [ -n "$etcd" ] || ! has_inspectable_image || ! with_image "$etcd_image" print_versions; then
# A reinstalled host has not pulled the image yet. kubeadm's tags are etcd's version and a build number.
! has_inspectable_image || [[ -n $etcd || ! ${etcd_image%@*} =~ :v?(3\.[0-9]+\.[0-9]+)(-[0-9]+)?$ ]] || {
  etcd=${BASH_REMATCH[1]} etcdctl=; }
if [ -z "$etcd" ] && of_image "$shown"; then  # no container is running, so read the version from the log
  etcd=$(etcd_log 20000 | sed -nE 's/.*("etcd-version":"|etcd Version: )([0-9][0-9A-Za-z.+~-]*).*/\2/p' | tail -n 1)
"""
    # The host's own etcd may be another version, so it counts only if the recovery has to use it.
    + f"""  [ -n "$etcd" ] || [ ! -e {NO_TOOLS} ] || {{ etcd=$(etcd_version "$(type -P etcd)"); from=${{etcd:+host}}; }}
fi
# Nor do the host's other programs count, because a recovery extracts those of the image.
is_replaced() {{ [[ -n $etcd && ! -e $binary && ! -e {NO_TOOLS} && $1 != "$2" ]] && of_image "$shown"; }}
"""
    + r"""! is_replaced "$etcdctl" "$etcdctl_path" || etcdctl=
[ -z "$etcdctl" ] || client=$(ETCDCTL_API=3 "$etcdctl" version 2>/dev/null)
[[ $client == *'etcdctl version: '* ]] || client=
client=${client#*'etcdctl version: '}; client=${client%%$'\n'*}
if [ -z "$client$from" ] && [ ! -e "$etcdctl" ] && [ ! -e "$binary" ] && of_image "$shown"; then
  client=$etcd  # both come from one image, and a crash-looping container may be gone before etcdctl is asked
fi
utility=
etcdutl=$(tool etcdutl) && ! is_replaced "$etcdutl" "$etcdutl_path" && utility=$("$etcdutl" version 2>/dev/null)
[[ $utility == *'etcdutl version: '* ]] || utility=
utility=${utility#*'etcdutl version: '}; utility=${utility%%$'\n'*}
[[ -n $from || -e $binary ]] || ! of_image "$shown" || from=assumed
printf '%s\n' "etcd=$etcd" "etcd_from=$from" "etcdctl=$client" ${utility:+"etcdutl=$utility"}
fi
"""
)

VERSIONS_COMMAND = (
    "#: read the versions of etcd and etcdctl\n"
    + LOG
    + TOOL
    + ETCD
    + "find_runtime\nshown=$'\\n'$(show_unit -p ExecStart)\n"
    + _VERSIONS
)
"""The command whose output `parse_versions` reads."""


def command(backup_directory: str, *, versions: bool = True) -> str:
    """Return the command whose output `parse` reads.

    Args:
        backup_directory: Where to measure free space for backups. If it does not exist, its nearest parent is used.
        versions: Also ask the binaries for their versions, and read `Provisions`. These are the slowest parts, and only
            the first survey needs them.
    """
    return (
        "#: inspect the machine: disk space, directories, ports, clock, tools\n"
        + NEEDED
        + LOG
        + TOOL
        + ETCD
        + IS_RUNNING
        + OTHER_PORTS
        + NEARBY
        + shell_script("hosts/facts/machine/volumes.sh")
        + shell_script("remote/probes/unmounted.sh")
        + (
            f"find_runtime\nbackup={shlex.quote(backup_directory)}\n"
            + f"backup_stem={BACKUP_STEM} aside_prefix={ASIDE_PREFIX}\n"
            + r"""
data=$etcd_data_dir; root=${data:+/}; data=${data%/}
wal=${etcd_wal_dir:-$data/member/wal}
# Builtins are used wherever possible, as starting a process is slow on a busy host.
nearest() {  # sets `near` to directory $1, or to its nearest existing parent
  near=$1
  while [ ! -d "$near" ]; do
    case $near in */*) near=${near%/*}; near=${near:-/};; *) near=.;; esac
  done
}
writable() { nearest "$1"; [ -w "$near" ] && { [ -d "$1" ] || ! { [ -e "$1" ] || [ -L "$1" ]; }; }; }
free() {
  local bytes=
  nearest "$2"
  { read -r _; read -r source _ _ bytes _ mounted; } < <(df -P -B1 "$near")
  echo "$1=$bytes"
}
machine= boot= name=
{ read -r machine < /etc/machine-id; read -r boot < /proc/sys/kernel/random/boot_id
  read -r name < /proc/sys/kernel/hostname; } 2>/dev/null
echo "uid=$EUID"
echo "hostname=$name"
echo "machine=$machine"
echo "boot=$boot"
echo "clock=$(date +%s.%N)"
read -r uptime _ < /proc/uptime && echo "uptime=$uptime"
shown=$'\n'$(show_unit -p ExecStart -p User -p LoadState)
user=
[[ $shown != *$'\n'User=* ]] || { user=${shown#*$'\n'User=}; user=${user%%$'\n'*}; }
echo "ports=$(other_ports)"
"""
            + f'echo "addresses=$({OWN_ADDRESSES})"\n'
            + (f"{LISTENERS}\n{_VERSIONS}" if versions else "")
            + f"[ ! -e {MASTER_CONFIG} ] || echo master=yes\n"
            + r"""
free data_free "${data:-/var/lib/etcd}"
needed= wal_needed= used=0
[ -z "${data:-$root}" ] || needed=$(needed_in "${data:-$root}")
[[ $wal/ == "$data"/* ]] || wal_needed=$(needed_in "$wal" ${data:+"$data"})
echo "data_needed=${needed//$'\n'///}"
echo "wal_needed=${wal_needed//$'\n'///}"
[ -n "$needed$wal_needed" ] || while read -r size _; do used=$((used + size)); done \
  < <(du -s -D -B1 --exclude="$backup_stem*" "$data" "$data"/member{,/snap} "$wal" 2>/dev/null)  # each may be a link
echo "data_used=$used"
[ -d "${data:-$root}" ] && echo data_there=yes || echo data_there=
shopt -s nullglob dotglob
entries= aside= wal_entries= segments=("$wal"/*wal)
[ -z "$data" ] || for path in "$data"/*; do [ "$path" = "$etcd_fence" ] || entries+=${path##*/}/; done
[ -z "$data" ] || for path in "$data"/$aside_prefix*/{,log/}[0-9]*; do
  path=${path#"$data"/$aside_prefix}; aside+=${path%/*}//
done
[[ $wal/ == "$data"/* ]] || for path in "$wal"/*; do wal_entries+=${path##*/}/; done
shopt -u nullglob dotglob
echo "data_entries=$entries"
echo "wal_entries=$wal_entries"
echo "data_aside=$aside"
echo "data_wal=${#segments[@]}"
# A masked or missing unit does not report its user, so the expected owner is unknown.
# requorum.tmp is left by an interrupted change and is not etcd's file.
# The owner of a symlink does not matter, only that of its target.
foreign() {
  find -H "$@" ! -name requorum.tmp ! -type l \( $whose ! -perm -u=rw -o -type d ! -perm -u=x \) -print -quit 2>/dev/null
}
whose="! -user ${user:-root} -o"; [[ $shown == *$'\n'LoadState=loaded* ]] || whose=
at=$(foreign "$data" -maxdepth 0)
at=${at:-$(foreign "$data/member" "$data/member/snap" "$wal")}
echo "data_foreign=$at"
[ -z "$at" ] || stat -Lc 'data_access=owner %U:%G, mode %a' "$at"
free backup_free "$backup"
case $source in
  localhost:*|127.*) ;;  # local to each host
  //*|[!/]*:/*) at=$(readlink -m -- "$backup"); echo "backup_remote=$source${at#"${mounted%/}"}";;
esac
at= inside=
[ -z "$data" ] || { read -r at; while read -r folder; do [[ $at/ != "$folder"/* ]] || inside=$folder; done; } \
  < <(readlink -m -- "$backup" "$wal" "$data" /etc/etcd)
echo "backup_inside=$inside"
half_copies=
for path in "$backup"/etcd-*.part "$backup"/etcd-snapshot-*/*.part "$backup"/etcd-scratch-*; do
  [ ! -e "$path" ] || half_copies+=$path//
done
echo "half_copies=$half_copies"
error=
while read -r line; do
  [[ -z $line || $line == *'No such file or directory'* ]] || { error=$line; break; }
done < <(ls -A "$data/" "$wal/" 2>&1 > /dev/null)
echo "data_error=$error"
echo "unmounted=$(unmounted "$data" "$data/member/snap" "$wal")"  # `member` and its entries may be symlinks
[ -z "$data" ] || echo "mounted_within=$(mounted_within "$data" "$wal")"
led_away= near_by=
[ -z "$data" ] || [ "${#segments[@]}" -gt 0 ] || led_away=$(led_away "$data" "$wal")
# etcd creates one segment when it starts empty. A second segment means that it was written to.
[ -z "$data" ] || [ "${#segments[@]}" -gt 1 ] || near_by=$(near_by "$data" "$wal" "$backup")
echo "led_away=$led_away"
echo "near_by=$near_by"
[[ -z $data || -z $etcd_image || ${#segments[@]} -gt 1 ]] || echo "volume_data=$(unused_volume_data "$data")"
[ -s "$data/member/snap/db" ] && echo database=yes || echo database=
unwritable= of_pods=
is_run_by_kubelet && of_pods=${pod_dir%/*}
mapfile -t config_files <<< "$etcd_config_files"
config_places=()
for file in "${config_files[@]}"; do  # a packaged unit is overridden by a drop-in, so /usr may be read-only
  [[ $file != /* || $file == /usr/lib/* || $file == /lib/* ]] || config_places+=("${file%/*}")
done
for file in /etc/origin/master/master-config.yaml /etc/sysconfig/flanneld /etc/kubernetes/manifests/kube-apiserver.yaml; do
  [ ! -e $file ] || config_places+=("${file%/*}")  # of etcd's clients
done
[[ ! -e /run/lock && ! -L /run/lock ]] || config_places+=(/run/lock)  # otherwise the run creates it
for place in "${config_places[@]}" $of_pods /etc/systemd/system /run /var/lib "${data:-/var/lib/etcd}" "$wal" "$backup"; do
  [[ //$unwritable != *"//$place//"* ]] || continue
  # A dangling link in `member` is moved aside with it before anything is written there.
  [[ $place != "$data/member/wal" || $led_away != "$place -> "* ]] || continue
  # Check subdirectories too, as `member` may be a symlink, but do not list them if the data directory is listed.
  writable "$place" || [[ -n $data && $place == "$data"/* && //$unwritable == *"//$data//"* ]] || unwritable+=$place//
  [ -w "$near" ] || findmnt -nro OPTIONS,TARGET -T "$near" 2>/dev/null | tail -n 1 | sed -nE 's/^ro(,[^ ]*)? /read_only=/p'
done
# Not even root can replace an immutable file. On a joining host, that would only show after its member was added.
for file in "${config_files[@]}"; do
  [[ //$unwritable == *"//${file%/*}//"* || $file == /usr/lib/* || $file == /lib/* || ! -e $file || -w $file ]] ||
    unwritable+=$file//
done
echo "unwritable=$unwritable"
kept_log= ran_logs= first=
for kept in "$data"/$aside_prefix*/wal{,-ran-*}/*.wal.*[0-9]; do
  [ -f "$kept" ] || continue
  segment=$wal/${kept##*/}; segment=${segment%.*}; recovery=${kept#"$data"/$aside_prefix}
  now=$(stat -c '%i %y' "$segment" 2>/dev/null) was=$(cat "${kept%/*}/committed" 2>/dev/null)
  # A different file with the same content: the segment was restored onto a separate WAL disk, and the copy remains.
  if [[ -n $now && ${kept##*/wal} == /* ]] && { [[ $'\n'$was$'\n' == *$'\n'"$now"$'\n'* ]] || {
    [ "${now%% *}" != "${was%% *}" ] && ! [ "$kept" -ef "$segment" ] && cmp -s "$kept" "$segment"; }; }; then
    # If two records were appended, the shorter saved segment is the one without either.
    [ "${first:-${kept##*.}}" -lt "${kept##*.}" ] || { kept_log=$kept; first=${kept##*.}; }
  elif ! [ "$kept" -ef "$segment" ]; then ran_logs+="${recovery%%/*} "
  fi
done
echo "kept_log=$kept_log"
echo "ran_logs=$ran_logs"
"""
            + requirements.MISSING
            + (requirements.COMMAND if versions else "")
        )
    )


@dataclass(frozen=True, slots=True)
class Inaccessible:
    summary: str
    advice: str
    command: str = ""

    @property
    def remedy(self) -> str:
        return f"{self.advice}:\n  {self.command}" if self.command else f"{self.advice}."

    def __str__(self) -> str:
        return f"{self.summary} {self.advice}: `{self.command}`" if self.command else f"{self.summary} {self.advice}"


@dataclass(frozen=True, slots=True)
class Machine:
    """The state of one host, apart from etcd itself. Sizes are in bytes."""

    uid: int
    hostname: str
    machine_id: str
    boot_id: str
    clock: float
    """Unix time."""
    ports: frozenset[int]
    """The listening ports; empty while etcd is running."""
    etcd_version: str
    etcdctl_version: str
    data_free: int
    data_used: int
    data_exists: bool
    data_entries: tuple[str, ...]
    data_has_wal: bool
    backup_free: int
    unwritable: tuple[str, ...] = ()
    """The paths that a recovery must write to but cannot: read-only, not a directory, or immutable."""
    read_only: tuple[str, ...] = ()
    """The read-only mount points that those paths are on."""
    missing: tuple[str, ...] = ()
    """The programs of `requirements.PACKAGE_OF` that are not installed."""
    saved_segment: str = ""
    """The WAL segment that a recovery saved before its first commit record, if etcd has not run since."""
    ran_after_commit: tuple[str, ...] = ()
    """The recoveries after whose commit record etcd has run."""
    unmounted: tuple[str, ...] = ()
    """Configured mount points at or above the data directory with nothing mounted. What is there is not the member's data."""
    data_error: str = ""
    """Why the data directory cannot be listed, although it may exist."""
    wrong_owner: str = ""
    """A path in the data directory that etcd's user does not own, or cannot read and write; else empty."""
    wrong_access: str = ""
    """The owner and mode of that path."""
    backup_inside: str = ""
    """The etcd directory that contains the backup directory, after resolving links; else empty."""
    backup_remote: str = ""
    """The remote location of the backup directory, such as `nas:/export/dir`; empty if it is local."""
    partial_copies: tuple[str, ...] = ()
    """What interrupted copies and sandbox runs have left in the backup directory."""
    system_dirs_in_data: tuple[str, ...] = ()
    """The system directories that the data directory is or contains. If there are any, `data_used` is 0."""
    system_dirs_in_wal: tuple[str, ...] = ()
    """The same for a WAL directory outside the data directory."""
    wal_entries: tuple[str, ...] = ()
    """The names in a WAL directory outside the data directory."""
    data_aside: frozenset[str] = frozenset()
    """The recoveries whose moved-aside data is still in the data directory. `ID/log` stands for a separate WAL directory."""
    uses_host_binary: bool = False
    """`etcd_version` is that of the host's own etcd, because the image's could not be extracted."""
    bound: str = ""
    """A host directory that only etcd sees as its data directory, a space, and etcd's path for it."""
    dangling_link: str = ""
    """If there is no WAL: a dangling symlink on the path to it, and its target."""
    nearby_data: tuple[str, ...] = ()
    """If the WAL has at most one segment: nearby directories that contain etcd data."""
    volume_data: tuple[str, ...] = ()
    """Likewise for a container: the etcd data in other volumes that no running etcd uses. It may be another cluster's."""
    neighbour_data: tuple[str, ...] = ()
    """The data directories of the other etcd members that a unit or a container defines here, running or not."""
    nearby_search_timed_out: bool = False
    """The search for `near_by` timed out, so there may be more."""
    has_database: bool = False
    """There is a database file, with or without a WAL."""
    mounted_within: tuple[str, ...] = ()
    """Mount points inside the data directory, or at or inside a separate WAL directory. They cannot be moved."""
    is_master: bool = False
    """The host has a master-config.yaml, whether or not the inventory lists it as a master."""
    addresses: tuple[str, ...] = ()
    """The IP addresses of its interfaces; empty if they are unknown."""
    listeners: tuple[Listener, ...] = ()
    """The processes that were listening when the host was first surveyed."""
    etcdutl_version: str = ""
    """Empty if etcdutl was not found."""
    tools_assumed: bool = False
    """The image's programs could not be run. Their versions come from its tag or log, and it may have an etcdutl."""
    provisions: Provisions = field(default_factory=Provisions)
    asked_at: float = field(default=0.0, compare=False)
    """When the control node asked for `clock`, by its own clock; 0 if that is unknown."""
    uptime: float = field(default=0.0, compare=False)
    """The seconds since the host was booted; 0 if that is unknown."""

    @property
    def data_room(self) -> Room:
        return self._room("data", self.data_free)

    @property
    def backup_room(self) -> Room:
        return self._room("backup", self.backup_free)

    def _room(self, place: str, free: int) -> Room:
        """Combine the free bytes, which every survey reads, with the figures that only the first one reads."""
        disk = self.provisions.disk(place)
        return replace(disk.room, free=free) if disk else Room(free)

    @property
    def time(self) -> datetime:
        """The time of the survey by the host's own clock."""
        return datetime.fromtimestamp(self.clock, timezone.utc)

    def seconds_ahead_of(self, other: Machine) -> float:
        """Return how far this host's clock is ahead of another's, which may have been read earlier or later."""
        return self.clock - other.clock - (self.asked_at - other.asked_at if self.asked_at and other.asked_at else 0)

    @property
    def clock_offset(self) -> float:
        """How far this host's clock is ahead of the control node's, plus the time that the question took; 0 if unknown."""
        return self.clock - self.asked_at if self.asked_at else 0.0

    @property
    def data_hidden(self) -> str:
        """Why the member's data may exist but cannot be seen; empty if it is visible or gone."""
        return str(self.hiding or "")

    @property
    def hiding(self) -> Inaccessible | None:
        """`data_hidden` with its remedy. A symlink without a target hides data, but does not prevent a join."""
        if self.inaccessible or not self.dangling_link:
            return self.inaccessible
        summary = f"A symlink points to a path without the member's data ({self.dangling_link})."
        return Inaccessible(summary, "If its disk is not mounted, mount it")

    @property
    def inaccessible(self) -> Inaccessible | None:
        """Why the data directory cannot be accessed, so that no other data may be written there either."""
        if self.unmounted:
            summary = f"No file system is mounted at {', '.join(self.unmounted)}, although one is configured."
            return Inaccessible(summary, "Mount it", f"mount {self.unmounted[0]}")
        if "$" in self.bound:
            summary = f"The host directory that etcd uses as its data directory is unknown ({self.bound})."
            return Inaccessible(summary, "Replace the variable in etcd's unit with the path")
        if self.bound:
            return Inaccessible(
                "Only etcd can see its data, through a volume of its container or pod, or BindPaths= in its unit.",
                "Bind-mount it on the host. If the first path is missing, check that its disk is mounted. "
                "If the second is missing, create it",
                f"mount --bind {self.bound}",
            )
        if self.data_error:
            return Inaccessible(self.data_error, "Check the directory and its disk")
        return None

    @property
    def identity(self) -> tuple[str, str]:
        """Identifies the machine. Clones may share the machine ID, and containers the boot ID, but never both."""
        return self.machine_id, self.boot_id


def _split(text: str, by: str) -> tuple[str, ...]:
    return tuple(part for part in text.split(by) if part)


def parse(output: str, known: Machine | None = None) -> Machine:
    """Parse the output of `command`. Versions that were not requested are taken from `known`.

    Raises ValueError if a value is missing or is not a number.
    """
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    if known is not None:
        tools = {"etcd": known.etcd_version, "etcdctl": known.etcdctl_version, "etcdutl": known.etcdutl_version}
        tools["etcd_from"] = "host" if known.uses_host_binary else "assumed" if known.tools_assumed else ""
        values = tools | values
    try:
        return Machine(
            uid=int(values["uid"]),
            hostname=values["hostname"],
            machine_id=values["machine"],
            boot_id=values["boot"],
            clock=float(values["clock"]),
            uptime=float(values.get("uptime") or 0),
            ports=parse_ports(values["ports"]),
            etcd_version=values["etcd"],
            etcdctl_version=values["etcdctl"],
            data_free=int(values["data_free"]),
            data_used=int(values["data_used"] or 0),
            data_exists=values["data_there"] == "yes",
            data_entries=_split(values["data_entries"], "/"),
            data_has_wal=int(values["data_wal"] or 0) > 0,
            backup_free=int(values["backup_free"]),
            unwritable=_split(values["unwritable"], "//"),
            saved_segment=values.get("kept_log", ""),
            ran_after_commit=tuple(values.get("ran_logs", "").split()),
            missing=tuple(values.get("missing", "").split()),
            data_error=values["data_error"],
            unmounted=_split(values["unmounted"], "//"),
            wrong_owner=values["data_foreign"],
            wrong_access=values.get("data_access", ""),
            read_only=tuple(dict.fromkeys(re.findall(r"(?m)^read_only=(.+)", output))),
            backup_inside=values.get("backup_inside", ""),
            backup_remote=values.get("backup_remote", ""),
            partial_copies=_split(values.get("half_copies", ""), "//"),
            system_dirs_in_data=_split(values.get("data_needed", ""), "//"),
            system_dirs_in_wal=_split(values.get("wal_needed", ""), "//"),
            wal_entries=_split(values.get("wal_entries", ""), "/"),
            data_aside=frozenset(_split(values.get("data_aside", ""), "//")),
            uses_host_binary=values.get("etcd_from") == "host",
            dangling_link=values.get("led_away", ""),
            nearby_data=_split(values.get("near_by", ""), "//"),
            volume_data=_split(values.get("volume_data", ""), "//"),
            neighbour_data=known.neighbour_data if known else (),
            nearby_search_timed_out=values.get("near_cut") == "yes",
            has_database=values.get("database") == "yes",
            mounted_within=_split(values.get("mounted_within", ""), "//"),
            is_master=values.get("master") == "yes",
            addresses=parse_addresses(values.get("addresses", "")),
            etcdutl_version=values.get("etcdutl", ""),
            tools_assumed=values.get("etcd_from") == "assumed",
            listeners=known.listeners if known else parse_listeners(output),
            provisions=known.provisions if known else requirements.parse(output),
        )
    except (KeyError, ValueError) as error:
        raise ValueError(f"expected machine facts, found {output[:300]!r} ({error!r})") from None


def parse_versions(output: str, known: Machine) -> Machine:
    """Return `known` with the versions in the output of `VERSIONS_COMMAND`. Raises ValueError for other output."""
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    try:
        of_host = values.get("etcd_from") == "host"
        known = replace(
            known, etcdutl_version=values.get("etcdutl", ""), tools_assumed=values.get("etcd_from") == "assumed"
        )
        return replace(known, etcd_version=values["etcd"], etcdctl_version=values["etcdctl"], uses_host_binary=of_host)
    except KeyError as error:
        raise ValueError(f"expected the versions of etcd and etcdctl, found {output[:300]!r} ({error!r})") from None
