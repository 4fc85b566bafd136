"""Decide whose data is kept when the members of one running cluster differ, or etcd has raised the CORRUPT alarm.

Invariant: the data of a majority of the voters is kept, unless the operator names a survivor. A member that may have
writes that the kept ones lack is replaced only if the loss is accepted, and so is a majority.

This applies within the history that `selection` has kept. `hosts` then counts the rejected members as faulty.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines, rerun_with
from requorum.etcd.alarms import CORRUPT
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE, recorded_details
from requorum.hosts.diagnosis.assessment.origins import revision_of
from requorum.hosts.diagnosis.preflight.start_failures import hosts_with_alarm
from requorum.hosts.facts.host import Agreement, HostFacts
from requorum.inventory import Inventory

DIFFERS = "Its data differs from that of the members that stay."
HAS_MORE = "Its data differs, and may include writes that the members that stay lack."
NOT_CHOSEN = "Its data differs from the chosen data, and no majority shows which is right."
NOT_COMPARED = "It is down while the members' data is in doubt, so its own cannot be compared."


@dataclass(frozen=True)
class Disagreement:
    """How the members of a running cluster differ, and which of them are replaced for it."""

    hosts: tuple[str, ...]
    evidence: tuple[str, ...]
    rejected: Mapping[str, str] = field(default_factory=dict)
    """The reason for each host whose member is replaced."""
    problems: tuple[Problem, ...] = ()


def find_disagreement(inventory: Inventory, reached: Sequence[HostFacts]) -> Disagreement | None:
    """Return the decision; None if there is nothing to repair, or if nothing vouches for any member."""
    healthy = [facts for facts in reached if facts.api.is_healthy]
    has_alarm = bool(hosts_with_alarm(healthy, CORRUPT))
    groups = _find_disputed_versions(inventory, healthy, has_alarm=has_alarm)
    if not groups:
        return None
    hosts = tuple(facts.name for facts in healthy)
    evidence = tuple(_describe(groups))
    if has_alarm:
        evidence = ("The CORRUPT alarm is raised.", *evidence)

    majority = _find_majority(groups, healthy)
    kept = _choose_version(groups, inventory.etcd.survivor, majority)
    if kept is None:
        return Disagreement(hosts, evidence, problems=(_no_majority(groups),))

    ahead = _find_hosts_ahead(groups, kept, majority)
    rejected = _reject_other_versions(groups, kept, ahead, has_majority=majority is not None)
    # A stopped member is presumed to have the kept data only if that is the majority's, and etcd has raised no alarm.
    if has_alarm or kept != majority:
        rejected |= _reject_stopped_members(reached)
    if ahead and not inventory.consent.allows(LossKind.DIVERGED_MEMBER):
        return Disagreement(hosts, evidence, rejected, (_may_lose(kept, ahead),))
    return Disagreement(hosts, evidence, rejected)


def _find_disputed_versions(inventory: Inventory, healthy: Sequence[HostFacts], *, has_alarm: bool) -> list[Agreement]:
    """Return the versions to choose from. Under the alarm even one counts, because the member that differs may be down."""
    groups = _groups(healthy)
    if has_alarm:
        return groups or _uncompared(inventory, healthy)
    if len(groups) < 2:
        return []
    return groups


def _find_majority(groups: Sequence[Agreement], healthy: Sequence[HostFacts]) -> Agreement | None:
    """Return the largest group if it has the size of a quorum of all voters, including those that do not respond."""
    voters = voters_of(healthy[0].members)
    if len(groups[0].hosts) >= quorum_of(len(voters)):
        return groups[0]
    return None


def _choose_version(groups: Sequence[Agreement], named: str | None, majority: Agreement | None) -> Agreement | None:
    """Return the version of the named survivor, or else the majority's. Any other choice would be a guess."""
    for group in groups:
        if named in group.hosts:
            return group
    return majority


def _find_hosts_ahead(groups: Sequence[Agreement], kept: Agreement, majority: Agreement | None) -> list[str]:
    """Return the hosts that may have acknowledged writes which the kept ones lack. An overruled majority always counts."""
    ahead: list[str] = []
    for group in groups:
        if group != kept and (group == majority or group.ahead_of & set(kept.hosts)):
            ahead += group.hosts
    return ahead


def _reject_other_versions(
    groups: Sequence[Agreement], kept: Agreement, ahead: Sequence[str], *, has_majority: bool
) -> dict[str, str]:
    """Return why each member with another version is replaced, by host."""
    rejected = {}
    for group in groups:
        if group == kept:
            continue
        for name in group.hosts:
            if name in ahead:
                rejected[name] = HAS_MORE
            elif has_majority:
                rejected[name] = DIFFERS
            else:
                rejected[name] = NOT_CHOSEN
    return rejected


def _reject_stopped_members(reached: Sequence[HostFacts]) -> dict[str, str]:
    """Reject the members that are down. They cannot be compared, so they may have a version that is being discarded."""
    return {facts.name: NOT_COMPARED for facts in reached if facts.has_data and not facts.api.is_healthy}


def _groups(healthy: Sequence[HostFacts]) -> list[Agreement]:
    """Return the members that have the same data, the largest group first."""
    hosts_by_version: dict[Agreement, list[str]] = {}
    for facts in healthy:
        if facts.agreement:
            hosts_by_version.setdefault(facts.agreement, []).append(facts.name)
    groups = [replace(version, hosts=tuple(hosts)) for version, hosts in hosts_by_version.items()]
    return sorted(groups, key=lambda group: (-len(group.hosts), group.hosts))


def _uncompared(inventory: Inventory, healthy: Sequence[HostFacts]) -> list[Agreement]:
    """Return a group for each member. Nothing vouches for any of them, unless the operator has chosen one."""
    names = frozenset(facts.name for facts in healthy)
    # An interrupted replacement may have left only the member that was chosen then. That needs no new choice.
    is_resumed = len(names) == 1 and recorded_details(healthy, REPLACE)
    if not is_resumed and not inventory.consent.allows(LossKind.CORRUPT_ALARM, naming=names):
        return []
    # Without a comparison, each member may have writes that any other lacks.
    return [Agreement((facts.name,), revision_of(facts), ahead_of=names - {facts.name}) for facts in healthy]


def _describe(groups: Sequence[Agreement]) -> list[str]:
    if len(groups) == 1:
        return ["No difference was found between the members that respond."]
    evidence = [f"The members have {len(groups)} different versions of the data."]
    for number, group in enumerate(groups, 1):
        heading = f"Version {number} is on {', '.join(group.hosts)}, at revision {group.revision}."
        evidence.append(lines(heading, *group.differences))
    return evidence


def _no_majority(groups: Sequence[Agreement]) -> Problem:
    """Return the refusal, with the flags for each version of the data.

    It has a command to paste only if exactly one version has all writes. Any other command would be a guess.
    """
    hosts = [group.hosts[0] for group in sorted(groups, key=lambda group: -group.revision)]
    choices = []
    lossless = []
    for name in hosts:
        is_behind = any(name in group.ahead_of for group in groups)
        choice = Decisions(survivor=name, accept_loss=is_behind)
        choices.append(choice)
        if not is_behind:
            lossless.append(choice)
    return Problem(
        "members-differ",
        "",
        "No majority of the members has the same data, so Requorum cannot tell which data is right.",
        lines(
            "Read the differing keys, and choose the host whose data is right.",
            *(f"To keep the data of {choice.survivor}, {rerun_with(choice)}." for choice in choices),
            "The members that differ from it are backed up and replaced.",
        ),
        lossless[0] if len(lossless) == 1 else UNDECIDED,
        Evidence.CONFLICTING_DATA,
    )


def _may_lose(kept: Agreement, richer: Sequence[str]) -> Problem:
    accept = flags_for(LossKind.DIVERGED_MEMBER)
    names = ", ".join(kept.hosts)
    return Problem(
        "diverged-member-ahead",
        "",
        f"{', '.join(richer)} may have acknowledged writes that are missing on {names}.",
        lines(
            f"To keep the data of {names}, {rerun_with(accept)}. The other data is backed up.",
            f"To keep that of {richer[0]} instead, {rerun_with(Decisions(survivor=richer[0], accept_loss=True))}.",
        ),
        accept,
        Evidence.CONFLICTING_DATA,
    )
