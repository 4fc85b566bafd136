"""Hosts on which etcd must stay stopped while the operator starts other members, and the commands for that."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.diagnosis.start_failures import lacks_usable_data, stop_advice, stray_processes
from requorum.diagnosis.wording import command, lines
from requorum.facts.host import HostFacts
from requorum.facts.runtime import ASIDE
from requorum.problems import Problem

_CANNOT_BE_DISABLED = ("static", "generated")
"""States of a unit without an [Install] section. `systemctl disable` has no effect, and another unit may start it."""

_STOP_POD = "sleep 30 && pkill -x etcd"
"""The kubelet normally stops a pod within 30 s after its manifest is removed. It does not if it is stopped itself, or
has not reached an API server since it started. It then does not restart the pod either, so killing etcd is enough."""


def stays_stopped(facts: HostFacts) -> bool:
    """Return whether etcd is stopped and will not start at boot, be it fenced by Requorum or disabled by hand."""
    unit = facts.unit
    if facts.processes or unit.is_running:
        return False
    if unit.fence_active or unit.masked or unit.load == "not-found":
        return True
    return not unit.runtime.runs_at_boot if unit.runtime.kind == "static-pod" else unit.file_state == "disabled"


def keep_stopped_command(facts: HostFacts) -> str:
    """Return the shell command that stops etcd on a host and keeps it from starting at boot."""
    runtime = facts.unit.runtime
    if runtime.kind != "static-pod":
        return _keep_unit_stopped_command(facts)
    if not runtime.runs_at_boot:  # the manifest was already moved away, but the pod is still running
        return _STOP_POD
    return f"mkdir -p {ASIDE.rpartition('/')[0]} && mv --backup=numbered -T {runtime.manifest} {ASIDE} && {_STOP_POD}"


def _keep_unit_stopped_command(facts: HostFacts) -> str:
    unit, short = facts.unit, facts.unit.runtime.short
    if unit.load == "not-found":  # the unit file is gone, and a process started by hand belongs to no unit
        return f"systemctl stop {short}" if unit.is_running else f"kill {' '.join(str(p.pid) for p in facts.processes)}"
    stop = f"systemctl mask --now {short}"
    if unit.masked:
        stop = f"systemctl stop {short}"
    elif unit.file_state not in _CANNOT_BE_DISABLED:
        stop = f"systemctl disable --now {short}"
    elif unit.fragment.startswith("/etc/systemd/system/"):  # masking a unit in this directory fails: "File exists"
        stop = f"systemctl stop {short} && mv {unit.fragment} /root/ && systemctl daemon-reload"
    return " && ".join((stop, *map(stop_advice, stray_processes(facts))))  # the unit does not stop these processes


def emptied_voter_problems(voters: Iterable[HostFacts]) -> list[Problem]:
    """Return the voters that have lost their data and could run when other members are started.

    Such a voter has forgotten what it acknowledged. It votes for the first member that starts, even one that lacks a
    committed write, and the resulting quorum overwrites that write.
    """
    return [
        Problem(
            "emptied-voter-not-stopped",
            facts.name,
            "It has no usable data, and etcd is running or can start. "
            "It could elect a member that is behind, which would discard committed writes.",
            lines("Before you start any other member, keep etcd stopped here:", command(keep_stopped_command(facts))),
        )
        for facts in voters
        if lacks_usable_data(facts) and not stays_stopped(facts)
    ]


def stale_member_problems(stale: Iterable[HostFacts]) -> list[Problem]:
    """Return the hosts of removed members on which etcd is running or can start."""
    return [
        Problem(
            "stale-member-not-stopped",
            facts.name,
            "etcd is running or can start. With other removed members it could form the old quorum again.",
            lines("Before anything else, keep etcd stopped here:", command(keep_stopped_command(facts))),
        )
        for facts in stale
        if not stays_stopped(facts)
    ]
