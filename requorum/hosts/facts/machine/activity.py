"""Observe an etcd process that does not serve: whether it responds, works, waits for its disk or hangs.

Invariant: a missing answer alone never makes a process hung. A firewall, a wrong certificate or a large database would
look the same. It must also make no progress, and either never be scheduled or ignore a request that has reached it.
"""

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from requorum.common.shell import assign, shell_script
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.shell import CTL
from requorum.hosts.launchers.facts.process import IS_RUNNING, Process
from requorum.offline.logs.causes import LoggedCause

_SAMPLES = 7
"""They are half a second apart."""
_START_SECONDS = 30
"""How long a starting etcd may wait for names and peers before it answers."""
_BUSY_TICKS, _BUSY_BYTES = 30, 1 << 18
"""More CPU time (in 1/100 s) and more I/O than timers and log lines take during the samples."""


class State(Enum):
    WAITING = auto()
    """Nothing is known to be wrong with the process itself."""
    BUSY = auto()
    """It is starting, loading, defragmenting or receiving a snapshot."""
    STUCK_IN_IO = auto()
    LOCKED_OUT = auto()
    """Something else has the lock on its database. A new process would wait for that too."""
    HUNG = auto()


@dataclass(frozen=True, slots=True)
class Activity:
    """What was observed of a running member that does not serve."""

    process: Process
    state: State = State.WAITING
    disks: tuple[str, ...] = ()
    """The device and mount point of its data and WAL."""
    errors: tuple[str, ...] = ()
    """The last distinct errors that this process has logged."""
    has_exited: bool = False
    """The process ended before or while it was observed."""
    lock_holder: str = ""
    """The ID and name of the process that locks it out; empty if the host shows none."""
    logged_causes: tuple[LoggedCause, ...] = ()
    """What the last lines of this process point to."""
    is_listening: bool = True
    """False if the process has no listening port at all, so that no peer could connect to it."""


class _Sample(NamedTuple):
    ticks: int
    major_faults: int
    io_bytes: int
    switches: int
    snap_bytes: int


def command(conf: EtcdConfig, pid: int, *, has_status: bool, is_thorough: bool) -> str:
    """Return the command that observes a process. Unless `is_thorough`, it ends as soon as etcd answers its peer URL."""
    url = next(filter(peers.can_probe, conf.peer_urls), "")
    if has_status:
        answer = "ANSWERED"
    elif url:
        answer = f'"$({peers.ask(conf, url)})"'
    else:
        answer = "UNREACHABLE"
    return (
        "#: observe whether etcd makes progress\n"
        + assign(pid=pid, has_status=has_status, is_thorough=is_thorough)
        + assign(sample_count=_SAMPLES, start_seconds=_START_SECONDS)
        + CTL
        + IS_RUNNING
        + peers.ASK
        + shell_script("hosts/facts/machine/activity.sh")
        + f"observe_activity {answer}\n"
    )


def parse(output: str, process: Process) -> Activity:
    """Return the activity in the output of `command`. Incomplete output never shows a process as hung."""
    pairs = [line.partition("=")[::2] for line in output.splitlines()]
    rows = [text.split() for key, text in pairs if key == "sample" and re.fullmatch(r"\d+( \d+){4,}", text)]
    values, state = dict(pairs), State.WAITING
    if len(rows) < 2 or "exited" in values:
        return Activity(process, has_exited="exited" in values)
    change = _Sample(*(int(last) - int(first) for first, last in zip(rows[0][:5], rows[-1][:5], strict=True)))
    is_working = change.major_faults or change.ticks > _BUSY_TICKS or change.io_bytes > _BUSY_BYTES
    if "locked" in values:
        state = State.LOCKED_OUT
    elif change.snap_bytes or (is_working and values.get("answer") == "SILENT"):
        state = State.BUSY
    elif len(rows) == _SAMPLES:
        if set(rows[0][5:]).intersection(*(row[5:] for row in rows)):
            state = State.STUCK_IN_IO
        elif not any(change) and int(rows[0][3]):
            state = State.HUNG
        elif values.get("answer") == "SILENT":
            state = State.BUSY if "young" in values else State.HUNG
    disks = tuple(dict.fromkeys(text for key, text in pairs if key == "disk"))
    lock_holder = "".join(filter(str.isprintable, values.get("lock_holder", "")))
    return Activity(process, state, disks, lock_holder=lock_holder, is_listening=values.get("listens") != "no")
