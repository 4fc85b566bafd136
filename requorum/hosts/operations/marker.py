"""Write and remove the two markers: the recovery marker on each affected host, and the force marker on the survivor."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from requorum.etcd.api.responses import Member
from requorum.etcd.config.editable import checksums, editable_paths, is_single_file
from requorum.hosts.changes.files import RemoveFile, RemoveUnfinished, WriteFile
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE
from requorum.hosts.diagnosis.lineage import dropped_by_force
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.stopped import START, is_stopped
from requorum.hosts.diagnosis.restores import as_record, record_for
from requorum.hosts.facts import marker
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import Baseline, Marker, id_of, line_of
from requorum.hosts.facts.pki import certificate_requests
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change


def marker_for(
    facts: HostFacts,
    template: Marker,
    *,
    removed: bool = False,
    lost: bool = False,
    foreign: bool = False,
    before_force: bool = False,
) -> Marker:
    """Return the recovery's marker with this host's baseline, which is the state that `--abort` restores.

    A host that has a marker keeps its baseline, because its current state is the recovery's own work.

    Args:
        facts: The host, as surveyed.
        template: The marker that all hosts of this recovery share.
        removed: The host's member was removed, and the host has been fenced since the survey. Its baseline says fenced,
            so that an abort does not restart the old cluster.
        lost: The host had a marker, and it is gone. The baseline is then unknown, and nothing can be rolled back.
        foreign: The host's data is that of a cluster that emptied hosts have bootstrapped. An abort must not start it.
        before_force: A drill has not begun its forced start, and will write this marker again before it does.
    """
    if before_force:
        template = replace(template, is_before_force=True)
    if facts.marker or lost:
        return replace(template, found=facts.baseline)
    unit = facts.unit
    conf = facts.conf
    files = {} if is_single_file(conf) else {**dict.fromkeys(editable_paths(conf), ""), **checksums(conf)}
    baseline = Baseline(
        etcd=_state_to_restore(facts, template, is_removed=removed),
        enabled=unit.file_state,
        fenced=removed or unit.fenced,
        data=facts.has_data,
        written=not foreign and _has_startable_data(facts, template),
        conf=conf.sha256,
        files=tuple(sorted(files.items())),
    )
    return replace(template, found=baseline)


def _has_startable_data(facts: HostFacts, marker: Marker) -> bool:
    """Return whether the host has a real member's data, on which an abort could start etcd."""
    if not facts.has_data:
        return False
    data = facts.data
    if data is None:
        return True
    if data.unwritten or (marker.restore and data.is_damaged):
        return False
    return not (_is_repaired(facts, marker, REPLACE) and (data.error or data.crash))


def _state_to_restore(facts: HostFacts, marker: Marker, *, is_removed: bool) -> str:
    """Return the ActiveState to which an abort returns etcd."""
    if facts.move and facts.move.cannot_bind:
        return "failed"  # An abort cannot start it on the address that the host has lost.
    if _is_repaired(facts, marker, START) and facts.unit.is_running and is_stopped(facts):
        return "failed"  # An abort must not wait for an etcd that keeps exiting.
    return "inactive" if is_removed else facts.unit.active


def _is_repaired(facts: HostFacts, marker: Marker, repair: str) -> bool:
    return any(work.name == repair and facts.name in work.hosts for work in marker.repairs)


def write_marker(facts: HostFacts, template: Marker, *, lost: bool = False, **history: bool) -> list[Change]:
    """Record on the host which recovery is in progress, and the host's baseline. The arguments are those of `marker_for`."""
    content = marker_for(facts, template, lost=lost, **history)
    forget = _forget_installation(facts) if facts.marker is None and not lost else []
    return [*forget, *runtime_of(facts).save_settings(facts), _write(facts, marker.PATH, content)]


def _forget_installation(facts: HostFacts) -> list[Change]:
    """Make the certificates that an ended repair has installed part of the baseline. An abort would otherwise remove them."""
    if not facts.issuing.placed and not facts.issuing.is_installing:
        return []
    return [RemoveFile(facts.name, certificate_requests.TARGETS), RemoveFile(facts.name, certificate_requests.PLACED)]


def write_force_marker(facts: HostFacts, template: Marker) -> list[Change]:
    """Record on the survivor that it is being forced. The record stays for as long as removed members may come back.

    An earlier recovery's record is nested in it, since this recovery may still be aborted before the forced start.

    The marker lists every member that may return with stale data: the current ones, those that an earlier forced start
    removed, and those whose removal is in the survivor's data. The diagnosis uses it against these members only.
    """
    before = facts.forced_by
    removed = before.members if before is not None and before.forces else ()
    listed_ids = {id_of(line) for line in (*template.members, *removed)}
    dropped = {line_of(id_, (), learner=False) for id_ in dropped_by_force(facts.data) - listed_ids}
    members = tuple(sorted({*template.members, *removed, *member_lines(facts), *dropped}))
    if before is not None:
        before = before.earlier if before.recovery == template.recovery else replace(before, earlier=None)
    return [_write(facts, marker.FORCED_PATH, replace(template, members=members, earlier=before))]


def remove_force_marker(facts: HostFacts, through: HostFacts) -> list[Change]:
    """Remove the force marker from a former survivor that joins as a new member: it no longer describes the data there.

    Does nothing if `through` still lists the host's member, which then restarts with its data. If client-only hosts were
    unreachable at the forced start and still are, the marker stays as a record of those hosts only.
    Raises MissingFactError if the member list of `through` is unknown.
    """
    if facts.forced_by is None:
        return []
    own_id = facts.data.node_id if facts.data is not None else None
    return [] if own_id in {member.id for member in through.members} else retire_force_marker(facts)


def retire_force_marker(facts: HostFacts) -> list[Change]:
    """Remove the force marker of a host whose data is replaced, or keep only its record of unreached client-only hosts."""
    forced = facts.forced_by
    if forced is None:
        return []
    if forced.unseen:
        return [_write(facts, marker.FORCED_PATH, replace(forced, forces=False))]
    return [RemoveFile(facts.name, marker.FORCED_PATH)]


def record_restore(facts: HostFacts, current: Marker, reached: Iterable[HostFacts]) -> list[Change]:
    """Record on a member which snapshot its cluster came from, if it was restored in this recovery or an earlier one.

    The record makes a repeated restore harmless, and identifies old members that return. It also keeps the last bump, so
    that a later restore of an older snapshot can exceed it even if no data is left.
    """
    hosts = list(reached)
    record = as_record(current) if current.restore or current.bump else record_for(hosts)
    bumped = [m for m in (current, *(f.restored_by for f in hosts)) if m and m.database_bump]
    if last := max(bumped, key=lambda m: m.database_bump.revision if m.database_bump else 0, default=None):
        record = replace(record or as_record(last), database_bump=last.database_bump)
    return [_write(facts, marker.RESTORED_PATH, record)] if record and record != facts.restored_by else []


def mark_join_rollback(facts: HostFacts, template: Marker, dropped: Member) -> list[Change]:
    """Record that the survivor is forced a second time, and which voter that drops. This happens once per recovery.

    A recovery that began with a healthy single member counts as having forced from here on.
    """
    return [_write(facts, marker.PATH, marker_for(facts, replace(template, way_back=dropped.hex_id, forces=True)))]


def mark_damage(facts: HostFacts, damage: str) -> list[Change]:
    """Record that the survivor's data is damaged. A later run then knows that, even if it cannot inspect the data."""
    return [_write(facts, marker.PATH, replace(facts.marker, damage=damage))] if facts.marker else []


def remove_marker_after_abort(facts: HostFacts) -> list[Change]:
    """Remove this recovery's markers after an abort, and restore an earlier recovery's force marker."""
    force_marker = facts.forced_by
    forced: list[Change] = []
    if facts.marker and force_marker and force_marker.recovery == facts.marker.recovery:
        earlier = force_marker.earlier
        forced = [_write(facts, marker.FORCED_PATH, earlier) if earlier else RemoveFile(facts.name, marker.FORCED_PATH)]
    unfinished = RemoveUnfinished(
        facts.name, files=tuple(path for path, _ in facts.baseline.files) if facts.baseline else ()
    )
    return [unfinished, *forced, RemoveFile(facts.name, marker.PATH)]


def clear_unfinished(facts: AnyFacts) -> list[Change]:
    """Remove the temporary files of interrupted writes from a client-only host, which has no marker."""
    return [RemoveUnfinished(facts.name)]


def remove_marker(facts: HostFacts, *, whole: bool, reached: Collection[str]) -> list[Change]:
    """Remove the recovery marker, and the force marker too if it is no longer needed.

    The force marker stays while a member is missing, and then also records a voter that a join rollback dropped. It also
    stays until each host that was unreachable at the forced start has been reached, and its etcd clients restarted.

    Args:
        facts: The host.
        whole: No member is missing, so none can come back with stale data.
        reached: The hosts that this run has reached.
    """
    removal = RemoveFile(facts.name, marker.PATH)
    forced = facts.forced_by
    current = facts.marker
    if forced is None:
        return [removal]
    still_unreached = tuple(name for name in forced.unseen if name not in reached)
    if whole and not still_unreached:
        return [removal, RemoveFile(facts.name, marker.FORCED_PATH)]
    updated = replace(forced, unseen=still_unreached)
    if current is not None and current.recovery == forced.recovery:
        updated = replace(updated, way_back=current.way_back)
    # The force marker is written first: until then only the recovery marker records the dropped voter.
    return [*([_write(facts, marker.FORCED_PATH, updated)] if updated != forced else []), removal]


def _write(facts: HostFacts, path: str, content: Marker) -> WriteFile:
    return WriteFile(facts.name, path, content.text(), mode="0600", is_generated=True, describes_run=True)
