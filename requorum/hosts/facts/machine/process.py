"""Read the etcd processes on a host: what is really running, whatever the configuration says."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.common.parsing.secrets import redact_arguments, redact_assignment
from requorum.common.shell import shell_script
from requorum.etcd.config.model import FORCE_FLAG as FORCE_FLAG
from requorum.etcd.config.model import EtcdConfig, variable_of
from requorum.etcd.config.values import is_true, parse_flags
from requorum.hosts.launchers.facts.runtime import FIRST_ARGUMENT, PROXIES, is_workload
from requorum.remote.recording import filtered, omitted

_DELETED = " (deleted)"
_UNSEEN = " (not seen from the host)"

ONLY_OPEN = r"""
has_open() {  # succeeds if process $1 (/proc/PID) has file $2 open; tries low descriptors first, before the sockets
  local digits fd
  for digits in '?' '??' '*'; do
    for fd in "$1"/fd/$digits; do [ "$fd" -ef "$2" ] && return; done
  done
  return 1
}
unseen() {  # sets `held` to the open files of $1 that are not in $data and $wal; succeeds if there are any
  local segments=("$wal"/*.wal) fd path place
  held=
  # etcd deletes old segments itself, so check the newest. A healthy host returns here, without starting a process.
  has_open "$1" "$data/member/snap/db" && has_open "$1" "${segments[@]: -1}" && return 1
  while read -r fd path; do
    place=${path%' (deleted)'}
    case $place in */db) place=$data/member/snap/db;; *) place=$wal/${place##*/};; esac
    [ "$1/fd/$fd" -ef "$place" ] && continue
    [[ $path == *' (deleted)' ]] || [ "$1/fd/$fd" -ef "$path" ] || path+=' (not seen from the host)'
    held+="$fd $path//"
  done < <(find "$1/fd" -type l -printf '%f %l\n' 2>/dev/null | grep -E '/(snap/db|[0-9a-f-]+\.wal)( \(deleted\))?$')
  [ -n "$held" ]
}
only_open() {  # sets `held` to the files that etcd $1 (/proc/PID) has open outside its configured directories
  local data=${etcd_data_dir%/} wal=$etcd_wal_dir
  held=
  [ -n "$etcd_data_dir" ] || return 0
  # Check twice: etcd briefly looks like this when it receives a snapshot or opens a new segment.
  if unseen "$1"; then sleep 0.3; unseen "$1"; fi
  return 0
}
"""
"""Shell: `only_open /proc/PID` sets `held` for `parse_open_files`. It compares inodes, because a container has its own mounts.

etcd keeps using its open files after their directory was deleted, moved, replaced or mounted over.
"""


_IS_OWN = (
    shell_script("hosts/facts/machine/process.sh")
    + """
is_exiting_at_fence() {  # succeeds if a supervisor has just started process $1 on a fenced data directory
  local fd stat up
  [ -f "$etcd_fence" ] || return 1
  for fd in "$1"/fd/*; do [ ! "$fd" -ef "$etcd_data_dir/member/snap/db" ] || return 1; done
  { read -r stat < "$1/stat" && read -r up _ < /proc/uptime; } 2>/dev/null || return 0
  read -ra stat <<< "${stat##*) }"
  [[ ${stat[0]} == Z ]] || ((${up%.*} - stat[19] / 100 < 5))
}
is_own_etcd() {  # succeeds if process $1 (/proc/PID) is an etcd, and is not shown to be another application's
  local name groups unit
  { read -r name < "$1/comm"; } 2>/dev/null && [[ $name == etcd || $name == "${etcd_comm:-etcd}" ]] || return 1
  ! is_exiting_at_fence "$1" || return 1
  [ -z "$etcd_neighbours" ] || { read -rd '' groups < "$1/cgroup"; } 2>/dev/null
  for unit in $etcd_neighbours; do [[ $groups$'\\n' != */"$unit"[/$'\\n']* ]] || return 1; done
  ! is_other_member "$1" || return 1
"""
    + f"  ! {is_workload('$1')}\n}}\n"
)

_LIST = (
    f"""#: list the running etcd processes{ONLY_OPEN}{_IS_OWN}"""
    + """
for folder in /proc/[0-9]*; do
  is_own_etcd "$folder" || continue
  read -r stat < "$folder/stat" || continue
  set -- ${stat##*) }
  [ "$1" = Z ] && continue
  argv=$(base64 -w0 < "$folder/cmdline") && environ=$(base64 -w0 < "$folder/environ") || continue
  group=
  while IFS=: read -r _ controller path; do  # systemd's cgroup, under cgroup v1 or v2
    case $controller in ''|name=systemd) [ "$path" = / ] || group=$path;; esac
  done 2>/dev/null < "$folder/cgroup"
  only_open "$folder"
  printf '%s %s %s %s %s\\n' "${folder#/proc/}" "${20}" "$argv" "$environ" "${group// /_}${held:+ $held}"
done
"""
)
_INFO_FLAGS = frozenset({"--version", "-version", "--help", "-help", "-h"})
_FORCE_VARIABLE = "ETCD_FORCE_NEW_CLUSTER"


IS_RUNNING = (
    FIRST_ARGUMENT
    + _IS_OWN
    + f"""
etcd_lives() {{  # with $1: for at least that many seconds
  local comm asked stat up
  for comm in /proc/[0-9]*/comm; do
    is_own_etcd "${{comm%/comm}}" || continue
    # Ignore proxies, and the `etcd --version` of a concurrent survey.
    asked_for "$comm"
    case $asked in --version|{PROXIES}) continue;; esac
    [ -n "$1" ] || {{ [ -e "$comm" ] && return 0; continue; }}
    {{ read -r stat < "${{comm%comm}}stat" && read -r up _ < /proc/uptime; }} 2>/dev/null || continue
    read -ra stat <<< "${{stat##*) }}"  # field 20 from here is the start time, in 1/100 s since boot
    [ $((${{up%.*}} - stat[19] / 100)) -lt "$1" ] || return 0
  done
  return 1
}}
"""
)
"""Shell: `etcd_lives [SECONDS]` succeeds if an etcd process that may be a member is running."""


@dataclass(frozen=True, slots=True)
class OpenFile:
    number: int
    """The file descriptor, as in /proc/PID/fd/N."""
    path: str
    """The path that the kernel reports, with a suffix if the file is deleted or hidden."""

    @property
    def is_database(self) -> bool:
        return self.name == "db"

    @property
    def name(self) -> str:
        return self.path.removesuffix(_DELETED).removesuffix(_UNSEEN).rpartition("/")[2]

    @property
    def is_deleted(self) -> bool:
        """Whether it was deleted, so that its content is lost when the process exits."""
        return self.path.endswith(_DELETED)

    @property
    def is_hidden(self) -> bool:
        """Whether its file system was unmounted or mounted over."""
        return self.path.endswith(_UNSEEN)


def parse_open_files(text: str) -> tuple[OpenFile, ...]:
    """Parse the value that `only_open` sets. Raises ValueError for anything else."""
    found = (part.partition(" ") for part in text.split("//") if part)
    return tuple(OpenFile(int(number), path) for number, _, path in found)


@dataclass(frozen=True, slots=True)
class Process:
    pid: int
    started: int
    """The start time in clock ticks since boot."""
    argv: tuple[str, ...] = field(repr=False)
    environ: Mapping[str, str] = field(repr=False)
    """Its ETCD_* variables."""
    group: str = ""
    """The path of its systemd cgroup; empty if the kernel did not report one."""
    only_open: tuple[OpenFile, ...] = ()
    """The database and WAL files that it has open but that are not in the configured directories."""

    def __str__(self) -> str:
        return f"etcd is running as process {self.pid}{f' of {self.unit}' if self.unit else ''}"

    @property
    def has_arguments(self) -> bool:
        """Whether its arguments could be read. The kernel shows neither them nor the environment during start and exit."""
        return bool(self.argv)

    @property
    def forced(self) -> bool:
        """Whether it was started with `--force-new-cluster`, as a flag or a variable."""
        return self.forced_by_flag if self.has(FORCE_FLAG) else is_true(self.environ.get(_FORCE_VARIABLE, ""))

    @property
    def forced_by_flag(self) -> bool:
        """Whether it was forced by a flag, which Requorum uses only in kubeadm's manifest."""
        return is_true(self._flag(FORCE_FLAG))

    @property
    def force_setting(self) -> str:
        """The name of the flag or variable that forced it, if `forced` is true."""
        return f"--{FORCE_FLAG}" if self.forced_by_flag else _FORCE_VARIABLE

    def belongs_to(self, unit: str) -> bool:
        """Return whether it runs in this systemd unit. True if its cgroup is unknown."""
        return not self.group or unit in self.group.split("/")

    def has(self, flag: str) -> bool:
        """Return whether it has a flag, given without dashes, with any value."""
        return flag in parse_flags(self.argv)

    @property
    def unit(self) -> str:
        """The systemd service or scope in which it runs; empty if unknown."""
        return next((part for part in reversed(self.group.split("/")) if part.endswith((".service", ".scope"))), "")

    @property
    def data_dir(self) -> str:
        """The data directory that it was started with, without a trailing slash; empty if none was given."""
        return self.setting("data-dir").rstrip("/")

    def setting(self, name: str) -> str:
        """Return the value of a flag, or else of its variable; empty if neither is given or a YAML file replaces both."""
        return "" if self.config_file else self._flag(name) or self.environ.get(variable_of(name), "")

    def uses_data_of(self, conf: EtcdConfig) -> bool:
        """Return whether it was started with the data directory of these settings, or with none that it shows."""
        return self.data_dir in ("", conf.data_dir, conf.get("data-dir").rstrip("/"))

    @property
    def config_file(self) -> str:
        """The YAML file that makes it ignore flags and variables; empty if there is none."""
        return self._flag("config-file") or self.environ.get("ETCD_CONFIG_FILE", "")

    def _flag(self, flag: str) -> str:
        return parse_flags(self.argv).get(flag, "")


def parse(output: str) -> tuple[Process, ...]:
    """Return the processes in the output of `COMMAND` that may be members. Raises ValueError for a malformed line.

    Proxies are left out, as are processes that only print their version or help, such as those that the survey starts.
    """
    found = []
    for line in output.splitlines():
        words = line.split(" ", 5)
        if len(words) < 4 or not words[0].isdigit() or not words[1].isdigit():
            raise ValueError("expected pid, start time, arguments, environment and group of an etcd process")
        try:
            argv, pairs = (base64.b64decode(w, validate=True).decode(errors="replace").split("\0") for w in words[2:4])
        except ValueError as error:
            raise ValueError(f"expected arguments and environment in base64, found something else ({error})") from None
        argv = argv[:-1] if argv[-1] == "" else argv  # each argument ends with a NUL
        if not _INFO_FLAGS.isdisjoint(argv[1:]) or "".join(argv[1:2]) in PROXIES.split("|"):
            continue
        environ = dict(pair.partition("=")[::2] for pair in pairs if pair.startswith("ETCD_"))
        open_only = parse_open_files("".join(words[5:]))
        found.append(Process(int(words[0]), int(words[1]), tuple(argv), environ, "".join(words[4:5]), open_only))
    return tuple(found)


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: each process with its redacted flags and variables."""
    try:
        found = parse(output)
    except ValueError:
        return omitted(output)
    lines = []
    for one in found:
        lines.append(f"{one}, started at tick {one.started}: etcd {redact_arguments([*one.argv[1:]])}".rstrip())
        lines += [f"  {redact_assignment(f'{name}={value}')}" for name, value in one.environ.items()]
        lines += [f"  open, but not in the configured directories: {file}" for file in one.only_open]
    return "".join(f"{line}\n" for line in lines)


COMMAND = filtered(_LIST, recorded)
