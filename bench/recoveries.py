"""Break a filled cluster, recover it with the bare commands or with Requorum, and verify the result."""

import json
import re
import shlex
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from itertools import chain

from bench import cpu, floor, memory, steps, tail, writes
from bench.link import Traffic
from bench.rounds import settle
from bench.timed import Timed
from bench.trial import CommandLeg, Trial, require
from bench.writes import acknowledged_at, writing
from lab import LabError, machine, wait, writer
from lab.inventory import set_bump_revision
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from requorum.etcd.bump import MARGIN

BUMP = "bump"
"""One host survives. The others lose power and come back empty. Requorum bumps the revision."""
EMPTY = "empty"
"""The same without a bump, as in all the following cases but COMPACTED."""
DEAD = "dead"
"""The lost hosts stay off. The clock starts with the `--lost` command that a refusal has printed."""
COMPACTED = "compacted"
"""The data has a compaction and later history, as that of Kubernetes has."""
TAIL = "tail"
"""The survivor has uncommitted WAL entries."""
POWER_LOSS = "power-loss"
"""The survivor loses power too, under write load."""
STOPPED = "stopped"
"""No host is lost, but etcd is stopped on all of them."""
OTHER_CASES = (EMPTY, DEAD, COMPACTED, TAIL, POWER_LOSS, STOPPED)
WITH_BUMP = (BUMP, COMPACTED)
_WITH_TAIL = (TAIL, POWER_LOSS)
_KUBERNETES_KEY = b"/registry/configmaps/default/bench"
WRITERS = 8
"""The number of clients at a power loss."""
_REFUSED = 6


@dataclass(frozen=True)
class RecoveryLeg(CommandLeg):
    """Adds what a client and the survivor's etcd experienced. Times are in seconds, and sizes in bytes."""

    first_write: float
    without_writes: float
    """The total length of `gaps`."""
    gaps: tuple[tuple[float, float], ...]
    """The start and the length of each period without writes."""
    full_membership: float
    """Until every host with power has acknowledged a write as a voting member."""
    etcd_memory: int
    """The peak anonymous memory of the survivor's etcd."""
    data_errors: tuple[str, ...]
    """Lost writes and differences. Only the bare commands may have any, and only after a power loss."""
    traffic: Traffic | None
    """None without a link."""


def recover(case: str, trial: Trial) -> RecoveryLeg:
    """Measure one recovery. Raises LabError if it is incomplete, or if its data is wrong."""
    leg = Recovery(case, trial).measure()
    may_lose_data = trial.is_peer and case == POWER_LOSS
    if leg.data_errors and not may_lose_data:
        raise LabError("the recovered data is wrong:\n" + "\n".join(leg.data_errors[:20]))
    return leg


class Recovery:
    """A repeatable failure of a lab's cluster, and its repair.

    Each recovery starts from the healthy cluster and breaks it again. Restoring a broken state would cut the survivor's
    power too, which is another failure: the survivor then serves no client, and the bare commands lose data.
    """

    def __init__(self, case: str, trial: Trial) -> None:
        self.case, self._trial = case, trial
        self.lab, self.filled = trial.lab, trial.filled
        self._survivor = self.lab.hosts[0]
        self._members = self.lab.hosts[:1] if case == DEAD else self.lab.hosts
        """The hosts of the recovered cluster."""

    def measure(self) -> RecoveryLeg:
        trial = self._trial
        bumps = self.case in WITH_BUMP and not trial.is_peer
        self.filled.load()
        # What `auto` does depends on the release, and on which member led.
        set_bump_revision(trial.access.inventory, bumps)
        earlier = self._break_cluster()
        repair = self._choose_repair()
        load = settle(trial.quiet_within)
        groups = [machine.group(self.lab.record, host) for host in self._members]
        with memory.of_etcd(self.lab, self._survivor) as etcd, writing(self.lab, self._members) as client:
            cpu_before = cpu.read_total(groups)
            done = repair()
            hosts_cpu = (cpu.read_total(groups) - cpu_before) / 1e6
            # The bare commands may end before the client has reached the last member.
            wait.until(
                lambda: all(acknowledged_at(client, host) for host in self._members),
                "every member has acknowledged a write",
                15,
            )
        if self.case in _WITH_TAIL and not trial.is_peer:
            tail.require_kept(done.output)
        times = [acknowledged_at(client, host) for host in self._members]
        gaps = writes.gaps(chain(*times), done.began, done.seconds)
        _, first_write = gaps[0]
        return RecoveryLeg(
            seconds=done.seconds,
            cpu=done.cpu,
            memory=done.memory.peak(),
            load=load,
            spent=steps.with_peaks(trial.break_down(done), "etcd_memory", etcd, done.began),
            hosts_cpu=hosts_cpu,
            first_write=first_write,
            without_writes=sum(length for _, length in gaps),
            gaps=gaps,
            full_membership=writes.full_membership(times, done.began),
            etcd_memory=etcd.peak(),
            data_errors=self._verify([*earlier, *client.acknowledged], bumps=bumps),
            traffic=trial.access.traffic(done.began, done.began + done.seconds),
        )

    def _choose_repair(self) -> Callable[[], Timed]:
        trial = self._trial
        if trial.is_peer and self.case == STOPPED:
            return partial(trial.run_peer_on_hosts, "start")
        if trial.is_peer:
            serves_snapshot = self.case != POWER_LOSS
            return partial(floor.recover, self.lab, trial.access, self._survivor, serves_snapshot=serves_snapshot)
        if self.case != DEAD:
            return trial.run_recover
        refusal = trial.run_recover(exits=_REFUSED).output
        printed = re.findall(r"requorum (recover .*--lost.+)", refusal)
        require(bool(printed), "a command with --lost", refusal)
        return partial(trial.run, *shlex.split(printed[-1]))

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
        if not has_original_hash:
            self.filled.require_equal_hashes(hosts, revision)

        def errors(host: Host) -> list[str]:
            with closing(lab.client(host, 30)) as client:
                lost = writer.missing(acknowledged, client.read_all(prefix=writes.PREFIX.encode()))
            differences = self.filled.differences(host, with_hash=has_original_hash)
            return [*differences, *(f"{host.name}: {loss}" for loss in lost)]

        return tuple(error for host_errors in in_parallel(errors, hosts) for error in host_errors)
