"""The outages that `--preconditions` assumes on a healthy cluster. No I/O.

Any member may be the survivor or a joiner one day, so there is one assumed outage per member. Only the diagnosis is
assumed: the steps still read the real hosts.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.inventory import Inventory
from requorum.run.verdict import Verdict

_SMALLEST_WITH_SPARE = 3
"""The fewest members that keep their quorum when one fails."""


def assumed_outages(inventory: Inventory, healthy: HostDiagnosis, reached: Collection[str]) -> list[HostDiagnosis]:
    """Return a loss of quorum with each member as the survivor, followed by the failure of each single member."""
    members = healthy.members

    def outage(verdict: Verdict, remaining: tuple[str, ...]) -> HostDiagnosis:
        others = tuple(name for name in reached if name not in remaining)
        joiners = tuple(name for name in others if may_join(inventory, name))
        missing = tuple(name for name in inventory.host_names if name not in (*remaining, *joiners))
        roles = replace(healthy, survivor=remaining[0], members=remaining, others=others, joiners=joiners)
        return replace(roles, verdict=verdict, missing=missing)

    outages = [outage(Verdict.LOST, (name,)) for name in members]
    if len(members) >= _SMALLEST_WITH_SPARE:
        outages += [outage(Verdict.DEGRADED, members[i + 1 :] + members[:i]) for i in range(len(members))]
    return outages


def describe_outage(outage: HostDiagnosis) -> str:
    if outage.verdict is Verdict.LOST:
        return f"Assuming that quorum is lost and {outage.survivor} is the survivor."
    return f"Assuming that {', '.join(outage.others)} has failed and the cluster has quorum."
