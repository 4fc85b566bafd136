"""Members that have moved: the member list has other peer URLs than their settings, or their hosts have lost an address.

Invariant: settings are adopted only if they lead to the host that has the member's data. They are edited only if no listed
address does. A missing interface address alone does not show that, because a host behind NAT never has the one it advertises.

`with_move` records a move in the host's facts and gives their settings the new address. Everything that follows (the
certificates, the member list, the clients' endpoints, every query of the member) then uses the new address only.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_address
from urllib.parse import urlsplit

from requorum.common.parsing.urls import THIS_MACHINE, host_of, in_url
from requorum.etcd.api.responses import Api, Member
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.values import split_urls
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.etcd.tls.certificates import PAIRS, is_address, matches_name, names_in
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.preflight.certificates import kinds_to_renew
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import is_other_etcd
from requorum.hosts.facts.network.addresses import ADDRESS_SETTINGS, LISTEN_SETTINGS, Move, listens_at


@dataclass(frozen=True)
class _Network:
    """The addresses of a host's interfaces, and what some names resolve to on that host."""

    addresses: Collection[str]
    resolved: Mapping[str, Collection[str]]

    def addresses_of(self, host: str) -> Collection[str]:
        return (str(ip_address(host)),) if is_address(host) else self.resolved.get(host, ())

    def has(self, host: str) -> bool:
        """Return whether an address or name is this host's own. A wildcard and a loopback address are."""
        if host == "localhost":
            return True
        return any(address in self.addresses or is_anywhere(address) for address in self.addresses_of(host))

    def external(self, host: str) -> list[str]:
        """Return the host's addresses, other than loopback, that an address or name stands for."""
        return [
            address for address in self.addresses_of(host) if address in self.addresses and not is_anywhere(address)
        ]


def is_anywhere(address: str) -> bool:
    """Return whether every host has this address, as with a loopback address or a wildcard."""
    return ip_address(address).is_loopback or ip_address(address).is_unspecified


def hosts_in(urls: Iterable[str]) -> list[str]:
    """Return the hosts of these URLs in their order, without those of Unix sockets."""
    hosts = [host_of(url) for url in urls if url.startswith("http")]
    return list(dict.fromkeys(host for host in hosts if host))


def missing_listen_addresses(facts: HostFacts) -> list[str]:
    """Return the addresses on which etcd is to listen and that the host does not have; none if its own are unknown."""
    if facts.conf.is_unpublished:  # They are addresses of its container.
        return []
    network = _Network(facts.machine.addresses, {})
    hosts = _configured_hosts(facts.conf, LISTEN_SETTINGS)
    return [host for host in hosts if network.addresses and is_address(host) and not network.has(host)]


def without_foreign_response(facts: HostFacts) -> HostFacts:
    """Discard what etcd's API reported if it came from another etcd, or if this host has lost the queried address."""
    others = {process.pid for process in facts.processes if is_other_etcd(facts, process)}
    if others and len(others) == len(facts.processes):
        return replace(facts, api=Api(None, None, linear=False, error="only another etcd is running"))
    # A member that cannot bind its port still runs for a moment at each start.
    holders = {listener.pid for listener in facts.machine.listeners if listener.port in facts.conf.client_ports}
    if holders and holders <= others:
        return replace(facts, api=Api(None, None, linear=False, error="another etcd has its client port"))
    queried = hosts_in(facts.conf.client_urls)
    if not queried or not set(queried) <= set(missing_listen_addresses(facts)):
        return facts
    # The address may belong to another machine now, whose response would be taken for this member's.
    return replace(facts, api=Api(None, None, linear=False, error=f"this host does not have {', '.join(queried)}"))


def _listed(facts: HostFacts) -> Collection[Member | DbMember]:
    """Return the member list of a host. Unless the member serves, the list on its disk is preferred."""
    if facts.data and not facts.api.is_healthy:
        return facts.data.members
    return facts.api.members.members if facts.api.members else ()


def _own_entry(facts: HostFacts) -> Member | DbMember | None:
    return next((member for member in _listed(facts) if member.id == own_id(facts)), None)


def names_to_resolve(facts: HostFacts, address: str) -> set[str]:
    """Return the host names that `with_move` depends on. There are none if nothing suggests a move."""
    own = _own_entry(facts)
    if not _may_have_moved(facts, own):
        return set()
    listed = hosts_in(own.peer_urls if own else ())
    advertised = hosts_in(facts.conf.peer_urls)
    return {name for name in (*listed, *advertised, address.lower()) if not is_address(name)}


def _may_have_moved(facts: HostFacts, own: Member | DbMember | None) -> bool:
    network = _Network(facts.machine.addresses, {})
    if not network.addresses:
        return False  # `with_move` finds no move without the host's addresses, whatever the names resolve to.
    if missing_listen_addresses(facts):
        return True
    if own is None:
        return False  # There is no listed URL to compare with.
    if set(own.peer_urls) != set(facts.conf.peer_urls):
        return True
    if facts.api.is_healthy:
        return False  # Its peers reach it, even if no interface has the listed address, as behind NAT.
    return any(is_address(host) and not network.has(host) for host in hosts_in(own.peer_urls))


def with_move(facts: HostFacts, address: str, resolved: Mapping[str, Collection[str]], *, stalled: bool) -> HostFacts:
    """Return a host's facts with `move` set and the new address in `conf`, if its member has moved.

    `facts` must have the settings as they are written, and `address` is the one in the inventory. `resolved` has what
    `names_to_resolve` resolve to on that host, and `stalled` is the result of `is_stalled`.
    """
    own = _own_entry(facts)
    network = _Network(facts.machine.addresses, resolved)
    unmoved = replace(facts, move=None)
    if not network.addresses:
        return unmoved  # The host's addresses could not be read, so every address would seem to be lost.
    if own and _has_data_of_other_member(facts, own):
        return unmoved  # Adopting the settings would point that member's entry at a copy of its data.
    move = _lost_address(facts, address.lower(), network, stalled=stalled) or _other_urls(facts, address, network)
    if move is None:
        return unmoved
    moved = replace(facts, conf=move.applied_to(facts.conf))
    outdated_certificates = kinds_to_renew(moved) if move.new else ()
    if move.is_reachable and facts.api.is_healthy and "peer" in outdated_certificates:
        return unmoved  # It works at the listed URL, and its peers would reject its certificate at the new one.
    listed = own.peer_urls if own else ()
    to_renew = () if facts.api.is_healthy else outdated_certificates  # A healthy member's files are left alone.
    return replace(moved, move=replace(move, listed=listed, certificates=to_renew))


def _has_data_of_other_member(facts: HostFacts, own: Member | DbMember) -> bool:
    """Return whether the settings are those of another listed member than `own`, whose data the host has."""
    if own.name in ("", facts.conf.name):
        return False  # Members that have only swapped their addresses keep their names.
    return any(set(member.peer_urls) & set(facts.conf.peer_urls) for member in _listed(facts) if member != own)


def _other_urls(facts: HostFacts, address: str, network: _Network) -> Move | None:
    """Return the move of a member whose host has lost no address, but whose settings differ from the member list."""
    conf = facts.conf
    own = _own_entry(facts)
    advertised = hosts_in(conf.peer_urls)
    if own is None or not own.peer_urls:  # Only Raft knows the member, as when the database is from another cluster.
        return None
    if not advertised or set(own.peer_urls) == set(conf.peer_urls):
        return None
    if missing_listen_addresses(facts):
        return None  # etcd cannot even start with these settings.

    listed = hosts_in(own.peer_urls)
    leading_here = {host for host in (*listed, *advertised) if network.has(host) or host == address.lower()}
    # A peer that dials a loopback address or a wildcard reaches only itself.
    leading_here -= {*THIS_MACHINE, "0.0.0.0", "::"}
    # If only the scheme or the port has changed, the host in the URL is as good as it was.
    leading_here |= set(listed) & set(advertised)

    def is_working(url: str) -> bool:
        return host_of(url) in leading_here and listens_at(conf, url, network.external(host_of(url)))

    is_reachable = any(map(is_working, own.peer_urls))
    if not leading_here.issuperset(advertised):
        return None  # The member list would send the peers to another machine.
    if is_reachable and not all(map(is_working, conf.peer_urls)):
        return None  # A listed URL that works would be replaced by one at which etcd does not listen.
    if is_reachable and not facts.api.is_healthy and _is_certified_only_for(facts, conf.peer_urls, own.peer_urls):
        return Move((), advertised[0], conf, is_rejected=True)
    return Move((), advertised[0], conf, is_reachable=is_reachable)


def _is_certified_only_for(facts: HostFacts, new_urls: Iterable[str], listed_urls: Iterable[str]) -> bool:
    """Return whether peers accept the member's certificate at all of its new URLs, and at none of the listed ones."""
    chain = facts.certificates.certificates_in(PAIRS["peer"].cert)
    if not chain:
        return False
    names = names_in(chain[0])

    def is_accepted(url: str) -> bool:
        return not url.startswith("https:") or matches_name(host_of(url), names)

    return all(map(is_accepted, new_urls)) and not any(map(is_accepted, listed_urls))


@dataclass(frozen=True)
class _AddressChange:
    """The addresses and names of a member that the member list no longer leads to."""

    listed: list[str]
    """Those of its peer URLs in the member list."""
    unbound: list[str]
    """Those on which etcd is to listen, and that the host does not have."""
    edited: list[str]
    """Those that its settings advertise instead, and that do lead to the host."""

    @property
    def old(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys((*self.listed, *self.unbound)))

    @property
    def is_inferred(self) -> bool:
        """Neither an edit nor a failure to bind confirms that a listed address is gone."""
        return bool(self.listed) and not self.edited and set(self.listed).isdisjoint(self.unbound)


def _lost_address(facts: HostFacts, address: str, network: _Network, *, stalled: bool) -> Move | None:
    """Return the move of a member whose host has lost an address; None if there is too little evidence of that."""
    change = _find_address_change(facts, address, network)
    if change is None or not _has_evidence_of_move(facts, change, stalled=stalled):
        return None
    move = Move(
        old=change.old,
        new="",
        written=facts.conf,
        cannot_bind=bool(change.unbound),
        is_inferred=change.is_inferred,
        old_for_clients=_find_dropped_client_addresses(facts, network),
    )
    outdated = _find_outdated_hosts(facts, change.old)
    if not outdated:  # The settings need no edit, so at most the member list has to follow them.
        return replace(move, new=change.edited[0]) if change.edited else None
    new = _new_address(change.edited or [address], network)
    if not new or _has_several_networks(facts, change, outdated, new):
        return move  # The new address stays unknown, because it would be a guess.
    return replace(move, new=new, settings=_readdress_settings(facts.conf, change.old, new))


def _find_address_change(facts: HostFacts, address: str, network: _Network) -> _AddressChange | None:
    """Compare the member list and the settings with the host. Returns None if a listed address still leads to it."""
    unbound = [] if facts.api.is_healthy else missing_listen_addresses(facts)
    listed = _find_listed_peer_hosts(facts, address, network, unbound)
    # The host was reached at the inventory's address, although behind NAT no interface has that address.
    reached_at = {address, *network.addresses_of(address)} - set(unbound)
    if any(network.has(host) or host in reached_at for host in listed):
        return None
    edited = []
    for host in hosts_in(facts.conf.peer_urls):
        if host not in (*listed, *unbound) and (network.external(host) or host in reached_at):
            edited.append(host)
    return _AddressChange(listed, unbound, edited)


def _find_listed_peer_hosts(facts: HostFacts, address: str, network: _Network, unbound: Collection[str]) -> list[str]:
    """Return the hosts of the member's listed peer URLs, unless a recovery has already put the new one there."""
    own = _own_entry(facts)
    if own is None:
        return []
    listed = hosts_in(own.peer_urls)
    advertised = hosts_in(facts.conf.peer_urls)
    if facts.marker and set(advertised) <= set(unbound) and listed == [_new_address([address], network)]:
        return []  # An interrupted run has corrected the member list, but not yet the settings.
    return listed


def _has_evidence_of_move(facts: HostFacts, change: _AddressChange, *, stalled: bool) -> bool:
    # Without a listed address, as on an emptied host, only an address that etcd cannot bind shows a move.
    if not change.listed:
        return bool(change.unbound)
    # Someone has already given the settings an address of this host.
    if change.edited:
        return True
    # A healthy member is in contact with its peers as it is.
    if facts.api.is_healthy:
        return False
    # A name may fail to resolve for a while, and is corrected in DNS.
    if not all(map(is_address, change.listed)):
        return False
    # The settings would also fit a host behind NAT. The member must have run with them, in a majority without a leader.
    if change.is_inferred:
        return stalled and _has_run(facts) and _is_advertising_listed_url(facts)
    return True


def _is_advertising_listed_url(facts: HostFacts) -> bool:
    own = _own_entry(facts)
    return own is not None and not set(own.peer_urls).isdisjoint(facts.conf.peer_urls)


def _find_listed_client_hosts(facts: HostFacts) -> list[str]:
    own = _own_entry(facts)
    return hosts_in(own.client_urls) if own else []


def _find_dropped_client_addresses(facts: HostFacts, network: _Network) -> tuple[str, ...]:
    """Return the listed client addresses that the host neither has nor advertises. Clients must stop using them."""
    dropped = []
    for host in _find_listed_client_hosts(facts):
        if is_address(host) and not network.has(host) and host not in hosts_in(facts.conf.client_urls):
            dropped.append(host)
    return tuple(dropped)


def _find_outdated_hosts(facts: HostFacts, old: Collection[str]) -> list[str]:
    """Return the old addresses and names that are still in the settings. A healthy member's settings are left alone."""
    if facts.api.is_healthy:
        return []
    return [host for host in _configured_hosts(facts.conf) if host in old]


def _has_several_networks(facts: HostFacts, change: _AddressChange, outdated: Iterable[str], new: str) -> bool:
    """Return whether the host has lost two addresses, or one next to one that stayed.

    Those belong to different networks, so one address cannot stand for both.
    """
    lost_addresses = [host for host in outdated if is_address(host)]
    if len(lost_addresses) > 1:
        return True
    # An address at which clients already knew the member is not new. It is that of a second network.
    return not change.edited and new in _find_listed_client_hosts(facts)


def _readdress_settings(conf: EtcdConfig, old: Collection[str], new: str) -> dict[str, str]:
    """Return the new value of each setting that has an old address."""
    settings = {}
    for setting in ADDRESS_SETTINGS:
        value = _readdressed(conf.get(setting), old, new)
        if value != conf.get(setting):
            settings[setting] = value
    return settings


def is_stalled(reached: Collection[HostFacts]) -> bool:
    """Return whether enough members run with their data for a quorum, and yet there is none.

    Only then does a missing leader suggest that they cannot find each other.
    """
    if any(facts.api.is_healthy for facts in reached):
        return False
    running = [facts.data for facts in reached if facts.data and not lacks_usable_data(facts) and _has_run(facts)]
    voters = max((len(voters_of(data.members)) for data in running), default=0)
    quorum = quorum_of(voters)
    if quorum <= 1:
        return False  # An only voter needs no peer, so no address explains why it has no leader.
    return len(running) >= quorum


def _has_run(facts: HostFacts) -> bool:
    """Return whether etcd is running, or was until a recovery stopped it."""
    return bool(facts.processes) or (facts.baseline is not None and facts.baseline.starts)


def _configured_hosts(conf: EtcdConfig, settings: Iterable[str] = ADDRESS_SETTINGS) -> list[str]:
    urls: list[str] = []
    for setting in settings:
        urls += split_urls(conf.get(setting))
    return hosts_in(urls)


def _new_address(hosts: Iterable[str], network: _Network) -> str:
    """Return the one interface address that these addresses or names stand for; empty if there is none or several."""
    addresses: set[str] = set()
    for host in hosts:
        addresses.update(network.external(host))
    return addresses.pop() if len(addresses) == 1 else ""


def _readdressed(value: str, old: Collection[str], new: str) -> str:
    """Return a list of URLs with the new address in place of the old ones. A value without those stays as it is."""
    urls = split_urls(value)
    if not set(hosts_in(urls)) & set(old):
        return value

    def moved(url: str) -> str:
        parts = urlsplit(url)
        return f"{parts.scheme}://{in_url(new)}:{parts.netloc.rpartition(':')[2]}" if host_of(url) in old else url

    return ",".join(dict.fromkeys(map(moved, urls)))


def new_settings(facts: HostFacts, cluster: Iterable[HostFacts]) -> dict[str, str]:
    """Return the settings to write on a moved host: its own URLs, and the moved members' URLs in `initial-cluster`."""
    settings = dict(facts.move.settings) if facts.move else {}
    if not facts.conf.get("initial-cluster") or not facts.advisor.edits_settings:
        return settings  # There is no such list, or it is the operator's to edit.
    moves = {host.conf.name: host.move for host in cluster if host.move is not None and host.move.new}
    entries = []
    for name, url in facts.conf.initial_cluster:
        move = moves.get(name)
        new_url = _readdressed(url, move.old, move.new) if move else url
        entries.append((name, new_url))
    if tuple(entries) != facts.conf.initial_cluster:
        # Two old URLs of a member can have become the same one.
        settings["initial-cluster"] = ",".join(f"{name}={url}" for name, url in dict.fromkeys(entries))
    return settings


def readdressed_settings(facts: HostFacts, original: EtcdConfig) -> list[str]:
    """Return the settings whose only difference from `original` is an address of the host in place of a lost one."""
    # After `with_move`, `facts.conf` has the new address even if the files do not.
    written = facts.move.written if facts.move else facts.conf
    network = _Network(facts.machine.addresses, {})
    foreign = {host for host in _configured_hosts(original) if not network.has(host)}
    settings = []
    for setting in ADDRESS_SETTINGS:
        before = original.get(setting)
        now = written.get(setting)
        if now == before:
            continue
        # A host that is still in the setting, such as a load balancer, was not replaced.
        lost = foreign - set(hosts_in(split_urls(now)))
        if any(_readdressed(before, lost, address) == now for address in network.addresses):
            settings.append(setting)
    return settings
