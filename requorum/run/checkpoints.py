"""Record how far a serving cluster has come, and read those records in an outage. `run.loss_period` judges them.

Invariant: a checkpoint's position includes every write that was acknowledged before its time. A status alone does not
show that, because a follower may lag and a leader may have been replaced. So the time is that at which the run began, and
the status is read from a member that has since served a linearizable read.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import wait
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from requorum.audit.journal.file import Journal, VerificationError
from requorum.audit.journal.records import Checkpoint, CheckpointSource, Run, SeenMember, VerdictGiven
from requorum.common.parsing.location import Location
from requorum.common.threads import start_daemon
from requorum.etcd.api.responses import Status
from requorum.offline.backups.format import DEFAULT_DIRECTORY, BackupError, is_backup_name, read_backup
from requorum.remote import RemoteError
from requorum.run.old_copies import Voter

SECONDS = 0.5
"""How long an outage may wait for the records."""
_NEWEST = 8
"""This many of the newest runs and backups are read without a gap."""


@dataclass(frozen=True)
class Serving:
    """A member that has served a linearizable read in this run's survey."""

    voter: Voter
    status: Status


def take_checkpoint(
    source: CheckpointSource, began_at: datetime, serving: Sequence[Serving], read_status: Callable[[str], Status]
) -> Checkpoint | None:
    """Ask one of the members for its position. Return None if it does not answer, or if they are not one cluster."""
    if not serving:
        return None
    try:
        latest = read_status(serving[0].voter.name)
    except RemoteError, ValueError:
        return None
    statuses = [latest, *(member.status for member in serving)]
    if len({(status.cluster_id, status.leader) for status in statuses}) > 1:
        return None

    members = []
    for member in serving:
        voter = member.voter
        started_at = voter.started_at if voter.is_start_known else None
        members.append(SeenMember(voter.place, member.status.member_id, started_at))
    # If the clocks differ, that of the control node may be the wrong one.
    offset = min(0, *(member.voter.clock_offset for member in serving))
    return Checkpoint(
        source=source,
        at=began_at.timestamp() + offset,
        cluster_id=latest.cluster_id,
        term=max(status.raft_term for status in statuses),
        index=max(status.raft_index for status in statuses),
        revision=max(status.revision for status in statuses),
        members=tuple(members),
    )


def read_checkpoints(runs: Path, backup_to: Location | None, cluster: str) -> list[Checkpoint]:
    """Return the checkpoints of some checks and local backups. Whatever cannot be read in time is left out."""
    backups = backup_to or DEFAULT_DIRECTORY
    checkpoints: list[Checkpoint] = []

    def collect() -> None:
        with suppress(OSError):
            for directory in _thin_out([path for path in runs.iterdir() if path.name[:1].isdigit()]):
                checkpoints.extend(_read_check(directory))
        if not isinstance(backups, Path):
            return
        with suppress(OSError):
            for directory in _thin_out([path for path in backups.iterdir() if is_backup_name(path.name, cluster)]):
                checkpoints.extend(_read_backup(directory))

    # In a thread, so that a hanging file system cannot hold up the recovery.
    wait([start_daemon(collect)], SECONDS)
    return checkpoints.copy()


def _thin_out(directories: Sequence[Path]) -> Iterator[Path]:
    """Yield the newest directories, and then the 16th, the 32nd and so on. A survivor may have stopped long ago."""
    for number, directory in enumerate(sorted(directories, reverse=True), start=1):
        if number <= _NEWEST or number.bit_count() == 1:
            yield directory


def _read_check(directory: Path) -> list[Checkpoint]:
    with suppress(OSError, VerificationError):
        for entry in Journal(directory / "journal.jsonl").entries(strict=True):
            record = entry.record
            if isinstance(record, Run) and record.mode != "checks":
                break
            if isinstance(record, VerdictGiven):
                return [record.checkpoint] if record.checkpoint else []
    return []


def _read_backup(directory: Path) -> list[Checkpoint]:
    try:
        manifest = read_backup(directory).manifest
    except BackupError:
        return []
    checkpoint = manifest.checkpoint
    if checkpoint is None:
        return []
    # A manifest has no checksum, so its other fields have to bear the checkpoint out.
    confirmed = replace(
        checkpoint,
        at=min(checkpoint.at, manifest.taken_at.timestamp()),
        index=max(checkpoint.index, manifest.consistent_index),
        revision=max(checkpoint.revision, manifest.revision),
    )
    return [confirmed]
