"""One round of the kubeadm benchmark: recover from the same failure with the plain commands and with Requorum."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from bench import floor, runbook
from bench.first_write import FirstWrite
from bench.ready_servers import ReadyServers
from bench.rounds import WRITTEN, settle
from bench.runbook import Spent
from bench.timed import Timed
from lab import Lab, LabError, kubernetes, wait, writer

SCRIPT = Path(__file__).with_name("kubeadm_floor.sh")
OBJECTS = 200


@dataclass(frozen=True, slots=True)
class Leg:
    """The measurements of one verified recovery. All times are seconds from the start of the command."""

    first_write: float
    """Until etcd acknowledges a write."""
    first_server: float
    all_servers: float
    """Until every API server is ready and reads from the recovered cluster."""
    command: float
    """Until the command ends. The plain commands do not wait for the API servers."""
    load: float
    """This machine's load average at the start."""
    spent: tuple[Spent, ...] = ()


@dataclass(frozen=True, slots=True)
class Round:
    """Both recoveries of one round."""

    floor: Leg
    runbook: Leg

    @property
    def ratio(self) -> float:
        """Requorum's time until all API servers are ready, divided by that of the plain commands."""
        return self.runbook.all_servers / self.floor.all_servers

    @property
    def whole_ratio(self) -> float:
        """The same for Requorum's whole run, which also verifies Kubernetes and writes the reports."""
        return self.runbook.command / self.floor.all_servers


class Bench:
    """A kubeadm lab with a repeatable failure: the last host survives, and the others lose power and their data.

    Each recovery restores the healthy cluster and breaks it again, for the reason given in `bench.rounds.Bench`.
    """

    def __init__(self, lab: Lab, reports: Path) -> None:
        """Create ConfigMaps and save that state. Requorum writes its reports to `reports`."""
        self.lab, self.reports = lab, reports
        *self.lost, self.survivor = lab.hosts
        values = {f"bench-{number}": os.urandom(8).hex() for number in range(OBJECTS)}
        with closing(kubernetes.api(lab, self.survivor, timeout=30)) as client:
            self.objects = {name: (value, client.create_config_map(name, value)) for name, value in values.items()}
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
        names = [host.name for host in (self.survivor, *self.lost)]
        leg, done = self._measure(lambda: floor.run_script(self.lab, SCRIPT, *names))
        return replace(leg, spent=tuple(Spent(what, took, took, 0) for what, took in floor.phases(done.output)))

    def runbook(self) -> Leg:
        """Measure one recovery by Requorum."""
        leg, done = self._measure(lambda: runbook.recover(self.lab, self.reports))
        return replace(leg, spent=tuple(runbook.spent(self.reports, done.seconds)))

    def _measure(self, recover: Callable[[], Timed]) -> tuple[Leg, Timed]:
        load = self._break_cluster()
        with FirstWrite(self.lab, self.survivor) as first, ReadyServers(self.lab, "bench-0") as servers:
            done = recover()
            ready = servers.wait()
        self._verify()
        return Leg(first.seconds, ready[0], ready[-1], done.seconds, load), done

    def _break_cluster(self) -> float:
        self.lab.restore(WRITTEN)
        self.lab.power_off(*self.lost)
        # The first host bootstraps an empty cluster, unless the survivor wins its first election and quorum returns.
        route = f"blackhole {self.lost[0].address}"
        self.lab.run(self.survivor, f"ip route add {route}")
        self.lab.boot(*self.lost, wipe=True)
        kubernetes.wait_ready(self.lab, self.lost[:1])
        self.lab.run(self.survivor, f"ip route del {route}")
        wait.until(lambda: not self.lab.healthy(self.survivor), f"{self.survivor.name} has no quorum", within=30)
        settle()
        return os.getloadavg()[0]

    def _verify(self) -> None:
        self.lab.wait_healthy(within=15)
        if wrong := writer.differences(self.lab):
            raise LabError("the members differ:\n" + "\n".join(wrong[:20]))
        listed = self.lab.etcdctl(self.survivor, "member list").stdout.splitlines()
        voters = [line for line in listed if ", started, " in line and line.endswith("false")]
        if len(listed) != len(self.lab.hosts) or voters != listed:
            raise LabError("expected every host as a voting member, found:\n" + "\n".join(listed))
        for host in self.lab.hosts:
            with closing(kubernetes.api(self.lab, host, timeout=30)) as client:
                found = client.config_maps()
                client.create_config_map(f"through-{host.short}", "accepted")
            if missing := [name for name, one in self.objects.items() if found.get(name) != one]:
                raise LabError(f"the API server on {host.name} lacks acknowledged objects: {', '.join(missing[:20])}")
