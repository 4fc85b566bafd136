"""The etcd processes that live on a host: what is really running, whatever the files say."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from dataclasses import dataclass

from requorum.facts import open_files
from requorum.facts.open_files import ONLY_OPEN, OpenFile
from requorum.facts.runtime import ASKED, PROXIES

COMMAND = (
    f"""#: the living etcd processes{ONLY_OPEN}"""
    + """
for folder in /proc/[0-9]*; do
  read -r name 2>/dev/null < "$folder/comm" || continue
  [ "$name" = etcd ] || continue
  read -r stat < "$folder/stat" || continue
  set -- ${stat##*) }
  [ "$1" = Z ] && continue
  argv=$(base64 -w0 < "$folder/cmdline") && environ=$(base64 -w0 < "$folder/environ") || continue
  group=
  while IFS=: read -r _ controller path; do  # that of systemd, in whichever of the two hierarchies it has one
    case $controller in ''|name=systemd) [ "$path" = / ] || group=$path;; esac
  done 2>/dev/null < "$folder/cgroup"
  only_open "$folder"
  printf '%s %s %s %s %s\\n' "${folder#/proc/}" "${20}" "$argv" "$environ" "${group// /_}${held:+ $held}"
done
"""
)
_ASKED = frozenset({"--version", "-version", "--help", "-help", "-h"})
FORCE_FLAG = "force-new-cluster"
_VARIABLE = "ETCD_FORCE_NEW_CLUSTER"
TRUE = ("1", "t", "T", "TRUE", "true", "True")
"""What says yes to etcd: as Go's strconv.ParseBool reads it."""


IS_RUNNING = (
    ASKED
    + f"""
etcd_lives() {{  # with `$1`: since so many seconds
  local comm name asked stat up
  for comm in /proc/[0-9]*/comm; do
    {{ read -r name < "$comm"; }} 2>/dev/null && [ "$name" = etcd ] || continue
    # A survey asks etcd for its version meanwhile, and that one serves nobody; a proxy is no member.
    asked_for "$comm"
    case $asked in --version|{PROXIES}) continue;; esac
    [ -n "$1" ] || {{ [ -e "$comm" ] && return 0; continue; }}
    {{ read -r stat < "${{comm%comm}}stat" && read -r up _ < /proc/uptime; }} 2>/dev/null || continue
    read -ra stat <<< "${{stat##*) }}"  # the 20th from here: when it began, in hundredths of a second since boot
    [ $((${{up%.*}} - stat[19] / 100)) -lt "$1" ] || return 0
  done
  return 1
}}
"""
)
"""Shell: `etcd_lives` says whether any etcd process is left that may be a member."""


@dataclass(frozen=True, slots=True)
class Process:
    """One living etcd: process id, start time (clock ticks since boot), arguments and its ETCD_ variables.

    `group`: its control group, as a path whose parts name what systemd runs it for; empty where the kernel did not tell.
    `only_open`: its database and log files where the directories of etcd.conf do not show them (any more).
    """

    pid: int
    started: int
    argv: tuple[str, ...]
    environ: Mapping[str, str]
    group: str = ""
    only_open: tuple[OpenFile, ...] = ()

    def __str__(self) -> str:
        return f"etcd runs: process {self.pid}{f' of {self.unit}' if self.unit else ''}"

    @property
    def told(self) -> bool:
        """Its arguments could be read; while a process begins or ends, the kernel shows neither them nor variables."""
        return bool(self.argv)

    @property
    def forced(self) -> bool:
        """It was started to force a new cluster, by flag or by variable."""
        return self.forced_by_flag or (not self._flags() and self.environ.get(_VARIABLE, "") in TRUE)

    @property
    def forced_by_flag(self) -> bool:
        """It was started to force a new cluster by a flag, which Requorum never uses."""
        return self._flags()[-1:] == [True]

    def _flags(self) -> list[bool]:
        words = [word.lstrip("-").partition("=") for word in self.argv if word.startswith("-")]
        return [not equals or value in TRUE for name, equals, value in words if name == FORCE_FLAG]

    def belongs_to(self, unit: str) -> bool:
        """A unit of systemd runs it; so may one of which the kernel did not tell."""
        return not self.group or unit in self.group.split("/")

    def has(self, flag: str) -> bool:
        """A flag, without its dashes, is among its arguments, with whatever value."""
        return any(word.startswith("-") and word.lstrip("-").partition("=")[0] == flag for word in self.argv)

    @property
    def unit(self) -> str:
        """What systemd runs it for, a service or a scope; empty where that is not known."""
        return next((part for part in reversed(self.group.split("/")) if part.endswith((".service", ".scope"))), "")

    @property
    def data_dir(self) -> str:
        """The data directory that it was started with, without a trailing slash; empty where it says none."""
        return (self._flag("data-dir") or self.environ.get("ETCD_DATA_DIR", "")).rstrip("/")

    @property
    def config_file(self) -> str:
        """The YAML file that makes etcd ignore flags and variables; empty where there is none."""
        return self._flag("config-file") or self.environ.get("ETCD_CONFIG_FILE", "")

    def _flag(self, flag: str) -> str:
        for index, word in enumerate(self.argv):
            name, equals, value = word.lstrip("-").partition("=")
            if word.startswith("-") and name == flag:
                return value if equals else "".join(self.argv[index + 1 : index + 2])
        return ""


def parse(output: str) -> tuple[Process, ...]:
    """The processes from the output of COMMAND that may be members.

    Left out are those that say their version and end, as the survey itself asks, and proxies.
    Raises ValueError for a line of another shape.
    """
    found = []
    for line in output.splitlines():
        words = line.split(" ", 5)
        if len(words) < 4 or not words[0].isdigit() or not words[1].isdigit():
            raise ValueError(
                f"expected pid, start time, arguments, environment and group of an etcd process, found {line!r}"
            )
        try:
            argv, pairs = (base64.b64decode(w, validate=True).decode(errors="replace").split("\0") for w in words[2:4])
        except ValueError as error:
            raise ValueError(f"expected arguments and environment in base64, found {line!r} ({error})") from None
        argv = argv[:-1] if argv[-1] == "" else argv  # each argument ends with a NUL
        if not _ASKED.isdisjoint(argv[1:]) or "".join(argv[1:2]) in PROXIES.split("|"):
            continue
        environ = dict(pair.partition("=")[::2] for pair in pairs if pair.startswith("ETCD_"))
        held = open_files.parse("".join(words[5:]))
        found.append(Process(int(words[0]), int(words[1]), tuple(argv), environ, "".join(words[4:5]), held))
    return tuple(found)
