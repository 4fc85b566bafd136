"""One round of the kubeadm benchmark: recover from the same failure with the plain commands and with Requorum."""

import math
import os
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench import floor, runbook, steps
from bench.ready_servers import ReadyServers
from bench.rounds import Leg, settle
from bench.steps import Spent
from bench.timed import Timed
from bench.writes import acknowledged_at, gaps, writing
from lab import Lab, LabError, kubernetes, wait, writer

SCRIPT = Path(__file__).with_name("kubeadm_floor.sh")
OBJECTS = 200
WRITTEN = "bench-written"


@dataclass(frozen=True)
class KubeadmLeg(Leg):
    """Adds times in seconds from the start of the command. The plain commands do not wait for the API servers."""

    first_write: float
    """Until etcd acknowledges a write."""
    first_server: float
    all_servers: float
    """Until every API server is ready and reads from the recovered cluster."""


class Bench:
    """A kubeadm lab with a repeatable failure: the last host survives, and the others lose power and their data.

    Each recovery restores the healthy cluster and breaks it again, for the reason given in `bench.recoveries.Recovery`.
    """

    def __init__(self, lab: Lab, reports: Path) -> None:
        """Create ConfigMaps and save that state. Requorum writes its reports to `reports`."""
        self.lab, self.reports = lab, reports
        *self.lost, self.survivor = lab.hosts
        values = {f"bench-{number}": os.urandom(8).hex() for number in range(OBJECTS)}
        with closing(kubernetes.api(lab, self.survivor, timeout=30)) as client:
            self.objects = {name: (value, client.create_config_map(name, value)) for name, value in values.items()}
        lab.save(WRITTEN)

    def floor(self) -> KubeadmLeg:
        """Measure one recovery by the plain commands. Raises LabError if it is incomplete."""
        names = [host.name for host in (self.survivor, *self.lost)]
        return self._measure(lambda: floor.run_script(self.lab, SCRIPT, *names), steps.of_script)

    def runbook(self) -> KubeadmLeg:
        """Measure one recovery by Requorum. Raises LabError if it is incomplete."""
        return self._measure(lambda: runbook.recover(self.lab, self.reports), partial(steps.of_runbook, self.reports))

    def _measure(self, recover: Callable[[], Timed], break_down: Callable[[Timed], tuple[Spent, ...]]) -> KubeadmLeg:
        load = self._break_cluster()
        # Only the survivor is written to, because the first host serves an empty cluster of its own.
        with writing(self.lab, [self.survivor]) as client, ReadyServers(self.lab, "bench-0") as servers:
            done = recover()
            ready = servers.wait()
        self._verify()
        _, first_write = gaps(acknowledged_at(client, self.survivor), done.began, math.inf)[0]
        return KubeadmLeg(
            done.seconds, done.cpu, done.memory.peak(), load, break_down(done), first_write, ready[0], ready[-1]
        )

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
        return settle()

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
                served = client.config_maps()
                client.create_config_map(f"through-{host.short}", "accepted")
            if missing := [name for name, written in self.objects.items() if served.get(name) != written]:
                raise LabError(f"the API server on {host.name} lacks acknowledged objects: {', '.join(missing[:20])}")
