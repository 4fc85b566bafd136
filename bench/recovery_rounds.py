"""Break a filled cluster, recover it with the bare commands or with Requorum, and verify the result."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path

from bench import cpu, floor, memory, runbook, steps, tail, writes
from bench.access import Access
from bench.filled import Filled
from bench.link import Traffic
from bench.rounds import Leg, settle
from bench.steps import Spent
from bench.timed import PROJECT, Timed, timed
from bench.writes import acknowledged_at, writing
from lab import LabError, machine, wait, writer
from lab.inventory import set_bump_revision
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from requorum.etcd.bump import MARGIN

EMPTY, DEAD, BUMP, COMPACTED, TAIL, POWER_LOSS = "empty", "dead", "bump", "compacted", "tail", "power-loss"
STOPPED = "stopped"
CASES = {
    EMPTY: "the lost hosts come back empty",
    DEAD: "they stay off, and the clock starts with the --lost command that a refusal has printed",
    BUMP: "as empty, and Requorum bumps the revision, which is turned off in the cases without it",
    COMPACTED: "as bump, and the data has a compaction and later history, as that of Kubernetes has",
    TAIL: "as empty, and the survivor has uncommitted WAL entries",
    POWER_LOSS: "as empty, and the survivor loses power too, under write load",
    STOPPED: "no host is lost, but etcd is stopped on all of them",
}
WITH_BUMP = (BUMP, COMPACTED)
_WITH_TAIL = (TAIL, POWER_LOSS)
_KUBERNETES_KEY = b"/registry/configmaps/default/bench"
WRITERS = 8
"""The number of clients at a power loss."""


@dataclass(frozen=True)
class RecoveryLeg(Leg):
    """Adds what a client and the survivor's etcd experienced. Times are in seconds, and sizes in bytes."""

    first_write: float
    without_writes: float
    """The total length of `gaps`."""
    gaps: tuple[tuple[float, float], ...]
    """The start and the length of each period without writes."""
    survivor_without_writes: float
    """The time without writes for a client that uses no other member, and so also waits while the survivor restarts."""
    full_membership: float
    """Until every host with power has acknowledged a write as a voting member."""
    etcd_memory: int
    """The peak anonymous memory of the survivor's etcd."""
    etcd_memory_serving: int
    """The same after the first write, so that a peak before the forced start does not hide a later one."""
    data_errors: tuple[str, ...]
    """Lost writes and differences. Only the bare commands may have any, and only after a power loss."""
    cpu_to_first_write: float
    """CPU seconds on the control node."""
    hosts_cpu_to_first_write: float
    """CPU seconds on all hosts together, including those of etcd."""
    hosts_cpu: float
    """The same until the command ends."""
    traffic_to_first_write: Traffic | None = None
    """None without a link."""
    traffic: Traffic | None = None

    @property
    def total_cpu(self) -> float:
        """The CPU seconds of the control node and the hosts. Unlike the times, they do not depend on elections."""
        return self.cpu + self.hosts_cpu


class Bench:
    """A lab with a repeatable failure: one host survives, and the others lose power. See `CASES`.

    Each recovery starts from the healthy cluster and breaks it again. Restoring a broken state would cut the survivor's
    power too, which is another failure: the survivor then serves no client, and the bare commands lose data.
    """

    def __init__(self, filled: Filled, reports: Path, case: str = EMPTY, access: Access | None = None) -> None:
        self.lab, self.filled, self.reports, self.case = filled.lab, filled, reports, case
        self.access = access or Access(self.lab)
        self._survivor = self.lab.hosts[0]
        self._members = self.lab.hosts[:1] if case == DEAD else self.lab.hosts
        """The hosts of the recovered cluster."""

    def floor(self) -> RecoveryLeg:
        """Measure one recovery by the bare commands. Raises LabError if it is incomplete."""
        self.filled.load(copies_needed=1)
        is_running = self.case != POWER_LOSS
        earlier = self._break_cluster()
        recover = partial(floor.recover, self.lab, self.access, self._survivor, serves_snapshot=is_running)
        if self.case == STOPPED:
            recover = partial(floor.start, self.lab, self.access)
        leg = self._measure(earlier, recover, steps.of_script)
        return _require_data(leg) if is_running else leg

    def runbook(self, project: Path = PROJECT) -> RecoveryLeg:
        """Measure one recovery by the runbook in `project`. Raises LabError if it is incomplete."""
        self.filled.load(copies_needed=4)  # the backup and the final snapshot, on the host and on the control node
        # With `auto`, the bump would depend on which member led.
        set_bump_revision(self.access.inventory, self.case in WITH_BUMP)
        earlier = self._break_cluster()
        printed = runbook.get_refused(self.lab, self.reports, project, self.access) if self.case == DEAD else None

        def recover() -> Timed:
            if printed:
                return timed(printed, folder=project)
            done = runbook.recover(self.lab, self.reports, project, access=self.access)
            if self.case in _WITH_TAIL:
                tail.require_kept(done.output)
            return done

        break_down = partial(steps.of_runbook, self.reports)
        return _require_data(self._measure(earlier, recover, break_down, bumps=self.case in WITH_BUMP))

    def _measure(
        self,
        earlier: list[Write],
        recover: Callable[[], Timed],
        break_down: Callable[[Timed], tuple[Spent, ...]],
        *,
        bumps: bool = False,
    ) -> RecoveryLeg:
        load = settle()
        hosts_cpu = cpu.of_groups([machine.group(self.lab.record, host) for host in self._members])
        with hosts_cpu, memory.of_etcd(self.lab, self._survivor) as etcd, writing(self.lab, self._members) as client:
            done = recover()
            # The bare commands may end before the client has reached the last member.
            wait.until(
                lambda: all(acknowledged_at(client, host) for host in self._members),
                "every member has acknowledged a write",
                15,
            )
        times = {host: acknowledged_at(client, host) for host in self._members}
        gaps = writes.gaps(chain(*times.values()), done.began, done.seconds)
        survivor_gaps = writes.gaps(times[self._survivor], done.began, done.seconds)
        _, first_write = gaps[0]
        if not (serving := etcd.peak(since=done.began + first_write)):
            raise LabError(f"found no process of etcd.service on {self._survivor.name}")
        return RecoveryLeg(
            seconds=done.seconds,
            cpu=done.cpu,
            memory=done.memory.peak(),
            load=load,
            spent=steps.with_peaks(break_down(done), "etcd_memory", etcd, done.began),
            first_write=first_write,
            without_writes=sum(length for _, length in gaps),
            gaps=gaps,
            survivor_without_writes=sum(length for _, length in survivor_gaps),
            full_membership=writes.full_membership(times.values(), done.began),
            etcd_memory=etcd.peak(),
            etcd_memory_serving=serving,
            data_errors=self._verify([*earlier, *client.acknowledged], bumps=bumps),
            cpu_to_first_write=done.cpu_samples.peak(until=done.began + first_write) / 1e6,
            hosts_cpu_to_first_write=hosts_cpu.peak(until=done.began + first_write) / 1e6,
            hosts_cpu=hosts_cpu.peak(until=done.began + done.seconds) / 1e6,
            traffic_to_first_write=self.access.traffic(done.began, done.began + first_write),
            traffic=self.access.traffic(done.began, done.began + done.seconds),
        )

    def _break_cluster(self) -> list[Write]:
        """Cause the failure, and return the writes that were acknowledged meanwhile."""
        lab = self.lab
        if self.case == STOPPED:
            lab.break_hosts(lab.hosts, "stopped")
            return []
        # A leader's WAL has every acknowledged write, and only a leader appends entries that no other member has.
        survivor = self._survivor = lab.leader() if self.case in _WITH_TAIL else lab.hosts[0]
        lost = [host for host in lab.hosts if host != survivor]
        if self.case == POWER_LOSS:
            return self._cut_power_under_load(lost)
        if self.case == TAIL:
            tail.grow(lab, survivor)
        if self.case == COMPACTED:
            self._compact(survivor)
            with closing(lab.client(survivor, 30)) as client:
                client.put(_KUBERNETES_KEY, b"1")
        lab.break_hosts(lost, "dead" if self.case == DEAD else "destroyed")
        # A former leader claims to lead for another election timeout or two. No operator would start that soon.
        with closing(lab.client(survivor, 30)) as client:
            wait.until(lambda: not client.has_leader(), f"{survivor.name} knows that it has no leader", 30, every=0.2)
        return []

    def _compact(self, host: Host) -> None:
        """Compact the history before the loaded revision, and write a key that will get a newer version."""
        patience = self.filled.patience
        compact = f"--command-timeout={patience:.0f}s compact --physical {self.filled.content.revision - 1}"
        self.lab.etcdctl(host, compact, timeout=patience)
        with closing(self.lab.client(host, patience)) as client:
            client.put(_KUBERNETES_KEY, b"0")

    def _cut_power_under_load(self, lost: list[Host]) -> list[Write]:
        lab, survivor = self.lab, self._survivor
        with writing(lab, [survivor] * WRITERS, every=0) as load:
            wait.until(lambda: len(load.acknowledged) >= 500, "500 writes are acknowledged", 60)
            lab.power_off(*lab.hosts)
        lab.boot(survivor)
        # Emptied members bootstrap a cluster of their own unless the survivor has loaded its data and responds to them.
        campaigns = "journalctl --boot --unit etcd | grep -q 'is starting a new election'"
        wait.until(
            lambda: lab.run(survivor, campaigns, check=False).returncode == 0,
            f"etcd on {survivor.name} has started",
            self.filled.patience,
            every=0.5,
        )
        lab.boot(*lost, wipe=True)
        return list(load.acknowledged)

    def _verify(self, acknowledged: list[Write], *, bumps: bool) -> tuple[str, ...]:
        """Require a healthy cluster at full membership, and describe what is wrong with its data."""
        lab, hosts = self.lab, self._members
        lab.wait_healthy(hosts, within=15)
        with closing(lab.client(self._survivor)) as client:
            members = [json.loads(member) for member in client.members()]
            revision = client.revision()
        voters = {member.get("name") for member in members if not member.get("isLearner")}
        if len(members) != len(hosts) or voters != {host.etcd_name for host in hosts}:
            raise LabError(f"expected every host with power as a voting member, found {members}")
        if bumps != (revision > MARGIN):
            raise LabError(f"expected {'a' if bumps else 'no'} revision bump, found the revision {revision}")
        # A compaction or a bump changes the original hash, so the members are compared with each other instead.
        has_original_hash = not bumps and self.case != COMPACTED
        if not has_original_hash and len({self.filled.hash_at(host, revision) for host in hosts}) > 1:
            raise LabError(f"the members have different hashes at revision {revision}")

        def errors(host: Host) -> list[str]:
            with closing(lab.client(host, 30)) as client:
                lost = writer.missing(acknowledged, client.read_all(prefix=writes.PREFIX.encode()))
            differences = self.filled.differences(host, with_hash=has_original_hash)
            return [*differences, *(f"{host.name}: {loss}" for loss in lost)]

        return tuple(error for host_errors in in_parallel(errors, hosts) for error in host_errors)


def _require_data(leg: RecoveryLeg) -> RecoveryLeg:
    if leg.data_errors:
        raise LabError("the recovered data is wrong:\n" + "\n".join(leg.data_errors[:20]))
    return leg
