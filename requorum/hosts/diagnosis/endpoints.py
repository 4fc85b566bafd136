"""Map the endpoints in a client's configuration to hosts of the inventory, and compare them with the member list."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.problems import Problem
from requorum.etcd.api.responses import Member, MemberList
from requorum.hosts.diagnosis.unreachable import Survey, names_of_host, reached_hosts
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState, EndpointConfig
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import Inventory, match_host_name
from requorum.run.unknown import UnreachableHost

HostAddresses = Mapping[str, str]
"""Maps a host name or address, as written in a URL, to the host's name in the inventory.

An address that a moved member has left maps to no host (""). It is known, so it is replaced in a client's endpoints without
a question, but it is never kept.
"""


def host_addresses(inventory: Inventory, survey: Survey) -> HostAddresses:
    """Return every name and address by which each etcd host is known, including its member's name."""
    known: dict[str, str] = {}
    for host in inventory.etcd.hosts:
        facts = survey.get(host.name)
        names = names_of_host(host.name, inventory, survey)
        if isinstance(facts, HostFacts):
            names |= {facts.machine.hostname, *map(host_of, (*facts.conf.client_urls, *facts.conf.peer_urls))}
        known |= {name.lower(): host.name for name in names if name}
    known = {**_unreachable_addresses(inventory, survey), **known}
    former: dict[str, str] = {}
    for facts in reached_hosts(survey):
        if facts.move:
            former |= dict.fromkeys(facts.move.former, "")
    # Later entries win, because an address that one member has left may be another's by now.
    return {**_hosts_by_member_name(survey, known), **former, **known}


def _unreachable_addresses(inventory: Inventory, survey: Survey) -> HostAddresses:
    """Return the addresses that the reached members have for unreachable hosts, matched by member name.

    An inventory need not give addresses, while installers write only addresses into peer URLs. An address that would belong
    to two hosts is left out.
    """
    hosts_by_address: dict[str, set[str]] = {}
    for facts in reached_hosts(survey):
        for name, url in facts.peers:
            address = host_of(url)
            host = match_host_name(name, inventory.host_names)
            if address and isinstance(survey.get(host), UnreachableHost):
                hosts_by_address.setdefault(address, set()).add(host)
    return {address: hosts.pop() for address, hosts in hosts_by_address.items() if len(hosts) == 1}


def _hosts_by_member_name(survey: Survey, known: HostAddresses) -> HostAddresses:
    """Return the hosts by member name. Installers often use the full host name as both member name and endpoint.

    A reached host's own setting counts; for an unreachable host, what the others call its member. A name that two hosts share
    is left out, and so is an unreachable host with several names.
    """
    reached = reached_hosts(survey)
    pairs = {(facts.conf.name.lower(), facts.name) for facts in reached}
    names_of_reached = {name for name, _ in pairs}
    for facts in reached:
        for name, url in facts.peers:
            if not name:
                continue  # A member that has never started has no name.
            host = known.get(host_of(url), "")
            if isinstance(survey.get(host), UnreachableHost) and name.lower() not in names_of_reached:
                pairs.add((name.lower(), host))
    hosts_per_name = Counter(name for name, _ in pairs)
    names_per_host = Counter(host for _, host in pairs)
    return {name: host for name, host in pairs if hosts_per_name[name] == 1 and names_per_host[host] == 1}


def host_of_url(url: str, on: str, known: HostAddresses) -> str:
    """Return the etcd host that a URL refers to when it is used on host `on`; empty if unknown.

    On a client-only host, `localhost` is unknown, because no member runs there.
    """
    name = host_of(url)
    return known.get(on.lower() if name in THIS_MACHINE else name, "")


def hosts_of(members: Iterable[Member], known: HostAddresses) -> frozenset[str]:
    """Return the hosts of these members, leaving out those that are unknown."""
    hosts = set()
    for member in members:
        for url in (*member.peer_urls, *member.client_urls):
            host = known.get(host_of(url))
            if host:
                hosts.add(host)
    return frozenset(hosts)


def advertised_urls(reached: Iterable[HostFacts]) -> dict[str, str]:
    """Return each host's first advertised client URL: the endpoint to write if a client has never listed that host."""
    return {facts.name: facts.conf.client_urls[0] for facts in reached if facts.conf.client_urls}


def text_listing(
    on: str, config: EndpointConfig, wanted: Collection[str], urls: Mapping[str, str], known: HostAddresses
) -> str:
    """Return a configuration of host `on`, edited to list exactly the hosts `wanted`. `urls` has the endpoints to add."""

    def added(kept: Collection[str]) -> list[str]:
        listed = {host_of_url(url, on, known) for url in kept}
        return [urls[name] for name in dict.fromkeys(wanted) if name not in listed and name in urls]

    return config.edited(lambda url: host_of_url(url, on, known) in wanted, added)


def text_as_recovery_wrote(
    on: str, config: EndpointConfig, original: EndpointConfig, urls: Mapping[str, str], known: HostAddresses
) -> str:
    """Return the text that a recovery would have produced from `original` to list the hosts that `config` lists."""
    return text_listing(on, original, [host_of_url(url, on, known) for url in config.urls], urls, known)


def names_used_by_clients(known: HostAddresses, all_hosts: Iterable[AnyFacts]) -> dict[str, frozenset[str]]:
    """Return the names and addresses that each etcd host's certificate needs for its clients.

    They are taken from the original configurations, because a recovery may have removed the host from the present ones.
    """
    names: dict[str, set[str]] = {}
    for facts in all_hosts:
        for client in facts.clients.values():
            if not client.needs_names_in_certificate:
                continue
            for url in (client.original or client.config).urls:
                names.setdefault(host_of_url(url, facts.name, known), set()).add(host_of(url))
    return {host: frozenset(used - {*THIS_MACHINE}) for host, used in names.items() if host}


def uses_own_member(name: str, client: ClientState, known: HostAddresses) -> bool:
    """Return whether a client on host `name` is meant to use only that host's member, as with kubeadm's stacked etcd."""
    urls = (client.original or client.config).urls
    return client.may_have_one_endpoint and {host_of_url(url, name, known) for url in urls} == {name}


def follows_members(name: str, client: ClientState, known: HostAddresses) -> bool:
    """Return whether a client on host `name` has to list the members, rather than its own member or a proxy."""
    urls = (client.original or client.config).urls
    # A single endpoint that is no etcd host is taken for a proxy or a load balancer, which a recovery must not bypass.
    uses_proxy = client.may_have_one_endpoint and len(urls) == 1 and list(urls) == unknown_urls(name, client, known)
    return not uses_proxy and not uses_own_member(name, client, known)


def unknown_urls(name: str, client: ClientState, known: HostAddresses) -> list[str]:
    """Return the endpoints of a client on host `name` that neither refer nor used to refer to a host of the inventory."""
    return [url for url in client.config.urls if not host_of_url(url, name, known) and host_of(url) not in known]


def check_endpoints_known(name: str, client: ClientState, known: HostAddresses) -> list[Problem]:
    return [
        Problem(
            "client-unknown-endpoint",
            name,
            f"{client.path}, line {client.config.line_of(url)}, lists {url}, which is not a host of the inventory.",
            "If it is a member, add its host to etcd.hosts.\n"
            "If it is another name for a host in the inventory, use that name in the inventory.\n"
            "If it is no longer a member, remove the URL from the file.",
        )
        for url in unknown_urls(name, client, known)
    ]


def disagreements(name: str, client: ClientState, wanted: frozenset[str], known: HostAddresses) -> list[Problem]:
    """Return how each endpoint list of a client on host `name` differs from `wanted`, the members' hosts."""
    if not follows_members(name, client, known):
        return []
    summaries = []
    for endpoints in client.config.lists:
        listed = {host_of_url(url, name, known) or url for url in endpoints.urls}
        for host in sorted(listed - wanted):
            summaries.append(f"{endpoints.field} lists {host}, which is not a member.")
        for host in sorted(wanted - listed):
            summaries.append(f"{endpoints.field} does not list the member on {host}.")
    return [Problem("client-endpoints-differ", name, summary, _edit_advice(client)) for summary in summaries]


def unserved_urls(name: str, client: ClientState, reached: Iterable[HostFacts], known: HostAddresses) -> list[Problem]:
    """Return the endpoints of a client that refer to an etcd host, but with a scheme or port that it does not serve.

    A recovery neither edits them nor stops for them, because something on that host may forward the port.
    """
    configs = {facts.name: facts.conf for facts in reached if facts.conf.client_urls}
    problems = []
    for endpoints in client.config.lists:
        for url in endpoints.urls:
            conf = configs.get(host_of_url(url, name, known))
            if conf and not conf.serves(url):
                summary = f"{endpoints.field} lists {url}, but that member serves at {', '.join(conf.client_urls)}."
                problems.append(Problem("client-endpoint-not-served", name, summary, _edit_advice(client)))
    return problems


def _edit_advice(client: ClientState) -> str:
    return f"On one host at a time, correct {client.path}.\n{client.restart_advice}"


def pending_client_work(inventory: Inventory, survey: Survey, listed: MemberList, *, whole: bool) -> list[str]:
    """Describe what is pending for the clients on etcd hosts. `whole` means that every host is a member."""
    known = host_addresses(inventory, survey)
    reached = reached_hosts(survey)
    return pending_on_clients(reached, hosts_of(listed.members, known), known, whole=whole)


def pending_on_clients(
    reached: Sequence[AnyFacts], wanted: frozenset[str], known: HostAddresses, *, whole: bool
) -> list[str]:
    """Describe what is pending for the clients on these hosts, which should list the hosts `wanted`."""
    pending: list[str] = []
    for facts in reached:
        for client in facts.clients.values():
            if not client.in_use:
                continue
            if facts.name not in wanted and uses_own_member(facts.name, client, known):
                continue  # It stays stopped until its host is a member.
            pending += [problem.headline for problem in disagreements(facts.name, client, wanted, known)]
            for process in client.pending_restarts:
                pending.append(f"{facts.name}: A restart of {client.describe_process(process)} is pending.")
            saved = list(client.saved_files)
            # While a host is missing, the original is kept on purpose, because only it has that host's endpoint.
            if whole and client.original:
                saved.append(client.original_path)
            pending += [f"{facts.name}: A recovery saved {path} and has not removed it yet." for path in saved]
    return pending
