"""Hosts that are unreachable over SSH: whether their members may still be running, and what to do about them."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.parsing.urls import THIS_MACHINE, in_url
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
    served: list[Member | DbMember] = []
    on_disk: list[Member | DbMember] = []
    for facts in reached:
        if facts.api.members:
            served += facts.api.members.members
        if facts.data:
            on_disk += facts.data.members
            on_disk += facts.data.eventual_members
    return served + on_disk


def connection_problems(survey: Survey) -> list[Problem]:
    return [
        Problem("host-unreachable", facts.name, _describe_failure(facts), as_sentence(facts.advice))
        for facts in survey.values()
        if isinstance(facts, UnreachableHost)
    ]


def describe_listeners(addresses: Collection[str], survey: Survey) -> str:
    """Return which etcd URLs at these addresses accept connections, each with one such host; empty if none does."""
    sources: dict[str, str] = {}
    for facts in reached_hosts(survey):
        for url in facts.listening_peer_urls:
            sources.setdefault(url, facts.name)
    urls = sorted(url for url in sources if urlsplit(url).hostname in addresses)
    return " ".join(f"{url} accepts connections from {sources[url]}." for url in urls)


def is_listening(addresses: Collection[str], survey: Survey) -> bool:
    return bool(describe_listeners(addresses, survey))


def addresses_of_member(member: Member | DbMember) -> set[str]:
    return {urlsplit(url).hostname or "" for url in (*member.peer_urls, *member.client_urls)}


def expected_host(member: Member | DbMember, inventory: Inventory) -> str:
    """Return the inventory host that a member's URLs point to; empty if there is none."""
    addresses = addresses_of_member(member)
    for host in inventory.etcd.hosts:
        if host.name in addresses or host.address in addresses:
            return host.name
    return ""


def names_of_host(name: str, inventory: Inventory, survey: Survey) -> set[str]:
    """Return a host's name and address in the inventory, and the names that etcd's containers give to that address."""
    own_address = inventory.host(name).address
    names = {name, own_address}
    if own_address in THIS_MACHINE:
        return names  # In a container, a name for the loopback address means that container and not this host.
    for facts in reached_hosts(survey):
        names.update(alias for alias, address in facts.conf.hosts if address == own_address)
    return names


def addresses_of_host(name: str, inventory: Inventory, survey: Survey) -> set[str]:
    """Return a host's names and addresses, from the inventory and from the member lists on the hosts' disks."""
    addresses = names_of_host(name, inventory, survey)
    for facts in reached_hosts(survey):
        if facts.data is None:
            continue
        for member in facts.data.members:
            # etcd may use another network than SSH does, so the member's name counts as well as a common address.
            if match_host_name(member.name, inventory.host_names) == name or addresses_of_member(member) & addresses:
                addresses |= addresses_of_member(member)
    return addresses


def likely_urls(survivor: HostFacts, inventory: Inventory, survey: Survey) -> dict[str, str]:
    """Return the URLs at which etcd on an unreachable host would listen, each with its host (empty if unknown).

    They combine the survivor's ports with the inventory's addresses, which may serve SSH only, and with the members'
    addresses from before the forced start.
    """
    host_by_address = {}
    if survivor.forced_by:
        for line in survivor.forced_by.members:
            for url in urls_of(line):
                host_by_address[urlsplit(url).hostname or ""] = ""
    for name, facts in survey.items():
        if isinstance(facts, UnreachableHost):
            # The inventory's name may be a mere label. It is tried only if it is the host's address too.
            for address in addresses_of_host(name, inventory, survey) - {name}:
                host_by_address[address] = name
            host_by_address[inventory.host(name).address] = name

    own_urls = [urlsplit(url) for url in (*survivor.conf.client_urls, *survivor.conf.peer_urls)]
    host_by_url = {}
    for address in sorted(host_by_address.keys() - _inconclusive_addresses(inventory, survey)):
        for own in own_urls:
            if own.scheme.startswith("http"):  # A Unix socket cannot be reached from another host.
                host_by_url[f"{own.scheme}://{in_url(address)}:{own.port}"] = host_by_address[address]
    return host_by_url


def _inconclusive_addresses(inventory: Inventory, survey: Survey) -> set[str]:
    """Return the addresses at which a response says nothing about an unreachable host, because another may give it."""
    addresses = {"", *THIS_MACHINE}  # A host behind a forwarded SSH port has a loopback address in the inventory.
    for facts in reached_hosts(survey):
        addresses.add(inventory.host(facts.name).address)
        addresses.update(urlsplit(url).hostname or "" for url in (*facts.conf.peer_urls, *facts.conf.client_urls))
        if facts.move:
            addresses.update(facts.move.former)  # They may belong to any machine now.
    return addresses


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
    if not is_gone:
        return False
    if not isinstance(facts, UnreachableHost):
        return False  # The host was surveyed, so its facts count rather than the declaration.
    if facts.alive:
        return False  # An SSH server responds, so the member may be running too.
    if isinstance(facts, EmptiedHost) and facts.may_be_restarting:
        return True  # Each start without data opens etcd's ports for a moment, which would look like a live member.
    # A member that still runs could keep the old cluster alive beside a forced one.
    addresses = addresses_of_host(name, inventory, survey)
    if member:
        addresses |= addresses_of_member(member)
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
    # Do not advise powering the host off if the fault is a jump host's or a mere setting, or if Requorum runs on it.
    if facts.jump or facts.is_local or facts.is_working:
        return problem
    if_broken = f"Rerun once the login works. If the host is broken for good, power it off and {set_lost(facts.name)}."
    return problem.offering(Decisions(lost=(facts.name,)), if_broken)


def unreachable_member_problem(member: Member | DbMember, name: str, survey: Survey) -> Problem:
    facts = survey.get(name)
    if isinstance(facts, UnreachableHost):
        return unreachable_host_problem(facts, addresses_of_member(member), survey)
    addresses = " or ".join(f"`address: {address}`" for address in sorted(addresses_of_member(member)))
    word = name_for_flag(member, survey)
    listeners = describe_listeners(addresses_of_member(member), survey)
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
        summary = f"{failure} Its etcd may still be running: {describe_listeners(addresses, survey)}"
        problem = Problem("host-still-running", facts.name, summary, fix_ssh)
        return with_login_advice(problem, facts) if facts.alive else problem
    if facts.alive:
        return with_login_advice(Problem("host-login-failed", facts.name, failure), facts)
    remedy = f"Bring the host up, or make sure that it stays off and {set_lost(facts.name)}."
    if facts.is_unresolved or facts.is_port_closed:
        if_gone = f"If it is gone for good, make sure that it stays off and {set_lost(facts.name)}."
        remedy = lines(as_sentence(facts.advice), if_gone)
    # A host that was never dialled may be up, so the command that operators paste must not declare it lost.
    decision = UNDECIDED if facts.is_unresolved else Decisions(lost=(facts.name,))
    return Problem("host-not-declared-lost", facts.name, failure, remedy, decision, Evidence.UNREACHABLE_HOST)


def _describe_failure(facts: UnreachableHost) -> str:
    if isinstance(facts, HostWithoutMember):
        return f"It {NO_MEMBER} ({facts.reason})."
    if facts.is_local:
        return f"Requorum runs on this host, but cannot inspect it ({facts.reason})."
    if not facts.alive:
        return f"It is unreachable over SSH ({facts.reason})."
    if facts.runs_commands:
        return f"The login works, but the survey fails ({facts.reason})."
    if facts.accepts_login:
        return f"Requorum cannot run commands on it ({facts.reason})."
    responder = "Its jump host" if facts.jump else "Its SSH server"
    return f"{responder} responds, but the login or a command fails ({facts.reason})."
