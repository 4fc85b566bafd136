"""Signs that another recovery may have forced a cluster on a host whose data is not known.

Invariant: older data is neither started nor forced until that host is read or declared lost, because its cluster may have
accepted writes since.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import RERUN, lines, rerun_with, set_lost
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.diagnosis.endpoints import host_addresses
from requorum.hosts.diagnosis.unreachable import (
    Survey,
    addresses_of_host,
    describe_listeners,
    is_declared_lost,
    is_listening,
    reached_hosts,
    unreachable_member_problem,
    with_login_advice,
)
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker
from requorum.hosts.facts.without_member import describe_absence
from requorum.inventory import Inventory
from requorum.run.unknown import UnreachableHost


def other_recovery(
    inventory: Inventory, survey: Survey, kept: Sequence[HostFacts], members: Collection[str] = ()
) -> list[Problem]:
    """Return the unfinished recoveries whose effect cannot be determined.

    The survivor in a marker may have been forced and have accepted writes since. Until its data is known, no other data
    may be started or forced, and no other quorum may be continued. A recovery of a cluster with quorum has forced no
    member and is ignored.

    Args:
        kept: The reached hosts whose history is not discarded.
        members: The hosts of the running cluster. A survivor among them is judged like any other member.
    """
    markers = {}
    for facts in reached_hosts(survey):
        if facts.marker and facts.marker.may_have_forced and facts.marker.survivor not in members:
            markers[facts.name] = facts.marker
    conflict = _find_conflict(markers, inventory, survey, kept, members)
    if conflict:
        return [conflict]

    problems = []
    by_survivor = {marker.survivor: marker for marker in markers.values()}
    for survivor, marker in sorted(by_survivor.items()):
        reason = _why_data_is_unknown(survivor, inventory, survey, kept)
        if reason:
            summary = f"The unfinished recovery {marker.recovery} by {marker.operator} may have forced this host."
            problems.append(forced_data_unavailable(survivor, f"{summary} {reason}", inventory, survey))
    return problems


def _find_conflict(
    markers: dict[str, Marker],
    inventory: Inventory,
    survey: Survey,
    kept: Sequence[HostFacts],
    members: Collection[str],
) -> Problem | None:
    """Ask whose data to keep if the markers, which are given by host, show recoveries with different survivors."""
    if len({marker.survivor for marker in markers.values()}) <= 1:
        return None
    if len({marker.recovery for marker in markers.values()}) <= 1:
        return None  # One recovery has changed its survivor, and was interrupted while it rewrote the markers.
    # After a forced start, the choice can lose writes, so it takes `--accept-loss` too.
    was_forced = any(facts.forced_by for facts in reached_hosts(survey))
    loss = LossKind.OTHER_FORCED_RECOVERY if was_forced else LossKind.OTHER_RECOVERY
    if inventory.consent.allows(loss):
        return None
    survivor = inventory.etcd.survivor or _propose_survivor(markers.values(), kept, members)
    if not survivor:
        return None  # There is no data to choose, which later rules report.

    summary = ["The hosts have markers of different recoveries."]
    for name, marker in markers.items():
        summary.append(f"{name}: recovery {marker.recovery} by {marker.operator}, survivor {marker.survivor}.")
    keep = flags_for(loss, survivor)
    remedy = f"To keep the data of {survivor}, {rerun_with(keep)}."
    return Problem("conflicting-recoveries", "", lines(*summary), remedy, keep, Evidence.OPERATOR_REQUEST)


def _propose_survivor(markers: Collection[Marker], kept: Sequence[HostFacts], members: Collection[str]) -> str:
    """Return a host that the next run will accept, preferably the latest recovery's survivor; empty if there is none."""
    usable = sorted(members)
    if not usable:
        usable = [candidate.name for candidate in candidates(kept, keep_tail=True) if not candidate.refusal]
    latest = max(markers, key=lambda marker: marker.recovery)
    if latest.survivor in usable:
        return latest.survivor
    return usable[0] if usable else ""


def removed_elsewhere(
    inventory: Inventory, survey: Survey, kept: Sequence[HostFacts], fenced: Sequence[HostFacts]
) -> list[Problem]:
    """Return why the members on `fenced` (see `lineage.fenced_without_marker`) may be neither started nor forced.

    The cluster that removed them may be running, and accepting writes, on any host whose data is not known.
    """
    if not fenced:
        return []
    problems = []
    for host in inventory.etcd.hosts:
        reason = _why_data_is_unknown(host.name, inventory, survey, kept)
        if reason:
            summary = f"The recovered cluster may be on this host. {reason}"
            problems.append(forced_data_unavailable(host.name, summary, inventory, survey))
    problems += _find_peers_outside_inventory(inventory, survey, kept, fenced)
    if not problems:
        return []  # Every host is accounted for, so no unseen cluster can be running.
    fence = Problem(
        "fenced-without-marker",
        "",
        f"A recovery has fenced {names_of(fenced)} and left no marker. "
        "The cluster that removed their members may be running elsewhere.",
        f"Do not start etcd on {names_of(fenced)}: that is the old cluster.",
    )
    return [fence, *problems]


def _find_peers_outside_inventory(
    inventory: Inventory, survey: Survey, kept: Sequence[HostFacts], fenced: Sequence[HostFacts]
) -> list[Problem]:
    """Return the peers of the fenced members that the inventory lacks. The recovery may have forced any of them."""
    peers = {}
    for facts in fenced:
        if facts.data:
            peers.update({member.id: member for member in facts.data.members})
    inspected = {facts.data.node_id for facts in kept if facts.data}
    known_addresses = host_addresses(inventory, survey)
    problems = []
    for member in peers.values():
        if member.id in inspected:
            continue  # Its data was read, even if it is at another address now.
        if any(host_of(url) in known_addresses for url in member.peer_urls):
            continue  # Its host is in the inventory.
        if is_declared_lost("", inventory, survey, member):
            continue
        summary = (
            f"The recovered cluster may be on the host of {member.name} ({', '.join(member.peer_urls)}), "
            "which is not in the inventory."
        )
        problems.append(replace(unreachable_member_problem(member, "", survey), summary=summary))
    return problems


def forced_data_unavailable(name: str, summary: str, inventory: Inventory, survey: Survey) -> Problem:
    """Return the problem of a host that may have been forced and whose data is not known.

    It offers `--lost` as its decision only for a host of the inventory on which nothing responds.
    """
    facts = survey.get(name)
    lost = Decisions(lost=(name,))
    evidence = Evidence.DAMAGED_DATA if isinstance(facts, HostFacts) else Evidence.UNREACHABLE_HOST
    problem = Problem("forced-data-unavailable", name, summary, evidence=evidence)
    consequence = "The writes that it accepted since the forced start are then lost."
    if facts is None:
        remedy = "Put the host back under etcd.hosts in the inventory. If it was renamed there, restore its old name."
        if_gone = f"If it will not come back, then {set_lost(name)}. {consequence}"
        return replace(problem, remedy=remedy).offering(lost, if_gone)
    if isinstance(facts, HostFacts):  # With `--lost`, the host would not rejoin.
        replace_it = Decisions(replace=(name,))
        remedy = f"Put its data back. {RERUN}\nIf that is gone for good, {rerun_with(replace_it)}. {consequence}"
        return replace(problem, remedy=remedy, decisions=replace_it)
    # `--lost` is ignored for a host whose etcd or SSH server responds, so advising it would not help.
    if is_listening(addresses_of_host(name, inventory, survey), survey):
        return replace(problem, remedy=f"Fix SSH on the host, or power it off. {RERUN}")
    if facts.alive:
        return with_login_advice(problem, facts)
    remedy = f"Bring the host up with its data. {RERUN}\nIf it will not come back, {set_lost(name)}. {consequence}"
    return replace(problem, remedy=remedy, decisions=lost)


def _why_data_is_unknown(name: str, inventory: Inventory, survey: Survey, kept: Sequence[HostFacts]) -> str:
    """Return why a host's data is not known; empty if it was read or discarded, or is known to be gone."""
    if name not in survey:
        return "It is not in the inventory."
    facts = survey[name]
    if isinstance(facts, UnreachableHost):
        if is_declared_lost(name, inventory, survey):
            return ""
        reason = f"It {describe_absence(facts)} ({facts.reason})."
        listeners = describe_listeners(addresses_of_host(name, inventory, survey), survey)
        if listeners:
            reason += f" Its etcd is still running: {listeners}"
        return reason
    if facts not in kept or inventory.consent.gives_up_unreadable(name):
        return ""  # It has been decided to continue without this data.
    if facts.data is not None and facts.data.error:
        return f"Its data cannot be read ({facts.data.error})."
    return ""
