"""What the members that have moved mean for the verdict. `hosts.diagnosis.addresses` recognizes a move."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from ipaddress import ip_address
from typing import NamedTuple

from requorum.common.problems import Problem
from requorum.common.wording import RERUN, lines
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.etcd.config.values import split_urls
from requorum.etcd.tls.certificates import PAIRS
from requorum.hosts.diagnosis.addresses import hosts_in, is_anywhere, missing_listen_addresses
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.diagnosis.preflight.start_failures import check_peer_listener, check_peer_urls
from requorum.hosts.diagnosis.verdict.members import Hosts, Outage, Quorum
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import ADDRESS_SETTINGS, Move


class _MovedHost(NamedTuple):
    facts: HostFacts
    move: Move


def _moved(hosts: Hosts) -> list[_MovedHost]:
    moved = []
    for facts in hosts.reached:
        if facts.move is None:
            continue
        # It does not matter what a discarded member list says. An address that the host has lost still does.
        if facts.move.old or facts.name not in hosts.discarded:
            moved.append(_MovedHost(facts, facts.move))
    return moved


def describe_moves(hosts: Hosts) -> tuple[str, ...]:
    descriptions = []
    for facts, move in _moved(hosts):
        what = "address" if move.old else "peer URL"
        # While the new address is unknown, `move.settings` is empty although the settings are outdated.
        where = "Its settings still have" if move.settings or not move.new else "The member list still has"
        effect = ", so etcd cannot bind" if move.cannot_bind else ""
        if move.is_rejected:
            effect = ", which its certificate does not cover"
        descriptions.append(f"{facts.name}: Its {what} has changed {move.route}. {where} the old one{effect}.")
    return tuple(descriptions)


def without_moved(outage: Outage) -> Outage:
    """Return the outage in which only the members that can start as they are, and find their peers, count as intact."""
    cut_off = {facts.name for facts, move in _moved(outage.hosts) if not _can_start(facts, move, len(outage.voters))}
    return replace(outage, intact=outage.intact - cut_off)


def _can_start(facts: HostFacts, move: Move, voters: int) -> bool:
    """Return whether a start is all that a moved member needs in order to count for the quorum."""
    if not move.new or move.settings:
        return False  # Its settings still have the old address.
    # A start issues no certificates, and leaves alone a process that may still use the old address. A member that a
    # recovery has forced is past that stage, and must not be forced again because of it.
    needs_stop = move.certificates or (move.old and facts.processes)
    if needs_stop and not facts.forced_by:
        return False
    if move.is_reachable:
        return True  # Its peers still find it at a URL in the member list.
    # An only voter needs no peer to find it. But a recovery that has set out to force it has to do that first.
    return voters == 1 and not _awaits_force(facts)


def _awaits_force(facts: HostFacts) -> bool:
    """Return whether a recovery has yet to force this member. Being the only voter is no sign of a forced start."""
    marker = facts.own_marker
    if marker is None or not marker.forces:
        return False  # No recovery means to force it.
    if facts.forced_by_marker:
        return False  # This recovery has recorded its forced start. The record of an earlier one would not count.
    if facts.data is None:
        return False
    # A member list that has changed since the recovery began also shows a forced start.
    return marker.member_ids == {member.id for member in facts.data.members}


def prevents_restart(outage: Outage) -> bool:
    """Return whether enough voters have their data for a quorum, but too few of them have kept their address."""
    return len(without_moved(outage).intact) < outage.quorum <= len(outage.intact)


def describe_need_to_force(outage: Outage) -> str:
    moved = [facts for facts, _ in _moved(outage.hosts) if facts.name in outage.intact]
    return (
        f"Restarting etcd will not help: the member list has outdated peer URLs for {names_of(moved)}. "
        "Changing it takes a quorum, so a new cluster has to be formed."
    )


def may_elect(outage: Outage) -> bool:
    """Return whether the running members may yet elect a leader, so that the survey should wait before a force."""
    running = []
    for facts in outage.hosts.current:
        if facts.move and facts.move.cannot_bind:
            continue  # Its etcd exits at every start, even if a process was seen.
        if facts.name in outage.intact and facts.processes:
            running.append(facts)
    if len(running) < outage.quorum:
        return False
    if outage.quorum == 1:
        return True  # An only voter elects itself.
    # A moved member can still call its peers, so it is enough that one of them can be found.
    return any(map(_may_be_found, running))


def _may_be_found(facts: HostFacts) -> bool:
    move = facts.move
    if move is None or move.is_reachable:
        return True
    return move.is_inferred  # The host may be behind NAT, and not have moved at all.


def pending_updates(quorum: Quorum) -> list[str]:
    """Return a line for each moved member that the running cluster still lists with its old peer URLs."""
    moved = {facts.name for facts, _ in _moved(quorum.hosts)}
    pending = []
    for listed in quorum.members:
        if listed.facts is None or listed.host not in moved:
            continue
        advertised = listed.facts.conf.peer_urls
        if set(listed.member.peer_urls) != set(advertised):
            pending.append(f"{listed.host}: The member list has to get its new peer URL, {', '.join(advertised)}.")
    return pending


def obstacles(hosts: Hosts, survivor: str, staying: Collection[str]) -> list[Problem]:
    """Return what keeps the run from adopting the new addresses. `staying` are the survivor and the joiners."""
    moved = [host for host in _moved(hosts) if host.facts.name in staying]
    problems = [_unknown_address(facts, move, hosts) for facts, move in moved if not move.new]
    for facts, move in moved:
        problems += _check_editable(facts, move)

    # The peer URLs in the settings go into the member list. One at which etcd does not listen would cut the member off.
    for facts in hosts.reached:
        is_adopted = bool(moved) and facts.name in staying
        if facts.name in hosts.discarded:
            if is_adopted:  # Its own member list is discarded, so its settings need not agree with that.
                problems += check_peer_listener(facts)
        elif is_adopted or (facts.move and facts.api.is_healthy):  # A serving member's URL is updated in place.
            problems += check_peer_urls(facts)

    renewing = [facts.name for facts, move in moved if move.certificates]
    return problems + _check_issuable(hosts, survivor, renewing)


def _check_issuable(hosts: Hosts, survivor: str, renewing: list[str]) -> list[Problem]:
    """Return why certificates for the new addresses of these hosts cannot be issued."""
    reached = {facts.name: facts for facts in hosts.reached}
    has_ca = any(facts.ca.there for facts in hosts.reached)
    problems = []
    for order in certificate_orders(hosts.inventory, reached, survivor, renewing, {}):
        if not order.problems:
            continue
        problems.append(_certificate_problem(reached[order.host], order.kinds))
        # The fault of a CA on some host can be repaired. If no host has a CA, the problem above says all there is to say.
        problems += [problem for problem in order.problems if problem.code != "ca-unavailable" or has_ca]
    return problems


def _check_editable(facts: HostFacts, move: Move) -> list[Problem]:
    """Try the edit in memory, so that a file that cannot be edited stops the run before anything has changed."""
    if not move.settings:
        return []
    try:
        move.written.edits(move.settings)
    except ConfigError as error:
        values = (f"  {move.written.locate(setting)}: {value}" for setting, value in move.settings.items())
        summary = f"Its new address cannot be written into its settings: {error}"
        remedy = lines("Set these values:", *values, RERUN)
        if not facts.advisor.edits_settings:
            remedy = advise_edit(facts, move.settings)
        if facts.conf.launch and any(port.address in move.old for port in facts.conf.launch.ports):
            remedy = lines(f"The container must also publish its ports on {move.new}.", remedy)
        return [Problem("address-not-editable", facts.name, summary, remedy)]
    return []


def _unknown_address(facts: HostFacts, move: Move, hosts: Hosts) -> Problem:
    routable = []
    for address in facts.machine.addresses:
        if not is_anywhere(address) and not ip_address(address).is_link_local:
            routable.append(address)
    own = ", ".join(routable) or "none"
    settings = _locate_addresses(move.written, move.old)
    return Problem(
        "new-address-unknown",
        facts.name,
        f"It no longer has {', '.join(move.old)}, and its address in the inventory, "
        f"{hosts.inventory.host(facts.name).address}, does not determine the replacement. Its addresses are: {own}.",
        lines(
            f"Set `address:` for {facts.name} under etcd.hosts to the address that etcd is to use.",
            f"If etcd is to use several, or SSH cannot use that one, write them into {settings}.",
            RERUN,
        ),
    )


def _locate_addresses(conf: EtcdConfig, addresses: Collection[str]) -> str:
    """Return where the settings are that contain any of these addresses."""
    places = []
    for setting in ADDRESS_SETTINGS:
        used = hosts_in(split_urls(conf.get(setting)))
        if set(used) & set(addresses):
            places.append(conf.locate(setting))
    return ", ".join(places)


def _certificate_problem(facts: HostFacts, kinds: Iterable[str]) -> Problem:
    paths = []
    urls: list[str] = []
    for kind in kinds:
        pair = PAIRS[kind]
        urls += pair.urls_in(facts.conf)
        file = facts.certificates.file(pair.cert)
        if file and file.path not in paths:  # One file can serve both clients and peers.
            paths.append(file.path)
    names = ", ".join(hosts_in(urls))
    return Problem(
        "certificate-lacks-new-address",
        facts.name,
        f"Its new address is missing from {' and '.join(paths)}, and Requorum cannot issue a replacement.",
        lines(
            f"Have the cluster's CA issue {' and '.join(paths)} again, with {names} in the SAN.",
            f"Install the result at the same path. Do not restart etcd. {RERUN}",
        ),
    )


def cannot_listen(outage: Outage) -> list[Problem]:
    """Return the members to start whose listen address is gone, although the member list may still be right."""
    problems = []
    for facts in outage.hosts.current:
        if facts.name not in outage.intact:
            continue
        missing = missing_listen_addresses(facts)
        if missing:
            remedy = lines(
                f"Give the host that address again, or put its new one into {_locate_addresses(facts.conf, missing)}.",
                f"Its peers must reach it at {', '.join(facts.conf.peer_urls)}.",
            )
            summary = f"etcd is to listen on {', '.join(missing)}, which the host does not have."
            problems.append(Problem("listen-address-missing", facts.name, summary, remedy))
    return problems
