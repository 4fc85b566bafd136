"""Hosts that are unreachable over SSH: whether their members may still be running, and what to do about them."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.parsing.urls import THIS_MACHINE
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import as_sentence, lines, set_lost
from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import urls_of
from requorum.hosts.facts.without_member import NO_MEMBER, EmptiedHost, HostWithoutMember
from requorum.inventory import Inventory, match_host_name
from requorum.inventory.decisions import can_name_member
from requorum.run.unknown import UnreachableHost

Survey = Mapping[str, "HostFacts | UnreachableHost"]


def reached_hosts(survey: Survey) -> list[HostFacts]:
    return [facts for facts in survey.values() if isinstance(facts, HostFacts)]


def known_members(reached: Sequence[HostFacts]) -> list[Member | DbMember]:
    """Return the entries of every member list that these hosts serve or have on disk."""
    served = (m for f in reached if f.api.members for m in f.api.members.members)
    return [*served, *(m for f in reached if f.data for m in (*f.data.members, *f.data.eventual_members))]


def connection_problems(survey: Survey) -> list[Problem]:
    return [
        Problem("host-unreachable", facts.name, _describe_failure(facts), as_sentence(facts.advice))
        for facts in survey.values()
        if isinstance(facts, UnreachableHost)
    ]


def describe_listeners(addresses: Collection[str], survey: Survey) -> str:
    """Return which etcd URLs at these addresses accept connections, each with one such host; empty if none does."""
    sources = {url: facts.name for facts in reversed(reached_hosts(survey)) for url in facts.listening_peer_urls}
    urls = sorted(url for url in sources if urlsplit(url).hostname in addresses)
    return " ".join(f"{url} accepts connections from {sources[url]}." for url in urls)


def is_listening(addresses: Collection[str], survey: Survey) -> bool:
    return bool(describe_listeners(addresses, survey))


def addresses_of_member(member: Member | DbMember) -> set[str]:
    return {urlsplit(url).hostname or "" for url in (*member.peer_urls, *member.client_urls)}


def expected_host(member: Member | DbMember, inventory: Inventory) -> str:
    """Return the inventory host that a member's URLs point to; empty if there is none."""
    return next(
        (host.name for host in inventory.etcd.hosts if addresses_of_member(member) & {host.name, host.address}), ""
    )


def names_of_host(name: str, inventory: Inventory, survey: Survey) -> set[str]:
    """Return a host's name and address in the inventory, and the names that etcd's containers give to that address."""
    own = inventory.host(name).address
    defined = (pair for facts in reached_hosts(survey) for pair in facts.conf.hosts)
    return {name, own, *(alias for alias, address in defined if address == own and own not in THIS_MACHINE)}


def addresses_of_host(name: str, inventory: Inventory, survey: Survey) -> set[str]:
    """Return a host's names and addresses, from the inventory and from the member lists on the hosts' disks."""
    found = names_of_host(name, inventory, survey)
    for facts in reached_hosts(survey):
        for member in facts.data.members if facts.data else ():
            if match_host_name(member.name, inventory.host_names) == name or addresses_of_member(member) & found:
                found |= addresses_of_member(member)
    return found


def likely_urls(survivor: HostFacts, inventory: Inventory, survey: Survey) -> dict[str, str]:
    """Return the URLs at which etcd on an unreachable host would listen, each with its host (empty if unknown).

    They combine the survivor's ports with the inventory's addresses, which may serve SSH only, and with the members'
    addresses from before the forced start. An address that a reached host also has is left out, because a response
    there proves nothing. The loopback address of a forwarded SSH port is an example. So is an address that a reached
    host has left.
    """
    reached = reached_hosts(survey)
    taken = {inventory.host(facts.name).address for facts in reached} | {"", *THIS_MACHINE}
    taken |= {urlsplit(url).hostname or "" for f in reached for url in (*f.conf.peer_urls, *f.conf.client_urls)}
    taken |= {address for facts in reached if facts.move for address in facts.move.former}
    before = [url for line in (survivor.forced_by.members if survivor.forced_by else ()) for url in urls_of(line)]
    hosts = {urlsplit(url).hostname or "": "" for url in before}
    for name in (name for name, facts in survey.items() if isinstance(facts, UnreachableHost)):
        hosts |= dict.fromkeys(
            addresses_of_host(name, inventory, survey) - {name} | {inventory.host(name).address}, name
        )
    own_urls = map(urlsplit, (*survivor.conf.client_urls, *survivor.conf.peer_urls))
    tcp_urls = [url for url in own_urls if url.scheme.startswith("http")]
    return {
        f"{url.scheme}://{f'[{address}]' if ':' in address else address}:{url.port}": hosts[address]
        for address in sorted(hosts.keys() - taken)
        for url in tcp_urls
    }


def is_declared_lost(name: str, inventory: Inventory, survey: Survey, member: Member | DbMember | None = None) -> bool:
    """Return whether a host is declared lost, and nothing responds at its addresses or at those of `member`.

    If the inventory has no host for `member`, `name` is empty, and `--lost` has to name the member itself.
    A host that is known to have no data needs no declaration.
    """
    if member and not name:
        is_named = any(is_name_of(member, word) for word in inventory.decisions.lost if word not in survey)
        return is_named and not shows_signs_of_life(name, member, survey)
    facts = survey[name]
    is_gone = inventory.consent.is_lost(name) or isinstance(facts, EmptiedHost)
    if not is_gone or not isinstance(facts, UnreachableHost) or facts.alive:
        return False
    if isinstance(facts, EmptiedHost) and facts.may_be_restarting:
        return True
    addresses = addresses_of_host(name, inventory, survey) | (addresses_of_member(member) if member else set())
    return not is_listening(addresses, survey)


def is_name_of(member: Member | DbMember, word: str) -> bool:
    """Return whether a word is a member's name or its hexadecimal ID."""
    return word == member.name or word.lower().lstrip("0") == f"{member.id:x}"


def name_for_flag(member: Member | DbMember, survey: Survey) -> str:
    """Return what `--lost` calls a member whose host is not in the inventory."""
    return member.name if can_name_member(member.name, survey.keys()) else f"{member.id:x}"


def shows_signs_of_life(name: str, member: Member | DbMember, survey: Survey) -> bool:
    """Return whether a member's host could not be surveyed although its SSH server or its etcd responds."""
    facts = survey.get(name)
    if isinstance(facts, HostFacts):
        return False
    return (facts is not None and facts.alive) or is_listening(addresses_of_member(member), survey)


def with_login_advice(problem: Problem, facts: UnreachableHost) -> Problem:
    """Add what to do about a host whose SSH server refuses the login. While it responds, it cannot count as lost."""
    problem = replace(problem, remedy=as_sentence(facts.advice), evidence=Evidence.UNREACHABLE_HOST)
    if facts.jump or facts.is_local or facts.accepts_login:
        return problem
    if_broken = f"If the host is broken for good, power it off and {set_lost(facts.name)}."
    return problem.offering(Decisions(lost=(facts.name,)), if_broken)


def unreachable_member_problem(member: Member | DbMember, name: str, survey: Survey) -> Problem:
    facts = survey.get(name)
    if isinstance(facts, UnreachableHost):
        return unreachable_host_problem(facts, addresses_of_member(member), survey)
    addresses = " or ".join(f"`address: {address}`" for address in sorted(addresses_of_member(member)))
    word, listeners = name_for_flag(member, survey), describe_listeners(addresses_of_member(member), survey)
    summary = f"The host of member {member_name(member)} ({', '.join(member.peer_urls)}) is not in the inventory."
    remedy = lines(
        f"Add the host of {member_name(member)} to etcd.hosts in the inventory, with {addresses}.",
        "If the inventory already lists that machine under another name, give that entry this address instead.",
        f"It cannot count as lost: {listeners}" if listeners else f"If it will not come back, {set_lost(word)}.",
    )
    decision = UNDECIDED if listeners else Decisions(lost=(word,))
    return Problem("member-not-in-inventory", "", summary, remedy, decision, Evidence.UNREACHABLE_HOST)


def unreachable_host_problem(facts: UnreachableHost, addresses: Collection[str], survey: Survey) -> Problem:
    """Return the problem of an unreachable host that does not count as lost. Its etcd would be at `addresses`."""
    failure = _describe_failure(facts)
    if is_listening(addresses, survey):
        fix_ssh = lines(f"Fix SSH. {as_sentence(facts.advice)}", "Or power the host off.")
        if isinstance(facts, HostWithoutMember):
            fix_ssh = "Stop whatever listens there, or power the host off."
        summary = f"{failure} Its etcd is still running: {describe_listeners(addresses, survey)}"
        problem = Problem("host-still-running", facts.name, summary, fix_ssh)
        return with_login_advice(problem, facts) if facts.alive else problem
    if facts.alive:
        return with_login_advice(Problem("host-login-failed", facts.name, failure), facts)
    return Problem(
        "host-not-declared-lost",
        facts.name,
        failure,
        lines("Bring the host up.", f"If it will not come back by itself, {set_lost(facts.name)}."),
        Decisions(lost=(facts.name,)),
        Evidence.UNREACHABLE_HOST,
    )


def _describe_failure(facts: UnreachableHost) -> str:
    if isinstance(facts, HostWithoutMember):
        return f"It {NO_MEMBER} ({facts.reason})."
    if facts.is_local:
        return f"Requorum runs on this host, but cannot inspect it ({facts.reason})."
    if not facts.alive:
        return f"It is unreachable over SSH ({facts.reason})."
    if facts.accepts_login:
        return f"Requorum cannot run commands on it ({facts.reason})."
    responder = "Its jump host" if facts.jump else "Its SSH server"
    return f"{responder} responds, but the login fails ({facts.reason})."
