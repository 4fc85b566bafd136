"""Recognize a host of k3s or RKE2 in an inventory that does not say so. `requorum.k3s` diagnoses these servers."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from requorum.common.bundle import shell_script
from requorum.common.problems import Problem
from requorum.hosts.launchers.facts.offline import DISTRIBUTIONS_GUIDE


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


def find_distribution(host: str, traces: Mapping[str, Sequence[str]]) -> Problem | None:
    """Return the refusal of such a host."""
    program = next((program for program in DISTRIBUTIONS if program in traces), "")
    if not program:
        return None
    name = DISTRIBUTIONS[program].name
    server_dir = posixpath.join(traces[f"{program}-root"][0], "server")
    role = traces.get(f"{program}-role", ())
    if "agent" in role:
        summary = f"This is an agent of {name}, which has no etcd."
        return Problem("etcd-not-found", host, summary, f"etcd runs on the servers. See {DISTRIBUTIONS_GUIDE}.")
    if "sqlite" in role:
        summary = f"This server of {name} has no etcd data. It has a SQLite database, {server_dir}/db/state.db."
        return Problem("etcd-not-found", host, summary, "Requorum cannot recover SQLite. Do not use `--cluster-reset`.")
    found = " and ".join(traces[program])
    summary = f"This is a server of {name}, which manages its own etcd in {server_dir}. It has {found}."
    remedy = (
        f"Set `runtime: {program}` under `etcd` in the inventory, and list every server. "
        f"Requorum then says what is wrong and what to run ({DISTRIBUTIONS_GUIDE}).\n"
        f"If {name} uses an external etcd, run Requorum on the hosts where that etcd is installed."
    )
    return Problem("etcd-managed-elsewhere", host, summary, remedy)
