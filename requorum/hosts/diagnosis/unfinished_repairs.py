"""Judge the markers of a repair that failed or was interrupted, perhaps long before the present outage."""

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.diagnosis.rollback import client_actions
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, id_of, is_learner
from requorum.run.diagnosis import RepairWork


@dataclass(frozen=True)
class Overtaken:
    """The repairs whose markers a run ignores, in `Run.local_state`."""

    repairs: tuple[RepairWork, ...] = ()


@dataclass(frozen=True)
class PostponedRepairs:
    """The plan of a diagnosis that leaves optional repairs to the operator."""

    tasks: tuple[str, ...] = ()


def is_only_repair(marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether a marker is that of a repair which has taken no host out of the cluster.

    Otherwise the marker explains a fence, moved data or an edited client, and only it can restore them.
    """
    if marker.forces or marker.restore or not marker.repairs:
        return False
    for facts in reached:
        if facts.marker is None or facts.marker.recovery != marker.recovery:
            continue
        if facts.marker.forces or facts.forced_by_marker:
            return False  # A resumed run has turned the repair into a forced start.
        if facts.baseline is None or facts.unit.fenced != facts.baseline.fenced:
            return False
        if facts.moved_aside or facts.move or facts.unit.probe_removed or client_actions(facts):
            return False
    return True


def is_superseded(marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether a later recovery has set out to force or restore the cluster. Recovery IDs sort by time."""
    for facts in reached:
        for other in (facts.marker, facts.forced_by, facts.restored_by):
            if other and other.recovery > marker.recovery and (other.forces or other.restore):
                return True
    return False


def has_lost_quorum_since(marker: Marker, reached: Sequence[HostFacts]) -> bool:
    """Return whether most of the voters that a repair began with are gone, or their data is. No repair causes that."""
    if any(facts.api.is_healthy or facts.serves_others for facts in reached):
        return False
    voters = {id_of(line) for line in marker.members if not is_learner(line)}
    # Data that cannot be read may still be that of a voter.
    left = [facts for facts in reached if has_written_data(facts) and own_id(facts) in (None, *voters)]
    return bool(voters) and len(left) < quorum_of(len(voters))


def has_written_data(facts: HostFacts) -> bool:
    """Return whether a host has more than the WAL that etcd creates in an empty data directory."""
    return facts.has_data and not (facts.data and facts.data.unwritten)
