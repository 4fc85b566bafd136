"""Find etcd's directories that a reboot empties. The rule is the same for hosts and for the servers of k3s.

Invariant: no member is rebuilt in such a directory, unless the operator has mounted a file system in memory for it.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.common.shell import shell_script

PRINT_MOUNTS = shell_script("remote/probes/volatile.sh")
"""Shell: defines `print_mounts DIRECTORY...`."""

_IN_MEMORY = ("tmpfs", "ramfs", "devtmpfs", "rootfs")
_SYSTEM_MOUNT_POINTS = ("/", "/dev", "/dev/shm", "/run", "/tmp", "/var", "/var/tmp")


@dataclass(frozen=True, slots=True)
class Volatile:
    """A place that does not keep its files over a reboot."""

    place: str
    is_deliberate: bool
    """The operator has mounted it, as some do for a cluster whose data is disposable."""


def find_volatile(mounts: Iterable[str]) -> Volatile | None:
    """Return the first place that a reboot empties, given the values that `print_mounts` has printed."""
    for mount in mounts:
        path, _, file_system = mount.partition("//")
        kind, _, mount_point = file_system.partition(" ")
        is_system_mount = mount_point in _SYSTEM_MOUNT_POINTS
        if kind in _IN_MEMORY:
            return Volatile(f"the {kind} at {mount_point}", is_deliberate=not is_system_mount)
        # Even on a disk, systemd-tmpfiles removes what is in /tmp, either at boot or when it is a few days old.
        if is_system_mount and PurePosixPath(path).is_relative_to("/tmp"):
            return Volatile("/tmp", is_deliberate=False)
    return None


def describe_volatile(host: str, volatile: Volatile | None) -> list[Problem]:
    """Return a problem if a reboot would take a member's data away."""
    if volatile is None:
        return []
    summary = f"etcd's data is in {volatile.place}, which does not keep its files over a reboot."
    remedy = (
        "Stop etcd on this host, and move any data to a directory on a disk, such as one in /var/lib. "
        "Point the setting for that directory at the new place or, for a container, the source of its mount. "
        "Finish one host before you begin the next."
    )
    if not volatile.is_deliberate:
        remedy += " If the data is meant to be in memory, mount a tmpfs at its directory instead."
    return [Problem("data-dir-volatile", host, summary, remedy)]


def check_lasting(host: str, volatile: Volatile | None) -> list[Problem]:
    """Return `describe_volatile`, unless the operator has chosen to keep the data in memory."""
    if volatile is None or volatile.is_deliberate:
        return []
    return describe_volatile(host, volatile)
