"""Resolve every address in an inventory, concurrently and with a deadline. No host is contacted."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from requorum.inventory.address import canonical_address
from requorum.inventory.model import EtcdHost, Inventory, MasterHost, NodeHost
from requorum.inventory.problem import InventoryProblem, printable, quoted
from requorum.inventory.ssh_config import Settings, look_up

_Host = EtcdHost | MasterHost | NodeHost

Resolver = Callable[[str], frozenset[str]]
"""Return the addresses of a name. Raises OSError if it has none."""


@dataclass(frozen=True, slots=True)
class _Target:
    """The name that the control node must resolve to reach a host, and the SSH port."""

    name: str
    port: int


@dataclass(frozen=True, slots=True)
class _Lookup:
    """The result of resolving one name. Both fields are empty until the resolver responds."""

    addresses: frozenset[str] = frozenset()
    fault: str = ""


def resolve_name(name: str) -> frozenset[str]:
    """Return the addresses of a name from the system resolver. Raises OSError if it has none."""
    return frozenset(
        canonical_address(str(found[4][0])) for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    )


def unresolvable(
    inventory: Inventory, *, deadline: float = 10.0, resolver: Resolver = resolve_name
) -> tuple[InventoryProblem, ...]:
    """Return a problem for every host whose address does not resolve, or resolves to another host's.

    `deadline` is in seconds, for all lookups together. A host behind a jump host or a proxy command is skipped, because
    its name is resolved at the far end. A HostName in ssh_config replaces the address. A host declared lost does not
    have to resolve.
    """
    targets = _targets(inventory)
    lookups = _resolve_all(sorted({target.name for target in targets.values()}), deadline, resolver)
    problems: list[InventoryProblem] = []
    earlier: list[_Host] = []
    for host in (*inventory.etcd.hosts, *inventory.client_hosts):
        target = targets.get(host.name)
        if target is None:
            continue
        lookup = lookups[target.name]
        lost = isinstance(host, EtcdHost) and host.lost
        if not lookup.addresses and not lost:  # a lost host may already be gone from DNS
            fault = lookup.fault or f"no response from the resolver within {deadline:g} s"
            fix = "correct the name, write an IP address in the field 'address', or add the name to /etc/hosts"
            problems.append(
                InventoryProblem(
                    inventory.path,
                    host.line,
                    _field(host),
                    "an address that resolves on the control node",
                    f"{quoted(target.name)}: {printable(fault)}",
                    fix,
                )
            )
        for other in earlier:
            same = lookup.addresses & lookups[targets[other.name].name].addresses
            if same and target.port == targets[other.name].port:
                found = f"{quoted(target.name)}, which resolves to {min(same)} like {quoted(other.name)} in line {other.line}"
                problems.append(
                    InventoryProblem(
                        inventory.path,
                        host.line,
                        _field(host),
                        "a different machine for every host",
                        found,
                        "correct one of the two addresses, or their DNS records",
                    )
                )
                break
        earlier.append(host)
    return tuple(problems)


def _field(host: _Host) -> str:
    section = {EtcdHost: "etcd", MasterHost: "masters", NodeHost: "nodes"}[type(host)]
    return f"{section}.hosts[{host.name}].address"


def _targets(inventory: Inventory) -> dict[str, _Target]:
    """Return what the control node must resolve for each host.

    Hosts behind a proxy are left out, and so are those whose SSH settings are unknown. The login reports the latter.
    """
    return {
        name: _Target(found.hostname, found.port)
        for name, found in look_up((*inventory.etcd.hosts, *inventory.client_hosts)).items()
        if isinstance(found, Settings) and not found.jumps and found.get("proxycommand") in (None, "none")
    }


def _resolve_all(names: list[str], deadline: float, resolver: Resolver) -> dict[str, _Lookup]:
    """Resolve the names in daemon threads, because a lookup can block for minutes if the name server is down."""
    lookups = {name: _Lookup() for name in names}

    def resolve_one(name: str) -> None:
        try:
            lookups[name] = _Lookup(addresses=resolver(name))
        except (OSError, UnicodeError) as error:
            reason = error.strerror if isinstance(error, OSError) else None
            lookups[name] = _Lookup(fault=reason or str(error) or "no response")

    threads = [threading.Thread(target=resolve_one, args=(name,), daemon=True) for name in names]
    for thread in threads:
        thread.start()
    end_time = time.monotonic() + deadline
    for thread in threads:
        thread.join(max(0.0, end_time - time.monotonic()))
    return dict(lookups)
