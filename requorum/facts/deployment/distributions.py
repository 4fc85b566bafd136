"""Recognize a host of k3s or RKE2, and say what to do there. Requorum changes nothing on such a host."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Mapping, Sequence

from requorum import invocation
from requorum.bundle import shell_script
from requorum.facts.deployment.offline import DISTRIBUTIONS_GUIDE, describe_reset
from requorum.problems import Problem

_NAMES = {"k3s": "k3s", "rke2": "RKE2"}
_UNITS = {"k3s": "k3s.service", "rke2": "rke2-server.service"}

COMMAND = shell_script("facts/deployment/distributions.sh") + "".join(
    f"trace_distribution {program} {unit}\n" for program, unit in _UNITS.items()
)


def find_distribution(host: str, traces: Mapping[str, Sequence[str]]) -> Problem | None:
    """Return the refusal of such a host. `traces` are the values that `COMMAND` has printed, by key."""
    program = next((program for program in _NAMES if program in traces), "")
    if not program:
        return None
    name = _NAMES[program]
    server_dir = posixpath.join(traces[f"{program}-root"][0], "server")
    role = traces.get(f"{program}-role", ())
    if "agent" in role:
        summary = f"This is an agent of {name}, which has no etcd."
        return Problem("etcd-not-found", host, summary, f"etcd runs on the servers. See {DISTRIBUTIONS_GUIDE}.")
    if "sqlite" in role:
        summary = f"This server of {name} has no etcd data. It has a SQLite database, {server_dir}/db/state.db."
        return Problem("etcd-not-found", host, summary, "Requorum cannot recover SQLite. Do not use `--cluster-reset`.")
    summary = f"This is a server of {name}, which manages its own etcd. It has {' and '.join(traces[program])}."
    return Problem("etcd-managed-elsewhere", host, summary, _advise(program, server_dir))


def _advise(program: str, server_dir: str) -> str:
    """The guide has the restore, whose commands are unsafe without their conditions."""
    leftover = " Its etcd keeps running, so end that process too." if program == "rke2" else ""
    copy = f'tar --ignore-failed-read -czf "etcd-$(hostname).tar.gz" -C {shlex.quote(server_dir)}'
    return (
        "If `kubectl get nodes` lists all your nodes, the cluster has quorum, so do not stop or reset it. "
        f"A failed server then needs only a start or a rejoin ({DISTRIBUTIONS_GUIDE}).\n"
        f"If a majority of the servers cannot start with their data, stop {_UNITS[program]} on every server.{leftover} "
        "Then copy each server's data:\n"
        f"  (umask 077; {copy} db/etcd db/snapshots token)\n"
        "Make a snapshot from all the copies:\n"
        f"  {invocation.subcommand('salvage etcd-*.tar.gz -o snapshot.db --bump')}\n"
        f"{describe_reset(program)}\n"
        f"If {_NAMES[program]} uses an external etcd, run Requorum on the hosts where that etcd is installed."
    )
