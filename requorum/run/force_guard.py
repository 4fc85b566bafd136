"""Keep a run from stopping a cluster that takes writes.

Invariant: a new run forces or rebuilds such a cluster only if a flag asks for that. The members' answers decide whether
it takes writes. Whatever their WALs seem to show, a wrong reading of them can then cause a refusal, but no outage.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines, rerun_with
from requorum.etcd.alarms import describe_alarms
from requorum.etcd.api.responses import Status


@dataclass(frozen=True)
class ServingMember:
    """A member that has answered a linearizable read."""

    name: str
    status: Status | None
    is_blank: bool
    """No user has ever written to its cluster."""


def check_force_requested(
    serving: Iterable[ServingMember], survivor: str, consent: Consent, *, reason: str = "", alternative: str = ""
) -> list[Problem]:
    """Return a refusal if a new cluster would replace one that takes writes, and no flag asks for that.

    Args:
        survivor: The host or pod whose data the new cluster would have.
        reason: Why a new cluster is the better choice, if it is not that the survivor has other data.
        alternative: How to keep the running cluster instead.
    """
    if consent.allows(LossKind.SERVING_CLUSTER):
        return []
    writable = [member.name for member in serving if _takes_writes(member)]
    if not writable:
        return []
    flags = flags_for(LossKind.SERVING_CLUSTER, survivor)
    summary = lines(
        f"etcd takes writes on {', '.join(writable)}, so it is stopped only if you ask for that.",
        reason or f"Only a new cluster can continue with the data of {survivor}.",
    )
    remedy = lines(f"To stop etcd and start a new cluster from {survivor}, {rerun_with(flags)}.", alternative)
    return [Problem("force-not-requested", "", summary, remedy, flags, Evidence.CONFLICTING_DATA)]


def _takes_writes(member: ServingMember) -> bool:
    if member.is_blank:
        return False  # Emptied machines have bootstrapped it. It has no client's data, and is itself the outage.
    if member.status is None:
        return True  # No alarm is known.
    return not describe_alarms(member.status.errors)
