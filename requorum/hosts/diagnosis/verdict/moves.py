"""What the members that have moved mean for the verdict. `hosts.diagnosis.addresses` recognizes a move."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from ipaddress import ip_address

from requorum.common.problems import Problem
from requorum.common.wording import RERUN, lines
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.etcd.config.values import split_urls
from requorum.etcd.tls.certificates import PAIRS
from requorum.hosts.diagnosis.addresses import hosts_in, is_anywhere, missing_listen_addresses
from requorum.hosts.diagnosis.manual_edits import describe_edit
from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.diagnosis.preflight.start_failures import check_peer_listener, check_peer_urls
from requorum.hosts.diagnosis.verdict.members import Hosts, Outage, Quorum
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.network.addresses import ADDRESS_SETTINGS, Move


def _moved(hosts: Hosts) -> list[tuple[HostFacts, Move]]:
    """Return the hosts that have moved. A member list that is discarded shows no move, but a lost address does."""
    moved = [(facts, facts.move) for facts in hosts.reached if facts.move is not None]
    return [(facts, move) for facts, move in moved if move.old or facts.name not in hosts.discarded]


def describe_moves(hosts: Hosts) -> tuple[str, ...]:
    return tuple(
        f"{facts.name}: Its {'address' if move.old else 'peer URL'} has changed {move.route}. "
        + ("Its settings still have" if move.settings or not move.new else "The member list still has")
        + (" the old one, so etcd cannot bind." if move.cannot_bind else " the old one.")
        for facts, move in _moved(hosts)
    )


def without_moved(outage: Outage) -> Outage:
    """Return the outage in which only the members that can start as they are, and find their peers, count as intact."""

    def can_start(facts: HostFacts, move: Move) -> bool:
        needs_stop = move.certificates or (move.old and facts.processes)
        is_ready = move.new and not move.settings and (not needs_stop or facts.forced_by)
        return bool(is_ready) and (move.is_reachable or (len(outage.voters) == 1 and not _awaits_force(facts)))

    return replace(
        outage, intact=outage.intact - {f.name for f, move in _moved(outage.hosts) if not can_start(f, move)}
    )


def _awaits_force(facts: HostFacts) -> bool:
    """Return whether a recovery has yet to force this member. Being the only voter is no sign of a forced start."""
    marker = facts.own_marker
    if marker is None or not marker.forces or facts.forced_by_marker or facts.data is None:
        return False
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
    """Return whether the running members may yet elect a leader. A moved member can still call one that has not moved."""
    running = [
        facts
        for facts in outage.hosts.current
        if facts.name in outage.intact and facts.processes and not (facts.move and facts.move.cannot_bind)
    ]
    return len(running) >= outage.quorum and any(
        not f.move or f.move.is_inferred or f.move.is_reachable or outage.quorum == 1 for f in running
    )


def pending_updates(quorum: Quorum) -> list[str]:
    moved = {facts.name for facts, _ in _moved(quorum.hosts)}
    return [
        f"{one.host}: The member list has to get its new peer URL, {', '.join(one.facts.conf.peer_urls)}."
        for one in quorum.members
        if one.facts and one.host in moved and set(one.member.peer_urls) != set(one.facts.conf.peer_urls)
    ]


def obstacles(hosts: Hosts, survivor: str, staying: Collection[str]) -> list[Problem]:
    moved = [(facts, move) for facts, move in _moved(hosts) if facts.name in staying]
    problems = [_unknown_address(facts, move, hosts) for facts, move in moved if not move.new]
    problems += [problem for facts, move in moved for problem in _check_editable(facts, move)]
    for facts in hosts.reached:
        is_discarded = facts.name in hosts.discarded
        if (moved and facts.name in staying) or (facts.move and facts.api.is_healthy and not is_discarded):
            problems += check_peer_listener(facts) if is_discarded else check_peer_urls(facts)
    reached = {facts.name: facts for facts in hosts.reached}
    has_ca = any(facts.ca.there for facts in hosts.reached)
    renewing = [facts.name for facts, move in moved if move.certificates]
    for order in certificate_orders(hosts.inventory, reached, survivor, renewing, {}):
        if order.problems:
            problems += [_certificate_problem(reached[order.host], order.kinds)]
            problems += [one for one in order.problems if one.code != "ca-unavailable" or has_ca]
    return problems


def _check_editable(facts: HostFacts, move: Move) -> list[Problem]:
    try:
        if move.settings:
            move.written.edits(move.settings)
    except ConfigError as error:
        values = (f"  {move.written.locate(setting)}: {value}" for setting, value in move.settings.items())
        summary = f"Its new address cannot be written into its settings: {error}"
        remedy = lines("Set these values:", *values, RERUN)
        if not facts.advisor.edits_settings:
            remedy = describe_edit(facts, move.settings)
        if facts.conf.launch and any(port.address in move.old for port in facts.conf.launch.ports):
            remedy = lines(f"The container must also publish its ports on {move.new}.", remedy)
        return [Problem("address-not-editable", facts.name, summary, remedy)]
    return []


def _unknown_address(facts: HostFacts, move: Move, hosts: Hosts) -> Problem:
    routable = (one for one in facts.machine.addresses if not (is_anywhere(one) or ip_address(one).is_link_local))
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
    settings = (one for one in ADDRESS_SETTINGS if set(hosts_in(split_urls(conf.get(one)))) & set(addresses))
    return ", ".join(map(conf.locate, settings))


def _certificate_problem(facts: HostFacts, kinds: Iterable[str]) -> Problem:
    pairs = [PAIRS[kind] for kind in kinds]
    paths = dict.fromkeys(file.path for pair in pairs if (file := facts.certificates.file(pair.cert)))
    names = ", ".join(hosts_in(url for pair in pairs for url in pair.urls_in(facts.conf)))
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
    for facts in (facts for facts in outage.hosts.current if facts.name in outage.intact):
        if missing := missing_listen_addresses(facts):
            remedy = lines(
                f"Give the host that address again, or put its new one into {_locate_addresses(facts.conf, missing)}.",
                f"Its peers must reach it at {', '.join(facts.conf.peer_urls)}.",
            )
            summary = f"etcd is to listen on {', '.join(missing)}, which the host does not have."
            problems.append(Problem("listen-address-missing", facts.name, summary, remedy))
    return problems
