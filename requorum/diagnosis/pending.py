"""Work that is still pending on the etcd hosts of a cluster that has quorum."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from requorum.diagnosis.preflight import manual_force_flags
from requorum.diagnosis.wording import member_name
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts


def pending_on_hosts(
    reached: Sequence[HostFacts], joiners: Collection[str], member_hosts: Collection[str], listed: MemberList
) -> list[str]:
    """Return one line for each thing that an earlier recovery, or the outage itself, has left to do."""
    pending = [f"{name}: It has to rejoin the cluster." for name in sorted(joiners)]
    pending += [f"Member {member_name(m)} is a learner and has to be promoted." for m in listed.members if m.is_learner]
    for facts in reached:
        name, marker = facts.name, facts.marker
        if facts.unit.fenced and (name in joiners or name in member_hosts):  # any other host is meant to stay fenced
            pending.append(f"{name}: It is still fenced.")
        if facts.unit.forced:
            pending.append(f"{name}: --force-new-cluster is still enabled.")
        elif facts.forced and marker:
            pending.append(f"{name}: etcd was started with --force-new-cluster and has to be restarted.")
        pending += [
            f"{name}: --force-new-cluster is enabled, but not by Requorum ({where})."
            for where in manual_force_flags(facts)
        ]
        if marker:
            pending.append(f"{name}: Recovery {marker.recovery}, started by {marker.operator}, is unfinished.")
    return pending
