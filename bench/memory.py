"""Sample the memory of processes from /proc."""

import math
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from lab import Lab, cgroups, machine
from lab.spec import Host

EVERY = 0.1
"""The longest time between samples, in seconds."""


class Samples:
    """A context manager that calls `read` in the background and keeps each result with its Unix time."""

    def __init__(self, read: Callable[[], int]) -> None:
        self.values: list[tuple[float, int]] = []
        self._read = read
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._poll, name="memory", daemon=True)

    def __enter__(self) -> Samples:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()

    def peak(self, since: float = 0, until: float = math.inf) -> int:
        """Return the largest sample between two Unix times, or 0 if there is none."""
        return max((value for at, value in self.values if since <= at <= until), default=0)

    def _poll(self) -> None:
        began = time.monotonic()
        while not self._ended.is_set():
            self.values.append((time.time(), self._read()))
            # A short command often reaches its peak just before it ends, so the first samples are closer together.
            self._ended.wait(min(EVERY, 0.005 + (time.monotonic() - began) / 50))


def of_group(group: str) -> Samples:
    """Sample the sum of the resident bytes of a control group's processes. Shared pages count once per process."""
    processes = cgroups.trees()[0] / group / "cgroup.procs"
    highest = 0

    def read() -> int:
        nonlocal highest
        spaces = _address_spaces(_pids(processes))
        total = sum(space.get("VmRSS", 0) for space in spaces)
        if total > highest:  # between fork and exec, a child appears to be as large as its parent
            time.sleep(0.005)
            total = min(total, _sum("VmRSS", _pids(processes)))
        # The kernel's high-water mark shows a peak that fell between two samples.
        mark = max((space.get("VmHWM", 0) for space in spaces), default=0)
        value = max(total, mark) if mark > highest else total
        highest = max(highest, value)
        return value

    return Samples(read)


def of_etcd(lab: Lab, host: Host) -> Samples:
    """Sample the anonymous bytes of a host's etcd.service. The mapped database does not count: it can be evicted."""
    group = cgroups.trees()[0] / machine.group(lab.record, host)
    # The slice outlives the restarts of etcd.
    processes = next(group.glob("**/system.slice")) / "etcd.service/cgroup.procs"
    return Samples(lambda: _sum("RssAnon", _pids(processes)))


def of_every_etcd(lab: Lab, host: Host) -> Samples:
    """Sample the anonymous bytes of all etcd processes on a host, including the temporary ones that work on a copy."""
    return Samples(lambda: _sum("RssAnon", map(str, machine.etcd_pids(lab.record, host))))


def _pids(processes: Path) -> list[str]:
    try:
        return processes.read_text(encoding="ascii").split()
    except OSError:
        return []  # a stopped unit has no control group


def _sum(field: str, pids: Iterable[str]) -> int:
    return sum(space.get(field, 0) for space in _address_spaces(pids))


def _address_spaces(pids: Iterable[str]) -> list[dict[str, int]]:
    """Return the sizes of each address space. Until its exec, a child of vfork reports exactly those of its parent."""
    return list({tuple(status.items()): status for status in map(_status, pids)}.values())


def _status(pid: str) -> dict[str, int]:
    """Return the sizes in a process's status file, in bytes. A process that has ended has none."""
    try:
        lines = Path(f"/proc/{pid}/status").read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return {}
    return {line.partition(":")[0]: int(line.split()[1]) * 1024 for line in lines[1:] if line.endswith(" kB")}
