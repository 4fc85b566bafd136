"""Observe an etcd process that does not serve: whether it responds, works, waits for its disk or hangs.

Invariant: a missing answer alone never makes a process hung. A firewall, a wrong certificate or a large database would
look the same. It must also make no progress, and either never be scheduled or ignore a request that has reached it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.facts.machine.process import IS_RUNNING, Process
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.shell import CTL

_SAMPLES = 7
"""They are half a second apart."""
_START_SECONDS = 30
"""How long a starting etcd may wait for names and peers before it answers."""
_BUSY_TICKS, _BUSY_BYTES = 30, 1 << 18
"""More CPU time (in 1/100 s) and more I/O than timers and log lines take during the samples."""

_SAMPLE = r"""
sample() {  # prints a `_Sample`, and sets `waiting` to the threads that are in uninterruptible sleep
  local stat task
  read -r stat < /proc/$pid/stat || { echo exited=yes; exit 0; }
  read -ra stat <<< "${stat##*) }"
  waiting=
  for task in $(grep -l '^State:.D' /proc/$pid/task/*/status); do  # The freezer of cgroup v1 shows as D too.
    grep -q refrigerator "${task%status}wchan" || { task=${task%/status}; waiting+=" ${task##*/}"; }
  done
  echo sample=$((stat[11] + stat[12])) "${stat[9]}" "$(grep -E '^(.char|read_bytes)' /proc/$pid/io | total)" \
    "$(grep -h ctxt_switches /proc/$pid/task/*/status | total)" \
    "$(timeout 1 stat -c %s "$etcd_data_dir"/member/snap/* | total)" $waiting
} 2>/dev/null
total() { awk '{sum += $NF} END {printf "%.0f", sum}'; }
is_deadlocked() {  # succeeds if etcd serves HTTP to this client, but lets a request time out that needs no quorum
  local url ca cert key said
  [ -n "$etcd_inner_data_dir" ] || local inside=()
  own_access
  [[ -z $etcd_login && $(limit=0.3 ask "$url" "$ca" "$cert" "$key") == ANSWERED ]] &&
    ! said=$(ctl endpoint status 2>&1) && [[ $said == *DeadlineExceeded* && $said != *connection* ]]
}
"""


class State(Enum):
    WAITING = auto()
    """Nothing is known to be wrong with the process itself."""
    BUSY = auto()
    """It is starting, loading, defragmenting or receiving a snapshot."""
    STUCK_IN_IO = auto()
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


class _Sample(NamedTuple):
    ticks: int
    major_faults: int
    io_bytes: int
    switches: int
    snap_bytes: int


def command(conf: EtcdConfig, pid: int, *, has_status: bool, is_thorough: bool) -> str:
    """Return the command that observes a process. Unless `is_thorough`, it ends as soon as etcd answers its peer URL."""
    url = next(filter(peers.can_probe, conf.peer_urls), "")
    answer = "ANSWERED" if has_status else f"$({peers.ask(conf, url)})" if url else "UNREACHABLE"
    look_closer = ":" if has_status else "! is_deadlocked || answer=SILENT"
    return f"""#: observe whether etcd makes progress
pid={pid}{CTL}{IS_RUNNING}{peers.ASK}{_SAMPLE}
answer={answer}
case $answer in ANSWERED | REJECTED*) answer=ANSWERED; {look_closer if is_thorough else "exit 0"};; esac
echo "answer=$answer"
etcd_lives {_START_SECONDS} || echo young=yes
sample
for _ in {{2..{_SAMPLES}}}; do
  sleep 0.5; sample
  [[ $answer != ANSWERED || -n $waiting ]] || exit 0
done
for path in "$etcd_data_dir" "$etcd_wal_dir"; do
  timeout 1 findmnt -nro SOURCE,TARGET -T "$path" | tail -n 1 | sed 's/ / on /; s/^/disk=/'
done
"""


def parse(output: str, process: Process) -> Activity:
    """Return the activity in the output of `command`. Incomplete output never shows a process as hung."""
    pairs = [line.partition("=")[::2] for line in output.splitlines()]
    rows = [text.split() for key, text in pairs if key == "sample" and re.fullmatch(r"\d+( \d+){4,}", text)]
    values, state = dict(pairs), State.WAITING
    if len(rows) < 2 or "exited" in values:
        return Activity(process, has_exited="exited" in values)
    change = _Sample(*(int(last) - int(first) for first, last in zip(rows[0][:5], rows[-1][:5], strict=True)))
    is_working = change.major_faults or change.ticks > _BUSY_TICKS or change.io_bytes > _BUSY_BYTES
    if change.snap_bytes or (is_working and values.get("answer") == "SILENT"):
        state = State.BUSY
    elif len(rows) == _SAMPLES:
        if set(rows[0][5:]).intersection(*(row[5:] for row in rows)):
            state = State.STUCK_IN_IO
        elif not any(change) and int(rows[0][3]):
            state = State.HUNG
        elif values.get("answer") == "SILENT":
            state = State.BUSY if "young" in values else State.HUNG
    return Activity(process, state, tuple(dict.fromkeys(text for key, text in pairs if key == "disk")))
