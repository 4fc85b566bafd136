"""Save and restore lab states: a copy of every host's disk at one instant, which hosts were on, and any backups.

All hosts are frozen while their disks are copied. A state is therefore what a power loss at that instant would leave,
except that unsynced writes are kept too.
"""

import json
import re
import shutil
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from lab import cgroups, copies, inotify, kubernetes, machine, state
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.power import PoweredHosts
from lab.spec import Host


@dataclass(frozen=True, slots=True)
class Saved:
    """One host in a saved state.

    Attributes:
        powered: the host was on.
        stopped: the host was on, and etcd was neither running nor starting.
        empty: its data directory had no WAL. Such a host boots after the others.
        healthy: its member served linearizable reads.
        api_ready: its Kubernetes API server was ready.
    """

    powered: bool
    stopped: bool
    empty: bool
    healthy: bool
    api_ready: bool = False


def directory(lab: PoweredHosts, name: str) -> Path:
    """Return the directory of the saved state `name`."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", name):
        raise LabError(f"state {name!r}: letters, digits, dots, hyphens and underscores only")
    return lab.record.saved_state(name)


def names(lab: PoweredHosts) -> list[str]:
    """Return the names of the lab's saved states."""
    return sorted(path.parent.name for path in (lab.record.directory / "states").glob("*/state.json"))


def save(lab: PoweredHosts, name: str) -> None:
    """Save the current state of all hosts as `name`."""
    target = directory(lab, name)
    part = target.with_name(f".{name}.part")
    if part.exists():
        shutil.rmtree(part)
    part.mkdir(parents=True)
    record = lab.record
    hosts = dict(zip(lab.machines, in_parallel(lambda host: look(lab, host), lab.machines), strict=True))
    frozen: list[Host] = []
    try:
        for host in lab.machines:
            if hosts[host].powered:
                frozen.append(host)
                cgroups.freeze(machine.group(record, host), True)
        in_parallel(lambda host: copies.save_host(record, host, part), lab.machines)
    finally:
        for host in frozen:
            cgroups.freeze(machine.group(record, host), False)
    save_backups(lab, part)
    text = json.dumps({host.short: asdict(saved) for host, saved in hosts.items()}, indent=1)
    state.write_atomically(part / "state.json", text + "\n")
    if target.exists():
        shutil.rmtree(target)
    part.rename(target)


def save_backups(lab: PoweredHosts, target: Path) -> None:
    """Copy the lab's backups, if it has any, into the directory of a saved state."""
    if lab.record.backups.exists():
        shutil.copytree(lab.record.backups, target / "backups")


def restore(lab: PoweredHosts, name: str) -> None:
    """Restore the state `name`. Return once its hosts are reachable and all that was healthy or ready is again.

    Hosts with data boot first. An emptied host that boots while no survivor is listening bootstraps a new cluster with
    the same IDs.
    """
    source = directory(lab, name)
    try:
        raw = json.loads((source / "state.json").read_text(encoding="utf-8"))
    except FileNotFoundError as error:
        known = ", ".join(names(lab)) or "none"
        raise LabError(f"no saved state {name!r} of the lab {lab.record.spec.name!r} (there are: {known})") from error
    hosts = {host: Saved(**raw[host.short]) for host in lab.machines}
    record = lab.record
    inotify.require(sum(saved.powered for saved in hosts.values()) - sum(map(lab.is_on, lab.machines)))
    machine.cut_power(record, lab.machines)
    in_parallel(lambda host: copies.restore_host(record, host, source), lab.machines)
    if (source / "backups").exists():
        shutil.rmtree(record.backups, ignore_errors=True)
        shutil.copytree(source / "backups", record.backups)
    first = [host for host, saved in hosts.items() if saved.powered and not saved.empty]
    second = [host for host, saved in hosts.items() if saved.powered and saved.empty]
    stopped = [host for host, saved in hosts.items() if saved.stopped]
    boot(lab, first, stopped)
    if first and second:
        running = [host for host in first if host in lab.hosts and not hosts[host].stopped]
        lab.wait_peers_listen(running)
    boot(lab, second, stopped)
    lab.wait_healthy([host for host, saved in hosts.items() if saved.healthy])
    kubernetes.wait_ready(lab, [host for host, saved in hosts.items() if saved.api_ready])


def boot(lab: PoweredHosts, wanted: Sequence[Host], stopped: Sequence[Host]) -> None:
    """Boot hosts. On those in `stopped`, keep etcd from starting but leave its unit enabled."""
    undo = {host: _hold(lab, host) for host in wanted if host in stopped}
    lab.boot(*wanted)
    for host, command in undo.items():
        if command:
            lab.run(host, command)


def _hold(lab: PoweredHosts, host: Host) -> str:
    """Keep etcd from starting at the host's next boot. Return the command that then undoes this, if one is needed."""
    runtime, upper = lab.runtime_of(host), lab.record.upper(host)
    if runtime.hold:
        return runtime.hold(upper)
    # A static pod has no such link: its manifest simply stays where it was moved.
    if not (upper / runtime.wants).is_symlink():
        return ""
    (upper / runtime.wants).unlink()
    # Create the link directly, because `systemctl enable` would reload systemd and log that.
    return f"ln -s {runtime.wants_points_at} /{runtime.wants}"


def look(lab: PoweredHosts, host: Host) -> Saved:
    """Return the current state of a host, as `save` would record it."""
    if not lab.is_on(host):
        return Saved(powered=False, stopped=False, empty=False, healthy=False)
    # An API server stays ready for a moment after etcd has failed, but would not become ready again.
    members = [host] if host in lab.hosts else lab.hosts
    api_ready = host in lab.record.control_planes and any(map(lab.healthy, members)) and kubernetes.ready(lab, host)
    if host not in lab.hosts:  # a client-only host runs no etcd
        return Saved(powered=True, stopped=False, empty=False, healthy=False, api_ready=api_ready)
    active = (lab.run(host, lab.runtime_of(host).state).stdout.split() or ["unknown"])[0]
    healthy = active == "active" and lab.healthy(host)
    # A crash-looping emptied member is also briefly `inactive` or `failed`. Its data distinguishes it from a stopped
    # one.
    wal = lab.record.upper(host) / lab.record.spec.data_dir_of(host).strip("/") / "member/wal"
    empty = not any(wal.glob("*.wal")) if wal.is_dir() else True
    stopped = active in ("inactive", "failed") and not empty
    if lab.record.spec.past and active == "inactive":  # Started, an emptied member of such a lab would rejoin.
        stopped = True
    return Saved(powered=True, stopped=stopped, empty=empty, healthy=healthy, api_ready=api_ready)
