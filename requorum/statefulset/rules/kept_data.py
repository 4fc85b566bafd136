"""Describe the data with which the planned work continues, so that it can be compared with the backups."""

from collections.abc import Mapping

from requorum.run.backup_ahead import KeptData
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.work import Work


def list_kept_data(survey: Survey, work: Work, volumes: Mapping[str, Volume]) -> list[KeptData]:
    """Return the members' data or the result of a rebuild; nothing if some of it is unknown or already installed."""
    if work.rebuild:
        if work.forecast is None:
            return []
        sources = [volumes[name] for name in work.rebuild.sources]
        cluster_id = max(sources, key=lambda volume: volume.extent, default=Volume()).cluster_id
        member_ids = frozenset(member.id for volume in sources for member in volume.members)
        revision = work.forecast.revision
        return [KeptData("the rebuilt cluster", cluster_id, revision, revision, member_ids=member_ids)]
    kept = []
    for name in work.kept:
        data = _describe_member(survey.replicas[name], volumes.get(name))
        if data is None:
            return []  # This member may have whatever the others lack.
        kept.append(data)
    return kept


def _describe_member(replica: Replica, volume: Volume | None) -> KeptData | None:
    status = replica.status
    if replica.is_serving and status:
        last = (status.raft_term, status.raft_index)
        return KeptData(replica.name, status.cluster_id, replica.revision, replica.revision, last)
    if volume is None or not volume.revision:
        return None
    return KeptData(
        name=replica.name,
        cluster_id=volume.cluster_id,
        revision=volume.revision,
        highest_revision=volume.highest_revision,
        last=volume.last,
        auth_revision=volume.last_keyless.auth.revision if volume.last_keyless else None,
    )
