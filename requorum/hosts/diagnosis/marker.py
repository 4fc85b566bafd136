"""Record a diagnosis in a marker, so that any control node can resume or abort the work."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from requorum.etcd.api.responses import Member
from requorum.etcd.bump import DatabaseBump, Reason
from requorum.etcd.restore import Restore
from requorum.etcd.storage.backend import DbMember
from requorum.hosts.diagnosis.lineage import is_rollback_obsolete
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, line_of
from requorum.run.diagnosis import BumpPlan
from requorum.run.verdict import Verdict


def make_marker(
    new: Marker, existing: Sequence[Marker], diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]
) -> Marker:
    """Return the marker that all hosts share. A resumed recovery keeps its original operator, run and member list.

    Args:
        new: a marker that only identifies this run and its plan.
        existing: the markers that earlier runs of the recovery have written.
    """
    survivor = reached.get(diagnosis.survivor)
    bump = diagnosis.plan(BumpPlan).record
    marker = _merge_markers(existing, new, survivor) if existing else _make_first_marker(new, diagnosis, survivor)
    # After the forced start, a resumed run finds a quorum. It must still know that this recovery has forced.
    forces = diagnosis.verdict is Verdict.LOST or any(earlier.may_have_forced for earlier in existing)
    # A resumed run that does not decide about the bump again must give the same answer on restarting the clients.
    lossless = marker.lossless
    if diagnosis.bump:
        lossless = diagnosis.bump.reason is Reason.NOTHING_LOST
    return replace(
        marker,
        survivor=diagnosis.survivor,
        forces=forces,
        bump=bump if isinstance(bump, Restore) else None,
        database_bump=bump if isinstance(bump, DatabaseBump) else None,
        lossless=lossless,
        repairs=diagnosis.repairs,
    )


def _make_first_marker(new: Marker, diagnosis: HostDiagnosis, survivor: HostFacts | None) -> Marker:
    """Record the state in which the recovery begins. Later runs compare with it to see what has happened since."""
    members = member_lines(survivor) if survivor else ()
    term = survivor.data.last_term if survivor and survivor.data else 0
    return replace(new, members=members, term=term, restore=diagnosis.restore if diagnosis.bump else None)


def _merge_markers(existing: Sequence[Marker], new: Marker, survivor: HostFacts | None) -> Marker:
    """Return what the earlier runs have recorded, without `found` and `is_before_force`, which are each host's own."""
    # An interrupted run may have written these values to only some hosts. `max` prefers a value to an empty string.
    plan = max(marker.plan for marker in existing)
    dropped_id = max(marker.way_back for marker in existing)
    if is_rollback_obsolete(dropped_id, survivor):
        dropped_id = ""  # The join has succeeded after all, so no later run may force that member out.
    return replace(existing[0], found=None, is_before_force=False, way_back=dropped_id, plan=plan or new.plan)


def member_lines(facts: HostFacts) -> tuple[str, ...]:
    """Return a host's member list in the marker's format, one line per member; empty if it is unknown.

    A healthy member is asked. Otherwise the list comes from disk and includes uncommitted changes, because a forced start
    writes its removals to the WAL before they are committed.
    """
    if facts.api.is_healthy and facts.api.members is not None:
        return _as_lines(facts.api.members.members)
    data = facts.data
    if data is None or data.error or data.log is None:
        return ()
    return _as_lines(data.eventual_members)


def _as_lines(members: Iterable[Member | DbMember]) -> tuple[str, ...]:
    return tuple(sorted(line_of(member.id, member.peer_urls, learner=member.is_learner) for member in members))
