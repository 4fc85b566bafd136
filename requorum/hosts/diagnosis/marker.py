"""Record a diagnosis in a marker, so that any control node can resume or abort the work."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from requorum.etcd.bump import DatabaseBump, Reason
from requorum.etcd.restore import Restore
from requorum.hosts.diagnosis.lineage import is_rollback_obsolete
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Marker, line_of
from requorum.run.diagnosis import BumpPlan
from requorum.run.verdict import Verdict


def make_marker(
    new: Marker, existing: Sequence[Marker], found: HostDiagnosis, reached: Mapping[str, HostFacts]
) -> Marker:
    """Return the marker that all hosts share. A resumed recovery keeps its original operator, run and member list.

    Args:
        new: a marker that only identifies this run and its plan.
        existing: the markers that earlier runs of the recovery have written.
    """
    survivor, record = reached.get(found.survivor), found.plan(BumpPlan).record
    if existing:
        dropped = max(one.way_back for one in existing)
        dropped = "" if is_rollback_obsolete(dropped, survivor) else dropped
        marker = replace(existing[0], found=None, way_back=dropped, plan=max(one.plan for one in existing) or new.plan)
    else:
        members = member_lines(survivor) if survivor else ()
        term = survivor.data.last_term if survivor and survivor.data else 0
        marker = replace(new, members=members, term=term, restore=found.restore if found.bump else None)
    return replace(
        marker,
        survivor=found.survivor,
        forces=found.verdict is Verdict.LOST or any(one.forces for one in existing),
        bump=record if isinstance(record, Restore) else None,
        database_bump=record if isinstance(record, DatabaseBump) else None,
        lossless=found.bump.reason is Reason.NOTHING_LOST if found.bump else marker.lossless,
        repairs=found.repairs,
    )


def member_lines(facts: HostFacts) -> tuple[str, ...]:
    """Return a host's member list in the marker's format, one line per member; empty if it is unknown.

    A healthy member is asked. Otherwise the list comes from disk and includes uncommitted changes, because a forced start
    writes its removals to the WAL before they are committed.
    """
    if facts.api.is_healthy and facts.api.members is not None:
        return tuple(sorted(line_of(m.id, m.peer_urls, learner=m.is_learner) for m in facts.api.members.members))
    data = facts.data
    if data is None or data.error or data.log is None:
        return ()
    return tuple(sorted(line_of(m.id, m.peer_urls, learner=m.is_learner) for m in data.eventual_members))
