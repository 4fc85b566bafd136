"""Decide whether a host with `connection: local` is the machine that Requorum runs on.

An inventory can be copied to any machine, and a local host has no host key. Its address identifies it instead.
"""

import ipaddress
import re
import socket
from contextlib import suppress
from pathlib import Path

from requorum.inventory.model import Host, Inventory, match_host_name
from requorum.inventory.problem import InventoryProblem, quoted
from requorum.inventory.resolve import resolve_within

_RESOLVE_SECONDS = 10


def own_addresses() -> set[str]:
    """Return the addresses of this machine's interfaces. Binding would prove nothing where ip_nonlocal_bind is set."""
    addresses: set[str] = set()
    with suppress(OSError):
        routes = Path("/proc/net/fib_trie").read_text(encoding="ascii")
        addresses.update(re.findall(r"-- ([\d.]+)\n(?: +/.*\n)*? +/32 host LOCAL", routes))
    with suppress(OSError):
        rows = Path("/proc/net/if_inet6").read_bytes().splitlines()
        addresses.update(str(ipaddress.IPv6Address(int(row[:32], 16))) for row in rows)
    return addresses


def is_loopback(address: str) -> bool:
    """Return whether every machine would take this address or name for its own."""
    with suppress(ValueError):
        parsed = ipaddress.ip_address(address)
        return parsed.is_loopback or parsed.is_unspecified
    return address.lower().partition(".")[0] == "localhost"


def is_this_machine(address: str) -> bool:
    """Return whether an address or name belongs to this machine in particular."""
    own_name, address = socket.gethostname().lower(), address.lower()
    if address == own_name:
        return True
    with suppress(OSError):
        resolved = {ip.partition("%")[0] for ip in resolve_within(address, _RESOLVE_SECONDS) if not is_loopback(ip)}
        if resolved:
            return not resolved.isdisjoint(own_addresses())
    return bool(match_host_name(own_name, [address]))


def describe_mismatch(host: Host) -> tuple[str, str, str] | None:
    """Return what was expected, what was found and the fix, if a local host is another machine."""
    if not host.is_local or is_this_machine(host.name if is_loopback(host.address) else host.address):
        return None
    return (
        f"to run on {quoted(host.name)}, which has `connection: local`",
        f"the machine {quoted(socket.gethostname())}, which the address {quoted(host.address)} does not identify",
        "run Requorum on that host, or remove `connection: local` to reach it over SSH; "
        "if this is that host, set its `address` to this machine's IP address or host name",
    )


def find_misplaced(inventory: Inventory) -> tuple[InventoryProblem, ...]:
    """Return a problem if the inventory's local host is another machine."""
    return tuple(
        InventoryProblem(inventory.path, host.line, f"{inventory.field_of(host)}.connection", *mismatch)
        for host in (*inventory.etcd.hosts, *inventory.client_hosts, *inventory.group_hosts)
        if (mismatch := describe_mismatch(host))
    )
