"""Describe a restore: its snapshot, what the operator confirms, and its record in the journal."""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import datetime, timezone

from requorum import invocation
from requorum.audit.records import SnapshotGiven
from requorum.audit.text import size
from requorum.audit.times import age, date_and_clock, journal_time
from requorum.diagnosis.verdict.diagnose import Verdict
from requorum.engine.run import Run
from requorum.engine.survey.observed import has_restore_started
from requorum.etcd.bump import Bump
from requorum.etcd.snapshot import Snapshot
from requorum.facts.marker import Restore
from requorum.plugin.output.layout import labelled

TAKEN, REVISION = "Taken", "Revision"
"""The labels of the snapshot's age and of the bump. Their numbers can grow, which does not void a confirmation."""


def restore_of(run: Run) -> Restore | None:
    """Return the restore that this run plans, carries out or rolls back; None if it is about no restore."""
    if run.diagnosis is None or run.mode == "checks":
        return None
    if run.diagnosis.verdict is Verdict.RESTORE and run.mode != "abort":
        return run.marker.restore or run.diagnosis.restore
    if run.diagnosis.verdict is Verdict.LOST and run.mode != "abort":
        return None
    markers = (facts.marker for facts in run.reached.values() if facts.marker)
    return next((marker.restore for marker in markers if marker.recovery == run.recovery and marker.restore), None)


def has_started(run: Run) -> bool:
    """Return whether an earlier run has passed the restore's point of no return."""
    return has_restore_started(list(run.reached.values()))


def snapshot_record(run: Run) -> SnapshotGiven | None:
    """Return the journal's record of the snapshot; None if the run has no snapshot and is about no restore."""
    restore, snapshot = restore_of(run), run.snapshot
    if restore and (snapshot is None or snapshot.sha256 != restore.snapshot):
        return SnapshotGiven(restore.source, restore.snapshot, restore.revision, True, restore.bump)
    if snapshot is None:
        return None
    return SnapshotGiven(
        source=snapshot.label,
        sha256=snapshot.sha256,
        revision=snapshot.revision,
        is_restore=restore is not None,
        bump=restore.bump if restore else 0,
        size=snapshot.size,
        keys=snapshot.key_count,
        has_checksum=snapshot.has_checksum,
        taken_at=_as_text(snapshot.taken_at),
        modified_at=_as_text(snapshot.modified_at),
        etcd_version=snapshot.etcd_version,
        notes=snapshot.notes,
    )


def describe_snapshot(snapshot: Snapshot) -> str:
    """Return the block on the snapshot that follows the members table."""
    version = f", written by etcd {snapshot.etcd_version}" if snapshot.etcd_version else ""
    checksum = " Its checksum is correct." if snapshot.has_checksum else ""
    return labelled(
        "snapshot",
        f"  {snapshot.label}",
        f"{contents(snapshot)}, {size(snapshot.size)}{version}.{checksum}",
        f"Taken {_when(snapshot)}",
        *snapshot.notes,
    )


def contents(snapshot: Snapshot) -> str:
    """Return the revision and the number of keys."""
    return f"Revision {snapshot.revision}, {_keys(snapshot.key_count, 'key')}"


def snapshot_items(run: Run, restore: Restore) -> Iterator[tuple[str, str]]:
    """Yield what the confirmation says about the snapshot."""
    snapshot = run.snapshot
    if snapshot is None:
        yield "Snapshot", f"  {restore.source}\nRevision {restore.revision}. SHA-256 {restore.snapshot[:12]}."
        return
    yield "Snapshot", f"  {snapshot.label}\n{contents(snapshot)}. SHA-256 {snapshot.sha256[:12]}."
    yield TAKEN, _when(snapshot)
    if not snapshot.has_checksum:
        yield "Warning", "The file has no checksum, so damage to a value in it cannot be detected."
    if snapshot.key_count == 0:
        yield "Warning", "The snapshot contains no keys."


def v2_loss(run: Run) -> str:
    """Return whether v2 data is lost. A snapshot never contains any."""
    lost = "A snapshot contains only v3 data."
    saved = run.snapshot.v2_keys if run.snapshot else None
    if saved:
        return f"The backup's {_keys(saved, 'v2 key')} will NOT be restored. {lost}"
    if run.inventory.nodes:
        return f"Flannel's network configuration and leases will be LOST if they are in the v2 store. {lost}"
    return "The backup has no v2 keys." if saved == 0 else f"Any v2 keys will be lost. {lost}"


def bump_notice(bump: Bump) -> str:
    """Return whether the revision will be bumped, and which clients must be restarted if not."""
    clients = bump.clients_to_restart
    return f"{bump.announcement}\nAfterwards, restart {clients}." if clients else bump.announcement


def cluster_items(run: Run, restore: Restore) -> Iterator[tuple[str, str]]:
    """Yield what the confirmation says about the new cluster."""
    hosts = ", ".join(run.current_diagnosis.members)
    if has_started(run):
        yield "Restore", f"{hosts}. The restored data is in place. etcd will be started where it is not running."
    else:
        yield "Restore", f"{hosts}. etcd will be stopped there. Old data will be moved aside, never deleted."
        yield "Identity", "The cluster will get a new token and new IDs. No old member can join it with its old data."
    if bump := run.restore_bump:
        yield REVISION, bump_notice(bump)
    if away := [name for name in run.inventory.host_names if name not in run.reached]:
        yield "No SSH", f"{', '.join(away)}. A later run will add each host that is back."
    if fenced := [name for name in run.current_diagnosis.others if name not in restore.hosts]:
        yield (
            "Fence",
            f"{', '.join(fenced)}. etcd will stay stopped there, even across reboots, until the host rejoins.",
        )


def point_of_no_return(run: Run, *, has_site_steps: bool) -> str:
    """Return the last paragraph of the confirmation."""
    if has_started(run):
        return (
            "The point of no return has passed: the restored cluster was started. This restore cannot be rolled back."
        )
    undone = f"{invocation.name('abort')} undoes everything{' else' if has_site_steps else ''}"
    return f"The point of no return is starting the restored cluster.\nUntil then, {undone}. After that, it cannot."


def _as_text(moment: float | None) -> str:
    return "" if moment is None else journal_time(datetime.fromtimestamp(moment, timezone.utc))


def _when(snapshot: Snapshot) -> str:
    if snapshot.taken_at is not None:
        return _with_age(snapshot.taken_at)
    if snapshot.modified_at is None:
        return "at an unknown time."
    return f"at an unknown time. The file was written or copied {_with_age(snapshot.modified_at)}"


def _with_age(moment: float) -> str:
    seconds = time.time() - moment
    since = f"{age(max(seconds, 0))} ago" if seconds > -60 else "which is in the future by this machine's clock"
    return f"{date_and_clock(_as_text(moment))}, {since}."


def _keys(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
