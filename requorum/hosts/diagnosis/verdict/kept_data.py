"""Describe the data with which a plan continues, so that it can be compared with the backups."""

from collections.abc import Mapping

from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.run.backup_ahead import KeptData


def list_kept_data(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[KeptData]:
    """Return the members' data or the result of a salvage; nothing if some of it is unknown or already installed."""
    if diagnosis.restore:
        return [] if diagnosis.restore.token else _describe_salvage(diagnosis, reached)
    if diagnosis.possible_loss.is_forced_again:
        return []  # The forced start has begun, and the run that began it has compared the backups.
    kept = []
    for name in diagnosis.members:
        data = describe_member_data(reached[name])
        if data is None:
            return []  # This member may have whatever the others lack.
        kept.append(data)
    return kept


def describe_member_data(facts: HostFacts) -> KeptData | None:
    """Return how far a member's data has got; None if it was not read."""
    status = facts.api.status
    if facts.api.is_healthy and status:
        last = (status.raft_term, status.raft_index)
        return KeptData(facts.name, status.cluster_id, status.revision, status.revision, last)
    data = facts.data
    if data is None or data.db is None or data.log is None:
        return None
    writes = data.unapplied_writes
    if writes is None:  # Each entry adds at most one revision.
        writes = max(0, data.log.last_index - (data.consistent_index or 0))
    revision = data.db.revision
    return KeptData(
        name=facts.name,
        cluster_id=data.log.cluster_id,
        revision=revision,
        highest_revision=revision + writes,
        last=(data.last_term, data.log.last_index),
        auth_revision=data.db.auth_revision,
    )


def _describe_salvage(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[KeptData]:
    snapshot = diagnosis.snapshot
    if snapshot is None or snapshot.replayed is None:
        return []
    member_ids = set(snapshot.replayed.member_ids or snapshot.member_ids)
    for facts in reached.values():
        if facts.data and facts.data.node_id and facts.name not in diagnosis.possible_loss.left_out:
            member_ids.add(facts.data.node_id)
    revision = snapshot.revision
    return [KeptData("the salvaged data", 0, revision, revision, member_ids=frozenset(member_ids))]
