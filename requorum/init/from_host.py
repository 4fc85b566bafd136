"""Draft an inventory from the member list on one host.

A run must be able to match an unreachable host to its member. So a host is either named after the member, or has the
host of the member's peer URL as its name or address.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from requorum.facts.deployment.offline import advise_talos
from requorum.facts.pki.certificates import is_address
from requorum.init.draft import Draft, DraftHost
from requorum.init.errors import MemberListError
from requorum.init.members import Membership, Peer, find_members, read_facts, unreadable_error
from requorum.init.probe import PROBE_SECONDS, Probe, probe, probe_all
from requorum.inventory.address import address_fault, canonical_address, name_fault
from requorum.inventory.ssh_config import current_user
from requorum.inventory.this_machine import is_this_machine
from requorum.parsing.urls import THIS_MACHINE
from requorum.remote import UnreachableError
from requorum.remote.prepare import prepare_logins
from requorum.remote.sudo import uses_sudo

_AddressOf = Callable[[Peer], str]


def draft_from_host(given: DraftHost, unit: str = "") -> tuple[Draft, dict[str, Probe]]:
    """Read the members from the given host, and probe their hosts. Raises MemberListError or CredentialsError."""
    prepare_logins([given])
    first = probe(given, seconds=2 * PROBE_SECONDS)
    if first.error is not None:
        error = unreadable_error(first.error)
        has_no_ssh = type(first.error) is UnreachableError and not first.error.jump
        raise MemberListError(*error.args, advise_talos(given.address)) if has_no_ssh else error
    membership = find_members(read_facts(first.host, unit))
    if given.is_local:
        # A peer address identifies the machine better than its name, and shows how to reach the other hosts.
        own = (one for peer in membership.peers if peer.is_source for one in peer.peer_hosts if is_this_machine(one))
        given = replace(given, address=next(own, given.address))
        first = replace(first, host=given)
    draft = draft_from_members(membership, first.host)
    probes = probe_all(draft.etcd, current_user() if given.is_local and uses_sudo(given) else None)
    source = next(host for host in draft.etcd if host.address == given.address)
    if probes[source.name].error is not None:
        # Under the member's name, other ssh_config settings or host keys apply. Keep the name that is known to work.
        draft = replace(draft, etcd=tuple(first.host if host is source else host for host in draft.etcd))
        probes = {name: found for name, found in probes.items() if name != source.name} | {given.name: first}
    return with_masters(draft, probes), probes


def draft_from_members(membership: Membership, given: DraftHost) -> Draft:
    """Return a draft with a host for each member. `given` is the host that was read. Raises MemberListError."""
    peers, notes = membership.peers, list(membership.notes)
    source = next(peer for peer in peers if peer.is_source)
    address_of, ssh = _addressing(given.address, source), given.ssh
    if address_of is None and len(peers) > 1 and not given.is_local:
        notes.append(
            f"SSH reaches this member at {given.address}, which is none of its addresses in etcd. The other hosts have "
            "their peer addresses: correct them if SSH needs others."
        )
        if given.address in THIS_MACHINE:  # a forwarded port says nothing about the other hosts
            ssh = replace(ssh, port=None)
    hosts, taken = [], {canonical_address(given.address)}
    for number, peer in enumerate(peers):
        if peer.is_source:
            hosts.append(replace(given, name=_name(peer, peers, given.address, number)))
            continue
        wanted = (
            address_of(peer) if address_of and _has_name_or_is_peer(peer, peers, address_of) else "",
            *peer.peer_hosts,
        )
        address = next((one for one in wanted if _is_usable(one) and canonical_address(one) not in taken), "")
        if not address:
            raise MemberListError(
                f"The member {peer.name or 'without a name'} has no address of its own: {', '.join(peer.peer_hosts)}.",
                "Requorum needs one host for each member. To list the hosts yourself, start from `requorum init` alone.",
            )
        taken.add(canonical_address(address))
        hosts.append(DraftHost(_name(peer, peers, address, number), address, ssh))
    return Draft(
        f"from the member list on {given.address}, read from {membership.source}", tuple(hosts), notes=tuple(notes)
    )


def with_masters(draft: Draft, probes: Mapping[str, Probe]) -> Draft:
    """List the hosts that are OpenShift masters. If all that were inspected are, the others are taken to be too."""
    inspected = {name: found.is_master for name, found in probes.items() if found.error is None}
    if not any(inspected.values()):
        return draft
    masters = tuple(host.name for host in draft.etcd if inspected.get(host.name, all(inspected.values())))
    note = "etcd runs on OpenShift masters. Add any master without etcd under `masters`."
    if assumed := [name for name in masters if name not in inspected]:
        note += f" Not inspected, and listed as masters like the others: {', '.join(assumed)}."
    return replace(draft, masters=masters, notes=(*draft.notes, note))


def _addressing(address: str, source: Peer) -> _AddressOf | None:
    """Return how to derive a member's SSH address, by analogy with the one that the operator gave; None if unknown."""
    address, name = canonical_address(address), source.name.lower()
    peer_hosts, client_hosts = (list(map(canonical_address, one)) for one in (source.peer_hosts, source.client_hosts))
    if address in THIS_MACHINE:
        return None
    if address in peer_hosts:
        return lambda peer: _at(peer.peer_hosts, peer_hosts.index(address))
    if address in client_hosts:
        return lambda peer: _at(peer.client_hosts, client_hosts.index(address))
    if is_address(address):
        return None
    if name and f"{address}.".startswith(f"{name}."):  # the member's name, possibly with a domain
        return lambda peer: peer.name + address.removeprefix(name)
    if name.partition(".")[0] == address:
        return lambda peer: "" if is_address(peer.name) else peer.name.partition(".")[0]
    return None


def _at(hosts: tuple[str, ...], index: int) -> str:
    return hosts[index] if index < len(hosts) else ""


def _is_usable(address: str) -> bool:
    return address not in THIS_MACHINE and address_fault(address) is None


def _has_name_or_is_peer(peer: Peer, peers: tuple[Peer, ...], address_of: _AddressOf) -> bool:
    """Return whether the host could still be matched to its member at the derived address."""
    return _has_usable_name(peer, peers) or address_of(peer) in peer.peer_hosts


def _has_usable_name(peer: Peer, peers: tuple[Peer, ...]) -> bool:
    is_unique = [one.name.lower() for one in peers].count(peer.name.lower()) == 1
    return is_unique and peer.name != "default" and name_fault(peer.name) is None


def _name(peer: Peer, peers: tuple[Peer, ...], address: str, number: int) -> str:
    if _has_usable_name(peer, peers):
        return peer.name
    names = (one for one in (*peer.peer_hosts, address) if _is_usable(one) and name_fault(one) is None)
    return next(names, f"member-{number}")
