"""Read the machine under a member: user, clock, disk space, directories, ports and tool versions."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

from requorum.common.parsing.backup_names import ASIDE_PREFIX, BACKUP_PREFIX, BACKUP_STEM
from requorum.common.shell import assign, shell_script
from requorum.etcd.tls.clocks import ClockOffset
from requorum.hosts.facts.machine import requirements
from requorum.hosts.facts.machine.nearby_data import NEARBY
from requorum.hosts.facts.machine.requirements import Provisions
from requorum.hosts.facts.network.addresses import OWN_ADDRESSES, parse_addresses
from requorum.hosts.facts.shell import NEEDED
from requorum.hosts.launchers.facts.image_files import IMAGE_FILES
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.read_only import READ_ONLY
from requorum.hosts.launchers.facts.runtime import ETCD, LOG, MASTER_CONFIG, NO_TOOLS, TOOL
from requorum.remote.probes.disk import Room
from requorum.remote.probes.ports import LISTENERS, OTHER_PORTS, Listener, parse_listeners, parse_ports
from requorum.remote.probes.wal_times import WAL_TIMES, WalTimes, parse_wal_times

COPY_PREFIX = f"{BACKUP_PREFIX}replaced-by-copy-"
"""Begins the directory of the files that a copy has replaced. The last Raft index of that copy and the run follow."""

COMMITTED = "committed"
"""A file next to a WAL segment that was saved before a commit record was appended: inode and mtime of its replacement."""

RAN = "-ran-"
"""Added, with a number, to a directory of saved segments once etcd has run and another record is appended."""


_VERSIONS = (
    IMAGE_FILES + shell_script("hosts/facts/machine/versions.sh") + assign(no_tools_note=NO_TOOLS) + "print_versions\n"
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
    definitions = (
        "#: inspect the machine: disk space, directories, ports, clock, tools\n"
        + NEEDED
        + LOG
        + TOOL
        + ETCD
        + IS_RUNNING
        + OTHER_PORTS
        + NEARBY
        + READ_ONLY
        + WAL_TIMES
        + shell_script("hosts/facts/machine/volumes.sh")
        + shell_script("remote/probes/unmounted.sh")
        + assign(backup=backup_directory, backup_stem=BACKUP_STEM, aside_prefix=ASIDE_PREFIX)
        + assign(master_config=MASTER_CONFIG, committed_note=COMMITTED, ran_suffix=RAN)
        + shell_script("hosts/facts/machine/system.sh")
        + shell_script("hosts/facts/machine/unwritable.sh")
        + shell_script("hosts/facts/machine/saved_segments.sh")
    )
    steps = [
        "find_runtime",
        "print_machine_identity",
        "read_unit_user",
        'echo "ports=$(other_ports)"',
        f'echo "addresses=$({OWN_ADDRESSES})"',
    ]
    if versions:
        steps += [LISTENERS, _VERSIONS]
    steps += ["print_machine_directories", requirements.MISSING]
    if versions:
        steps.append(requirements.COMMAND)
    return definitions + "\n".join(steps)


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
    """The read-only mount points that those paths are on, unless they are in `read_only_by_design`."""
    read_only_by_design: tuple[str, ...] = field(default=(), kw_only=True)
    """Those of the paths that nobody is meant to write to, as in the store of NixOS."""
    backup_is_read_only: bool = field(default=False, kw_only=True)
    """The backup directory is among those."""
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
    sibling_data: tuple[str, ...] = ()
    """If the WAL is longer: the unused data in the likeliest places. It may include the member's own, if that is stopped."""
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
    answer_seconds: float = field(default=0.0, compare=False)
    """How long the answer took to arrive. `clock` was read at some moment within that time."""
    is_clock_unknown: bool = False
    """The host did not tell its time. `clock` is then the control node's, and is compared with no other."""
    uptime: float = field(default=0.0, compare=False)
    """The seconds since the host was booted; 0 if that is unknown."""
    wal_times: WalTimes | None = field(default=None, compare=False)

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
        return datetime.fromtimestamp(self.clock, UTC)

    def seconds_ahead_of(self, other: Machine) -> float:
        """Return how far this host's clock is certain to be ahead of another's, which was read at another time."""
        if self.is_clock_unknown or other.is_clock_unknown:
            return 0.0
        if not (self.asked_at and other.asked_at):
            return self.clock - other.clock
        return self._offset_range.relative_to(other._offset_range).certain

    @property
    def clock_offset(self) -> float:
        """How far this host's clock is certain to be ahead of the control node's; 0 if that is unknown."""
        return self._offset_range.certain if self.asked_at and not self.is_clock_unknown else 0.0

    @property
    def _offset_range(self) -> ClockOffset:
        return ClockOffset.measure(self.clock, self.asked_at, self.asked_at + self.answer_seconds)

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


def _parse_number(text: str) -> float | None:
    return float(text) if re.fullmatch(r"[0-9]+(\.[0-9]+)?", text) else None


def _parse_free(values: Mapping[str, str], place: str, provisions: Provisions) -> int:
    """Return the free bytes that df has reported, or else those that the first survey had from stat."""
    printed = values[f"{place}_free"]
    disk = provisions.disk(place)
    if disk and not printed.isdecimal():
        return disk.room.free
    return int(printed)


def parse(output: str, known: Machine | None = None, *, now: float = 0.0) -> Machine:
    """Parse the output of `command`. Versions that were not requested are taken from `known`.

    `now` is the control node's time, which stands in for that of a host that does not tell it.

    Raises ValueError if a value is missing or is not a number.
    """
    values = dict(line.partition("=")[::2] for line in output.splitlines() if "=" in line)
    if known is not None:
        tools = {"etcd": known.etcd_version, "etcdctl": known.etcdctl_version, "etcdutl": known.etcdutl_version}
        tools["etcd_from"] = "host" if known.uses_host_binary else "assumed" if known.tools_assumed else ""
        values = tools | values
    try:
        clock = _parse_number(values["clock"])
        provisions = known.provisions if known else requirements.parse(output)
        return Machine(
            uid=int(values["uid"]),
            hostname=values["hostname"],
            machine_id=values["machine"],
            boot_id=values["boot"],
            clock=now if clock is None else clock,
            is_clock_unknown=clock is None,
            uptime=_parse_number(values.get("uptime", "")) or 0.0,
            wal_times=parse_wal_times(values.get("wal_times", "")),
            ports=parse_ports(values["ports"]),
            etcd_version=values["etcd"],
            etcdctl_version=values["etcdctl"],
            data_free=_parse_free(values, "data", provisions),
            data_used=int(values["data_used"] or 0),
            data_exists=values["data_there"] == "yes",
            data_entries=_split(values["data_entries"], "/"),
            data_has_wal=int(values["data_wal"] or 0) > 0,
            backup_free=_parse_free(values, "backup", provisions),
            unwritable=_split(values["unwritable"], "//"),
            saved_segment=values.get("kept_log", ""),
            ran_after_commit=tuple(values.get("ran_logs", "").split()),
            missing=tuple(values.get("missing", "").split()),
            data_error=values["data_error"],
            unmounted=_split(values["unmounted"], "//"),
            wrong_owner=values["data_foreign"],
            wrong_access=values.get("data_access", ""),
            read_only=tuple(dict.fromkeys(re.findall(r"(?m)^read_only=(.+)", output))),
            read_only_by_design=tuple(re.findall(r"(?m)^read_only_by_design=(.+)", output)),
            backup_is_read_only="backup_is_read_only" in values,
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
            sibling_data=_split(values.get("sibling_data", ""), "//"),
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
            provisions=provisions,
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
