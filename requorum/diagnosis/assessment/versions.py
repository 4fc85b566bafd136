"""Decide whose data is kept when the members of one running cluster differ, or etcd has raised the CORRUPT alarm.

Invariant: the data of a majority of the voters is kept, unless the operator names a survivor. A member that may have
writes that the kept ones lack is replaced only if the loss is accepted, and so is a majority.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.decisions import UNDECIDED, Decisions
from requorum.diagnosis.assessment.means import REPLACE, recorded_details
from requorum.diagnosis.assessment.origins import revision_of
from requorum.diagnosis.preflight.capacity import CORRUPT
from requorum.diagnosis.preflight.start_failures import hosts_with_alarm
from requorum.diagnosis.wording import lines, rerun_with
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.facts.host import Agreement, HostFacts
from requorum.inventory import Inventory
from requorum.problems import Evidence, Problem

DIFFERS = "Its data differs from that of the members that stay."
HAS_MORE = "Its data differs, and may include writes that the members that stay lack."
NOT_CHOSEN = "Its data differs from the chosen data, and no majority shows which is right."
NOT_COMPARED = "It is down while the members' data is in doubt, so its own cannot be compared."


@dataclass(frozen=True)
class Disagreement:
    hosts: tuple[str, ...]
    evidence: tuple[str, ...]
    rejected: Mapping[str, str] = field(default_factory=dict)
    """The reason for each host whose member is replaced."""
    problems: tuple[Problem, ...] = ()


def find_disagreement(inventory: Inventory, reached: Sequence[HostFacts]) -> Disagreement | None:
    """Return the decision; None if there is nothing to repair, or if nothing vouches for any member."""
    healthy = [facts for facts in reached if facts.api.is_healthy]
    has_alarm = bool(hosts_with_alarm(healthy, CORRUPT))
    groups = _groups(healthy) or (_uncompared(inventory, healthy) if has_alarm else [])
    if len(groups) < (1 if has_alarm else 2):
        return None
    hosts, named = tuple(facts.name for facts in healthy), inventory.etcd.survivor
    evidence = (*["The CORRUPT alarm is raised."] * has_alarm, *_describe(groups))
    voters = len(voters_of(healthy[0].members))
    majority = groups[0] if len(groups[0].hosts) >= quorum_of(voters) else None
    kept = next((group for group in groups if named in group.hosts), majority)
    if kept is None:
        return Disagreement(hosts, evidence, problems=(_no_majority(groups),))
    others = [group for group in groups if group != kept]
    richer = [name for group in others if group == majority or group.ahead_of & set(kept.hosts) for name in group.hosts]
    reason = DIFFERS if majority else NOT_CHOSEN
    rejected = {name: HAS_MORE if name in richer else reason for group in others for name in group.hosts}
    if has_alarm or kept != majority:
        rejected |= {facts.name: NOT_COMPARED for facts in reached if facts.has_data and not facts.api.is_healthy}
    is_undecided = richer and not inventory.flag_or_key_accepts_loss
    return Disagreement(hosts, evidence, rejected, (_may_lose(kept, richer),) if is_undecided else ())


def _groups(healthy: Sequence[HostFacts]) -> list[Agreement]:
    """Return the members that have the same data, the largest group first."""
    found = {facts.agreement for facts in healthy if facts.agreement}
    groups = [replace(one, hosts=tuple(f.name for f in healthy if f.agreement == one)) for one in found]
    return sorted(groups, key=lambda group: (-len(group.hosts), group.hosts))


def _uncompared(inventory: Inventory, healthy: Sequence[HostFacts]) -> list[Agreement]:
    """Return a group for each member. Nothing vouches for any of them, unless the operator has chosen one."""
    names = frozenset(facts.name for facts in healthy)
    is_chosen = inventory.etcd.survivor in names or (len(names) == 1 and recorded_details(healthy, REPLACE))
    return [Agreement((f.name,), revision_of(f), names - {f.name}) for f in healthy] if is_chosen else []


def _describe(groups: Sequence[Agreement]) -> list[str]:
    if len(groups) == 1:
        return ["No difference was found between the members that respond."]
    return [
        f"The members have {len(groups)} different versions of the data.",
        *(
            lines(f"Version {number} is on {', '.join(one.hosts)}, at revision {one.revision}.", *one.differences)
            for number, one in enumerate(groups, 1)
        ),
    ]


def _no_majority(groups: Sequence[Agreement]) -> Problem:
    """Return the refusal, with the flags for each version of the data.

    It has a command to paste only if exactly one version has all writes. Any other command would be a guess.
    """
    hosts = [group.hosts[0] for group in sorted(groups, key=lambda group: -group.revision)]
    choices = [Decisions(survivor=name, accept_loss=any(name in one.ahead_of for one in groups)) for name in hosts]
    lossless = [choice for choice in choices if not choice.accept_loss]
    return Problem(
        "members-differ",
        "",
        "No majority of the members has the same data, so Requorum cannot tell which data is right.",
        lines(
            f"Read the differing keys on {', '.join(hosts)}, and choose the host whose data is right.",
            *(f"To keep the data of {choice.survivor}, {rerun_with(choice)}." for choice in choices),
            "The members that differ from it are backed up and replaced.",
        ),
        lossless[0] if len(lossless) == 1 else UNDECIDED,
        Evidence.CONFLICTING_DATA,
    )


def _may_lose(kept: Agreement, richer: Sequence[str]) -> Problem:
    accept, names = Decisions(accept_loss=True), ", ".join(kept.hosts)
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
