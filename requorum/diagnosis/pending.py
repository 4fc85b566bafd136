"""What an earlier recovery, or the loss itself, left undone on the hosts while a quorum answers. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from requorum.diagnosis.preflight import manual_force_flags
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts


def pending_on_hosts(
    reached: Sequence[HostFacts], joining: set[str], in_list: set[str], listed: MemberList
) -> list[str]:
    """In words, a line each; empty where nothing is owed."""
    owed = [f"{name} is to rejoin" for name in sorted(joining)]
    owed += [f"the member {m.name or m.hex_id} is a learner, to be promoted" for m in listed.members if m.is_learner]
    for facts in reached:
        if facts.unit.fenced and facts.name in joining | in_list:  # any other host stays fenced
            owed.append(f"{facts.name} is fenced")
        if facts.unit.forced or (facts.forced and facts.marker):
            owed.append(f"{facts.name} forces a new cluster when it starts")
        owed += [
            f"{facts.name} forces a new cluster, and Requorum did not say so: {how}"
            for how in manual_force_flags(facts)
        ]
        if facts.marker:
            owed.append(f"{facts.name} bears the mark of recovery {facts.marker.recovery} by {facts.marker.operator}")
    return owed
