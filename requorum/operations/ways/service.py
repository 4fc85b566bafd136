"""etcd as a systemd service."""

from __future__ import annotations

from requorum.changes import Change, PeerPort, ReloadUnits, RemoveFile, StartAlone, StartEtcd, WriteFile
from requorum.changes.election import RELEASES
from requorum.facts import unit
from requorum.facts.certificates import PAIRS
from requorum.facts.host import HostFacts
from requorum.facts.machine import release_of
from requorum.operations.ways.units import fence, run, start_at_boot, stop, unfence, unfence_only

__all__ = [
    "fence",
    "force",
    "run",
    "start",
    "start_alone",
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


def start_alone(facts: HostFacts, loading: int) -> list[Change]:
    """`start`, and tell it to elect at once.

    Just `start` for a release with which that is not rehearsed, and where the log changes the members after their founding
    (in term 1): as it is read again, it may list this one alone long before its end (seen).
    """
    conf, log, release = facts.conf, facts.data.log if facts.data else None, release_of(facts.machine.etcd_version)
    url = next((url for url in conf.peer_urls if url.startswith(("http:", "https:"))), "")
    if log is None or release not in RELEASES or not url or any(change.term > 1 for change in log.conf_changes):
        return start(facts, loading)
    version, peer = "{}.{}.0".format(*release), PAIRS["peer"]
    port = PeerPort(url, log.cluster_id, log.node_id, version, conf.get(peer.cert), conf.get(peer.key))
    return [StartAlone(facts.name, StartEtcd.patience + loading, port=port)]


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
        f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{unit.FORCE_ENVIRONMENT}\n"
    )
    return [
        WriteFile(facts.name, unit.FORCE_ENVIRONMENT, environment),
        WriteFile(facts.name, unit.FORCE, drop_in),
        ReloadUnits(facts.name, unit.FORCE, present=True),
    ]


def unforce(facts: HostFacts) -> list[Change]:
    """The next start of etcd does not force."""
    return [
        RemoveFile(facts.name, unit.FORCE),
        ReloadUnits(facts.name, unit.FORCE, present=False),
        RemoveFile(facts.name, unit.FORCE_ENVIRONMENT),
    ]
