"""Advise on the name and the peer URL by which the other members know a host."""

import re
from collections.abc import Iterable
from ipaddress import ip_address
from itertools import chain, count
from urllib.parse import urlsplit

from requorum.common.parsing.urls import host_of, in_url
from requorum.common.problems import Problem
from requorum.etcd.config.values import PEER_URLS, split_urls
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import listens_at

_LISTEN = "listen-peer-urls"
_PLACEHOLDER = "ADDRESS"


def ask_for_new_name(code: str, facts: HostFacts, summary: str, others: Iterable[HostFacts] = ()) -> Problem:
    """Return a problem whose remedy names a member after its host, with a name that no member has."""
    taken = set()
    for host in (facts, *others):
        taken |= {host.conf.name, *(name for name, _ in host.peers)}
    stem = re.sub(r"[^A-Za-z0-9.-]", "-", facts.name)
    candidates = chain([stem], (f"{stem}-{number}" for number in count(2)))
    edit = {"name": next(name for name in candidates if name not in taken)}
    # The member list gets the name at a start. A member that does not serve is started by the run.
    remedy = advise_edit(facts, edit, needs_restart=facts.api.is_healthy)
    return Problem(code, facts.name, summary, remedy, edit=tuple(edit.items()))


def advise_own_peer_url(facts: HostFacts) -> str:
    """Return how to advertise the host's own address to the peers, with the present scheme and port."""
    address = _find_own_address(facts)
    # The default of the advertised URL would turn off TLS for a member that listens with it.
    written = split_urls(facts.conf.get(PEER_URLS) or facts.conf.get(_LISTEN))
    present = urlsplit(next(iter(written), "http://"))
    advice = advise_peer_urls(facts, (_format_url(present.scheme, address or _PLACEHOLDER, present.port),))
    return advice if address else f"{_PLACEHOLDER} is the address at which the other hosts reach this one. {advice}"


def advise_peer_urls(facts: HostFacts, urls: tuple[str, ...]) -> str:
    """Return how to advertise these peer URLs, and to listen at one of them."""
    edit = choose_peer_edit(facts, urls)
    # A running etcd does not use the advertised URL. Its peers have the one in the member list.
    return advise_edit(facts, edit, needs_restart=_LISTEN in edit)


def choose_peer_edit(facts: HostFacts, urls: tuple[str, ...]) -> dict[str, str]:
    edit = {}
    if set(urls) != set(facts.conf.peer_urls):
        edit[PEER_URLS] = ",".join(urls)
    if not edit or not any(_is_listening(facts, url) for url in urls):
        edit[_LISTEN] = _listen_url_for(facts, urls[0])
    return edit


def _is_listening(facts: HostFacts, url: str) -> bool:
    bound = [host_of(listening) for listening in split_urls(facts.conf.effective(_LISTEN))]
    if bound and all(map(_is_loopback, bound)) and not _is_loopback(host_of(url)):
        return False  # That is etcd's default.
    return listens_at(facts.conf, url, {host_of(url)} & set(facts.machine.addresses))


def _listen_url_for(facts: HostFacts, url: str) -> str:
    """Return the URL to listen at. etcd cannot bind a name, an address behind NAT, or the host's from a container."""
    parts = urlsplit(url)
    launch = facts.conf.launch
    has_own_network = launch is not None and bool(launch.ports or launch.is_isolated)
    can_bind = not has_own_network and parts.hostname in facts.machine.addresses
    return url if can_bind else _format_url(parts.scheme, "0.0.0.0", parts.port)


def _find_own_address(facts: HostFacts) -> str:
    """Return the host's address that etcd's settings use already, or else its only one; empty if there is a choice."""
    own = []
    for address in facts.machine.addresses:
        if not _is_loopback(address) and not ip_address(address).is_link_local:
            own.append(address)
    for setting in (_LISTEN, "advertise-client-urls", "listen-client-urls"):
        for url in split_urls(facts.conf.get(setting)):
            if host_of(url) in own:
                return host_of(url)
    return own[0] if len(own) == 1 else ""


def advertises_loopback(facts: HostFacts) -> bool:
    urls = facts.conf.peer_urls
    return bool(urls) and all(_is_loopback(host_of(url)) for url in urls)


def _is_loopback(host: str) -> bool:
    return host in ("localhost", "::1") or host.startswith("127.")


def _format_url(scheme: str, host: str, port: int | None) -> str:
    return f"{scheme}://{in_url(host)}:{port or 2380}"
