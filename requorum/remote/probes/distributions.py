"""Recognize a server or an agent of k3s or RKE2."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from requorum.common.shell import shell_script


@dataclass(frozen=True)
class Distribution:
    program: str
    """Also the value of `etcd.runtime` in the inventory."""
    name: str
    unit: str
    join_port: str = ""
    """The port on which servers join, if no setting changes it."""
    has_etcd_pod: bool = False
    """etcd is a static pod, which keeps running after the unit has stopped."""

    @property
    def config_file(self) -> str:
        """The default of `--config`."""
        return f"/etc/rancher/{self.program}/config.yaml"


DISTRIBUTIONS = {
    "k3s": Distribution("k3s", "k3s", "k3s.service"),
    "rke2": Distribution("rke2", "RKE2", "rke2-server.service", join_port="9345", has_etcd_pod=True),
}

COMMAND = shell_script("remote/probes/distributions.sh") + "".join(
    f"trace_distribution {program} {distribution.unit}\n" for program, distribution in DISTRIBUTIONS.items()
)


def find_server_program(traces: Mapping[str, Sequence[str]]) -> str:
    """Return `k3s` or `rke2` for a server that may have etcd. `traces` are the values that `COMMAND` has printed, by key."""
    return next((program for program in DISTRIBUTIONS if program in traces and f"{program}-role" not in traces), "")
