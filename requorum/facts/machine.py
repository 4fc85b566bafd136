"""The machine under a member: who we are there, its clock, room, ports and tools."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, replace

from requorum.facts.nearby_data import NEARBY
from requorum.facts.process import IS_RUNNING
from requorum.facts.runtime import ETCD, LOG, NO_TOOLS, TOOL
from requorum.facts.shell import CONF, NEEDED
from requorum.platforms.openshift import config

BACKUP_PREFIX = "openshift-backup-"
"""Names in the data directory that start with this are backups, not a member's data. It is a stored format."""

ASIDE_PREFIX = f"{BACKUP_PREFIX}requorum-"
"""Followed by a recovery ID, the directory inside the data directory to which that recovery moves old data."""

COMMITTED = "committed"
"""Beside a segment that was kept before its log was committed: inode and time of the one that took its place."""

RAN = "-ran-"
"""Behind the name of a folder of such segments, before a number: etcd has run since, and another record was appended."""

PORTS_COMMAND = r"""
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null |
  awk '$4=="0A" {n=split($2,a,":"); if (!seen[a[n]]++) printf "%s ", a[n]}'
"""


def parse_ports(output: str) -> frozenset[int]:
    """The ports that somebody listens on, from hexadecimal. Raises ValueError for anything else."""
    return frozenset(int(port, 16) for port in output.split())


_VERSIONS = (
    r"""
etcd= client= from= etcdctl=$(tool etcdctl)
binary=$(etcd_binary "$shown") && etcd=$(etcd_version "$binary")
if [ -z "$etcd" ] && of_image "$shown"; then  # no container runs at this moment: its log tells
  etcd=$(etcd_log 20000 | sed -nE 's/.*("etcd-version":"|etcd Version: )([0-9][0-9A-Za-z.+~-]*).*/\2/p' | tail -n 1)
"""
    # The host's own may be another one: it tells only where it has to do.
    + f"""  [ -n "$etcd" ] || [ ! -e {NO_TOOLS} ] || {{ etcd=$(etcd_version "$(type -P etcd)"); from=${{etcd:+host}}; }}
"""
    + r"""fi
[ -z "$etcdctl" ] || client=$(ETCDCTL_API=3 "$etcdctl" version 2>/dev/null)
[[ $client == *'etcdctl version: '* ]] || client=
client=${client#*'etcdctl version: '}; client=${client%%$'\n'*}
if [ -z "$client$from" ] && [ ! -e "$etcdctl" ] && [ ! -e "$binary" ] && of_image "$shown"; then
  client=$etcd  # one image has both, and a container that starts again and again is gone when its etcdctl is asked
fi
printf '%s\n' "etcd=$etcd" "etcd_from=$from" "etcdctl=$client"
"""
)

VERSIONS_COMMAND = (
    "#: the versions of etcd and etcdctl\n"
    + LOG
    + TOOL
    + ETCD
    + "find_runtime\nshown=$'\\n'$(systemctl show \"$unit\" -p ExecStart)\n"
    + _VERSIONS
)
"""What `parse_versions` reads."""


def numbers_of(version: str) -> tuple[int, ...]:
    """The numbers of a version, such as 3, 4, 23; empty where it is not known."""
    found = re.match(r"\d+(\.\d+){1,2}", version)
    return tuple(map(int, found[0].split("."))) if found else ()


def release_of(version: str) -> tuple[int, ...]:
    """Major and minor number of a version; empty where it is not known."""
    return numbers_of(version)[:2]


def command(backup_directory: str, *, versions: bool = True) -> str:
    """The command that `parse` reads; `backup_directory` is looked at for room, or its nearest parent that is there.

    `versions`: ask the binaries too, which costs most and does not change while a recovery runs.
    """
    return (
        "#: the machine: room, folders, ports, clock, tools\n"
        + CONF
        + NEEDED
        + LOG
        + TOOL
        + ETCD
        + IS_RUNNING
        + NEARBY
        + (
            f"find_runtime\nbackup={shlex.quote(backup_directory)}\n"
            + r"""
data=$(conf ETCD_DATA_DIR); root=${data:+/}; data=${data%/}
wal=$(conf ETCD_WAL_DIR); wal=${wal%/}; wal=${wal:-$data/member/wal}
# What can be done without another process is done without: a busy host has little to spare for a look.
nearest() {  # the folder itself, or its nearest parent that is there
  near=$1
  while [ ! -d "$near" ]; do
    case $near in */*) near=${near%/*}; near=${near:-/};; *) near=.;; esac
  done
}
writable() { nearest "$1"; [ -w "$near" ] && { [ -d "$1" ] || ! { [ -e "$1" ] || [ -L "$1" ]; }; }; }
unmounted() {  # the mount points at or above folders that systemd knows (fstab, .mount units) and that are not mounted
  local at places=() units; local -A seen=()
  while read -r at; do  # each once: systemd looks for the files of every unit that it is asked for
    while [ "${#at}" -gt 1 ] && [ -z "${seen[$at]-}" ]; do places+=("$at"); seen[$at]=yes; at=${at%/*}; done
  done < <(readlink -m -- "$@")
  [ "${#places[@]}" -gt 0 ] && units=$(systemd-escape -p --suffix=mount "${places[@]}") || return 0
  systemctl show $units -p Where -p LoadState -p ActiveState | awk -F= '
    function tell() {
      if (load=="loaded" && active!="active" && active!="reloading" && !told[where]++) printf "%s//", where
      load=""
    }
    $1=="Where" {where=$2}  $1=="LoadState" {load=$2}  $1=="ActiveState" {active=$2}  NF==0 {tell()}  END {tell()}'
}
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
shown=$'\n'$(systemctl show "$unit" -p ExecStart -p User -p LoadState)
user=
[[ $shown != *$'\n'User=* ]] || { user=${shown#*$'\n'User=}; user=${user%%$'\n'*}; }
"""
            # An etcd that comes and goes has its ports for itself: whoever listens is another one where none lives before
            # and after.
            + f"ports=\netcd_lives || ports=$({PORTS_COMMAND.strip()})\netcd_lives && ports=\n"
            + 'echo "ports=$ports"\n'
            + (_VERSIONS if versions else "")
            + f"[ ! -e {config.PATH} ] || echo master=yes\n"
            + r"""
free data_free "${data:-/var/lib/etcd}"
needed= wal_needed= used=0
[ -z "${data:-$root}" ] || needed=$(needed_in "${data:-$root}")
[[ $wal/ == "$data"/* ]] || wal_needed=$(needed_in "$wal" ${data:+"$data"})
echo "data_needed=${needed//$'\n'///}"
echo "wal_needed=${wal_needed//$'\n'///}"
[ -n "$needed$wal_needed" ] || while read -r size _; do used=$((used + size)); done \
  < <(du -s -D -B1 --exclude='openshift-backup*' "$data" "$data"/member{,/snap} "$wal" 2>/dev/null)  # each may be a link
echo "data_used=$used"
[ -d "${data:-$root}" ] && echo data_there=yes || echo data_there=
shopt -s nullglob dotglob
entries= aside= wal_entries= segments=("$wal"/*wal)
[ -z "$data" ] || for path in "$data"/*; do entries+=${path##*/}/; done
[ -z "$data" ] || for path in "$data"/openshift-backup-requorum-*/{,log/}[0-9]*; do
  path=${path#"$data"/openshift-backup-requorum-}; aside+=${path%/*}//
done
[[ $wal/ == "$data"/* ]] || for path in "$wal"/*; do wal_entries+=${path##*/}/; done
shopt -u nullglob dotglob
echo "data_entries=$entries"
echo "wal_entries=$wal_entries"
echo "data_aside=$aside"
echo "data_wal=${#segments[@]}"
# A unit that is masked, or not there, says nothing of its user: whose the data should be is not known.
# What a cut-off change of ours left beside the log (requorum.tmp) is no file of etcd's.
# Whose a link is does not matter, only where it leads.
foreign() { find -H "$@" ! -name requorum.tmp ! -type l \( $whose ! -perm -u=rw \) -print -quit 2>/dev/null; }
whose="! -user ${user:-root} -o"; [[ $shown == *$'\n'LoadState=loaded* ]] || whose=
at=$(foreign "$data" -maxdepth 0)
echo "data_foreign=${at:-$(foreign "$data/member" "$data/member/snap" "$wal")}"
free backup_free "$backup"
case $source in
  localhost:*|127.*) ;;  # each host's own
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
echo "unmounted=$(unmounted "$data" "$data/member/snap" "$wal")"  # `member`, and what is in it, may be links to elsewhere
[ -z "$data" ] || echo "mounted_within=$(mounted_within "$data" "$wal")"
led_away= near_by=
[ -z "$data" ] || [ "${#segments[@]}" -gt 0 ] || led_away=$(led_away "$data" "$wal")
# An emptied host makes a log when its etcd starts; one that has gone on to a second segment was written to.
[ -z "$data" ] || [ "${#segments[@]}" -gt 1 ] || near_by=$(near_by "$data" "$wal" "$backup")
echo "led_away=$led_away"
echo "near_by=$near_by"
[ -s "$data/member/snap/db" ] && echo database=yes || echo database=
unwritable= of_pods=
[ $kind = static-pod ] && of_pods=/etc/origin/node
for place in /etc/etcd $of_pods /etc/systemd/system /run /var/lib "${data:-/var/lib/etcd}" "$wal" "$backup"; do
  # A link in `member` that leads to nothing is moved aside with it, before anything is written there.
  [[ $place != "$data/member/wal" || $led_away != "$place -> "* ]] || continue
  # A folder of the data is not named beside the data; it has to be looked at, since `member` may be a link to elsewhere.
  writable "$place" || [[ -n $data && $place == "$data"/* && //$unwritable == *"//$data//"* ]] || unwritable+=$place//
done
# An immutable file cannot be replaced, by root neither: a joiner's would be found out once its member is added.
[[ $unwritable == */etc/etcd//* ]] || [ ! -e /etc/etcd/etcd.conf ] || [ -w /etc/etcd/etcd.conf ] ||
  unwritable+=/etc/etcd/etcd.conf//
echo "unwritable=$unwritable"
kept_log= ran_logs= first=
for kept in "$data"/openshift-backup-requorum-*/wal{,-ran-*}/*.wal.*[0-9]; do
  [ -f "$kept" ] || continue
  segment=$wal/${kept##*/}; segment=${segment%.*}; recovery=${kept#"$data"/openshift-backup-requorum-}
  now=$(stat -c '%i %y' "$segment" 2>/dev/null) was=$(cat "${kept%/*}/committed" 2>/dev/null)
  # Another file that holds the same: it was put back on a disk of the log's own, and the original did not go yet.
  if [[ -n $now && ${kept##*/wal} == /* ]] && { [[ $'\n'$was$'\n' == *$'\n'"$now"$'\n'* ]] || {
    [ "${now%% *}" != "${was%% *}" ] && ! [ "$kept" -ef "$segment" ] && cmp -s "$kept" "$segment"; }; }; then
    # Where two records were appended, the shorter original is the one without either.
    [ "${first:-${kept##*.}}" -lt "${kept##*.}" ] || { kept_log=$kept; first=${kept##*.}; }
  elif ! [ "$kept" -ef "$segment" ]; then ran_logs+="${recovery%%/*} "
  fi
done
echo "kept_log=$kept_log"
echo "ran_logs=$ran_logs"
for tool in unshare setpriv ip; do command -v $tool > /dev/null || missing="$missing $tool"; done
echo "missing=$missing"
"""
        )
    )


@dataclass(frozen=True, slots=True)
class Machine:
    """One host; sizes in bytes, `clock` in seconds since 1970, `ports` those somebody listens on while no etcd lives.

    `unwritable` is what a recovery writes to and cannot: read-only, no directory, immutable. `unmounted` are mount
    points at or above the data directory where nothing is mounted now: what lies there is not the member's data.
    `mounted_within`: mount points in the data directory, or at or in that of a log elsewhere: they cannot be moved, or replaced.
    `bound`: a directory that etcd alone has at the place of the data directory, and that place. `led_away`: where no log is, a
    link on the way to it that leads to nothing, and its target. `near_by`: where there is none, or one of a single segment,
    folders with data of etcd around that place; `near_cut`: there may be more, the time was up.
    `has_database`: a database lies there, with or without a log.
    `data_error`: why the data directory cannot be listed, though it may be there. `missing` are commands of util-linux
    and iproute2 that are not there. `kept_log` is a segment as it was before a recovery first committed the log, where
    etcd has not run since; `ran_logs`: the recoveries after whose record it has.
    `data_foreign`: a path in the data directory that etcd's user does not own, or may not read and write; else empty.
    `backup_inside`: the folder of etcd's, links followed, in which the directory for backups lies; else empty.
    `backup_remote`: where it lies on another machine (`nas:/export/folder`); else empty.
    `half_copies`: what was cut off while it was copied there, or tried.
    `data_needed`: folders of the system that the data directory is, or holds, links followed; `data_used` is 0 then.
    `data_aside`: the recoveries that have moved what was in it aside, where that lies there still; `…/log`: in a directory of
    the log's own.
    `etcd_of_host`: its version is that of the host's own etcd, since the one of the image could not be had.
    `is_master`: a master-config.yaml is there, whether the inventory names a master or not.
    `wal_needed`, `wal_entries`: the same, and the names in it, of a directory of the log outside of the data directory.
    """

    uid: int
    hostname: str
    machine_id: str
    boot_id: str
    clock: float
    ports: frozenset[int]
    etcd_version: str
    etcdctl_version: str
    data_free: int
    data_used: int
    data_there: bool
    data_entries: tuple[str, ...]
    data_has_wal: bool
    backup_free: int
    unwritable: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    kept_log: str = ""
    ran_logs: tuple[str, ...] = ()
    unmounted: tuple[str, ...] = ()
    data_error: str = ""
    data_foreign: str = ""
    backup_inside: str = ""
    backup_remote: str = ""
    partial_copies: tuple[str, ...] = ()
    data_needed: tuple[str, ...] = ()
    wal_needed: tuple[str, ...] = ()
    wal_entries: tuple[str, ...] = ()
    data_aside: frozenset[str] = frozenset()
    etcd_of_host: bool = False
    bound: str = ""
    led_away: str = ""
    near_by: tuple[str, ...] = ()
    near_cut: bool = False
    has_database: bool = False
    mounted_within: tuple[str, ...] = ()
    is_master: bool = False

    @property
    def data_hidden(self) -> str:
        """Why the member's data may be there and cannot be seen; empty where it can, or is gone."""
        if self.out_of_reach or not self.led_away:
            return self.out_of_reach
        return (
            f"a link leads to a place where nothing of the member's is ({self.led_away}): is a disk not mounted there?"
        )

    @property
    def out_of_reach(self) -> str:
        """Why the place of the data cannot be seen, so that no other data may be put there either; empty where it can."""
        if self.unmounted:
            return f"no file system is mounted at {', '.join(self.unmounted)}, and one should be: `mount {self.unmounted[0]}`"
        if self.bound:
            if "$" in self.bound:
                return f"which folder etcd has at the place of its data is not known ({self.bound}): write it out in its unit"
            return (
                "only etcd sees its data (a volume of its container or pod, or BindPaths= of its unit); so that others do: "
                f"`mount --bind {self.bound}` (if the first is not there: is its disk mounted? "
                "If the second is not: `mkdir -p` it)"
            )
        return self.data_error

    @property
    def identity(self) -> tuple[str, str]:
        """Which machine it is: a clone may have the machine-id, and containers of one kernel the boot ID, but not both."""
        return self.machine_id, self.boot_id


def _split(text: str, by: str) -> tuple[str, ...]:
    return tuple(part for part in text.split(by) if part)


def parse(output: str, known: Machine | None = None) -> Machine:
    """The machine from the output of `command`; versions that were not asked for are those that are known.

    Raises ValueError where a value is missing or no number.
    """
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    if known is not None:
        tools = {"etcd": known.etcd_version, "etcdctl": known.etcdctl_version}
        tools["etcd_from"] = "host" if known.etcd_of_host else ""
        values = tools | values
    try:
        return Machine(
            uid=int(values["uid"]),
            hostname=values["hostname"],
            machine_id=values["machine"],
            boot_id=values["boot"],
            clock=float(values["clock"]),
            ports=parse_ports(values["ports"]),
            etcd_version=values["etcd"],
            etcdctl_version=values["etcdctl"],
            data_free=int(values["data_free"]),
            data_used=int(values["data_used"] or 0),
            data_there=values["data_there"] == "yes",
            data_entries=_split(values["data_entries"], "/"),
            data_has_wal=int(values["data_wal"] or 0) > 0,
            backup_free=int(values["backup_free"]),
            unwritable=_split(values["unwritable"], "//"),
            kept_log=values.get("kept_log", ""),
            ran_logs=tuple(values.get("ran_logs", "").split()),
            missing=tuple(values.get("missing", "").split()),
            data_error=values["data_error"],
            unmounted=_split(values["unmounted"], "//"),
            data_foreign=values["data_foreign"],
            backup_inside=values.get("backup_inside", ""),
            backup_remote=values.get("backup_remote", ""),
            partial_copies=_split(values.get("half_copies", ""), "//"),
            data_needed=_split(values.get("data_needed", ""), "//"),
            wal_needed=_split(values.get("wal_needed", ""), "//"),
            wal_entries=_split(values.get("wal_entries", ""), "/"),
            data_aside=frozenset(_split(values.get("data_aside", ""), "//")),
            etcd_of_host=values.get("etcd_from") == "host",
            led_away=values.get("led_away", ""),
            near_by=_split(values.get("near_by", ""), "//"),
            near_cut=values.get("near_cut") == "yes",
            has_database=values.get("database") == "yes",
            mounted_within=_split(values.get("mounted_within", ""), "//"),
            is_master=values.get("master") == "yes",
        )
    except (KeyError, ValueError) as error:
        raise ValueError(f"expected the facts of a machine, found {output[:300]!r} ({error!r})") from None


def parse_versions(output: str, known: Machine) -> Machine:
    """The machine as known, with the versions from the output of VERSIONS_COMMAND. Raises ValueError for anything else."""
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    try:
        of_host = values.get("etcd_from") == "host"
        return replace(known, etcd_version=values["etcd"], etcdctl_version=values["etcdctl"], etcd_of_host=of_host)
    except KeyError as error:
        raise ValueError(f"expected the versions of etcd and etcdctl, found {output[:300]!r} ({error!r})") from None
