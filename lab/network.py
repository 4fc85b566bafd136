"""The lab's network: one bridge, and a network namespace with a veth pair (the "cable") for each powered host.

The namespace is created at power-on and survives reboots. A power loss removes the cable first, so that the peers
receive nothing more, as with a real power loss.

A Kubernetes host has a user namespace, from which it cannot join such a namespace. There, systemd-nspawn creates both
the namespace and the cable, and the host sets its own address.
"""

import json
from collections.abc import Iterable
from pathlib import Path

from lab.errors import LabError
from lab.shell import run
from lab.spec import Host
from lab.state import Record

NETWORKS = range(1, 255)
KUBERNETES_NETWORKS = range(101, 255)
"""Other labs rarely get this far, so a prebuilt cluster usually finds its network free."""


def free_number(taken: set[int], among: Iterable[int] = NETWORKS) -> int:
    """Return the first N not in `taken` for which neither a bridge rqlabN nor a route into 10.213.N.0/24 exists."""
    listed = json.loads(run(["ip", "-4", "-j", "route", "show", "table", "all"]).stdout)
    routes = {str(route.get("dst", "")) for route in listed}
    for number in among:
        if number in taken or Path(f"/sys/class/net/rqlab{number}").exists():
            continue
        if not any(destination.startswith(f"10.213.{number}.") for destination in routes):
            return number
    raise LabError("no free network 10.213.N.0/24 on this machine; take a lab down: python -m lab down --name …")


def cable(record: Record, host: Host) -> str:
    """Return the name of this machine's end of the host's veth pair."""
    name = f"{record.bridge}p{host.index}"
    return f"vb-{name}" if host in record.kubelets else name


def machine_name(record: Record, host: Host) -> str:
    """Return the host's name for systemd-nspawn, which derives the name of a cable that it creates from it."""
    return cable(record, host).removeprefix("vb-") if host in record.kubelets else namespace(record, host)


def nspawn_option(record: Record, host: Host) -> str:
    """Return the option that connects the host to the lab's network."""
    if host in record.kubelets:
        return f"--network-bridge={record.bridge}"
    return f"--network-namespace-path=/run/netns/{namespace(record, host)}"


def name_namespace(record: Record, host: Host, pid: int) -> None:
    """Give the usual name to a namespace that systemd-nspawn has created. `pid` is a process in it."""
    remove(record, host)
    run(["ip", "netns", "attach", namespace(record, host), str(pid)])


def namespace(record: Record, host: Host) -> str:
    """Return the name of the host's network namespace."""
    return f"{record.bridge}-{host.short}"


def bridge_up(record: Record) -> None:
    """Create the bridge, with this machine at address .1, unless it exists."""
    if Path(f"/sys/class/net/{record.bridge}").exists():
        return
    script = (
        f"link add name {record.bridge} type bridge forward_delay 0\n"
        f"link set {record.bridge} alias {_owner(record)}\n"
        f"address add {record.gateway}/24 dev {record.bridge}\nlink set {record.bridge} up\n"
    )
    run(["ip", "-batch", "-"], stdin=script)


def _owner(record: Record) -> str:
    return f"requorum-lab:{record.directory}"


def is_anothers(record: Record) -> bool:
    """Return whether the bridge belongs to a lab in another state directory that was given the same number."""
    alias = Path(f"/sys/class/net/{record.bridge}/ifalias")
    # A bridge without an alias was left by a process killed before naming it. It is empty, so any lab may remove it.
    return alias.exists() and alias.read_text(encoding="utf-8").strip() not in ("", _owner(record))


def plug_in(record: Record, host: Host) -> None:
    """Create the host's namespace and veth pair, and assign its address."""
    name, inside, outside = namespace(record, host), "host0", cable(record, host)
    unplug(record, host)
    remove(record, host)
    if host in record.kubelets:
        return
    run(["ip", "netns", "add", name])
    script = (
        f"link add {outside} type veth peer name {inside} address {host.mac} netns {name}\n"
        f"link set {outside} master {record.bridge}\nlink set {outside} up\n"
    )
    run(["ip", "-batch", "-"], stdin=script)
    script = (
        f"link set lo up\naddress add {host.address}/24 dev {inside}\nlink set {inside} up\n"
        f"route add default via {record.gateway}\n"
    )
    # `ip -n` would create a mount namespace, which fails in a plain chroot, where `/` is not a mount point.
    run(["nsenter", f"--net=/run/netns/{name}", "ip", "-batch", "-"], stdin=script)


def unplug(record: Record, host: Host) -> None:
    """Remove the host's veth pair if it exists."""
    if Path(f"/sys/class/net/{cable(record, host)}").exists():
        run(["ip", "link", "delete", cable(record, host)])


def remove(record: Record, host: Host) -> None:
    """Remove the host's namespace if it exists."""
    if Path(f"/run/netns/{namespace(record, host)}").exists():
        run(["ip", "netns", "delete", namespace(record, host)])


def bridge_down(record: Record) -> None:
    """Remove the bridge if it exists."""
    if Path(f"/sys/class/net/{record.bridge}").exists():
        run(["ip", "link", "delete", record.bridge])
