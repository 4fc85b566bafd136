"""Resolve names with a deadline, and find hosts that are one machine. No host is contacted."""

import socket
from collections.abc import Callable, Collection
from concurrent.futures import wait

from requorum.common.threads import start_daemon
from requorum.inventory.address import canonical_address
from requorum.inventory.model import Host, Inventory
from requorum.inventory.problem import InventoryProblem, quoted
from requorum.inventory.ssh_config import Settings, look_up

Resolver = Callable[[str], Collection[str]]
"""Return the addresses of a name. Raises OSError if it has none."""


def resolve_name(name: str) -> tuple[str, ...]:
    """Return the addresses of a name from the system resolver, in its order. Raises OSError if it has none."""
    try:
        records = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except UnicodeError:
        raise socket.gaierror(socket.EAI_NONAME, "it is not a valid host name") from None
    # Unlike the first field of an address, getnameinfo keeps the interface of a link-local one.
    return tuple(socket.getnameinfo(record[4], socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)[0] for record in records)


def resolve_within(name: str, seconds: float) -> Collection[str]:
    """Return the addresses of a name. Raises OSError if it has none, or if the resolver does not respond in time."""
    lookup = start_daemon(resolve_name, name)  # It can block for minutes if the name server is down.
    if not wait([lookup], seconds).done:
        raise socket.gaierror(socket.EAI_AGAIN, f"no response from the resolver within {seconds:g} s")
    return lookup.result()


def find_duplicates(
    inventory: Inventory, *, deadline: float = 10.0, resolver: Resolver = resolve_name
) -> tuple[InventoryProblem, ...]:
    """Return a problem for every host whose address resolves to another host's.

    A name that does not resolve is no fault of the inventory: a dead host may be gone from DNS. The login reports that
    host as unreachable.

    `deadline` is in seconds, for all lookups together. A host behind a jump host or a proxy command is skipped, because
    its name is resolved at the far end. A HostName in ssh_config replaces the address.
    """
    targets = _targets(inventory)
    lookups = {name: start_daemon(resolver, name) for name in {target.hostname for target in targets.values()}}
    resolved = {lookup for lookup in wait(lookups.values(), deadline).done if lookup.exception() is None}
    problems: list[InventoryProblem] = []
    owners: dict[tuple[str, int], Host] = {}
    for host in (*inventory.etcd.hosts, *inventory.client_hosts):
        target = targets.get(host.name)
        if target is None or lookups[target.hostname] not in resolved:
            continue
        for address in sorted(map(canonical_address, lookups[target.hostname].result())):
            other = owners.setdefault((address, target.port), host)
            if other is not host:
                clash = f"{quoted(target.hostname)}, which resolves to {address} like {quoted(other.name)} in line {other.line}"
                expected = "a different machine for every host"
                fix = "correct one of the two addresses, or their DNS records"
                field = f"{inventory.field_of(host)}.address"
                problems.append(InventoryProblem(inventory.path, host.line, field, expected, clash, fix))
                break
    return tuple(problems)


def _targets(inventory: Inventory) -> dict[str, Settings]:
    """Return the SSH settings of each host whose name the control node must resolve.

    Hosts behind a proxy are left out, and so are those whose SSH settings are unknown. The login reports the latter.
    """
    hosts = [host for host in (*inventory.etcd.hosts, *inventory.client_hosts) if not host.is_local]
    return {
        name: settings
        for name, settings in look_up(hosts).items()
        if isinstance(settings, Settings) and not settings.jumps and settings.get("proxycommand") in (None, "none")
    }
