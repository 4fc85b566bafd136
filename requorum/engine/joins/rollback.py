"""Decide whether the survivor may be forced a second time, after a failed join has cost the cluster its quorum.

The rule: with exactly two voters, every acknowledged write is in the WAL of both, so dropping one of them loses nothing.
"""

from __future__ import annotations

from requorum.diagnosis.verdict.lineage import host_of
from requorum.engine.fixtures.cluster import Cluster, EtcdMember
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts import marker
from requorum.facts.state.api import Member
from requorum.remote import RemoteError, UnexpectedOutputError


def dropped_voter(cluster: Cluster) -> tuple[Member, EtcdMember]:
    """Return the voter that a second forced start would drop, and its host.

    Raises UnexpectedOutputError unless all of the following is true:

    - This has not been done before in this recovery.
    - A recovery has forced the survivor, or this run's survey found it as the only voter (it was forced manually, or the
      cluster never had more members).
    - There are exactly two voters, and the other one is unhealthy.
    """
    survivor = cluster.survivor
    force_marker, recovery_marker, voters = survivor.forced_by, survivor.marker, _voters(survivor)
    others = [m for m in voters if not set(m.peer_urls) & set(survivor.surveyed.conf.peer_urls)]
    if force_marker is None and not _was_only_voter(survivor):
        raise _refusal(survivor, f"no record of a forced start in {marker.FORCED_PATH}")
    if recovery_marker is None:
        raise _refusal(survivor, "no recovery marker")
    if recovery_marker.way_back:
        raise _refusal(survivor, "a record that this recovery has already forced it a second time")
    if len(voters) != 2 or len(others) != 1:
        raise _refusal(survivor, f"{len(voters)} voters: {', '.join(m.name or m.hex_id for m in voters)}")
    require_no_other_voters(survivor, survivor.data, others[0])
    host = host_of(others[0], cluster.run.inventory, cluster.run.survey)
    if host not in cluster.run.reached:
        raise _refusal(survivor, f"a voter whose host is unreachable: {others[0].name or others[0].hex_id}")
    if _has_quorum(cluster.member(host)):
        raise _refusal(survivor, f"that {host} is healthy")
    return others[0], cluster.member(host)


def more_voters(data: DataDir, dropped: Member) -> list[str]:
    """Return any further voters in the survivor's WAL, whether or not it has applied those entries.

    Together with the dropped voter they could form a quorum that the survivor cannot see. The result is also empty if the
    WAL is unreadable, which can happen while etcd writes to it.
    """
    if data.error or data.log is None:
        return []
    voters = (m for m in data.eventual_members if not m.is_learner and m.id not in (data.node_id, dropped.id))
    return sorted(m.name or f"{m.id:x}" for m in voters)


def require_no_other_voters(survivor: EtcdMember, data: DataDir, dropped: Member) -> None:
    """Raise UnexpectedOutputError if `more_voters` finds any."""
    if more := more_voters(data, dropped):
        raise _refusal(survivor, f"two voters in its member list, and also {', '.join(more)} in its WAL")


def _voters(survivor: EtcdMember) -> tuple[Member, ...]:
    """Return the survivor's voters, from its disk if `member list` fails: since etcd 3.5 that command needs quorum."""
    try:
        return survivor.members.voters
    except UnexpectedOutputError as error:
        data = survivor.data
        if data.error:
            raise _refusal(survivor, f"no member list from etcd ({error.found}) or on disk ({data.error})") from None
        return tuple(Member(m.id, m.name, m.peer_urls, m.client_urls, False) for m in data.members if not m.is_learner)


def _was_only_voter(survivor: EtcdMember) -> bool:
    """Return whether the survey found the survivor healthy as the only voter. Any other voter has then joined since."""
    api = survivor.surveyed.api
    return api.is_healthy and api.members is not None and len(api.members.voters) == 1


def _has_quorum(voter: EtcdMember) -> bool:
    """Return whether a voter is healthy. An unreachable one counts as unhealthy: alone it cannot be a quorum of two."""
    try:
        return voter.is_healthy()
    except RemoteError:
        return False


def _refusal(survivor: EtcdMember, found: str) -> UnexpectedOutputError:
    return UnexpectedOutputError(
        survivor.name,
        expected="a survivor that may be forced a second time (two voters, the other one unhealthy, once per recovery)",
        found=found,
        advice="Start the members that are down, or declare their hosts lost. Then rerun.",
    )
