"""The addresses by which a script on a host recognizes this cluster, and tells it from another application's. No I/O."""

import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping
from urllib.parse import urlsplit

from requorum.common.parsing.urls import host_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.inventory.model import EtcdHost, Launching
from requorum.run.unknown import UnreachableHost

_HOST_NAME = re.compile(r"[a-z0-9][a-z0-9_.-]*")


def variables(survey: Mapping[str, HostFacts | UnreachableHost], host: EtcdHost) -> dict[str, str]:
    """Return the shell variables for the guard of one host; nothing if Requorum starts no launcher there."""
    result = _list_variables(survey, host.name, host.address)
    if result and _is_declared_harmless(survey[host.name], host.launching):
        result["etcd_client_addresses"] = ""  # A script that waits for the cluster would never get past the barrier.
    return result


def _is_declared_harmless(facts: HostFacts | UnreachableHost, launching: Launching) -> bool:
    """Return whether the inventory calls a script of the host's launcher harmless."""
    scripts = set(launching.start_command.split())
    if isinstance(facts, HostFacts) and (launcher := launcher_of(facts.conf)):
        scripts.update(launcher.files)
    return not scripts.isdisjoint(launching.harmless_scripts)


def _list_variables(survey: Mapping[str, HostFacts | UnreachableHost], name: str, address: str) -> dict[str, str]:
    own = survey.get(name)
    others = [facts for facts in survey.values() if isinstance(facts, HostFacts) and facts is not own]
    if isinstance(own, HostFacts) and launcher_of(own.conf):
        return {"etcd_client_addresses": " ".join(sorted(_list_client_addresses(others, own)))}
    if not isinstance(own, HostWithoutMember):
        return {}
    return {
        "etcd_client_addresses": " ".join(sorted(_list_client_addresses(others, None))),
        "etcd_peer_addresses": " ".join(sorted(_list_peer_addresses(others, (name, address)))),
        "etcd_neighbours": " ".join(own.neighbours),
    }


def fits_cluster(peer_urls: Iterable[str], members: Collection[HostFacts]) -> bool:
    """Return whether a host's peer URLs can be those of a member. Its address may have changed, but not its port too."""
    known = {url for facts in members for url in _list_peer_urls(facts)}
    return not _ports_of(peer_urls).isdisjoint(_ports_of(known))


def _list_peer_urls(facts: HostFacts) -> set[str]:
    return {url for _, url in facts.peers} | set(facts.conf.peer_urls)


def _list_peer_addresses(members: Collection[HostFacts], own_names: Iterable[str]) -> set[str]:
    """An earlier recovery may have dropped a host from every list, so its own names count with the others' ports."""
    urls = {url for facts in members for url in _list_peer_urls(facts)}
    addresses = _addresses_of(urls)
    for name in own_names:
        addresses |= _join(name, _ports_of(urls))
    return addresses


def _list_client_addresses(others: Iterable[HostFacts], own: HostFacts | None) -> set[str]:
    """Return where the other members serve clients, under any of their hosts' addresses."""
    own_hosts = set(own.machine.addresses) if own else set()
    addresses = set()
    for facts in others:
        addresses |= _addresses_of(facts.conf.client_urls)
        for member in facts.api.members.members if facts.api.members else ():
            addresses |= _addresses_of(member.client_urls)
        for host in set(facts.machine.addresses) - own_hosts:
            addresses |= _join(host, facts.conf.client_ports)
    return addresses - _addresses_of(own.conf.client_urls if own else ())


def _addresses_of(urls: Iterable[str]) -> set[str]:
    addresses = set()
    for url in urls:
        addresses |= _join(host_of(url), _ports_of([url]))
    return addresses


def _ports_of(urls: Iterable[str]) -> set[int]:
    ports = set()
    for url in urls:
        try:
            port = urlsplit(url).port
        except ValueError:
            continue
        if port:
            ports.add(port)
    return ports


def _join(host: str, ports: Iterable[int]) -> set[str]:
    """Return HOST:PORT for each port; nothing for an address that means another machine on each host."""
    host = host.lower()
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        if host == "localhost" or not _HOST_NAME.fullmatch(host):
            return set()
    else:
        if address.is_loopback or address.is_unspecified or address.is_link_local:
            return set()
        host = f"[{host}]" if address.version == 6 else host
    return {f"{host}:{port}" for port in ports}
