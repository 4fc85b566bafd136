"""Restore a snapshot on one host: stage it, put it in place of the old data, start etcd on it, or roll that back."""

from pathlib import PurePosixPath

from requorum.etcd.api.responses import Member
from requorum.etcd.restore import Restore
from requorum.etcd.snapshot import Snapshot, upload_path
from requorum.hosts.changes.data_dir import CreateDataDir
from requorum.hosts.changes.files import RemoveFile
from requorum.hosts.diagnosis.preflight.capacity import LOAD_BYTES_PER_SECOND
from requorum.hosts.diagnosis.preflight.requirements import restore_tool_version
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.restore import has_restored_data, stage_of, staging_directory
from requorum.hosts.operations import etcd, marker
from requorum.hosts.procedures.restore.changes import (
    CommitRestore,
    DisarmStoredAlarms,
    DiscardRestored,
    InstallRestored,
    RemoveStaging,
    StageRestore,
)
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change


def stage(
    facts: HostFacts, recovery: str, restore: Restore, snapshot: Snapshot, backups: PurePosixPath
) -> list[Change]:
    """Restore the host's copy of the snapshot next to its data. A missing data directory is created."""
    user = facts.advisor.owner(facts) or "root"
    create = [] if facts.machine.data_exists else [CreateDataDir(facts.name, facts.conf.data_dir, user)]
    path = str(snapshot.path_in(backups))
    staging = staging_directory(facts, recovery)
    return [*create, stage_file(facts, restore, path, staging, snapshot.size, has_checksum=snapshot.has_checksum)]


def stage_file(
    facts: HostFacts, restore: Restore, path: str, staging: str, size: int, *, has_checksum: bool
) -> StageRestore:
    """Return the change that restores a snapshot, or a member's database, into a staging directory."""
    member = restore.member_on(facts.name)
    return StageRestore(
        facts.name,
        snapshot=path,
        staging=staging,
        name=member.name,
        peer_urls=member.peer_urls,
        initial_cluster=restore.initial_cluster,
        token=restore.token,
        version=facts.machine.etcd_version,
        user=facts.advisor.owner(facts),
        size=size,
        bump=restore.bump,
        skip_hash_check=not has_checksum,
        tool_version=restore_tool_version(facts),
        edits_database=bool(restore.edits_database),
        first_index=restore.first_index or 0,
    )


def install(facts: HostFacts, recovery: str) -> list[Change]:
    """Move the old data aside, unless that is done, and the staged data into its place. `stage` has made the directory."""
    moves = [] if has_restored_data(facts) else etcd.move_member_aside(facts, recovery)
    return [*moves, InstallRestored(facts.name, staging_directory(facts, recovery), separate_wal_dir(facts))]


def list_members(facts: HostFacts, restore: Restore) -> list[Change]:
    """Write the restored cluster's members to the settings, so that a host that loses its data cannot bootstrap."""
    return etcd.set_initial_cluster(facts, _members(restore), "existing")


def start(facts: HostFacts, recovery: str, restore: Restore, size: int) -> list[Change]:
    """Pass the point of no return, remove the fence and start etcd. That ends only once a quorum has been started.

    `size` is the snapshot's. The record of an earlier forced start is removed, because it describes the old data.
    """
    runtime, staging = runtime_of(facts), staging_directory(facts, recovery)
    return [
        *etcd.give_directories(facts, creates_wal=False),
        CommitRestore(facts.name, staging, _members(restore)),
        *marker.retire_force_marker(facts),
        *runtime.unfence(facts),
        *runtime.start(facts, size // LOAD_BYTES_PER_SECOND),
    ]


def disarm_alarms(facts: HostFacts) -> list[Change]:
    """Disarm every alarm, through this member."""
    return [DisarmStoredAlarms(facts.name)]


def roll_back(facts: HostFacts) -> list[Change]:
    """Undo `stage` and `install`. Does nothing if the host's marker is not that of a restore."""
    if facts.marker is None or facts.restore is None:
        return []
    staging = staging_directory(facts, facts.marker.recovery)
    discard = [DiscardRestored(facts.name, staging, separate_wal_dir(facts))] if stage_of(facts) else []
    return [*discard, *etcd.restore_data(facts)]


def remove_upload(facts: HostFacts, backups: PurePosixPath) -> list[Change]:
    """Remove the host's copy of the snapshot, if its marker is that of a restore."""
    if facts.restore is None:
        return []
    return [RemoveFile(facts.name, str(upload_path(backups, facts.restore.snapshot)))]


def remove_staging(facts: HostFacts) -> list[Change]:
    """Remove the staging directory, if the host's marker is that of a restore."""
    if facts.marker is None or facts.restore is None:
        return []
    return [RemoveStaging(facts.name, staging_directory(facts, facts.marker.recovery))]


def separate_wal_dir(facts: HostFacts) -> str:
    """Return the WAL directory, unless it is the one that `snapshot restore` writes."""
    conf = facts.conf
    return "" if PurePosixPath(conf.wal_dir) == PurePosixPath(conf.data_dir, "member/wal") else conf.wal_dir


def _members(restore: Restore) -> tuple[Member, ...]:
    return tuple(
        Member(restore.member_ids[member.host], member.name, member.peer_urls, (), False) for member in restore.members
    )
