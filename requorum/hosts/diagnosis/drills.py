"""What the markers of an unfinished drill show.

Invariant: a drill clears `is_before_force` on every host that has data before it forces its survivor. So the other hosts
can tell that their cluster is still the only one, even if the survivor is gone.
"""

from collections.abc import Iterable

from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.lineage import own_id
from requorum.hosts.facts.host import HostFacts


def is_drill_before_force(reached: Iterable[HostFacts]) -> bool:
    """Return whether the markers beside the survivor show a drill that has not begun its forced start."""
    markers = [facts.marker for facts in reached if facts.marker and not facts.own_marker]
    return bool(markers) and all(marker.is_before_force for marker in markers)


def has_drill_majority(reached: Iterable[HostFacts]) -> bool:
    """Return whether these hosts have the intact data of a majority of the members that a drill began with."""
    intact_ids = set()
    member_ids: set[int] = set()
    for facts in reached:
        if facts.marker is None:
            continue
        if not facts.marker.drill:
            return False  # This is another kind of run.
        member_ids |= facts.marker.member_ids
        if has_intact_data(facts):
            intact_ids.add(own_id(facts))
    return bool(member_ids) and len(intact_ids & member_ids) >= quorum_of(len(member_ids))


def has_intact_data(facts: HostFacts) -> bool:
    """Return whether a member serves, or has data on which it can be started."""
    if facts.api.is_healthy:
        return True
    data = facts.data
    if data is None or not data.has_wal:
        return False  # Its data is gone, or was not read.
    if data.unwritten:
        return False  # etcd has created these files on an emptied host.
    return not data.is_damaged
