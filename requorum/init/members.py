"""Read the member list on one host, with or without quorum. Nothing is changed on the host."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass, replace

from requorum.diagnosis.verdict.lineage import own_id
from requorum.engine.survey.discovery import Hints
from requorum.engine.survey.surveyor import ReprovisionedError, Surveyor, UndiscoveredError, UnsupportedError
from requorum.facts.host import HostFacts
from requorum.facts.marker import urls_of
from requorum.init.draft import DraftHost
from requorum.init.errors import MemberListError
from requorum.inventory import Backup
from requorum.parsing.urls import THIS_MACHINE, host_of
from requorum.remote import Remote, RemoteError

_TRY_ANOTHER = "Run the command with another member's host."
_NAME_UNIT = (
    "If you know the unit that runs the member, add --unit NAME. Or run the command with another member's host."
)


@dataclass(frozen=True, slots=True)
class Peer:
    """A member, with the hosts of its URLs."""

    name: str
    """Empty if the member has never started."""
    peer_hosts: tuple[str, ...]
    client_hosts: tuple[str, ...] = ()
    is_source: bool = False
    """It runs on the host that was read."""


@dataclass(frozen=True, slots=True)
class Membership:
    """The members that one host knows of, including its own."""

    peers: tuple[Peer, ...]
    source: str
    """Where the list was found, such as "its data directory"."""
    notes: tuple[str, ...] = ()


def read_facts(host: DraftHost, unit: str = "") -> HostFacts:
    """Return a host's facts, with its data if etcd does not report the members. Raises MemberListError."""
    try:
        with closing(Remote(host)) as remote:
            surveyor = Surveyor({host.name: remote}, str(Backup().directory), hints={host.name: Hints(unit)})
            facts = surveyor.one(host.name)
            if facts.api.members is None and facts.has_data:
                return replace(facts, data=surveyor.data(facts))
            return facts
    except ReprovisionedError:
        raise MemberListError(f"{host.name} has neither etcd's configuration nor its data.", _TRY_ANOTHER) from None
    except UnsupportedError as error:
        raise MemberListError(f"{host.name}: {error.found}.", *error.advice.splitlines()) from None
    except UndiscoveredError as error:  # its own advice is about an inventory, which does not exist yet
        raise MemberListError(f"{host.name}: {error.found}.", _NAME_UNIT) from None
    except RemoteError as error:
        raise unreadable_error(error) from None


def unreadable_error(error: RemoteError) -> MemberListError:
    """Return the error for a host on which a command failed."""
    found = f"Expected {error.expected}; found {error.found.rstrip('.')}."
    return MemberListError(f"The member list could not be read from {error.host}.", found, error.advice)


def find_members(facts: HostFacts) -> Membership:
    """Return the members from etcd's API, else from its data, else from `initial-cluster`. Raises MemberListError."""
    conf, notes = facts.conf, []
    setting = conf.spell("initial-cluster")
    initial = [
        Peer(name, _hosts(tuple(url for other, url in conf.initial_cluster if other == name)))
        for name in dict(conf.initial_cluster)
    ]
    if facts.api.members is not None:
        source = "etcd"
        listed = [(m.id, m.name, m.peer_urls, m.client_urls) for m in facts.api.members.members]
    else:
        source = "the data directory"
        # A change that is not known to be committed may or may not take effect, so both outcomes count.
        on_disk = (*facts.data.members, *facts.data.eventual_members) if facts.data else ()
        listed = [(m.id, m.name, m.peer_urls, m.client_urls) for m in on_disk]
    peers = [Peer(name, _hosts(urls), _hosts(clients), id_ == own_id(facts)) for id_, name, urls, clients in listed]
    if not any(peer.peer_hosts for peer in peers):
        if not initial:
            found = f"{facts.name} has no member list: etcd does not report one, and neither its data nor {setting} has one."
            raise MemberListError(found, _TRY_ANOTHER)
        source, peers = setting, initial
        notes.append(
            f"{facts.name} has no readable member list, so the hosts are those of {setting}, which may be out of date. "
            "Add any member that has joined since."
        )
    # A recovery has removed these members, and their hosts are still to be added back.
    removed = [
        Peer("", _hosts(urls_of(line))) for one in (facts.marker, facts.forced_by) if one for line in one.members
    ]
    peers = _distinct([*peers, *removed])
    if not any(peer.is_source for peer in peers):
        own = Peer(conf.name, _hosts(conf.peer_urls), _hosts(conf.client_urls), is_source=True)
        same = [p for p in peers if _is_same(p, own)] or [p for p in peers if p.name == own.name]
        own = replace(same[0], client_hosts=own.client_hosts, is_source=True) if same else own
        peers = [own if peer in same[:1] else peer for peer in peers] if same else [*peers, own]
    peers = [replace(p, name=p.name or next((one.name for one in initial if _is_same(one, p)), "")) for p in peers]
    if former := [one for one in initial if not any(_is_same(one, p) or one.name == p.name for p in peers)]:
        names = ", ".join(f"{one.name} ({', '.join(one.peer_hosts)})" for one in former)
        notes.append(f"{setting} also lists hosts that have no member: {names}. Add those that should join again.")
    if facts.advisor.implies_control_plane:
        if len(peers) == 1:
            notes.append(
                f"{facts.name} lists only itself. kubeadm's first node does that after it has lost its data. If the cluster "
                "has more control-plane nodes, run the command with one of them."
            )
        notes.append(
            "etcd is kubeadm's static pod. API servers on these hosts are found automatically. List any other "
            "control-plane node, as with external etcd, under `masters`."
        )
    # SSH cannot use a name that only etcd's container defines.
    defined = {name: address for name, address in reversed(conf.hosts) if address not in THIS_MACHINE}

    def resolve(hosts: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(defined.get(host, host) for host in hosts)

    peers = [replace(p, peer_hosts=resolve(p.peer_hosts), client_hosts=resolve(p.client_hosts)) for p in peers]
    return Membership(tuple(sorted(peers, key=lambda p: (not p.name, p.name, p.peer_hosts))), source, tuple(notes))


def _hosts(urls: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(None, (host_of(url).removesuffix(".") for url in urls))))


def _is_same(one: Peer, other: Peer) -> bool:
    return not set(one.peer_hosts).isdisjoint(other.peer_hosts)


def _distinct(peers: list[Peer]) -> list[Peer]:
    """Return one member for each host. A restored database, for example, also lists the old cluster's members."""
    found: list[Peer] = []
    for peer in sorted(peers, key=lambda one: not one.is_source):
        if peer.peer_hosts and not any(_is_same(peer, other) for other in found):
            found.append(peer)
    return found
