"""What is known of the hosts that SSH does not reach: whether their members may live, and what to do. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from urllib.parse import urlsplit

from requorum.etcd.storage.backend import DbMember
from requorum.facts.api import Member
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import urls_of
from requorum.inventory import Inventory, owner_of
from requorum.parsing.urls import THIS_MACHINE

Survey = Mapping[str, "HostFacts | UnreachableHost"]


def unreachable_advice(survey: Survey) -> tuple[str, ...]:
    """Why each silent host is silent, and what to do."""
    return tuple(f"{s.name}: {s.reason}; {s.advice}" for s in survey.values() if isinstance(s, UnreachableHost))


def unread_data(reached: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Whose data did not come from the host, and what to do about it; empty where there is none.

    It may hold the most, whatever is declared: nobody may be forced, removed or moved aside without knowing.
    """
    late = [(facts.name, facts.data.error) for facts in reached if facts.data is not None and facts.data.unread]
    return [f"the data of {name} was not read: {why}" for name, why in late], [
        f"run the same command again, where the line is slow from a machine nearer to {name}; if it is the host's disk "
        f"that hangs or fails, take the host's power, and declare it lost: `{name}: {{…, lost: true}}`"
        for name, _ in late
    ]


def describe_deferred_edit(name: str, *, is_master: bool) -> str:
    """What becomes of a silent master, or of a silent node with Flannel, in words."""
    kind, file = ("master", "its master-config.yaml") if is_master else ("node", "Flannel's configuration there")
    return f"the {kind} {name} is silent: {file} is edited when the host is back, by this command"


def listening_urls(places: Collection[str], survey: Survey) -> str:
    """At which URLs of these hosts (names and addresses) a member listens, and who saw it; empty where none does."""
    seen = [
        f"{url} listens, as seen from {f.name}"
        for f in survey.values()
        if isinstance(f, HostFacts)
        for url in f.heard
        if urlsplit(url).hostname in places
    ]
    return ", ".join(seen)


def addresses_of_member(member: Member | DbMember) -> set[str]:
    """Names and addresses at which a member's peers and clients look for it."""
    return {urlsplit(url).hostname or "" for url in (*member.peer_urls, *member.client_urls)}


def expected_host(member: Member | DbMember, inventory: Inventory) -> str:
    """The host where the others look for a member; empty where its URLs name none of the inventory."""
    return next(
        (host.name for host in inventory.etcd.hosts if addresses_of_member(member) & {host.name, host.address}), ""
    )


def addresses_of_host(name: str, inventory: Inventory, survey: Survey) -> set[str]:
    """Names and addresses of a host: the inventory's, and those at which the data of others knows its member."""
    found = {name, inventory.host(name).address}
    for facts in survey.values():
        for member in facts.data.members if isinstance(facts, HostFacts) and facts.data else ():
            if owner_of(member.name, inventory.host_names) == name or addresses_of_member(member) & found:
                found |= addresses_of_member(member)
    return found


def likely_urls(survivor: HostFacts, inventory: Inventory, survey: Survey) -> dict[str, str]:
    """Where the etcd of a silent host would listen, on the survivor's ports; and that host, empty where that is not known.

    At its address, which may be one for SSH alone, and where the members were before the force. An address that a reached
    host has too (the loopback, where SSH is forwarded) tells nothing.
    """
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    taken = {inventory.host(facts.name).address for facts in reached} | {"", *THIS_MACHINE}
    taken |= {urlsplit(url).hostname or "" for f in reached for url in (*f.conf.peer_urls, *f.conf.client_urls)}
    before = [url for line in (survivor.forced_by.members if survivor.forced_by else ()) for url in urls_of(line)]
    places = {urlsplit(url).hostname or "": "" for url in before}
    for name in (name for name, facts in survey.items() if isinstance(facts, UnreachableHost)):
        places |= dict.fromkeys(
            addresses_of_host(name, inventory, survey) - {name} | {inventory.host(name).address}, name
        )
    own = map(urlsplit, (*survivor.conf.client_urls, *survivor.conf.peer_urls))
    ports = [url for url in own if url.scheme.startswith("http")]
    return {
        f"{url.scheme}://{f'[{at}]' if ':' in at else at}:{url.port}": places[at]
        for at in sorted(places.keys() - taken)
        for url in ports
    }


def is_declared_lost(name: str, inventory: Inventory, survey: Survey, member: Member | DbMember | None = None) -> bool:
    """Declared lost, and nothing at the places of the host (and of its member) contradicts that."""
    facts = survey[name]
    if not inventory.host(name).lost or not isinstance(facts, UnreachableHost) or facts.alive:
        return False
    places = addresses_of_host(name, inventory, survey) | (addresses_of_member(member) if member else set())
    return not listening_urls(places, survey)


def shows_signs_of_life(name: str, member: Member | DbMember, survey: Survey) -> bool:
    """SSH does not reach the host of a member, and something there answers all the same."""
    facts = survey.get(name)
    if isinstance(facts, HostFacts):
        return False
    return (facts is not None and facts.alive) or bool(listening_urls(addresses_of_member(member), survey))


def login_advice(facts: UnreachableHost) -> str:
    """What to do about a host that answers SSH and lets nobody in: nobody gives it up while it does, whatever is declared."""
    if facts.jump:
        return facts.advice
    return f"{facts.advice}; or, if it is broken for good, take its power: then `lost: true` gives it up"


def declare_member_advice(member: Member | DbMember, name: str, survey: Survey) -> str:
    """What to do about a member of a silent host, or of one that the inventory does not have (its `name` is empty)."""
    facts = survey.get(name)
    listens = listening_urls(addresses_of_member(member), survey)
    if not isinstance(facts, UnreachableHost):
        called = name or f"{member.name or f'{member.id:x}'} ({', '.join(member.peer_urls)})"
        at = " or ".join(sorted(addresses_of_member(member)))
        return (
            f"add {called} to etcd.hosts in the inventory, by a name of its own, with `address: {at}`, and with `lost: true` if "
            "it will not come back; or, if that machine is there by another name, give that name this address"
        )
    return declare_host_advice(facts, listens)


def declare_host_advice(facts: UnreachableHost, listens: str) -> str:
    """What to do about a silent host that nobody has given up; `listens`: where its etcd does, and who saw it."""
    name = facts.name
    if listens:
        cure = login_advice(facts) if facts.alive else f"mend SSH ({facts.advice}), or take the host's power"
        return f"the etcd of {name} lives ({listens}), and SSH does not reach it ({facts.reason}): {cure}"
    if facts.alive:
        return f"{name} {facts.answers} and lets nobody in ({facts.reason}): {login_advice(facts)}"
    return (
        f"{name} is silent ({facts.reason}): bring it up, or, if it will not come back by itself, "
        f"write under etcd.hosts in the inventory: `{name}: {{…, lost: true}}`"
    )
