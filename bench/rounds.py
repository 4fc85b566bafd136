"""One benchmark round: recover from the same failure once with the plain commands and once with the runbook."""

from __future__ import annotations

import os
import time
from dataclasses import dataclass
from pathlib import Path

from bench import floor, runbook, tail
from bench.first_write import FirstWrite
from bench.runbook import Spent
from bench.timed import PROJECT
from lab import Lab, LabError, wait, writer

WRITTEN = "bench-written"
KEYS = 200
IDLE = 0.7
"""The machine counts as quiet when this share of its processors' time was idle for half a second."""
SETTLE = 20.0
"""The longest wait for a quiet machine, in seconds. The load average is recorded either way."""


@dataclass(frozen=True, slots=True)
class Leg:
    """The measurements of one verified recovery.

    Attributes:
        seconds: the total time.
        cpu: CPU seconds on the control node, excluding the hosts.
        first_write: seconds to the first acknowledged write.
        load: this machine's load average at the start.
        spent: the time per step.
    """

    seconds: float
    cpu: float
    first_write: float
    load: float
    spent: tuple[Spent, ...]


@dataclass(frozen=True, slots=True)
class Round:
    """Both recoveries of one round."""

    floor: Leg
    runbook: Leg

    @property
    def ratio(self) -> float:
        """The runbook's time divided by the floor's."""
        return self.runbook.seconds / self.floor.seconds


class Bench:
    """A lab with a repeatable failure: the first host survives, and the others lose power and their data.

    Each recovery restores the healthy cluster and breaks it again. Restoring a broken state would cut the survivor's
    power too, and then the plain commands lose data: its commit index on disk is behind its database, and with etcd 3.4
    the joiners lacked the last write.
    """

    def __init__(self, lab: Lab, folder: Path, reports: Path, *, tail: bool = False) -> None:
        """Write keys to the lab and save that state. The runbook writes its reports to `reports`.

        With `tail`, the survivor gets unacknowledged, uncommitted WAL entries. The runbook keeps them; the floor drops
        them.
        """
        self.lab = lab
        self.tail = tail
        self.survivor = lab.hosts[0]
        self.reports = reports
        record = folder / "acknowledged.jsonl"
        lab.restore("whole")
        client = writer.Writer(lab, record)
        self.writes = client.write(KEYS)
        client.close()
        wait.until(lambda: not writer.differences(lab), "every member has the written keys", within=30)
        lab.save(WRITTEN)

    def round(self, *, floor_first: bool) -> Round:
        """Recover twice from the same failure, in the given order. Raises LabError if a recovery is incomplete."""
        if floor_first:
            bare, ours = self.floor(), self.runbook()
        else:
            ours, bare = self.runbook(), self.floor()
        return Round(bare, ours)

    def floor(self) -> Leg:
        """Measure one recovery by the plain commands."""
        load = self._break_cluster()
        with FirstWrite(self.lab, self.survivor) as first:
            done = floor.recover(self.lab, self.survivor)
        self._verify()
        parts = tuple(Spent(what, seconds, seconds, 0) for what, seconds in floor.phases(done.output))
        return Leg(done.seconds, done.cpu, first.seconds, load, parts)

    def runbook(self, project: Path = PROJECT) -> Leg:
        """Measure one recovery by the runbook in `project`."""
        load = self._break_cluster()
        with FirstWrite(self.lab, self.survivor) as first:
            done = runbook.recover(self.lab, self.reports, project)
        if self.tail:
            tail.require_kept(done.output)
        self._verify()
        return Leg(done.seconds, done.cpu, first.seconds, load, tuple(runbook.spent(self.reports, done.seconds)))

    def _break_cluster(self) -> float:
        self.lab.restore(WRITTEN)
        if self.tail:
            tail.grow(self.lab, self.survivor)
        self.lab.break_hosts(self.lab.hosts[1:], "destroyed")
        # A former leader claims to lead for another election timeout or two. No operator would start that soon.
        wait.until(self._is_leaderless, f"{self.survivor.name} knows that it has no leader", within=30, every=0.2)
        settle()
        return os.getloadavg()[0]

    def _is_leaderless(self) -> bool:
        return "no leader" in self.lab.etcdctl(self.survivor, "endpoint", "status", "-w", "json", check=False).stdout

    def _verify(self) -> None:
        self.lab.wait_healthy(within=15)
        wait.until(lambda: not writer.differences(self.lab), "all members have the same data", within=15)
        listed = self.lab.etcdctl(self.survivor, "member list").stdout.splitlines()
        whole = [line for line in listed if ", started, " in line and line.endswith("false")]
        if len(listed) != len(self.lab.hosts) or whole != listed:
            raise LabError("expected every host as a voting member, found:\n" + "\n".join(listed))
        for host in self.lab.hosts:
            wrong = writer.missing(self.writes, writer.read_all(self.lab, host))
            if wrong:
                raise LabError(f"{host.name} lacks acknowledged writes:\n" + "\n".join(wrong[:20]))


def settle() -> None:
    """Wait until the machine is quiet, for at most SETTLE seconds."""
    deadline = time.monotonic() + SETTLE
    while _idle_share(0.5) < IDLE and time.monotonic() < deadline:
        pass


def _idle_share(seconds: float) -> float:
    """Return the share of CPU time that is idle during the next `seconds`."""
    idle, whole = _cpu_times()
    time.sleep(seconds)
    idle_then, whole_then = _cpu_times()
    return (idle_then - idle) / max(1, whole_then - whole)


def _cpu_times() -> tuple[int, int]:
    """Return idle (including iowait) and total CPU ticks since boot. See proc(5)."""
    with open("/proc/stat", encoding="ascii") as stream:
        ticks = [int(word) for word in stream.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
