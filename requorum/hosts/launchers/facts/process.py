"""Read the etcd processes on a host: what is really running, whatever the configuration says."""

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

_TICKS_PER_SECOND = 100
_DELETED = " (deleted)"
_UNSEEN = " (not seen from the host)"

ONLY_OPEN = shell_script("hosts/launchers/facts/open_files.sh")
"""Shell: `only_open /proc/PID` sets `held` for `parse_open_files`. It compares inodes, because a container has its own mounts.

etcd keeps using its open files after their directory was deleted, moved, replaced or mounted over.
"""

# These two are functions instead of variables, because a detached guard takes only functions along.
_IS_WORKLOAD = f"is_workload_etcd() {{ {is_workload('$1')}; }}\n"
_IS_PROXY = f"is_proxy_argument() {{ case $1 in {PROXIES}) return 0;; esac; return 1; }}\n"

_IS_OWN = shell_script("hosts/launchers/facts/process.sh") + _IS_WORKLOAD

_LIST = (
    "#: list the running etcd processes\n"
    + ONLY_OPEN
    + _IS_OWN
    + shell_script("hosts/launchers/facts/process_list.sh")
    + "list_etcd_processes\n"
)
_INFO_FLAGS = frozenset({"--version", "-version", "--help", "-help", "-h"})
_FORCE_VARIABLE = "ETCD_FORCE_NEW_CLUSTER"

IS_RUNNING = FIRST_ARGUMENT + _IS_OWN + _IS_PROXY + shell_script("hosts/launchers/facts/etcd_lives.sh")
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
    entries = (part.partition(" ") for part in text.split("//") if part)
    return tuple(OpenFile(int(number), path) for number, _, path in entries)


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

    def age(self, uptime: float) -> float:
        """Return for how many seconds it has been running, given the host's uptime."""
        return uptime - self.started / _TICKS_PER_SECOND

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
    processes = []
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
        processes.append(Process(int(words[0]), int(words[1]), tuple(argv), environ, "".join(words[4:5]), open_only))
    return tuple(processes)


def recorded(output: str) -> str:
    """Return what may be recorded of the output of `COMMAND`: each process with its redacted flags and variables."""
    try:
        processes = parse(output)
    except ValueError:
        return omitted(output)
    lines = []
    for process in processes:
        lines.append(
            f"{process}, started at tick {process.started}: etcd {redact_arguments([*process.argv[1:]])}".rstrip()
        )
        lines += [f"  {redact_assignment(f'{name}={value}')}" for name, value in process.environ.items()]
        lines += [f"  open, but not in the configured directories: {file}" for file in process.only_open]
    return "".join(f"{line}\n" for line in lines)


COMMAND = filtered(_LIST, recorded)
