"""etcd as a systemd service."""

from __future__ import annotations

from requorum.changes import Change, ReloadUnits, RemoveFile, StartEtcd, WriteFile
from requorum.facts import service
from requorum.facts.host import HostFacts
from requorum.runtimes.units import fence, run, start_at_boot, stop, unfence, unfence_only

__all__ = [
    "fence",
    "force",
    "run",
    "start",
    "start_at_boot",
    "stop",
    "unfence",
    "unfence_only",
    "unforce",
]

_ELECTION = ("heartbeat-interval", "election-timeout")


def start(facts: HostFacts, loading: int) -> list[Change]:
    """Start etcd, and wait until it serves, which it tells systemd."""
    return [StartEtcd(facts.name, StartEtcd.patience + loading)]


def force(facts: HostFacts) -> list[Change]:
    """By an environment file that is read last, under /run: a reboot takes the force away, and the fence beneath it holds.

    The short election timeout holds for this start only, and only where no flag sets the timers: etcd ≥ 3.4 refuses a
    variable beside its flag.
    """
    lines = ["ETCD_FORCE_NEW_CLUSTER=true"]
    if not any(facts.flagged(flag) for flag in _ELECTION):
        lines += ["ETCD_HEARTBEAT_INTERVAL=20", "ETCD_ELECTION_TIMEOUT=100"]
    environment = "\n".join(lines) + "\n"
    drop_in = (
        "# Requorum forces a new cluster at the next start of etcd, and takes this away again.\n"
        "# Its fence does not hold meanwhile.\n"
        f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{service.FORCE_ENVIRONMENT}\n"
    )
    return [
        WriteFile(facts.name, service.FORCE_ENVIRONMENT, environment),
        WriteFile(facts.name, service.FORCE, drop_in),
        ReloadUnits(facts.name, service.FORCE, present=True),
    ]


def unforce(facts: HostFacts) -> list[Change]:
    """The next start of etcd does not force."""
    return [
        RemoveFile(facts.name, service.FORCE),
        ReloadUnits(facts.name, service.FORCE, present=False),
        RemoveFile(facts.name, service.FORCE_ENVIRONMENT),
    ]
