"""Manage the control groups of lab hosts. Each host has one group, which contains exactly its processes.

Both pure cgroup v2 and the hybrid layout (a v1 `name=systemd` tree plus a v2 tree) work. In the hybrid layout a host's
group has the same path in both trees. Guests are configured for v2 only, so they never touch this machine's v1
controllers.
"""

import errno
import os
import signal
from functools import partial
from pathlib import Path

from lab import state, wait
from lab.errors import LabError

TOP = "requorum-lab"


def trees() -> tuple[Path, ...]:
    """Return the mount points of the trees that a host's group must exist in: v2, then v1 `name=systemd` if present.

    Raises:
        LabError: no cgroup v2 is mounted.
    """
    unified: list[Path] = []
    named: list[Path] = []
    with open("/proc/self/mountinfo", encoding="utf-8") as stream:
        for line in stream:
            left, _, right = line.partition(" - ")
            mount_point = Path(left.split()[4])
            kind, _, options = right.split()[:3]
            if kind == "cgroup2":
                unified.append(mount_point)
            elif kind == "cgroup" and "name=systemd" in options.split(","):
                named.append(mount_point)
    if not unified:
        raise LabError("no cgroup v2 tree is mounted, and the lab's hosts need one")
    return tuple(unified[:1] + named[:1])


def group_of(lab: str, network: int, member: str) -> str:
    """Return a group's path below each tree. The network number makes it unique on this machine."""
    return f"{TOP}/{network}-{lab}/{member}"


def create(group: str) -> tuple[Path, ...]:
    """Create the group in every tree and return its directories."""
    directories = tuple(tree / group for tree in trees())
    with state.locked(state.MACHINE_LOCK, "the list of control groups"):
        for directory in directories:
            directory.mkdir(parents=True, exist_ok=True)
    return directories


def pids(group: str) -> set[int]:
    """Return the processes in the group and its subgroups, across all trees."""
    process_ids: set[int] = set()
    for tree in trees():
        for folder, _, _ in os.walk(tree / group):
            try:
                process_ids.update(
                    int(word) for word in Path(folder, "cgroup.procs").read_text(encoding="ascii").split()
                )
            except FileNotFoundError, OSError:
                continue  # the group was removed, or is threaded and its root lists the processes
    process_ids.discard(0)
    return process_ids


def kill(group: str, within: float = 10) -> None:
    """Send SIGKILL to the group's processes until it is empty.

    Raises:
        LabError: a process is still there after `within` seconds.
    """

    def empty() -> bool:
        left = pids(group)
        for pid in left:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        return not left

    wait.until(empty, f"all processes in the control group {group} are gone", within, every=0.01)


def freeze(group: str, frozen: bool) -> None:
    """Freeze or thaw all processes of the group at once."""
    path = trees()[0] / group / "cgroup.freeze"
    path.write_text("1" if frozen else "0", encoding="ascii")
    if frozen:
        events = path.with_name("cgroup.events")
        wait.until(lambda: "frozen 1" in events.read_text(encoding="ascii"), f"{group} is frozen", 5, every=0.005)


def remove(group: str, within: float = 30) -> None:
    """Remove an empty group and its subgroups from every tree. The last group takes the top directory with it.

    A killed process is no longer listed while it frees its memory, but it keeps its group busy until then.

    Raises:
        LabError: a group is still busy after `within` seconds.
    """
    with state.locked(state.MACHINE_LOCK, "the list of control groups"):
        for tree in trees():
            for folder, _, _ in os.walk(tree / group, topdown=False):
                wait.until(partial(_try_remove, folder), f"the control group {folder} is empty", within, every=0.01)
            top = tree / TOP
            if top.is_dir() and not any(path.is_dir() for path in top.iterdir()):
                top.rmdir()


def _try_remove(folder: str) -> bool:
    """Remove a group's directory. Return false if it is busy."""
    try:
        os.rmdir(folder)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    return True
