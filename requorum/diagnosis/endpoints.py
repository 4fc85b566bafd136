"""Which host a url means, as the configurations of masters and of Flannel name members: by host name or address. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from requorum.etcd.storage.backend import DbMember
from requorum.facts.api import Member, MemberList
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.inventory import Inventory, owner_of
from requorum.parsing.urls import THIS_MACHINE, host_of

HostAddresses = Mapping[str, str]
"""From a name or an address, as it stands in a url, to the inventory's name of the host."""


class UrlList(Protocol):
    """One place that names members."""

    @property
    def field(self) -> str:
        """What it is called."""

    @property
    def urls(self) -> tuple[str, ...]:
        """The urls in it."""


class EndpointConfig(Protocol):
    """A configuration that names members."""

    @property
    def urls(self) -> tuple[str, ...]:
        """Every url that it names, once."""

    @property
    def lists(self) -> Sequence[UrlList]:
        """The places in which they stand."""


class Configured(Protocol):
    """A master, or Flannel on a host."""

    @property
    def config(self) -> EndpointConfig:
        """Its configuration."""


def host_addresses(inventory: Inventory, survey: Mapping[str, HostFacts | UnreachableHost]) -> HostAddresses:
    """Every name and address by which a host of the inventory is known, its member's name among them."""
    found: dict[str, str] = {}
    for host in inventory.etcd.hosts:
        facts = survey.get(host.name)
        known = {host.name, host.address}
        if isinstance(facts, HostFacts):
            known |= {facts.machine.hostname, *map(host_of, (*facts.conf.client_urls, *facts.conf.peer_urls))}
        found |= {name.lower(): host.name for name in known if name}
    found = {**_addresses(inventory, survey), **found}
    return {**_by_member(survey, found), **found}


def _listed(facts: HostFacts) -> list[tuple[str, str]]:
    """Names of members, each with a url, as a host's own etcd.conf, etcd and data say them."""
    listed: list[Member | DbMember] = [*facts.api.members.members] if facts.api.members else []
    listed += facts.data.members if facts.data else ()
    return [*facts.conf.initial_cluster, *((one.name, url) for one in listed for url in one.peer_urls)]


def _addresses(inventory: Inventory, survey: Mapping[str, HostFacts | UnreachableHost]) -> HostAddresses:
    """Where the others look for the members of silent hosts, which go by their members' names.

    An inventory need not give addresses, and the installer writes no others into urls. None that two would have.
    """
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    pairs = {(host_of(url), owner_of(name, inventory.host_names)) for facts in reached for name, url in _listed(facts)}
    said = {(place, host) for place, host in pairs if place and isinstance(survey.get(host), UnreachableHost)}
    hosts = Counter(place for place, _ in said)
    return {place: host for place, host in said if hosts[place] == 1}


def _by_member(survey: Mapping[str, HostFacts | UnreachableHost], known: HostAddresses) -> HostAddresses:
    """The hosts by their members' names: OpenShift's installer takes the full host name for one, and names it to masters.

    What a host calls its member counts; of a silent host, what the others call it. Nobody goes by a name that two have, nor
    a silent host by one of several.
    """
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    said = {(facts.conf.name.lower(), facts.name) for facts in reached}
    own = {name for name, _ in said}
    for facts in reached:
        hosts = {(name.lower(), known.get(host_of(url), "")) for name, url in _listed(facts) if name}
        said |= {
            (name, host) for name, host in hosts if isinstance(survey.get(host), UnreachableHost) and name not in own
        }
    names, places_ = Counter(name for name, _ in said), Counter(host for _, host in said)
    return {name: host for name, host in said if names[name] == places_[host] == 1}


def host_of_url(url: str, on: str, known: HostAddresses) -> str:
    """The host that a url means in the configuration of the host `on`; empty for one that nobody knows.

    Beside the cluster `localhost` is nobody: no member runs there.
    """
    name = host_of(url)
    return known.get(on.lower() if name in THIS_MACHINE else name, "")


def hosts_of(members: Iterable[Member], known: HostAddresses) -> frozenset[str]:
    """The hosts of these members, as far as they are known."""
    urls = (url for member in members for url in (*member.peer_urls, *member.client_urls))
    return frozenset(filter(None, (known.get(host_of(url), "") for url in urls)))


def names_used_by_clients(known: HostAddresses, all_hosts: Iterable[AnyFacts]) -> dict[str, frozenset[str]]:
    """By which names and addresses masters call each host of etcd, a recovery's own edits of their files left out."""
    found: dict[str, set[str]] = {}
    for facts in all_hosts:
        if facts.master is not None:
            for url in (facts.master.found or facts.master.config).urls:
                found.setdefault(host_of_url(url, facts.name, known), set()).add(host_of(url))
    return {name: frozenset(called - {*THIS_MACHINE}) for name, called in found.items() if name}


def unknown_urls(name: str, found: Configured, known: HostAddresses) -> list[str]:
    """The urls in a host's configuration that mean no host of the inventory."""
    return [url for url in found.config.urls if not host_of_url(url, name, known)]


def describe_unknown_url(url: str) -> str:
    """That a url, one of `strangers`, stands in a file, and what to do; behind the file and its line."""
    return (
        f"it names {url}, which is no host of the inventory: is it a member? Then add its host to etcd.hosts; if it is another "
        "name of one there, name that host so; if it is no member any more, take the url out of that file"
    )


def disagreements(name: str, configured: Configured, wanted: frozenset[str], known: HostAddresses) -> list[str]:
    """How each list of a host's configuration differs from the hosts of the members; empty where none does."""
    found = []
    for one in configured.config.lists:
        named = {host_of_url(url, name, known) or url for url in one.urls}
        told = [f"names {other}, which is no member" for other in sorted(named - wanted)]
        told += [f"does not name the member on {other}" for other in sorted(wanted - named)]
        found += [f"{name}: {one.field} {words}" for words in told]
    return found


def unserved_urls(name: str, configured: Configured, reached: Iterable[HostFacts], known: HostAddresses) -> list[str]:
    """The urls in a host's configuration that mean a host of etcd, by a port or a scheme that it has not, in words.

    No recovery edits them, or is held up by them: something on that host may pass the port on.
    """
    confs = {facts.name: facts.conf for facts in reached if facts.conf.client_urls}
    return [
        f"{name}: {one.field} names {url}, but that member serves at {', '.join(conf.client_urls)}: correct it by hand"
        for one in configured.config.lists
        for url in one.urls
        if (conf := confs.get(host_of_url(url, name, known))) and not conf.serves(url)
    ]


def pending_client_work(
    inventory: Inventory, survey: Mapping[str, HostFacts | UnreachableHost], listed: MemberList, *, whole: bool
) -> list[str]:
    """What a recovery left undone on masters, and then of Flannel, in words; `whole`: no host of the inventory is missing."""
    known = host_addresses(inventory, survey)
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    return pending_on_clients(reached, hosts_of(listed.members, known), known, whole=whole)


def pending_on_clients(
    reached: Sequence[AnyFacts], wanted: frozenset[str], known: HostAddresses, *, whole: bool
) -> list[str]:
    """The same of these hosts, which are to name the members on the hosts `wanted`."""
    found: list[str] = []
    for facts in reached:
        if facts.master is not None:
            found += disagreements(facts.name, facts.master, wanted, known)
            found += [
                f"a restart of the {component} on the master {facts.name}"
                for component in facts.master.pending_restarts
            ]
            if whole and facts.master.found:
                found.append(f"the master {facts.name} remembers how its configuration was found")
    for facts in reached:
        if facts.flannel is not None and facts.flannel.in_use:
            found += disagreements(facts.name, facts.flannel, wanted, known)
            if facts.flannel.pending_restarts:
                found.append(f"a restart of flanneld on {facts.name}")
            if facts.flannel.kept is not None:
                found.append(f"{facts.name} remembers which leases Flannel had")
            if whole and facts.flannel.found:
                found.append(f"{facts.name} remembers how Flannel's configuration was found")
    return found
