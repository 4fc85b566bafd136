"""Check that enough inotify instances are free to boot more hosts.

The kernel limits them per user, and the hosts of all labs run as root. A guest's init that gets none exits with 255 and
no message. With too few, it keeps running but misses events.
"""

import ctypes
import os
from pathlib import Path

from lab import state
from lab.errors import LabError

EACH = 6
"""Instances per host: the five that init keeps open (measured with systemd 252), and one spare."""
LIMIT = Path("/proc/sys/fs/inotify/max_user_instances")


def require(hosts: int) -> None:
    """Raise LabError unless there are enough instances for `hosts` more hosts. This machine's limit is never changed."""
    needed = EACH * max(0, hosts)
    room = _count_available(needed)
    if room == needed:
        return
    limit = int(LIMIT.read_text(encoding="ascii"))
    raise LabError(
        f"no room for {hosts} more host{'s' if hosts > 1 else ''}: {needed} inotify instances are needed, "
        f"but only {room} of the {limit} per user are free.\n"
        "Take a lab down. To list the labs, run:\n  python -m lab status\n"
        f"Or raise the limit:\n  sysctl -w fs.inotify.max_user_instances={max(1024, 2 * limit)}"
    )


def _count_available(wanted: int) -> int:
    """Return how many of `wanted` instances are available. The only way to find out is to open and close them."""
    library = ctypes.CDLL(None, use_errno=True)
    taken: list[int] = []
    # Two concurrent probes would take instances from each other.
    with state.locked(state.MACHINE_LOCK, "the count of inotify instances"):
        try:
            while len(taken) < wanted:
                descriptor = library.inotify_init1(os.O_CLOEXEC)
                if descriptor < 0:
                    break
                taken.append(descriptor)
        finally:
            for descriptor in taken:
                os.close(descriptor)
    return len(taken)
