"""Reduce the facts of a survey to the typed values from which the report draws its timeline. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime, timezone

from requorum.audit.records import MemberState
from requorum.audit.times import journal_time
from requorum.diagnosis.restore.records import find_restored_cluster
from requorum.diagnosis.rollback import member_lines
from requorum.facts.client_host import AnyFacts
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.restore import started_hosts


def member_state(facts: AnyFacts | UnreachableHost) -> MemberState:
    """Return the state of a host's member."""
    if isinstance(facts, UnreachableHost):
        return "unreachable"
    if not isinstance(facts, HostFacts):
        return "unknown"
    if facts.api.is_healthy:  # even if the process was forced: the report concludes from this that there is a quorum
        return "serving"
    if facts.forced:
        return "forced"
    if facts.processes:
        return "not-serving"
    return "fenced" if facts.fenced else "stopped"


def leader_lost_at(hosts: Iterable[HostFacts]) -> str:
    """Return when the last of these members lost its leader; empty if no service log shows that."""
    times = [facts.data.leader_lost for facts in hosts if facts.data and facts.data.leader_lost is not None]
    return journal_time(datetime.fromtimestamp(max(times), timezone.utc)) if times else ""


def has_restore_started(reached: Sequence[HostFacts]) -> bool:
    """Return whether a restore that has left recovery markers has passed its point of no return."""
    recoveries = {facts.marker.recovery for facts in reached if facts.marker and facts.marker.restore}
    cluster = find_restored_cluster(reached)
    return bool(started_hosts(reached)) or (cluster is not None and cluster.marker.recovery in recoveries)


def is_past_no_return(survivor: HostFacts | None, reached: Sequence[HostFacts] = ()) -> bool | None:
    """Return whether the member list differs from the one in the recovery marker; None if either is unknown.

    In a restore, return whether any of the `reached` hosts shows that the restored cluster was started.
    """
    if any(facts.marker and facts.marker.restore for facts in reached):
        return has_restore_started(reached)
    if survivor is None or survivor.marker is None or not survivor.marker.members:
        return None
    current = member_lines(survivor)
    return current != survivor.marker.members if current else None
