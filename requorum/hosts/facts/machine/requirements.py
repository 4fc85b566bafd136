"""Read whether a host has what the later steps need: programs, a sandbox, file systems, and access for etcd's user.

Access is tried as that user instead of being derived from owners and modes, so groups and ACLs count.
"""

from dataclasses import dataclass

from requorum.common.shell import shell_script
from requorum.remote.probes.disk import Room
from requorum.remote.probes.volatile import PRINT_MOUNTS, Volatile, find_volatile

PACKAGES = {
    "coreutils": (
        "base64 chmod chown chroot cksum cp cut date dd df dirname du head id install ln mkdir mktemp mv nice od "
        "readlink rmdir sha256sum sleep sort stat sync tail tee timeout touch tr truncate"
    ),
    "diffutils": "cmp",
    "findutils": "find xargs",
    "gawk": "awk",
    "grep": "grep",
    "gzip": "gzip",
    "iproute2": "ip",
    "openssl": "openssl",
    "perl": "perl",
    "sed": "sed",
    "tar": "tar",
    "util-linux": "flock mount setpriv unshare",
}
PACKAGE_OF = {program: package for package, programs in PACKAGES.items() for program in programs.split()}

MISSING = rf"""missing=
for name in {" ".join(PACKAGE_OF)}; do
  type -P $name > /dev/null && continue
  [[ $name = perl && ! $(sync --version 2> /dev/null) =~ uutils|sync\ 0\. ]] || missing+=" $name"
done
echo "missing=$missing"
"""
"""Shell: prints which of these programs are not installed. Only uutils needs Perl, to notice a failed flush."""

_DISKS = PRINT_MOUNTS + shell_script("hosts/facts/machine/disks.sh") + "print_disks\n"

_SANDBOX = r"""
if [ $EUID = 0 ] && type -P unshare > /dev/null; then
  error=$(unshare --net --mount -- ls -d /mnt/. 2>&1 > /dev/null) || echo "sandbox_error=${error%%$'\n'*}"
fi
"""

_ACCESS = shell_script("hosts/facts/machine/access.sh") + "print_access\n"

COMMAND = _DISKS + _SANDBOX + _ACCESS
"""Shell: a part of the command of `hosts.facts.machine.system`, whose variables and functions it uses."""


@dataclass(frozen=True, slots=True)
class Disk:
    """The file system of a directory or, if that does not exist, of its nearest parent."""

    place: str
    """`data`, `backup`, or `wal` for a WAL directory outside the data directory."""
    device: int
    owner: int
    """The user ID of the directory's owner."""
    room: Room


@dataclass(frozen=True, slots=True)
class Denied:
    """A directory that etcd's user cannot use as it must."""

    path: str
    kind: str
    """`own` is the data or WAL directory. etcd must be able to enter a `parent`, and to write to the `wal-parent`."""
    is_dedicated: bool = True
    """It contains only etcd's directories, so it can be given to etcd's user."""


@dataclass(frozen=True, slots=True)
class RootOwned:
    """A directory of root that a container needs. Its group and mode decide whether the container's user is denied."""

    directory: Denied
    group: str
    mode: int


@dataclass(frozen=True, slots=True)
class Provisions:
    """What the first survey found of the things that later steps need."""

    disks: tuple[Disk, ...] = ()
    denied: tuple[Denied, ...] = ()
    unknown_user: str = ""
    """The user of etcd's unit, if it does not exist."""
    sandbox_error: str = ""
    """Why the namespaces of a sandbox cannot be set up."""
    wal_used: int = 0
    """The bytes in a WAL directory that is on another file system than the data directory."""
    root_owned: tuple[RootOwned, ...] = ()
    is_data_usable: bool = False
    """etcd's user was able to read and write all of the member's data, regardless of its owner."""
    has_root_only_data: bool = False
    """Only root can write to some of the member's data. This is read only if etcd runs from an image."""
    volatile: Volatile | None = None
    """Where the database or the WAL is, if a reboot empties that place."""

    def disk(self, place: str) -> Disk | None:
        return next((disk for disk in self.disks if disk.place == place), None)

    def is_same_disk(self, place: str, other: str) -> bool:
        """Return whether two places share a file system. A WAL that was not measured is in the data directory."""
        devices = {disk.place: disk.device for disk in self.disks}
        devices.setdefault("data", -1)
        devices.setdefault("wal", devices["data"])
        return devices.get(place) == devices.get(other)


def parse(output: str) -> Provisions:
    """Parse the output of `COMMAND`. A disk that could not be read is left out. Raises ValueError for malformed output."""
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    disks = [value.split() for key, value in lines if key == "disk"]
    denied = [value.split(" ", 2) for key, value in lines if key == "denied"]
    of_root = [value.split(" ", 4) for key, value in lines if key == "of_root"]
    values = dict(lines)
    return Provisions(
        disks=tuple(_disk(*words) for words in disks if len(words) == 9),
        denied=tuple(Denied(path, kind, use == "dedicated") for kind, use, path in denied),
        unknown_user=values.get("unknown_user", ""),
        sandbox_error=values.get("sandbox_error", ""),
        wal_used=int(values.get("wal_used") or 0),
        root_owned=tuple(
            RootOwned(Denied(path, kind, use == "dedicated"), group, int(mode, 8))
            for group, mode, kind, use, path in of_root
        ),
        is_data_usable="data_usable" in values,
        has_root_only_data="root_only" in values,
        volatile=find_volatile(value for key, value in lines if key == "mount"),
    )


def _disk(place: str, *numbers: str) -> Disk:
    device, owner, available, block_size, inodes, free_inodes, blocks, unused = map(int, numbers)
    used = (blocks - unused) * block_size
    return Disk(place, device, owner, Room.from_counts(available * block_size, inodes, free_inodes, used))
