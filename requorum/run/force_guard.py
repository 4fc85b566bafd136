"""Keep a run from stopping a cluster that takes writes.

Invariant: a new run replaces such a cluster by a new or a smaller one only if a flag asks for that. The members' answers
decide whether it takes writes. A misread WAL can therefore cause a refusal, but no outage.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines, rerun_with
from requorum.etcd.alarms import describe_alarms
from requorum.etcd.api.responses import Status


@dataclass(frozen=True)
class MemberAnswer:
    """A member that has answered a linearizable read."""

    name: str
    status: Status | None
    is_blank: bool
    """No user has ever written to its cluster."""
    cluster_size: int
    """How many members it lists."""


def check_force_requested(
    stopped: Iterable[MemberAnswer],
    survivor: str,
    consent: Consent,
    *,
    still_serving: int = 0,
    reason: str = "",
    alternative: str = "",
) -> list[Problem]:
    """Return a refusal if a plan stops a cluster that takes writes, and no flag asks for that.

    Args:
        stopped: The serving members that the plan stops.
        survivor: The host or pod whose data is kept.
        still_serving: How many members with that data serve throughout. A forced start leaves none.
        reason: Why the plan stops it, and what is lost then.
        alternative: How to keep the running cluster instead.
    """
    if consent.allows(LossKind.SERVING_CLUSTER):
        return []
    writable = []
    for member in stopped:
        # A member that has split off from the kept cluster is only replaced.
        if member.cluster_size > still_serving and _takes_writes(member):
            writable.append(member.name)
    if not writable:
        return []
    flags = flags_for(LossKind.SERVING_CLUSTER, survivor)
    summary = lines(
        f"etcd takes writes on {', '.join(writable)}, so it is stopped only if you ask for that.",
        reason or f"That cluster has to end if the data of {survivor} is to be kept.",
    )
    remedy = lines(f"To stop it and continue with the data of {survivor}, {rerun_with(flags)}.", alternative)
    return [Problem("force-not-requested", "", summary, remedy, flags, Evidence.CONFLICTING_DATA)]


def _takes_writes(member: MemberAnswer) -> bool:
    if member.is_blank:
        return False  # Emptied machines have bootstrapped it. It has no client's data, and is itself the outage.
    if member.status is None:
        return True  # No alarm is known.
    return not describe_alarms(member.status.errors)
