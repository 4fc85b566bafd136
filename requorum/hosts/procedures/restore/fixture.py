"""The restore that a run carries out, as its steps see it, and the comparison of its members with the snapshot."""

import re
import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeVar

from requorum.common.problems import Problem
from requorum.common.threads import map_concurrently
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.facts.restore import Stage, has_restored_data, stage_of, staging_directory, started_hosts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.operations.etcd import aside_directory
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.survey.comparisons.keys import KeyComparison, SavedKeys
from requorum.hosts.survey.comparisons.revision_hash import hash_at
from requorum.offline.backups.key_store import with_bump_record
from requorum.offline.backups.snapshot_file import SnapshotError, open_store
from requorum.remote import Remote, UnexpectedOutputError, harmless
from requorum.run.unknown import MissingFactError

Item = TypeVar("Item")

_FIRST_SEGMENT = "0000000000000000-0000000000000000.wal"
Findings = tuple[list[Problem], list[str]]


class Restoration:
    """The snapshot, the values that the first run fixed, and the members of a restore.

    Example:
        restoration = Restoration(cluster)
        assert restoration.collect(lambda etcd: etcd.leftover_processes()) == []
    """

    def __init__(self, cluster: Cluster) -> None:
        """Raise MissingFactError unless the run restores a snapshot."""
        if cluster.marker.restore is None or cluster.diagnosis.snapshot is None:
            raise MissingFactError("control node", "a snapshot to restore", "none")
        self._cluster = cluster
        self.settings, self.snapshot = cluster.marker.restore, cluster.diagnosis.snapshot
        self.members = [cluster.member(name) for name in cluster.diagnosis.members]
        is_unfenced = not set(cluster.diagnosis.members) <= set(cluster.diagnosis.others)
        self.is_started = is_unfenced or bool(started_hosts(cluster.reached))
        """An earlier run has passed the point of no return. It had put the restored data in place on every host."""

    def collect(self, function: Callable[[EtcdMember], Iterable[Item]]) -> list[Item]:
        """Call a function for all members at once, and return the concatenated results."""
        return [item for items in map_concurrently(lambda etcd: list(function(etcd)), self.members) for item in items]

    @property
    def old_data_note(self) -> str:
        """Where the old data is kept; empty if no member had any."""
        hosts = [
            facts.name
            for facts in (etcd.surveyed for etcd in self.members)
            if facts.moved_aside or ("member" in facts.machine.data_entries and not has_restored_data(facts))
        ]
        place = f"{aside_directory(self._cluster.recovery)} in the data directory"
        return f"The old data of {', '.join(hosts)} is kept in {place}." if hosts else ""

    def missing_staged_files(self, etcd: EtcdMember) -> list[str]:
        """Describe what a member's staging directory lacks, unless an earlier run has begun to put its data in place."""
        recovery = self._cluster.recovery
        if stage_of(etcd.surveyed, recovery) in (Stage.INSTALLED, Stage.STARTED):
            return []
        copy = f"{staging_directory(etcd.surveyed, recovery)}.{Stage.STAGED.value}/member"
        return [f"{etcd.name} lacks {file}" for file in etcd.missing_from_copy(copy)]

    def missing_files(self, etcd: EtcdMember) -> list[str]:
        """Describe what a member lacks to start on the restored data. Without a WAL it would not use the database."""
        conf = etcd.surveyed.conf
        files = shlex.join([f"{conf.snap_dir}/db", f"{conf.wal_dir}/{_FIRST_SEGMENT}"])
        script = f'for file in {files}; do [ -s "$file" ] || echo "$file"; done'
        output = self._cluster.run.remotes[etcd.name].run(harmless(script), seconds=30).stdout
        return [f"{etcd.name} lacks {file}" for file in output.splitlines()]

    def differences(self, etcd: EtcdMember) -> list[str]:
        """Describe how a running member's cluster differs from the one that the restore was to create."""
        listed, wanted = etcd.members, self.settings
        if listed.cluster_id != wanted.cluster_id:
            return [f"{etcd.name} is in cluster {listed.cluster_id:x}, not in {wanted.cluster_id:x}"]
        ids = {member.id for member in listed.members}
        return [f"{etcd.name} does not list {host}" for host, id_ in wanted.member_ids.items() if id_ not in ids]

    def alarms(self) -> list[str]:
        """Return the kinds of alarm that are raised; none under `--plan`. Raises RemoteError."""
        if self._cluster.run.mode != "recovery":
            return []
        etcd = self._cluster.survivor
        result = self._cluster.run.remotes[etcd.name].run(harmless(f"{CTL}ctl alarm list"), seconds=30)
        if result.exit != 0:
            failure = result.stderr.strip()
            raise UnexpectedOutputError(etcd.name, expected="the list of alarms", found=failure, advice=etcd.log_advice)
        return sorted(set(re.findall(r"alarm:(\w+)", result.stdout)))


def compare_with_snapshot(cluster: Cluster, hosts: Sequence[str]) -> Findings:
    """Compare the members on these hosts with the run's snapshot, all at once. Clients may already be writing.

    Returns:
        A problem for each member that differs, and notes for the report. Raises RemoteError.
    """
    run, restore = cluster.run, cluster.marker.restore
    if (snapshot := cluster.diagnosis.snapshot) is None:
        raise RuntimeError("this run has no snapshot")
    remotes = {name: run.remotes[name] for name in hosts}
    hashing = {name for name in hosts if run.reached[name].supports_hash}
    try:
        bump = restore.bump if restore else 0
        return compare_members(snapshot, bump, remotes, hashing, is_edited=bool(restore and restore.edits_database))
    except SnapshotError as error:
        return [error.problem], []


def compare_members(
    snapshot: Snapshot, bump: int, remotes: Mapping[str, Remote], hashing: set[str], *, is_edited: bool = False
) -> Findings:
    """Compare members that were restored with this bump. Those in `hashing` have `endpoint hashkv`.

    A member hashes its own records, and the same hash is computed from the file, so no value has to leave the host. That
    hash is missing in etcd 3.2, and differs after some compactions. The keys are then compared in pages.

    `is_edited` is `Restore.edits_database`. Raises SnapshotError and RemoteError.
    """
    # The first revision of the restored cluster. After a bump, no older one can be read.
    revision = snapshot.revision + bump
    hashes = {snapshot.records_hash, snapshot.live_hash}
    if bump and not is_edited:
        revision = snapshot.last_record + bump
        hashes = {with_bump_record(snapshot.live_hash, revision)}

    def compare(name: str) -> Findings:
        served = hash_at(remotes[name], revision, snapshot.size) if name in hashing else None
        if served and served.value in hashes:
            return [], []
        return _compare_keys(KeyComparison(remotes[name], saved, "snapshot"), snapshot, revision)

    with open_store(snapshot) as store:
        saved = SavedKeys(store)
        findings = map_concurrently(compare, remotes)
    problems = [problem for problems, _ in findings for problem in problems]
    notes = [note for _, notes in findings for note in notes]
    if not problems and not notes:
        notes = [f"Every member has the snapshot's {snapshot.key_count} keys, with the same values and revisions."]
    return problems, notes


def _compare_keys(comparison: KeyComparison, snapshot: Snapshot, revision: int) -> Findings:
    name = comparison.remote.name
    differences, left_out = comparison.describe(revision)
    note = (
        f"A client has compacted revision {revision}, so {name} was compared as it is now. "
        f"{left_out} of the snapshot's {snapshot.key_count} keys were not compared, "
        "because they have been rewritten or are gone."
    )
    summary = "\n".join([f"The member's keys differ from the snapshot {snapshot.label}:", *differences])
    remedy = (
        "Keep clients away from this member. Check its disk (dmesg), and that etcd uses the configured data directory."
    )
    problems = [Problem("member-differs-from-snapshot", name, summary, remedy)] if differences else []
    return problems, [] if left_out is None else [note]
